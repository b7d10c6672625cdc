//! Replaces a tenant's rows in a running cluster, in one transaction of ordinary statements. Under
//! `partita.replace_rows` no trigger fires and nothing cascades, so no other row changes, and the
//! foreign keys are checked at the commit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::backup::tenancy::{Member, Tenancy};
use catalog::backup::{Reply, Request, decode, encode, state_of};
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::ids::Oid;
use connector::Connector;
use connector::error::cause;
use futures::SinkExt;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use types::text::quoting::quote_ident;

use super::spool::{Spool, qualified};
use super::{FORMATS, Wanted};
use crate::chain::show_moment;
use crate::error::{BackupError, Result};
use crate::pace::Pace;
use crate::past::Past;

/// The transaction is repeated after a conflict or a failover. That is harmless even if it has
/// committed.
const ATTEMPTS_MAX: u32 = 30;
const PAUSE: Duration = Duration::from_millis(500);
/// Whatever the role or the database has stored.
const BEGIN: &str = "SET statement_timeout = 0; SET lock_timeout = 0; SET search_path = pg_catalog; \
    SET idle_in_transaction_session_timeout = 0; SET session_replication_role = origin; \
    SET partita.replace_rows = on; SET partita.sample_transactions = off; \
    BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE; SET CONSTRAINTS ALL DEFERRED";

/// Gives the tenant the rows that it had at a moment, in the tables that are co-located today.
pub async fn rewind(
    mut connector: Connector,
    wanted: &Wanted<'_>,
    pace: &Pace,
    say: &(dyn Fn(String) + Sync),
) -> Result<()> {
    connector.set_application_name("partita rewind");
    let past = Past::open(wanted.location, wanted.until, pace, say).await?;
    let tenancy = describe(&connector.connect().await?, wanted.table).await?;
    let tables = earlier(&state_of(&past.objects)?, &tenancy)?;
    let spool = Spool::read(&past, pace, &tenancy, &tables, wanted.key).await?;
    let (mut attempts, mut is_in_doubt) = (1..ATTEMPTS_MAX, false);
    while let Err(error) = replace(&connector, &tenancy, &spool, &mut is_in_doubt).await {
        if !is_transient(&error) || attempts.next().is_none() {
            return Err(explained(error, is_in_doubt));
        }
        tokio::time::sleep(PAUSE).await;
    }
    spool.report(&tenancy, say);
    say(format!("The tenant is rewound to {}.", show_moment(past.micros)));
    Ok(())
}

async fn describe(client: &Client, table: &str) -> Result<Tenancy> {
    let oid = client.query_one("SELECT $1::text::regclass::oid", &[&table]).await?.try_get(0)?;
    let request = encode(&Request::Tenancy(Oid(oid)));
    let row = client.query_one("SELECT partita.backup_call($1)", &[&&request[..]]).await?;
    match decode(row.try_get(0)?) {
        Ok(Reply::Tenancy(tenancy)) => Ok(tenancy),
        _ => Err(BackupError::Answer),
    }
}

/// What each table was in a past state. If that is an ancestor of the cluster's, a table keeps its
/// oid when it is renamed, and one that is not found is younger. Otherwise only names count.
fn earlier(state: &CatalogState, tenancy: &Tenancy) -> Result<Vec<Option<Arc<Table>>>> {
    let Some(database) = state.database_named(&tenancy.database) else {
        let name = &tenancy.database;
        return Err(BackupError::Tenant(format!(
            "the backup has no database \"{name}\" at that moment"
        )));
    };
    let state = state.of_database(database.oid);
    let by_name = |member: &Member| state.table_named(&member.schema, &member.name);
    let is_ancestor =
        tenancy.members.iter().any(|it| by_name(it).is_some_and(|old| old.oid == it.oid));
    let find = |member: &Member| match state.table(member.oid).filter(|_| is_ancestor) {
        Some(same) => Ok(Some(same)),
        None if is_ancestor || by_name(member).is_some() => Ok(by_name(member)),
        None => Err(BackupError::Tenant(format!(
            "the backup has no table {} at that moment",
            qualified(member)
        ))),
    };
    tenancy.members.iter().map(find).collect()
}

/// Parents are deleted first: their locks keep new children out. `is_in_doubt` becomes true with a
/// commit whose outcome is not known.
async fn replace(
    connector: &Connector,
    tenancy: &Tenancy,
    spool: &Spool,
    is_in_doubt: &mut bool,
) -> Result<()> {
    let client = connector.connect().await?;
    client.batch_execute(FORMATS).await?;
    client.batch_execute(BEGIN).await?;
    for member in &tenancy.members {
        let tests = member.key.iter().zip(&spool.tests);
        let tests: Vec<_> =
            tests.map(|(name, test)| format!("{} {test}", quote_ident(name))).collect();
        let statement =
            format!("DELETE FROM ONLY {} WHERE {}", qualified(member), tests.join(" AND "));
        client.batch_execute(&statement).await?;
    }
    for part in spool.parts.iter().filter(|part| !part.bytes.is_empty()) {
        let mut sink = std::pin::pin!(client.copy_in::<_, Bytes>(&part.statement).await?);
        let mut left = part.bytes.clone();
        while let Some(chunk) = spool.chunk(&mut left)? {
            sink.send(chunk.into()).await?;
        }
        sink.finish().await?;
    }
    let committed = client.batch_execute("COMMIT").await;
    *is_in_doubt |= committed.as_ref().is_err_and(|error| {
        let unknown = [SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN, SqlState::ADMIN_SHUTDOWN];
        error.code().is_none_or(|code| unknown.contains(code))
    });
    Ok(committed?)
}

fn is_transient(error: &BackupError) -> bool {
    match error {
        BackupError::Cluster(error) => error.code().is_none_or(|code| {
            *code == SqlState::ADMIN_SHUTDOWN || matches!(code.code().get(..2), Some("40" | "08"))
        }),
        BackupError::Connect(error) => {
            matches!(error, connector::error::ConnectError::Unavailable(_))
        }
        _ => false,
    }
}

fn explained(error: BackupError, is_in_doubt: bool) -> BackupError {
    let why = match &error {
        BackupError::Cluster(error) => {
            let detail = error.as_db_error().and_then(|error| error.detail());
            format!("{}.{}", cause(error), detail.map(|it| format!(" {it}")).unwrap_or_default())
        }
        other => format!("{other}."),
    };
    let effect =
        if is_in_doubt { "the tenant may or may not be rewound" } else { "nothing was changed" };
    BackupError::Tenant(format!("{effect}: {why}"))
}
