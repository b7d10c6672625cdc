//! Logs the plans of slow statements, under the settings of PostgreSQL's `auto_explain`.

use std::sync::Arc;
use std::time::Duration;

use common::datum::Datum;
use common::error::{Report, Severity};
use common::sqlstate::SqlState;
use compiler::bound::{BoundStatement, ExplainFormat};
use futures::future::BoxFuture;
use schema::settings::auto_explain::AutoExplain;
use syntax::constants::may_have_secret;
use telemetry::tally;
use txn::coordinator::ConnectedSession;

use super::row_counts::RowCounts;
use crate::execute::{self, Origin};
use crate::explain::{formats, point_lines};
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::{ObservedPlan, SessionState, SharedNotices};

/// Bytes of a statement's text, and of each line of its plan, that are logged.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Plans that wait to be sent to the client; further ones are only logged.
const UNSENT_MAX: usize = 1_000;

/// Runs a statement of a session that has set `auto_explain.log_min_duration`.
pub fn execute<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        let (settings, clock) =
            (*session.settings.auto_explain(), Arc::clone(&session.coordinator.clock));
        let (began, counts) = (clock.monotonic(), RowCounts::begin());
        let draw =
            xxhash_rust::xxh3::xxh3_64(&began.as_nanos().to_le_bytes()) as f64 / u64::MAX as f64;
        let is_wanted = has_plan(&prepared.bound.statement)
            && (settings.logs_nested || !session.calls.is_running())
            && draw <= settings.sample_rate;

        // The statement around this one, and `pg_stat_statements`, may want a plan too.
        let observed = (is_wanted && settings.analyzes).then(ObservedPlan::default);
        let outer_observed = std::mem::replace(&mut session.observed_plan, observed.clone());
        let id = prepared.tally_id();
        let outer = is_wanted
            .then(|| tally::with(|tally| (tally.wants_plan_of.replace(id), tally.plan.take())));
        let result = execute::execute(session, prepared, parameters, origin).await;
        session.observed_plan = outer_observed;
        let Some((outer_id, outer_plan)) = outer.flatten() else { return result };
        let offered = tally::with(|tally| {
            let own = tally.plan.take();
            (tally.wants_plan_of, tally.plan) =
                (outer_id, if outer_id == Some(id) { own.clone() } else { outer_plan });
            own
        });

        let entry = Entry {
            settings,
            prepared: Arc::clone(prepared),
            sent: (origin == Origin::Client)
                .then(|| Arc::clone(&session.connected.activity.lock().query)),
            offered: offered.flatten(),
            observed,
            connected: Arc::clone(&session.connected),
            notices: Arc::clone(&session.shared_notices),
        };
        Ok(counts.on_end(result?, move |counts| {
            let took = clock.monotonic().saturating_sub(began);
            if settings.min_duration.is_some_and(|least| took >= least) {
                entry.log(took, counts);
            }
        }))
    })
}

fn has_plan(statement: &BoundStatement) -> bool {
    matches!(
        statement,
        BoundStatement::Query { .. }
            | BoundStatement::Insert(_)
            | BoundStatement::Update(_)
            | BoundStatement::Delete(_)
            | BoundStatement::Merge(_)
            | BoundStatement::Parts(_)
    )
}

/// What it takes to log a statement when its result has ended.
struct Entry {
    settings: AutoExplain,
    prepared: Arc<Prepared>,
    /// The client's text: the statement may have been bound without its literals.
    sent: Option<Arc<str>>,
    offered: Option<Vec<String>>,
    observed: Option<ObservedPlan>,
    connected: Arc<ConnectedSession>,
    notices: SharedNotices,
}

impl Entry {
    fn plan(&self) -> Vec<String> {
        let (point, bound) = (&self.prepared.point, &self.prepared.bound);
        let by_key = || point.as_ref().map(|point| point_lines(point, &bound.statement));
        let observed = self.observed.as_ref().and_then(|slot| slot.lock().take());
        observed.or_else(|| self.offered.clone()).or_else(by_key).unwrap_or_default()
    }

    fn log(&self, took: Duration, counts: RowCounts) {
        let own = self.prepared.statement.text();
        // A plan has the statement's constants.
        let (mut text, mut lines) = if may_have_secret(own) {
            let parameters = self.prepared.bound.parameters.len();
            (syntax::constants::without_constants(own, parameters), Vec::new())
        } else {
            (
                self.sent
                    .as_deref()
                    .filter(|sent| !may_have_secret(sent))
                    .unwrap_or(own)
                    .to_owned(),
                self.plan(),
            )
        };
        for line in lines.iter_mut().chain([&mut text]) {
            line.truncate(line.floor_char_boundary(TEXT_BYTES_MAX));
        }
        lines.extend([format!("Rows Read: {}", counts.read), format!("Rows: {}", counts.returned)]);
        let plan = match self.settings.format {
            ExplainFormat::Text => format!("Query Text: {text}\n{}", lines.join("\n")),
            format => formats::logged(text, &lines, format),
        };
        let message = format!("duration: {:.3} ms  plan:\n{plan}", took.as_secs_f64() * 1e3);
        let ConnectedSession { pid, user, database, .. } = &*self.connected;
        let user = &user.name;
        // Indented, so that a statement's text cannot pass for an entry of the log.
        let logged = message.replace(['\n', '\r'], "\n\t");
        match self.settings.level {
            Severity::Debug => tracing::debug!(pid, user, database, "{logged}"),
            Severity::Info | Severity::Notice => tracing::info!(pid, user, database, "{logged}"),
            Severity::Log | Severity::Warning => tracing::warn!(pid, user, database, "{logged}"),
        }
        let mut notices = self.notices.lock();
        if notices.len() < UNSENT_MAX {
            let is_warning = self.settings.level == Severity::Warning;
            let code = if is_warning { SqlState::WARNING } else { SqlState::SUCCESSFUL_COMPLETION };
            let notice = Report::new(code, message);
            notices.push(notice.with(|notice| notice.severity = Some(self.settings.level)));
        }
    }
}
