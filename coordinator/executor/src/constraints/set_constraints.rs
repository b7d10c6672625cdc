//! SET CONSTRAINTS.

use catalog::objects::ForeignKey;
use catalog::objects::triggers::ConstraintTiming;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use schema::names;
use syntax::ast::ObjectName;

use super::foreign_keys::check;
use crate::result::StatementResult;
use crate::session::SessionState;

/// Runs SET CONSTRAINTS.
pub fn set_constraints<'a>(
    session: &'a mut SessionState,
    names: &'a [ObjectName],
    deferred: bool,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        let done = || Ok(StatementResult::Command("SET CONSTRAINTS".to_owned()));
        if !session.transaction.is_begun() {
            let message = "SET CONSTRAINTS can only be used in transaction blocks";
            session.notices.push(Report::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let constraints = match names {
            [] => None,
            names => {
                let mut oids = Vec::new();
                for name in names {
                    oids.extend(named(session, name, deferred)?);
                }
                Some(oids)
            }
        };
        session.transaction.set_constraints(constraints.as_deref(), deferred);
        if !deferred {
            check::run_deferred(session, constraints.as_deref()).await?;
        }
        done()
    })
}

/// The deferrable constraints of a name, in the first schema that has one; another kind is refused
/// when it is to be deferred.
fn named(session: &SessionState, name: &ObjectName, deferred: bool) -> Result<Vec<Oid>, Report> {
    let (schema, bare) = names::split_name(name)?;
    let (state, settings) = (session.state(), session.expression_settings());
    if let Some(schema) = schema.as_ref().filter(|schema| state.schema_named(schema).is_none()) {
        return Err(Report::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{schema}\" does not exist"),
        ));
    }
    let path: Vec<String> = schema.map_or_else(
        || settings.relation_schemas().map(str::to_owned).collect(),
        |schema| vec![schema],
    );
    for schema in path.iter().filter_map(|name| state.schema_named(name)) {
        let tables: Vec<_> = state.tables_in(schema.oid).collect();
        let uniques: Vec<_> = tables
            .iter()
            .flat_map(|table| {
                table.uniques.iter().filter(|u| u.name == bare).map(|u| (u.oid, table.timing_of(u)))
            })
            .collect();
        let is_other = uniques.iter().any(|(_, timing)| timing.is_none())
            || tables.iter().any(|table| table.checks.iter().any(|check| check.name == bare));
        let keys: Vec<&ForeignKey> = tables
            .iter()
            .flat_map(|table| &table.foreign_keys)
            .filter(|key| key.name == bare)
            .collect();
        let deferrable: Vec<Oid> =
            keys.iter().filter(|key| key.is_deferrable).map(|key| key.oid).collect();
        let fired: Vec<_> = tables
            .iter()
            .flat_map(|table| &table.triggers)
            .filter(|trigger| trigger.name == bare)
            .collect();
        let fired: Vec<(Oid, ConstraintTiming)> = fired
            .into_iter()
            .map(|trigger| (trigger.oid, trigger.constraint))
            .chain(uniques)
            .filter_map(|(oid, t)| Some((oid, t?)))
            .collect();
        let waiting = fired.iter().filter(|(_, timing)| timing.is_deferrable).map(|(oid, _)| *oid);
        let deferrable: Vec<Oid> = deferrable.into_iter().chain(waiting).collect();
        let is_other = is_other || deferrable.len() < keys.len() + fired.len();
        if is_other && deferred {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("constraint \"{bare}\" is not deferrable"),
            ));
        }
        if is_other || !deferrable.is_empty() {
            return Ok(deferrable);
        }
    }
    Err(Report::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{bare}\" does not exist")))
}
