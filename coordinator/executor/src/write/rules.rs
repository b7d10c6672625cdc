//! Runs the statements that rules have made of a change ([`compiler::rules`]).

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use compiler::accesses::AccessKind;
use compiler::bound::BoundRules;
use futures::TryStreamExt;

use crate::execute::execute_step;
use crate::prepared::Prepared;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;
use crate::write::insert::finished;

/// Runs the steps in order, each with its triggers and constraints.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    rules: &BoundRules,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let command =
        if rules.change == AccessKind::Insert { "INSERT 0" } else { rules.change.keyword() };
    let (mut tag, mut returned) = (format!("{command} 0"), Rows::Values(Vec::new()));
    for (at, step) in prepared.steps(rules).enumerate() {
        let own_tag = match execute_step(session, Arc::new(step), parameters.to_vec()).await? {
            StatementResult::Rows { rows, tag: RowsTag::Fixed(tag), .. }
                if rules.returned == Some(at) =>
            {
                returned = rows;
                tag
            }
            // A query runs for its effects.
            StatementResult::Rows { rows: Rows::Batches(mut batches), .. } => {
                while batches.try_next().await?.is_some() {}
                continue;
            }
            StatementResult::Command(tag) => tag,
            _ => continue,
        };
        if rules.counted == Some(at) {
            tag = own_tag;
        }
    }
    Ok(finished(tag, prepared, rules.returned.is_some(), returned))
}
