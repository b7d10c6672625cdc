//! ALTER COLUMN … SET EXPRESSION.

use catalog::objects::Generated;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use executor::triggers::schema_events::Rewritten;
use syntax::ast::Expr;

use super::alter_column::keys_of_column;
use crate::event_trigger;
use crate::expression::defaults::check_generated;
use crate::expression::stored_expression::unqualified;
use crate::lookup::columns::column_index;
use crate::lookup::context::DdlContext;
use crate::table::alter_foreign_key::validate_rows;
use crate::table::rewrite::{Rewrite, rewrite};

/// Gives a generated column another expression, and computes its values again.
pub(crate) async fn set(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    value: &Expr,
) -> Result<(), Report> {
    event_trigger::before_rewrite(session, oid, Rewritten::Default).await?;
    let (context, mut keys) = (DdlContext::of(session), Vec::new());
    rewrite(session, oid, |state, old| {
        let (mut table, at) = (old.clone(), column_index(old, name)?);
        if table.columns[at].generated != Some(Generated::Stored) {
            let message =
                format!("column \"{name}\" of relation \"{}\" is not a generated column", old.name);
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let written = [(name.to_owned(), unqualified(value, &old.name))];
        check_generated(&mut table.columns, &written, &context.settings)?;
        keys = keys_of_column(state, old, old.columns[at].attnum);
        Ok(Rewrite {
            table,
            values: Vec::new(),
            fresh: Vec::new(),
            dropped: Vec::new(),
            more: Vec::new(),
            source: None,
        })
    })
    .await?;
    for (child, key) in keys.iter().filter(|(_, key)| key.is_validated) {
        validate_rows(session, *child, key).await?;
    }
    Ok(())
}
