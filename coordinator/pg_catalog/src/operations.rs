//! The functions for backups, and those that reset statistics. All are for superusers.

use std::sync::Arc;

use catalog::backup::{Call, Reply, Request};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use rpc::statistics::{StatementKey, StatisticsCall};
use txn::coordinator::Coordinator;

use crate::context::SystemContext;

/// Calls one of them.
pub(crate) async fn call(
    system: &SystemContext,
    coordinator: &Arc<Coordinator>,
    name: &str,
    args: &[Datum],
) -> Result<Datum, Report> {
    if !system.catalog.is_superuser(system.settings.role) {
        let name = name.trim_start_matches("partita.");
        return Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for function {name}"),
        ));
    }
    let statements = |role, database, id| {
        StatisticsCall::ResetStatements(StatementKey {
            role: Oid(role),
            database: Oid(database),
            id,
        })
    };
    let reset = match (name, args) {
        ("partita.backup_call", [Datum::Bytea(request)]) => {
            let unreadable = |_| {
                Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "this is no request of this release's \"partita backup\"",
                )
            };
            let reply =
                coordinator.backup_request(&Request::decode(request).map_err(unreadable)?).await?;
            return Ok(Datum::Bytea(Vec::from(reply.encode()).into()));
        }
        ("partita.release_backup", [Datum::Text(name)]) => {
            return match coordinator
                .backup_request(&Request::Catalog(Call::Keep { name: name.clone(), seconds: 0 }))
                .await?
            {
                Reply::Kept(true) => Ok(Datum::Null),
                _ => Err(Report::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("backup hold \"{name}\" does not exist"),
                )),
            };
        }
        ("pg_stat_reset", []) => StatisticsCall::ResetUses(system.catalog.own_database()),
        ("pg_stat_statements_reset", []) => statements(0, 0, 0),
        ("pg_stat_statements_reset", [Datum::Oid(role), Datum::Oid(database), Datum::Int8(id)]) => {
            statements(*role, *database, *id)
        }
        _ => return Ok(Datum::Null),
    };
    coordinator.cluster_statistics(reset).await;
    Ok(Datum::Null)
}
