//! The parts of a catalog state that sessions see: without uncommitted objects, and of one
//! database.
//!
//! A part remembers the contents that it was taken from. The same part of another state is found by
//! applying the difference of the two, so its cost does not depend on the size of the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{Oid, RelationId};

use crate::state::CatalogState;
use crate::state::collection::Collection;
use crate::state::contents::Contents;
use crate::state::derived::changed_or_within;
use crate::state::terms::Term;

impl CatalogState {
    /// What everybody sees: the same without uncommitted objects.
    pub fn public(self: &Arc<Self>) -> Arc<Self> {
        self.public_after(self)
    }

    /// [`Self::public`], computed from `previous`, which is the public part of another version.
    pub fn public_after(self: &Arc<Self>, previous: &Self) -> Arc<Self> {
        if self.contents().pending_changes.is_empty() {
            return Arc::clone(self);
        }
        let contents = without_pending(previous.contents(), previous.source(), self.contents());
        Arc::new(previous.successor(contents).taken_from(self.contents()))
    }

    /// What the sessions of a database see: the public objects that are in it.
    pub fn of_database(&self, database: Oid) -> Self {
        Self::empty(database).same_database_of(&without_pending(
            self.contents(),
            None,
            self.contents(),
        ))
    }

    /// [`Self::of_database`] of a public state, computed from `previous`, which is that database's
    /// part of any other state.
    pub fn of_database_after(&self, previous: &Self) -> Self {
        previous.same_database_of(self.contents())
    }

    /// The part of `whole` that is in this part's database.
    pub(crate) fn same_database_of(&self, whole: &Contents) -> Self {
        let contents = of_database(
            self.contents(),
            self.source().unwrap_or(self.contents()),
            whole,
            self.own_database(),
        );
        self.successor(contents).taken_from(whole)
    }
}

/// The public part of `new`, given that `part` is that of `old`. Without `old`, nothing has been
/// left out of `part` yet.
fn without_pending(part: &Contents, old: Option<&Contents>, new: &Contents) -> Contents {
    let no_pending = Collection::default();
    let (old, old_pending) = old.map_or((part, &no_pending), |old| (old, &old.pending));
    let mut storages: BTreeSet<RelationId> = new.changed_storages(old).into_iter().collect();
    storages.extend(new.pending.changed_keys(old_pending).chain(new.maps.changed_keys(&old.maps)));
    let terms = || storages.iter().copied().map(Term::storage);
    let is_public = |storage: RelationId| !new.pending.contains_key(&storage);

    let (mut tables, mut indexes, mut maps) =
        (part.tables.clone(), part.indexes.clone(), part.maps.clone());
    maps.copy_from(&new.maps, &storages, |map| is_public(map.relation));
    let keys = new
        .indexes
        .changed_keys(&old.indexes)
        .chain(terms().flat_map(|term| new.indexes.keys_of(term)));
    indexes.copy_from(&new.indexes, keys, |index| is_public(index.storage));
    let mut keys: BTreeSet<Oid> = new.tables.changed_keys(&old.tables).copied().collect();
    keys.extend(storages.iter().filter_map(|storage| new.table_of_storage(*storage)));
    tables.copy_from(&new.tables, &keys, |table| is_public(table.storage));
    for oid in &keys {
        if tables
            .get(oid)
            .is_some_and(|table| !table.indexes.iter().all(|index| indexes.contains_key(index)))
        {
            tables.edit(oid, |table| table.indexes.retain(|index| indexes.contains_key(index)));
        }
    }
    let (pending_changes, pending, pending_tables) = Default::default();
    Contents { tables, indexes, maps, pending_changes, pending, pending_tables, ..new.clone() }
}

/// What `new` has in a database, given that `part` is what `old` has there. Objects that are in no
/// database are in every part.
fn of_database(part: &Contents, old: &Contents, new: &Contents, database: Oid) -> Contents {
    let schemas: Vec<Oid> = new.schemas.changed_keys(&old.schemas).copied().collect();
    let is_here =
        |schema: Oid| new.schemas.get(&schema).is_some_and(|schema| schema.database == database);
    let mut next = new.clone();
    macro_rules! keep {
        ($($field:ident),* if $object:ident: $condition:expr) => {$(
            next.$field = part.$field.clone();
            next.$field.copy_from(
                &new.$field,
                &changed_or_within(&old.$field, &new.$field, &schemas),
                |$object| $condition,
            );
        )*};
    }
    keep!(schemas, casts, default_privileges if object: object.database == database);
    keep!(extensions if object: object.database == database);
    keep!(
        tables, indexes, sequences, views, types, collations, text_search, routines, operators,
        statistics if object: is_here(object.schema)
    );
    let mut maps = part.maps.clone();
    let storages = next.changed_storages(part);
    maps.copy_from(&new.maps, new.maps.changed_keys(&old.maps).chain(&storages), |map| {
        next.table_of_storage(map.relation).is_some()
    });
    Contents { maps, ..next }
}
