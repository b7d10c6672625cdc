//! A trial: one script runs on a server, and all checks judge it.

use super::catalog_checks::CatalogChecks;
use super::comparison::{Comparison, Verdict};
use super::history::History;
use super::refusals::Refusals;
use super::script::{Script, Step};
use super::servers::{Server, Target};
use super::sessions::Sessions;
use super::{Failure, invariants, schedule};

/// The server under test, and the PostgreSQL that it is compared with.
#[derive(Debug)]
pub struct Trials {
    subject: Server,
    reference: Server,
    checks: CatalogChecks,
    refusals: Refusals,
}

/// The result of a trial.
#[derive(Debug, Default)]
pub struct Trial {
    pub failure: Option<Failure>,
    /// Whether PostgreSQL has confirmed all answers and the final contents.
    pub is_confirmed: bool,
    pub(super) history: History,
}

impl Trial {
    /// The script, between comments that say what is wrong and what each step has answered.
    pub fn report(&self, script: &Script) -> String {
        let comment =
            |text: &str| -> String { text.lines().flat_map(|line| ["-- ", line, "\n"]).collect() };
        let failure = self.failure.as_ref().map(|it| format!("{}\n{}", it.class, it.detail));
        let heading = comment(&failure.unwrap_or_default());
        format!("{heading}{script}{}", comment(&self.history.to_string()))
    }
}

impl Trials {
    /// Starts both servers.
    pub fn start(target: Target) -> Self {
        Self {
            subject: Server::start(target),
            reference: Server::start(Target::Postgresql),
            checks: CatalogChecks::load(),
            refusals: Refusals::load(),
        }
    }

    /// Runs a script in an empty schema. A server that it leaves unusable is replaced.
    pub fn run(&mut self, script: &Script) -> Trial {
        let mut trial = Trial::default();
        let steps: Vec<_> = script.steps.iter().collect();
        let cleaned = Sessions::connect(&self.subject, &steps).and_then(|mut sessions| {
            let (history, ended) = schedule::run(script, &mut sessions);
            match ended.and_then(|()| self.judge(&steps, &history, &mut sessions)) {
                Ok(is_confirmed) => trial.is_confirmed = is_confirmed,
                Err(failure) => trial.failure = Some(failure),
            }
            trial.history = history;
            sessions.clean_up()
        });
        if let Err(failure) = cleaned {
            let failure = trial.failure.get_or_insert(failure);
            failure.detail = format!("{}\n{}", failure.detail, self.subject.log_end());
            self.subject = Server::start(self.subject.target);
        }
        trial
    }

    /// Runs a script without the checks that cannot give a failure of this class, which is faster.
    pub(super) fn run_for(&mut self, script: &Script, class: &str) -> Trial {
        let narrowed = self.checks.narrowed(class);
        let all = std::mem::replace(&mut self.checks, narrowed);
        let trial = self.run(script);
        self.checks = all;
        trial
    }

    /// Returns whether PostgreSQL has confirmed the whole history.
    fn judge(
        &self,
        steps: &[&Step],
        history: &History,
        sessions: &mut Sessions<'_>,
    ) -> Result<bool, Failure> {
        let is_partita = self.subject.target != Target::Postgresql;
        invariants::errors_are_proper(history)?;
        invariants::snapshots_stay(history)?;
        invariants::values_are_drawn_once(history)?;

        // From here on, tables are read by plain scans.
        _ = sessions.query("RESET ALL; SET enable_indexscan = off; SET enable_indexonlyscan = off");
        let contents = &sessions.contents(&self.checks)?;
        let query = &mut |sql: &str| sessions.query(sql);
        if is_partita {
            invariants::failed_copies_have_no_tag(history)?;
            self.checks.verify("storage", history, query)?;
        }
        invariants::ledger_balances(history, contents)?;

        // Contents that equal PostgreSQL's satisfy the constraints, so those scans are saved.
        // PostgreSQL itself always takes them, which shows that they raise no false alarm.
        let comparison = Comparison {
            reference: &self.reference,
            checks: &self.checks,
            refusals: &self.refusals,
            steps,
            history,
            contents,
        };
        let verdict = comparison.interleaved();
        let is_confirmed = matches!(verdict, Verdict::Equal);
        if !is_confirmed || !is_partita {
            self.checks.verify("constraint", history, query)?;
        }
        if let Verdict::Different(failure) = verdict {
            return Err(failure);
        }
        if !is_confirmed || !is_partita {
            comparison.serial()?;
        }
        if history.has("dump") && history.allows("dump") {
            invariants::dump_restores(&self.subject.address(0), &self.checks)?;
        }
        Ok(is_confirmed)
    }
}
