//! `partita rebalance`, `partita drain` and `partita layout`: clients of a running cluster that
//! show a plan, ask, and follow it to its end.

use std::io::IsTerminal;
use std::time::Duration;

use super::session::{Session, bar, confirm, printable, show};
use crate::arguments::OperatorArguments;
use crate::error::ServerError;

/// Between looks at a running plan.
const PAUSE: Duration = Duration::from_millis(250);
const STEPS_SHOWN: usize = 40;

/// Drains a worker, or else rebalances the cluster. Ends with an error unless the plan is done or
/// declined.
pub(crate) async fn run(
    drained: Option<u32>,
    operator: &OperatorArguments,
) -> Result<(), ServerError> {
    let planning = PlanSession {
        session: Session::connect(&operator.connection).await?,
        is_agreed: operator.yes,
    };
    let plan = match drained {
        Some(worker) => planning.drain(worker).await?,
        None => planning.rebalance().await?,
    };
    match plan {
        Some(plan) => planning.follow(&plan).await,
        None => Ok(()),
    }
}

/// Gives a database the layout that the cluster proposes, if any.
pub(crate) async fn lay_out(operator: &OperatorArguments) -> Result<(), ServerError> {
    let session = Session::connect(&operator.connection).await?;
    let Some(plan) = propose_layout(&session).await? else { return Ok(()) };
    let planning = PlanSession { session, is_agreed: operator.yes };
    if !planning.decide(&plan).await? {
        return Ok(());
    }
    planning.follow(&plan).await?;
    show(&format!(
        "partita.layout_plans will show what is measured. SELECT partita.undo_plan({plan}) undoes it.\n"
    ))
}

/// Shows a new proposal, and returns its number if it has any steps.
pub(crate) async fn propose_layout(session: &Session) -> Result<Option<String>, ServerError> {
    let plan = session.value("SELECT partita.plan_layout()").await?;
    let sql = format!(
        "SELECT what, reason FROM partita.rebalance_steps WHERE plan = {plan} ORDER BY step"
    );
    let steps = session.rows(&sql).await?;
    if steps.is_empty() {
        let sql = format!("SELECT reason FROM partita.rebalance_plans WHERE plan = {plan}");
        return show(&format!("There is {}.\n", printable(&session.value(&sql).await?)))
            .map(|()| None);
    }
    show(&format!("Plan {plan}:\n"))?;
    for step in &steps {
        show(&format!("  {}\n      {}\n", printable(&step[0]), printable(&step[1])))?;
    }
    let figures = format!(
        "SELECT format(E'Cost: %s to copy, about %s s, while clients go on.\\nGain: up to %s times \
         the throughput, if the busiest worker limits it. Otherwise it may fall.\\n      Of %s \
         sampled transactions, %s %% will touch one group (now %s %%), and %s %% the busiest worker \
         (now %s %%).\\n', pg_size_pretty(bytes), ceil(estimated_seconds), \
         round(expected_gain::numeric, 1), transactions, round(100 * single_group_predicted), \
         round(100 * single_group_before), round(100 * busiest_worker_predicted), round(100 * \
         busiest_worker_before)) FROM partita.rebalance_plans JOIN partita.layout_plans USING \
         (plan) WHERE plan = {plan}"
    );
    show(&session.value(&figures).await?).map(|()| Some(plan))
}

struct PlanSession {
    session: Session,
    is_agreed: bool,
}

impl PlanSession {
    async fn agrees(&self) -> Result<bool, ServerError> {
        Ok(self.is_agreed || confirm().await?)
    }

    /// Shows a plan's steps and figures; answers whether it has any steps.
    async fn describe(&self, plan: &str) -> Result<bool, ServerError> {
        let route = "' from worker ' || from_worker || ' to ' || to_worker || ', ' || \
                     pg_size_pretty(bytes)";
        let sql = format!(
            "SELECT concat('  ', what, {route}, E'\\n') FROM partita.rebalance_steps WHERE plan = \
             {plan} ORDER BY step"
        );
        let steps = self.session.lines(&sql).await?;
        if steps.is_empty() {
            return Ok(false);
        }
        let figures = "pg_size_pretty(bytes), ', about ' || ceil(estimated_seconds) || ' s', ', \
                       imbalance from ' || round(imbalance_before::numeric, 2) || ' to ' || \
                       round(imbalance_after::numeric, 2)";
        let figures = self
            .session
            .value(&format!(
                "SELECT concat({figures}) FROM partita.rebalance_plans WHERE plan = {plan}"
            ))
            .await?;
        show(&format!(
            "Plan {plan}: {} step(s), {figures}\n{}",
            steps.len(),
            steps[..steps.len().min(STEPS_SHOWN)].concat()
        ))?;
        if steps.len() > STEPS_SHOWN {
            show("  partita.rebalance_steps has the rest.\n")?;
        }
        Ok(true)
    }

    async fn rebalance(&self) -> Result<Option<String>, ServerError> {
        let plan = self.session.value("SELECT partita.plan_rebalance()").await?;
        if !self.describe(&plan).await? {
            return show("No move would make the cluster more even.\n").map(|()| None);
        }
        Ok(self.decide(&plan).await?.then_some(plan))
    }

    /// Approves or cancels a proposed plan, and returns whether it runs.
    async fn decide(&self, plan: &str) -> Result<bool, ServerError> {
        let is_approved = self.agrees().await?;
        self.session
            .lines(&format!(
                "SELECT partita.{}({plan})",
                if is_approved { "approve_plan" } else { "cancel_plan" }
            ))
            .await?;
        Ok(is_approved)
    }

    async fn drain(&self, worker: u32) -> Result<Option<String>, ServerError> {
        let address = self
            .session
            .value(&format!("SELECT address FROM partita.workers WHERE worker = {worker}"))
            .await?;
        // The cluster itself refuses a worker that it does not know.
        if !address.is_empty() {
            show(&format!(
                "Worker {worker} ({address}) gives up all its partitions and copies, and leaves \
                 the cluster.\n"
            ))?;
            if !self.agrees().await? {
                return Ok(None);
            }
        }
        let plan = self.session.value(&format!("SELECT partita.drain_worker({worker})")).await?;
        self.describe(&plan).await?;
        Ok(Some(plan))
    }

    async fn follow(&self, plan: &str) -> Result<(), ServerError> {
        let sql = format!(
            "SELECT floor(progress * 100)::int FROM partita.rebalance_plans WHERE plan = {plan} \
             AND state = 'running'"
        );
        let is_terminal = std::io::stdout().is_terminal();
        while let Ok(percent) = self.session.value(&sql).await?.parse() {
            if is_terminal {
                show(&format!("{}\r", bar(percent)))?;
            }
            tokio::time::sleep(PAUSE).await;
        }
        if is_terminal {
            show("\x1b[K")?;
        }
        self.session.lines(&format!("SELECT partita.wait_plan({plan})")).await?;
        show(&format!("Plan {plan} is done.\n"))
    }
}
