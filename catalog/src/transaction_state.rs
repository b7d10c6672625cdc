//! The catalog as a transaction with uncommitted schema changes sees it, and what workers must know
//! of these changes ([`crate::state::pending`]).
//!
//! Adding changes costs in proportion to what is added. All of a transaction's changes are applied
//! again only when another transaction has changed something that may concern them, or when some of
//! them are undone.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::composites::version_of;
use common::ids::{Oid, RelationId, TransactionId};

use crate::error::CatalogError;
use crate::objects::{Index, IndexState, PartitionMap, Table};
use crate::state::CatalogState;
use crate::state::apply::apply_all;
use crate::state::changes::Change;
use crate::state::claims::Claims;
use crate::state::collection::Difference;
use crate::state::contents::Contents;
use crate::state::pending::{self, PendingChanges, PendingTable, hidden_name, transient_oid};
use crate::state::terms::Term;

/// One version of the catalog, without and with a transaction's changes.
#[derive(Debug)]
pub struct TransactionState {
    transaction: TransactionId,
    /// A public state.
    before: Arc<CatalogState>,
    after: Contents,
    claims: Claims,
}

impl TransactionState {
    /// Without changes, on top of a public state.
    pub fn new(transaction: TransactionId, public: Arc<CatalogState>) -> Self {
        Self {
            transaction,
            after: public.contents().clone(),
            before: public,
            claims: Claims::default(),
        }
    }

    /// The same with more changes.
    pub fn with(&self, changes: &[Change]) -> Result<Self, CatalogError> {
        let after = applied(&self.after, changes)?;
        let claims = self.claims.with(self.before.contents(), (&self.after, &after), changes);
        Ok(Self { claims, ..self.between(Arc::clone(&self.before), after) })
    }

    /// Other changes on top of the same public state.
    pub fn with_only(&self, changes: &[Change]) -> Result<Self, CatalogError> {
        Self::new(self.transaction, Arc::clone(&self.before)).with(changes)
    }

    fn between(&self, before: Arc<CatalogState>, after: Contents) -> Self {
        Self { transaction: self.transaction, before, after, claims: self.claims.clone() }
    }

    /// What the changes write and rely on.
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// The same on top of a later public state; `None` if others have committed a conflicting
    /// change. `changes` are all of the transaction's, and `locked` the claims that it has locked.
    pub fn validated_on(
        &self,
        public: Arc<CatalogState>,
        changes: &[Change],
        locked: &Claims,
    ) -> Option<Self> {
        if self.claims.conflict(self.before.contents(), public.contents(), locked) {
            return None;
        }
        self.rebased(Arc::clone(&public)).or_else(|| {
            let after = applied(public.contents(), changes).ok()?;
            Some(self.between(public, after))
        })
    }

    /// The same changes on top of a later public state, at the cost of what others have changed.
    /// `None` unless that is plainly independent of the transaction: its changes must then be
    /// applied again.
    pub fn rebased(&self, public: Arc<CatalogState>) -> Option<Self> {
        let (old, new) = (self.before.contents(), public.contents());
        if public.shared_stamp() != self.before.shared_stamp() || !self.has_room_for(old, new) {
            return None;
        }
        let mut after = self.after.clone();
        macro_rules! take_over {
            ($($field:ident),*) => {$(
                if new.$field
                    .changed_keys(&old.$field)
                    .any(|key| after.$field.stamp(key) != old.$field.stamp(key))
                {
                    return None;
                }
                after.$field.copy_from(&new.$field, new.$field.changed_keys(&old.$field), |_| true);
            )*};
        }
        // The shared stamp stands for all other kinds.
        take_over!(
            schemas, tables, indexes, maps, sequences, views, statistics, policies, comments
        );
        take_over!(privileges, login_settings, default_privileges, coordinators);
        Some(self.between(Arc::clone(&self.before), after).at_version_of(public))
    }

    /// Whether the relations that others have changed leave alone the transaction's names, schemas
    /// and types.
    fn has_room_for(&self, old: &Contents, new: &Contents) -> bool {
        let after = &self.after;
        let is_free = |schema: Oid, name: &str| {
            after.schemas.stamp(&schema) == old.schemas.stamp(&schema)
                && after.relation_named(schema, name) == old.relation_named(schema, name)
        };
        macro_rules! are_free {
            ($($field:ident),*) => {
                $(new.$field.differences(&old.$field)
                    .filter_map(|changed| changed.new)
                    .all(|new| is_free(new.schema, &new.name)))&&*
            };
        }
        // The transaction may have altered a type that they use, or may use a row type that they
        // have altered.
        let is_plain =
            |table: &Arc<Table>| table.columns.iter().all(|column| version_of(column.ty) == (0, 0));
        let mut tables = new.tables.differences(&old.tables);
        are_free!(tables, indexes, sequences, views)
            && tables.all(|changed| {
                changed.new.is_none_or(is_plain) && !after.uses_row_type(*changed.key)
            })
    }

    /// The same under the version of a later public state that nobody else has changed.
    #[must_use]
    pub fn at_version_of(&self, public: Arc<CatalogState>) -> Self {
        let Contents { version, schema_version, made_at, .. } = *public.contents();
        let after = Contents { version, schema_version, made_at, ..self.after.clone() };
        self.between(public, after)
    }

    /// The public state that it is based on.
    pub fn before(&self) -> &CatalogState {
        &self.before
    }

    /// What the transaction sees of a database.
    pub fn of_database(&self, database: Oid) -> CatalogState {
        CatalogState::empty(database).same_database_of(&self.after)
    }

    /// The same, computed from `previous`, which is that database's part of any other state.
    pub fn of_database_after(&self, previous: &CatalogState) -> CatalogState {
        previous.same_database_of(&self.after)
    }

    /// Whether a key space has the rows of a table that the transaction has created or rewritten.
    pub fn has_created(&self, storage: RelationId) -> bool {
        let is_new = |table: &Arc<Table>| {
            self.before.table(table.oid).is_none_or(|before| before.storage != storage)
        };
        self.after.tables.find(Term::storage(storage)).any(is_new)
    }

    /// What workers must learn when they know the changes of `earlier`, which is based on the same
    /// version; `None` for nothing.
    pub fn pending_since(&self, earlier: &Self, node: &str) -> Option<PendingChanges> {
        let (tables, maps) = touched(&earlier.after, &self.after);
        let (old, new) = (
            earlier.pending_changes_of(&tables, &maps, node),
            self.pending_changes_of(&tables, &maps, node),
        );
        (old != new).then(|| {
            self.in_place_of(new, old.storages(), old.altered.iter().map(|altered| altered.table))
        })
    }

    /// What workers must learn in place of everything that `whole` has of the transaction.
    pub fn all_pending(&self, whole: &CatalogState, node: &str) -> PendingChanges {
        let (tables, maps) = touched(self.before.contents(), &self.after);
        let storages =
            pending::storages_of(whole.contents(), self.transaction).into_iter().collect();
        let altered = pending::altered_by(whole.contents(), self.transaction);
        self.in_place_of(
            self.pending_changes_of(&tables, &maps, node),
            storages,
            altered.iter().map(|altered| altered.table),
        )
    }

    /// A step that first withdraws what was said of some key spaces and tables.
    fn in_place_of(
        &self,
        new: PendingChanges,
        left: BTreeSet<RelationId>,
        tables: impl Iterator<Item = Oid>,
    ) -> PendingChanges {
        let altered = tables
            .map(|table| PendingTable::unchanged(self.transaction, table))
            .chain(new.altered)
            .collect();
        PendingChanges { left, altered, ..new }
    }

    /// What workers must know of some tables with their indexes, and of some more maps.
    fn pending_changes_of(
        &self,
        tables: &BTreeSet<Oid>,
        maps: &BTreeSet<RelationId>,
        node: &str,
    ) -> PendingChanges {
        let (before, after) = (self.before.contents(), &self.after);
        let is_new = |storage: RelationId| before.table_of_storage(storage).is_none();
        let mut uncommitted = PendingChanges { node: node.to_owned(), ..PendingChanges::default() };
        let mut storages = maps.clone();
        for table in tables.iter().filter_map(|oid| after.tables.get(oid)) {
            storages
                .extend(after.indexes_of(table).map(|index| index.storage).chain([table.storage]));
            let made = after.indexes_of(table).filter(|index| is_new(index.storage));
            let mut made: Vec<Index> = made
                .map(|index| Index {
                    name: hidden_name(index.storage.0, &index.name),
                    ..Index::clone(index)
                })
                .collect();
            match before.tables.get(&table.oid) {
                Some(known) if known.storage == table.storage => {
                    made.iter_mut().for_each(|index| index.state = IndexState::Building);
                    uncommitted.altered.extend(self.altered(known, table, !made.is_empty()));
                }
                _ if !is_new(table.storage) => continue,
                known => {
                    let oid = if known.is_some() { transient_oid(table) } else { table.oid };
                    made.iter_mut().for_each(|index| index.table = oid);
                    uncommitted.tables.push(Table {
                        oid,
                        name: hidden_name(oid.0, &table.name),
                        indexes: Vec::new(),
                        ..Table::clone(table)
                    });
                }
            }
            uncommitted.indexes.extend(made);
        }
        let new_maps = storages
            .iter()
            .filter(|storage| !before.maps.contains_key(storage))
            .filter_map(|storage| after.maps.get(storage));
        uncommitted.maps = new_maps.map(|map| PartitionMap::clone(map)).collect();
        uncommitted
    }

    /// What the transaction's writes must take into account of a table whose rows stay where they
    /// are.
    fn altered(&self, known: &Table, table: &Table, has_new_indexes: bool) -> Option<PendingTable> {
        let is_kept = |index: &Index| {
            self.after.indexes.get(&index.oid).is_some_and(|now| now.storage == index.storage)
        };
        let retired = self
            .before
            .indexes_of(known)
            .filter(|index| !is_kept(index))
            .map(|index| index.oid)
            .collect();
        let columns = (has_new_indexes && known.columns.len() < table.columns.len())
            .then(|| table.columns.clone());
        Some(PendingTable { transaction: self.transaction, table: table.oid, columns, retired })
            .filter(|altered| !altered.is_unchanged())
    }
}

fn applied(contents: &Contents, changes: &[Change]) -> Result<Contents, CatalogError> {
    let mut next = contents.clone();
    // Epochs rise at the commit; until then the owners know the old ones.
    apply_all(
        &mut next,
        changes.iter().filter(|change| !matches!(change, Change::RaiseEpochs(_))),
    )?;
    Ok(next)
}

/// The tables that differ themselves, in an index or in a map; and the maps that differ.
fn touched(old: &Contents, new: &Contents) -> (BTreeSet<Oid>, BTreeSet<RelationId>) {
    let maps: BTreeSet<RelationId> = new.maps.changed_keys(&old.maps).copied().collect();
    let mut tables: BTreeSet<Oid> = new.tables.changed_keys(&old.tables).copied().collect();
    tables.extend(
        new.indexes.differences(&old.indexes).flat_map(Difference::both).map(|index| index.table),
    );
    tables.extend(
        maps.iter()
            .flat_map(|map| [old.table_of_storage(*map), new.table_of_storage(*map)])
            .flatten(),
    );
    (tables, maps)
}
