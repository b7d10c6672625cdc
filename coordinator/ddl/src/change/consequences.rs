//! What follows from the changes of a statement. It is derived from the changes themselves, so no
//! statement can forget it.
//!
//! - A sequence that is changed or dropped is locked against its users.
//! - The key of a composite value has each of its attributes. So a table is rewritten if a type in
//!   its storage key, or in the key of one of its indexes, has gained or lost one. Rows are not
//!   moved between declarative partitions, so a hash key changes only while there are none.
//! - No definition calls a dropped function or operator ([`remaining_callers`]).
//! - Nothing needs a dropped type, column, key, sequence or collation ([`remaining_parts`]).
//! - No definition changes its meaning with a new or dropped cast ([`cast_dependents`]).
//! - A routine follows what its body uses ([`body_dependents`]).
//! - No key of a permanent table needs a temporary object ([`temporary_keys`]).
//! - No table keeps rows that reference those which ON COMMIT deletes.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::objects::declarative_partitions::PartitionStrategy;
use catalog::objects::{Index, OnCommit, Table};
use catalog::state::CatalogState;
use catalog::state::changed_objects::changed_objects;
use catalog::state::changes::Change;
use common::collations::has_loose_field;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use executor::session::newest_rows::NewestRows;
use executor::session::temporary_tables::tables_of_commit;
use partition::key::KeyColumn;
use schema::partition_routing::key_parts;
use schema::schema_view::SchemaView;

use crate::change::transaction::refuse_in_use;
use crate::dependency::{
    body_dependents, cast_dependents, remaining_callers, remaining_parts, temporary_keys,
};
use crate::lookup::context::DdlContext;
use crate::sequence;
use crate::table::partition_bounds::refuse_other_hash;
use crate::table::rewrite::{Rewrite, rewrite};

/// The catalog before a statement.
pub(crate) struct Consequences {
    view: Arc<SchemaView>,
    /// The same without the transaction's changes.
    committed: Arc<CatalogState>,
    /// How many changes the transaction had then.
    changes: usize,
}

impl Consequences {
    /// A statement begins.
    pub(crate) fn begin(session: &SessionState) -> Self {
        let committed = session.coordinator.state();
        let view = session.view();
        session.sequences.forget_undone(view.state());
        let changes = session.schema_changes.as_ref().map_or(0, |own| own.len());
        Self { view, committed, changes }
    }

    /// Lets definitions follow the changes, and then the changes that this causes.
    async fn follow_dependencies(
        &self,
        session: &mut SessionState,
        cascade: bool,
    ) -> Result<(), Report> {
        let mut followed = self.changes;
        // A further round takes place only if the last one has dropped something.
        while let Some(own) = session.schema_changes.as_ref().filter(|own| own.len() > followed) {
            let changes = own.since(followed);
            let only_renames = changes.iter().all(|it| matches!(it, Change::PutRoutine(_)));
            if followed > self.changes && only_renames {
                break;
            }
            followed = own.len();
            let before =
                DdlContext { state: Arc::clone(self.view.state()), ..DdlContext::of(session) };
            remaining_callers::follow(session, &before, &changes, cascade).await?;
            remaining_parts::follow(session, &before, &changes, cascade).await?;
            cast_dependents::follow(session, &before, &changes, cascade).await?;
            body_dependents::follow(session, &self.view, cascade).await?;
        }
        Ok(())
    }

    /// The statement has made its changes, with CASCADE or without.
    pub(crate) async fn carry_out(
        self,
        session: &mut SessionState,
        cascade: bool,
    ) -> Result<(), Report> {
        Box::pin(self.follow_dependencies(session, cascade)).await?;
        let Some(own) = &session.schema_changes else { return Ok(()) };
        let changes = own.since(self.changes);
        temporary_keys::check_changes(&DdlContext::of(session), &changes)?;
        refuse_orphans_of_commit(session)?;
        for change in &changes {
            match change {
                Change::PutSequence(changed) => sequence::lock(session, changed.oid).await?,
                Change::DropSequence(oid) => sequence::lock(session, *oid).await?,
                _ => false,
            };
        }
        // A relation's columns are the attributes of its row type.
        let may_change_type = |change: &Change| match change {
            Change::PutView(view) => self.view.state().view(view.oid).is_some(),
            other => matches!(other, Change::AlterType(_) | Change::AlterTable(_)),
        };
        if changes.iter().any(may_change_type) {
            let (committed, after) = (session.coordinator.state(), session.state());
            let mut tables = changed_tables(self.view.state(), &after);
            tables.retain(|table| has_outdated_keys(self.view.state(), &after, *table));
            // Others may have stored more keys while the statement waited for a lock.
            let mut theirs = changed_tables(&self.committed, &committed);
            theirs.retain(|table| has_outdated_keys(&committed, &after, *table));
            tables.append(&mut theirs);
            for table in tables {
                Box::pin(encode_again(session, table)).await?;
            }
        }
        Ok(())
    }
}

/// 0A000 if a table that keeps its rows at a commit references one that loses them.
fn refuse_orphans_of_commit(session: &SessionState) -> Result<(), Report> {
    let state = session.state();
    for table in tables_of_commit(session) {
        if table.on_commit != Some(OnCommit::DeleteRows) || table.is_declaratively_partitioned() {
            continue;
        }
        for (_, child) in state.referencing_rows_of(&table) {
            if child.on_commit.is_none() && !child.is_declaratively_partitioned() {
                let message = "unsupported ON COMMIT and foreign key combination";
                let detail = format!(
                    "Table \"{}\" references \"{}\", but they do not have the same ON COMMIT \
                     setting.",
                    child.name, table.name
                );
                return Err(
                    Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail)
                );
            }
        }
    }
    Ok(())
}

/// The objects that differ between two states, with each index replaced by its table.
fn changed_tables(before: &CatalogState, after: &CatalogState) -> BTreeSet<Oid> {
    let changed = changed_objects(before, after, None).into_iter();
    changed.map(|it| after.index(it.oid).map_or(it.oid, |index| index.table)).collect()
}

/// Whether a table's rows or index entries are stored under keys that their values no longer have.
fn has_outdated_keys(before: &CatalogState, after: &CatalogState, table: Oid) -> bool {
    let differ = |old: &[KeyColumn], new: &[KeyColumn]| {
        old.iter().zip(new).any(|(old, new)| !old.encodes_like(*new))
    };
    let is_outdated = |old: &Table, new: &Table| {
        if new.is_declaratively_partitioned() {
            return differ(&hashed(old), &hashed(new));
        }
        old.storage == new.storage
            && (differ(&old.partitioning.key.columns, &new.partitioning.key.columns)
                || after.indexes_of(new).any(|index| {
                    let earlier = before.index(index.oid).filter(|it| it.storage == index.storage);
                    earlier.is_some_and(|it| differ(&encoded(old, &it), &encoded(new, index)))
                }))
    };
    before.table(table).zip(after.table(table)).is_some_and(|(old, new)| is_outdated(&old, &new))
}

/// The types whose hash selects a declarative partition.
fn hashed(table: &Table) -> Vec<KeyColumn> {
    match &table.partition_key {
        Some(key) if key.strategy == PartitionStrategy::Hash => {
            key_parts(table).into_iter().map(|part| KeyColumn::ascending(part.ty)).collect()
        }
        _ => Vec::new(),
    }
}

/// The types that an index encodes: those of its key, and those of its columns, of which the key
/// may have only tokens or sort keys.
fn encoded(table: &Table, index: &Index) -> Vec<KeyColumn> {
    let of_columns = index.columns.iter().map(|column| KeyColumn::ascending(column.ty(table)));
    index.key.columns.iter().copied().chain(of_columns).collect()
}

/// Rewrites a table as it is, from its newest rows. One with declarative partitions must have none.
async fn encode_again(session: &mut SessionState, table: Oid) -> Result<(), Report> {
    // A running statement would write the rest of its rows to the old storage.
    if let Some(found) = session.state().table(table) {
        refuse_in_use(session, &found, "rewrite table")?;
    }
    if session.state().table(table).is_some_and(|it| it.is_declaratively_partitioned()) {
        return refuse_other_hash(NewestRows::of(session).await?.session(), table).await;
    }
    rewrite(NewestRows::of(session).await?.session(), table, |_, old| {
        let mut key = old.partitioning.key_columns.iter().filter_map(|attnum| old.column(*attnum));
        if key.any(|column| has_loose_field(column.ty)) {
            return Err(Report::unsupported(format!(
                "a field with a nondeterministic collation in the key of table \"{}\"",
                old.name
            )));
        }
        let (values, fresh, dropped, more) = Default::default();
        Ok(Rewrite { table: old.clone(), values, fresh, dropped, more, source: None })
    })
    .await
    .map(drop)
}
