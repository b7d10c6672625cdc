//! CREATE DATABASE from a template: copies its objects under new ids, and its rows, in one
//! transaction. Groups copy a large table by themselves, unless its values name objects.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::databases::Database;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use catalog::state::databases::DatabaseCopy;
use common::composites::{decode_record, encode_record};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, Oid};
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use functions::context::SessionSettings;
use rpc::catalog_api::SequenceCall;
use rpc::worker_api::Precondition;
use schema::schema_view::SchemaView;
use schema::sync_index::SyncIndex;
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::row_batches::RowBatches;
use crate::expression::index_expression::bound_again;
use crate::table::copy_in_groups;

/// Makes a database that has all that another one has; its number, if it is 0, is given here. The
/// session is in a block.
pub(super) async fn copy(
    session: &mut SessionState,
    template: Oid,
    database: &Database,
) -> Result<(), Report> {
    session.begin_schema_changes().await?;
    let (source, made) = make(session, template, database).await?;
    if made.tables.is_empty() {
        return Ok(());
    }
    let source = DatabaseView::new(session, source);
    let target = renew_indexes(session, &made).await?;
    for (old, new) in &made.tables {
        copy_rows(session, (&source, *old), (&target, *new), &made.objects).await?;
    }
    Ok(())
}

/// Proposes the objects; answers the template as they were copied from it.
async fn make(
    session: &SessionState,
    template: Oid,
    database: &Database,
) -> Result<(CatalogState, DatabaseCopy), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.coordinator.cache.current();
        let wanted = u32::try_from(state.copy_of(template, database, 0)?.next)
            .map_err(|_| Report::internal("too many objects"))?;
        let first = session.coordinator.catalog.allocate_ids(wanted).await?;
        let mut made = state.copy_of(template, database, first)?;
        for (old, new) in &made.sequences {
            let standing = session.coordinator.catalog.sequence(*old, SequenceCall::Read).await?;
            let position = catalog::objects::SequencePosition {
                last: standing.value,
                is_called: standing.is_called,
            };
            for change in &mut made.changes {
                if let Change::PutSequence(sequence) = change
                    && sequence.oid == *new
                {
                    *sequence = sequence.clone().restarted(position);
                }
            }
        }
        if propose(session, state.version(), &made.changes).await?.is_some() {
            return Ok((state.of_database(template), made));
        }
    }
    Err(too_many_attempts())
}

/// The schema and settings that statements in a database would see.
struct DatabaseView {
    view: SchemaView,
    settings: SessionSettings,
}

impl DatabaseView {
    fn new(session: &SessionState, state: CatalogState) -> Self {
        let view = SchemaView::of_database(Arc::new(state), session.coordinator.system_catalog);
        let (types, routines) =
            (Arc::clone(view.state().user_types()), Arc::clone(view.routines()));
        Self {
            view,
            settings: SessionSettings { types, routines, ..session.expression_settings() },
        }
    }

    fn of_transaction(session: &SessionState, database: Oid) -> Result<Self, Report> {
        let changes = session
            .schema_changes
            .as_ref()
            .ok_or_else(|| Report::internal("a database is copied outside of a transaction"))?;
        Ok(Self::new(session, changes.state_of(database)?))
    }
}

/// What indexes compute of rows is kept bound, to the types and functions of the template: it is
/// bound again.
async fn renew_indexes(
    session: &SessionState,
    made: &DatabaseCopy,
) -> Result<DatabaseView, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let version = session.coordinator.cache.current().version();
        let seen = DatabaseView::of_transaction(session, made.oid)?;
        let state = seen.view.state();
        let mut changes = Vec::new();
        for index in state.indexes().filter(|index| index.computations().next().is_some()) {
            let Some(table) = state.table(index.table) else { continue };
            changes.push(Change::AlterIndex(bound_again(index, &table.columns, &seen.settings)?));
        }
        if changes.is_empty() || propose(session, version, &changes).await?.is_some() {
            return DatabaseView::of_transaction(session, made.oid);
        }
    }
    Err(too_many_attempts())
}

async fn copy_entries(
    session: &mut SessionState,
    mut entries: RowBatches<'_>,
    copy: &SyncIndex,
    version: CatalogVersion,
) -> Result<(), Report> {
    let wait = session.lock_wait();
    loop {
        let mut writes = WriteSet::default();
        for (key, value) in entries.next(session).await? {
            writes.add(copy.destination(), key, Some(value), Precondition::Absent);
        }
        if writes.is_empty() {
            return Ok(());
        }
        if session.write(version, &mut writes, wait).await?.is_some() {
            return Err(Report::internal("an index entry of the template is there twice"));
        }
    }
}

async fn copy_rows(
    session: &mut SessionState,
    (source, old): (&DatabaseView, Oid),
    (target, new): (&DatabaseView, Oid),
    objects: &HashMap<Oid, Oid>,
) -> Result<(), Report> {
    let missing = || Report::internal("a table that is copied has gone");
    let from = source.view.target_table(old, &source.settings)?.ok_or_else(missing)?;
    let state = target.view.state();
    let mut to = TargetTable::new(state, &state.table(new).ok_or_else(missing)?, &target.settings)?;
    // No user's function runs for a copy: the entries that one has computed are taken as they are.
    let computed: Vec<SyncIndex> =
        to.sync_indexes.extract_if(.., |sync| sync.index.calls_routines()).collect();
    for copy in &computed {
        let is_it = |sync: &&SyncIndex| sync.index.name == copy.index.name;
        let original = from.sync_indexes.iter().find(is_it).ok_or_else(missing)?;
        let entries = RowBatches::of(original.destination(), from.version);
        copy_entries(session, entries, copy, to.version).await?;
    }
    let keeps_values = !computed.is_empty() || has_bounds_on_objects(state, &to.table);
    let wait = session.lock_wait();
    let mut pieces = RowBatches::new(&from);
    let mut is_for_groups = !from.row_types.iter().copied().any(names_objects)
        && copy_in_groups::is_possible(session, source.view.state(), &from.table);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        // Small tables share the transaction's one sync, where groups sync each table and index.
        if std::mem::take(&mut is_for_groups) && pieces.is_within_partition() {
            let (from, to) = ((&**source.view.state(), &*from.table), (&**state, &*to.table));
            return copy_in_groups::copy(session, from, to, None).await.map(drop);
        }
        let mut writes = WriteSet::default();
        for (mut key, row) in rows {
            let (mut row, mut is_changed) = (from.decode(&row)?, false);
            let values = row.iter_mut().zip(to.row_types.iter());
            for (value, ty) in values.filter(|(_, ty)| names_objects(**ty)) {
                *value = renumbered((value, *ty), objects, &mut is_changed)?;
            }
            if is_changed && keeps_values {
                return Err(Report::unsupported(format!(
                    "copying object identifiers in the partition bounds or beside the function \
                     indexes of table \"{}\"",
                    to.table.name
                )));
            }
            if is_changed {
                key = to.key(&row)?;
            }
            to.add_insert(&mut writes, key, &row)?;
        }
        // They reference what they have referenced in the template.
        writes.take_events();
        if session.write(to.version, &mut writes, wait).await?.is_some() {
            return Err(Report::internal("a row of the template is there twice"));
        }
    }
}

/// Whether a type is `regclass` or one of its relatives, or has one in its elements or fields. A
/// composite value also names the user-defined types of its fields.
fn names_objects(ty: SqlType) -> bool {
    match ty.scalar {
        Scalar::Row(row) => row
            .definition()
            .attributes
            .iter()
            .any(|it| it.ty.scalar.is_made() || names_objects(it.ty)),
        Scalar::Array(of) => names_objects(of.definition().base),
        scalar => match scalar.range_kind() {
            Some(kind) => kind.element().scalar.is_row() && names_objects(kind.element()),
            None => matches!(scalar, common::object_name!()),
        },
    }
}

/// Whether a table is a partition whose bounds, or those above it, are values of such a type.
fn has_bounds_on_objects(state: &CatalogState, table: &Table) -> bool {
    let parent = |table: &Table| state.table_ref(*table.parents.first()?);
    std::iter::successors(parent(table), |table| parent(table)).any(|table| {
        let mut columns = table.partition_key.iter().flat_map(|key| &key.columns);
        columns.any(|attnum| table.column(*attnum).is_some_and(|it| names_objects(it.ty)))
    })
}

/// A value of such a type that names the copies of its objects. `ty` is that of the copy.
/// `is_changed` is set if it then compares differently, which the types of its fields do not cause.
fn renumbered(
    (value, ty): (&Datum, SqlType),
    objects: &HashMap<Oid, Oid>,
    is_changed: &mut bool,
) -> Result<Datum, Report> {
    Ok(match value {
        Datum::Array(all) => {
            Datum::Array(all.try_map(|it| renumbered((it, ty.element()), objects, is_changed))?)
        }
        Datum::Bytea(row) => {
            let Scalar::Row(definition) = ty.scalar else {
                return Err(Report::unsupported(format!(
                    "copying values of type {ty} from a template"
                )));
            };
            let mut fields = decode_record(row).map_err(|error| error.report())?;
            for (field, attribute) in fields.iter_mut().zip(&definition.definition().attributes) {
                if attribute.dropped {
                    *field = (attribute.ty, Datum::Null);
                    continue;
                }
                if field.0.scalar.is_made() {
                    field.0 = attribute.ty;
                }
                if names_objects(attribute.ty) {
                    field.1 = renumbered((&field.1, attribute.ty), objects, is_changed)?;
                }
            }
            Datum::Bytea(encode_record(&fields).map_err(|error| error.report())?)
        }
        Datum::Oid(old) => {
            let new = objects.get(&Oid(*old)).map_or(*old, |new| new.0);
            *is_changed |= new != *old;
            Datum::Oid(new)
        }
        _ => value.clone(),
    })
}
