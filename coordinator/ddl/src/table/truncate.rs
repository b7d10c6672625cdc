//! TRUNCATE, and new key spaces for tables that are emptied.

use std::sync::Arc;

use catalog::objects::{Sequence, SequencePosition, Table};
use catalog::placement;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::inner_queries::has_row;
use executor::result::StatementResult;
use executor::session::newest_rows::NewestRows;
use executor::session::{SessionState, definer};
use executor::triggers::{Event, fire_for_statement, of_table};
use schema::isolation::concurrent_change;
use schema::names::split_name;
use schema::notes::Truncation;
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;
use syntax::ast::{ObjectName, Query, RelationName, Source};
use syntax::parse::ParsedStatement;
use syntax::table::Truncate;

use crate::change::ids::Ids;
use crate::change::object_locks::outdated;
use crate::change::proposal::{ATTEMPTS_MAX, propose, propose_now, too_many_attempts};
use crate::change::table_locks::locked;
use crate::change::transaction::refuse_pending;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::permissions::privileges::may_truncate;

fn no_table(name: &ObjectName) -> Result<Report, Report> {
    Ok(Report::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{}\" is not a table", split_name(name)?.1),
    ))
}

/// TRUNCATE. By itself it gives the tables and their indexes new, empty key spaces, once nobody
/// writes to the old ones any more; inside a transaction block, or where triggers belong to it, the
/// rows are deleted with the block's other work.
pub(crate) async fn truncate(
    session: &mut SessionState,
    truncate: &Truncate,
    is_alone: bool,
) -> Result<StatementResult, Report> {
    lock_all(session, truncate).await?;
    let (tables, _) = truncated_tables(&DdlContext::of(session), truncate)?;
    if !is_alone
        || tables.iter().any(|table| table.triggers.iter().any(|trigger| trigger.events.truncate))
    {
        return delete_all(session, truncate).await;
    }
    renew(session, truncate).await
}

/// Locks the tables. The statement runs again if it names others after the wait.
async fn lock_all(session: &mut SessionState, truncate: &Truncate) -> Result<(), Report> {
    let tables = |session: &SessionState| truncated_tables(&DdlContext::of(session), truncate);
    let before = tables(session)?.0;
    for table in &before {
        refuse_pending(session, table, "TRUNCATE").await?;
        locked(session, table.oid).await?;
    }
    let now = tables(session)?.0;
    let is_same = now.iter().map(|it| it.oid).eq(before.iter().map(|it| it.oid));
    if is_same { Ok(()) } else { Err(outdated()) }
}

async fn renew(session: &mut SessionState, truncate: &Truncate) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (tables, notices) = truncated_tables(&context, truncate)?;
        // The change stream must have it exactly if it commits.
        let mut notes = notes_of(session, truncate, &tables)?;
        let parts: usize = tables.iter().map(|t| 2 + storages(&context.state, t)).sum();
        let mut ids = Ids::take(session, parts).await?;
        let mut changes = Vec::new();
        for table in &tables {
            renewed(&context.state, table, &mut ids, &mut changes)?;
            if truncate.restarts_identity {
                changes.extend(restarted(&context.state, table));
            }
        }
        if propose(session, context.state.version(), &changes).await?.is_some() {
            write_notes(session, &mut notes).await?;
            session.notices.extend(notices);
            return Ok(StatementResult::Command("TRUNCATE TABLE".into()));
        }
    }
    Err(too_many_attempts())
}

/// What the change stream gets of each table. It goes to a group that has rows of that table.
fn notes_of(
    session: &SessionState,
    truncate: &Truncate,
    tables: &[Arc<Table>],
) -> Result<Vec<WriteSet>, Report> {
    let (view, mut targets) = (session.view(), Vec::new());
    for table in tables.iter().filter(|table| view.state().capture_of(table).is_captured) {
        targets.extend(view.target_table(table.oid, &session.expression_settings())?);
    }
    // Unless it is sent as a whole, a partitioned table is named by its partitions.
    let is_sent = |table: &Arc<Table>| {
        let publications = view.state().capture_of(table).publications;
        !table.is_declaratively_partitioned()
            || publications.iter().any(|it| it.publication.is_via_root)
    };
    targets.retain(|target| is_sent(&target.table));
    let note = |(at, target): (usize, &Arc<TargetTable>)| {
        let truncation = Truncation {
            cascades: truncate.cascade,
            restarts_identity: truncate.restarts_identity,
            is_last: at + 1 == targets.len(),
        };
        let (mut writes, group) = (WriteSet::default(), target.map.partitions.first()?.group);
        target.captured.as_ref()?.note_truncation(&mut writes, group, truncation);
        Some(writes)
    };
    Ok(targets.iter().enumerate().filter_map(note).collect())
}

async fn write_notes(session: &mut SessionState, notes: &mut [WriteSet]) -> Result<(), Report> {
    for writes in notes {
        session.write(session.state().version(), writes, session.lock_wait()).await?;
    }
    Ok(())
}

/// The tables of a TRUNCATE, with those that CASCADE adds, and the notices of it.
fn truncated_tables(
    context: &DdlContext,
    truncate: &Truncate,
) -> Result<(Vec<Arc<Table>>, Vec<Report>), Report> {
    let mut tables: Vec<Arc<Table>> = Vec::with_capacity(truncate.tables.len());
    for target in &truncate.tables {
        let is_materialized =
            context.table(&target.name)?.is_some_and(|table| table.materialized.is_some());
        if is_materialized || context.view(&target.name)?.is_some() {
            return Err(no_table(&target.name)?);
        }
        let table = context.table(&target.name)?.ok_or_else(|| missing_relation(&target.name))?;
        if target.is_only && table.is_declaratively_partitioned() {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                "cannot truncate only a partitioned table",
            )
            .with_hint(
                "Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly.",
            ));
        }
        let mut heirs =
            if target.is_only { Vec::new() } else { context.state.descendants(table.oid) };
        let own = context.settings.temporary_schema.as_deref();
        heirs.retain(|heir| !context.state.is_of_other_session(heir, own));
        for table in std::iter::once(table).chain(heirs) {
            if !tables.iter().any(|known| known.oid == table.oid) {
                tables.push(table);
            }
        }
    }
    let mut notices = Vec::new();
    let mut at = 0;
    while at < tables.len() {
        let table = Arc::clone(&tables[at]);
        for (_, child) in context.state.referencing_rows_of(&table) {
            if tables.iter().any(|known| known.oid == child.oid) {
                continue;
            }
            if !truncate.cascade {
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_detail(format!("Table \"{}\" references \"{}\".", child.name, table.name))
                    .with_hint(format!(
                        "Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.",
                        child.name
                    )));
            }
            may_truncate(context, child)?;
            let message = format!("truncate cascades to table \"{}\"", child.name);
            notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            tables.push(Arc::clone(child));
        }
        at += 1;
    }
    Ok((tables, notices))
}

/// The sequences that go with a table, begun again.
fn restarted<'a>(state: &'a CatalogState, table: &Table) -> impl Iterator<Item = Change> + use<'a> {
    state.sequences_of(table.oid).map(|s| {
        let position = SequencePosition { last: s.start, is_called: false };
        Change::PutSequence(Sequence::clone(s).restarted(position))
    })
}

/// Ids that new key spaces of a table and its indexes need.
pub(super) fn storages(state: &CatalogState, table: &Table) -> usize {
    let partitions = |storage| state.partition_map(storage).map_or(0, |m| m.partitions.len());
    partitions(table.storage)
        + state.indexes_of(table).map(|i| 1 + partitions(i.storage)).sum::<usize>()
}

pub(super) fn renewed(
    state: &CatalogState,
    table: &Table,
    ids: &mut Ids,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let map = state
        .partition_map(table.storage)
        .ok_or_else(|| Report::internal("a table has no partition map"))?;
    let storage = ids.relation()?;
    changes.push(Change::AlterTable(Table { storage, ..table.clone() }));
    changes.push(Change::PutPartitionMap(placement::colocate(
        &map,
        storage,
        ids.run(map.partitions.len())?,
    )));
    for index in state.indexes_of(table) {
        let storage = ids.relation()?;
        changes.push(Change::AlterIndex(catalog::objects::Index {
            storage,
            ..catalog::objects::Index::clone(index)
        }));
        if let Some(map) = state.partition_map(index.storage) {
            changes.push(Change::PutPartitionMap(placement::colocate(
                &map,
                storage,
                ids.run(map.partitions.len())?,
            )));
        }
    }
    Ok(())
}

async fn delete_all(
    session: &mut SessionState,
    truncate: &Truncate,
) -> Result<StatementResult, Report> {
    let context = DdlContext::of(session);
    let (tables, notices) = truncated_tables(&context, truncate)?;
    session.notices.extend(notices);
    let view = session.view();
    let mut written = Vec::new();
    for table in &tables {
        let target = view.target_table(table.oid, &session.expression_settings())?;
        written.extend(target.iter().flat_map(|target| of_table(target, Event::Truncate)));
    }
    fire_for_statement(session, &written, true).await?;
    session.statement.ignores_row_events = true;
    let done = delete_from(session, &tables).await;
    session.statement.ignores_row_events = false;
    done?;
    write_notes(session, &mut notes_of(session, truncate, &tables)?).await?;
    if truncate.restarts_identity {
        session.begin_schema_changes().await?;
        let state = session.state();
        let changes: Vec<Change> =
            tables.iter().flat_map(|table| restarted(&state, table)).collect();
        propose_now(session, &changes).await?;
    }
    fire_for_statement(session, &written, false).await?;
    Ok(StatementResult::Command("TRUNCATE TABLE".into()))
}

async fn delete_from(session: &mut SessionState, tables: &[Arc<Table>]) -> Result<(), Report> {
    let mut newest = NewestRows::of(session).await?;
    for table in tables {
        let parsed = ParsedStatement::built(Query::delete(
            RelationName::only(ObjectName::of_oid(table.oid)),
            None,
        ));
        let session = &mut *definer::AsOwner::of(newest.session(), table.oid)?;
        let delete = definer::prepare_as_server(session, &parsed, Vec::new())?;
        executor::execute::execute_inside(session, &delete).await?;
    }
    drop(newest);

    // The transaction would go on seeing the rows that others have deleted since its snapshot.
    if session.transaction.snapshot().is_some() {
        for table in tables {
            let session = &mut *definer::AsOwner::of(session, table.oid)?;
            if has_row(session, Source::only(ObjectName::of_oid(table.oid)), true.into()).await? {
                return Err(concurrent_change(true));
            }
        }
    }
    Ok(())
}
