//! An immutable snapshot of the whole catalog, or of a part of it.
//!
//! States share all that they have in common: making the next one costs time and memory in
//! proportion to what changes.
//!
//! | modules | contents |
//! | --- | --- |
//! | [`changes`], `apply` | what a proposal consists of, and the pure function from a state and changes to the next state |
//! | [`delta`] | the difference between two states, as it is stored and sent |
//! | `contents`, `collection`, `terms` | the stored part of a state: persistent maps with secondary indexes |
//! | `derived`, `row_types` | what is computed from the contents |
//! | `projection` | the part that a session sees: one database, without other transactions' uncommitted objects |
//! | `lookups` | indexed lookups |
//! | [`pending`] | schema changes of transactions that have not committed |
//! | [`claims`] | which schema changes conflict |
//! | `index_changes` | which reads keep their plans when indexes change |
//! | `storage_changes` | what old snapshots read of a table that has got another key space |
//! | `replaced_tables` | which tables have lost rows that an old snapshot has read |
//! | `outdated_writers` | which writers must bind their statements again after a commit |
//! | [`rebalancing`] | plans, and the partitions that are moving or have moved |
//! | `lookups::placements` | which nodes and groups suit a placement, and the layout that a table has |
//! | [`streams`] | slots, the members of the change stream, and which tables are captured |
//! | `backups` | the holds of backups, and a restore in progress |
//! | [`databases`], `renumbering` | creating, copying and dropping databases |
//! | `roles`, `policies`, `statistics`, `lookups::temporary` | changes and lookups for these kinds of object |
//!
//! Derived data and projections are updated from the difference to the previous state. The same
//! difference is what is stored and sent ([`delta`]).
//!
//! A state remembers when a key space was dropped ([`Dropped`]) or its partitions got new epochs,
//! so that a scan with an older snapshot can continue with its old plan.

pub(crate) mod apply;
mod backups;
pub mod changed_objects;
pub mod changes;
pub mod claims;
pub(crate) mod cluster;
pub(crate) mod collection;
pub(crate) mod contents;
pub mod databases;
pub mod delta;
pub(crate) mod derived;
mod index_changes;
mod lookups;
mod outdated_writers;
pub mod pending;
mod policies;
mod projection;
pub mod rebalancing;
mod renumbering;
mod replaced_tables;
mod roles;
mod row_types;
mod statistics;
mod storage_changes;
pub mod streams;
pub(crate) mod terms;

use std::collections::HashSet;
use std::sync::Arc;

use common::collations::CollationDefinition;
use common::ids::{CatalogVersion, Epoch, Oid, PartitionId, RelationId, Timestamp};
use common::user_types::{UserType, UserTypes};
use partition::bounds::Bounds;
use partition::range::KeyRange;
use serde::{Deserialize, Serialize};

use crate::objects::operators::{Cast, Operator};
use crate::objects::routines::Routine;
use crate::objects::{
    Comment, Coordinator, Index, IndexScope, Partition, PartitionMap, Schema, Sequence, Table, View,
};
use crate::state::contents::Contents;
use crate::state::derived::Derived;
pub use crate::state::row_types::check_proposed_types;
use crate::state::terms::Term;

/// The schema that exists from the beginning, with PostgreSQL's oid for it.
pub const PUBLIC_SCHEMA: Oid = Oid(2200);

/// What is remembered of a key space that is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Dropped {
    /// The version that dropped it.
    pub version: CatalogVersion,
    /// Snapshots below still read it.
    pub at: Timestamp,
    /// The last epoch of its partitions; none for what lived in another's.
    pub epoch: Option<Epoch>,
    /// As [`PartitionMap::readable_from`].
    #[serde(default)]
    pub readable_from: Option<Epoch>,
}

/// A catalog at one version.
#[derive(Clone, Debug)]
pub struct CatalogState {
    contents: Arc<Contents>,
    /// The database whose names it finds.
    own_database: Oid,
    derived: Derived,
    /// What it is a part of: see [`crate::state::projection`].
    source: Option<Arc<Contents>>,
}

impl CatalogState {
    /// The state of a new cluster.
    pub fn new() -> Self {
        let mut contents = Contents { version: CatalogVersion(1), ..Contents::default() };
        let database = crate::objects::databases::POSTGRES;
        databases::add_public(
            &mut contents,
            Schema { oid: PUBLIC_SCHEMA, name: "public".to_owned(), owner: None, database },
        );
        databases::add_first(&mut contents);
        Self::from_contents(contents)
    }

    pub(crate) fn from_contents(mut contents: Contents) -> Self {
        roles::complete(&mut contents);
        Self::empty(crate::objects::databases::POSTGRES).successor(contents)
    }

    /// A state without objects, which finds the names of a database.
    pub(crate) fn empty(own_database: Oid) -> Self {
        Self { contents: Arc::default(), own_database, derived: Derived::default(), source: None }
    }

    /// The state of other contents, at the cost of their difference from this one's.
    pub(crate) fn successor(&self, contents: Contents) -> Self {
        let derived = self.derived.updated(&self.contents, &contents, self.own_database);
        Self {
            contents: Arc::new(contents),
            own_database: self.own_database,
            derived,
            source: None,
        }
    }

    /// The same as a part of `whole`.
    pub(crate) fn taken_from(self, whole: &Contents) -> Self {
        Self { source: Some(Arc::new(whole.clone())), ..self }
    }

    #[inline]
    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(crate) fn derived(&self) -> &Derived {
        &self.derived
    }

    pub(crate) fn source(&self) -> Option<&Contents> {
        self.source.as_deref()
    }

    /// What distinguishes this state from all others in the process.
    pub fn stamp(&self) -> u64 {
        self.derived.stamp
    }

    /// The same for states that differ only in relations, and in nothing that functions, operators,
    /// casts or types depend on.
    pub fn shared_stamp(&self) -> u64 {
        self.derived.shared_stamp
    }

    /// The database whose names this state finds.
    pub fn own_database(&self) -> Oid {
        self.own_database
    }

    /// The number of this state.
    #[inline]
    pub fn version(&self) -> CatalogVersion {
        self.contents.version
    }

    /// The number of the last state whose change plans depend on.
    #[inline]
    pub fn schema_version(&self) -> CatalogVersion {
        self.contents.schema_version
    }

    /// A schema by oid.
    pub fn schema(&self, oid: Oid) -> Option<&Arc<Schema>> {
        self.contents.schemas.get(&oid)
    }

    /// A schema by name.
    pub fn schema_named(&self, name: &str) -> Option<&Arc<Schema>> {
        self.contents.schema_named(self.own_database, name)
    }

    /// All schemas, by oid.
    pub fn schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        self.contents.schemas.values()
    }

    /// A table by oid.
    pub fn table(&self, oid: Oid) -> Option<Arc<Table>> {
        self.contents.tables.get(&oid).cloned()
    }

    /// A table by schema and name.
    pub fn table_named(&self, schema: &str, name: &str) -> Option<Arc<Table>> {
        self.table(self.relation_named(schema, name)?)
    }

    /// All tables, by oid.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.contents.tables.values()
    }

    /// An index by oid.
    pub fn index(&self, oid: Oid) -> Option<Arc<Index>> {
        self.contents.indexes.get(&oid).cloned()
    }

    /// An index by schema and name.
    pub fn index_named(&self, schema: &str, name: &str) -> Option<Arc<Index>> {
        self.index(self.relation_named(schema, name)?)
    }

    /// All indexes, by oid.
    pub fn indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.contents.indexes.values()
    }

    /// The types that users made.
    pub fn user_types(&self) -> &Arc<UserTypes> {
        &self.derived.user_types
    }

    /// A type that a user made, by oid.
    pub fn user_type(&self, oid: Oid) -> Option<&Arc<UserType>> {
        self.contents.types.get(&oid)
    }

    /// All types that users made, by oid.
    pub fn all_user_types(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.contents.types.values()
    }

    /// The collations that users made, by oid.
    pub fn collations(&self) -> impl Iterator<Item = &Arc<CollationDefinition>> {
        self.contents.collations.values()
    }

    /// The indexes of a table, in order of creation.
    pub fn indexes_of<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Arc<Index>> {
        self.contents.indexes_of(table)
    }

    /// A sequence by oid.
    pub fn sequence(&self, oid: Oid) -> Option<Arc<Sequence>> {
        self.contents.sequences.get(&oid).cloned()
    }

    /// A sequence by schema and name.
    pub fn sequence_named(&self, schema: &str, name: &str) -> Option<Arc<Sequence>> {
        self.sequence(self.relation_named(schema, name)?)
    }

    /// All sequences, by oid.
    pub fn sequences(&self) -> impl Iterator<Item = &Arc<Sequence>> {
        self.contents.sequences.values()
    }

    /// The sequences that go with a table.
    pub fn sequences_of(&self, table: Oid) -> impl Iterator<Item = &Arc<Sequence>> {
        self.contents.sequences.find(Term::table(table))
    }

    /// A view by oid.
    pub fn view(&self, oid: Oid) -> Option<Arc<View>> {
        self.contents.views.get(&oid).cloned()
    }

    /// A view by schema and name.
    pub fn view_named(&self, schema: &str, name: &str) -> Option<Arc<View>> {
        self.view(self.relation_named(schema, name)?)
    }

    /// All views, by oid.
    pub fn views(&self) -> impl Iterator<Item = &Arc<View>> {
        self.contents.views.values()
    }

    /// The views that read a relation, by oid; materialized ones too.
    pub fn views_of(&self, relation: Oid) -> Vec<Arc<View>> {
        let materialized = self
            .contents
            .tables
            .find(Term::reads(relation))
            .filter_map(|table| table.as_view().map(Arc::new));
        let mut found: Vec<Arc<View>> =
            self.contents.views.find(Term::reads(relation)).cloned().chain(materialized).collect();
        found.sort_by_key(|view| view.oid);
        found
    }

    /// A function or procedure by oid.
    pub fn routine(&self, oid: Oid) -> Option<&Arc<Routine>> {
        self.contents.routines.get(&oid)
    }

    /// All functions and procedures, by oid.
    pub fn routines(&self) -> impl Iterator<Item = &Arc<Routine>> {
        self.contents.routines.values()
    }

    /// The operators that users made, by oid.
    pub fn operators(&self) -> impl Iterator<Item = &Arc<Operator>> {
        self.contents.operators.values()
    }

    /// The casts that users made, by oid.
    pub fn casts(&self) -> impl Iterator<Item = &Arc<Cast>> {
        self.contents.casts.values()
    }

    /// The tables that have foreign keys to a table, itself included, by oid.
    pub fn referencing(&self, table: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.contents.tables.find(Term::references(table))
    }

    /// The tables with foreign keys to a table or to a partitioned table that it is in, each with
    /// the table that it names.
    pub fn referencing_rows_of(&self, table: &Table) -> Vec<(Oid, &Arc<Table>)> {
        let whole = |table: &Table| {
            table
                .parents
                .first()
                .filter(|_| table.partition_bound.is_some())
                .and_then(|whole| self.table(*whole))
        };
        let above =
            std::iter::successors(whole(table), |table| whole(table)).map(|table| table.oid);
        std::iter::once(table.oid)
            .chain(above)
            .flat_map(|oid| self.referencing(oid).map(move |child| (oid, child)))
            .collect()
    }

    /// The tables that inherit from a table, by oid.
    pub fn children(&self, table: Oid) -> impl DoubleEndedIterator<Item = &Arc<Table>> {
        self.contents.tables.find(Term::parent(table))
    }

    /// The tables that inherit from a table, directly or not, each once: those that are nearer come
    /// first.
    pub fn descendants(&self, table: Oid) -> Vec<Arc<Table>> {
        let mut found: Vec<Arc<Table>> = self.children(table).cloned().collect();
        let mut seen: HashSet<Oid> = found.iter().map(|table| table.oid).collect();
        let mut at = 0;
        while at < found.len() {
            for child in self.children(found[at].oid) {
                if seen.insert(child.oid) {
                    found.push(Arc::clone(child));
                }
            }
            at += 1;
        }
        found
    }

    /// The comment on an object, or on a column of it.
    pub fn comment(&self, object: Oid, attnum: i16) -> Option<&Arc<Comment>> {
        self.contents.comments.get(&comment_key(object, attnum))
    }

    /// All comments.
    pub fn comments(&self) -> impl Iterator<Item = &Arc<Comment>> {
        self.contents.comments.values()
    }

    /// The oid of a table, index, sequence or view.
    pub fn relation_named(&self, schema: &str, name: &str) -> Option<Oid> {
        self.contents.relation_named(self.schema_named(schema)?.oid, name)
    }

    /// The table to which a key space belongs: its rows, or an index of it.
    pub fn table_of_storage(&self, storage: RelationId) -> Option<Arc<Table>> {
        self.table(self.contents.table_of_storage(storage)?)
    }

    /// Who owns the parts of a relation; a local index has none of its own.
    pub fn partition_map(&self, relation: RelationId) -> Option<Arc<PartitionMap>> {
        self.contents.maps.get(&relation).cloned()
    }

    /// All partition maps.
    pub fn partition_maps(&self) -> impl Iterator<Item = &Arc<PartitionMap>> {
        self.contents.maps.values()
    }

    /// How a relation is partitioned.
    pub fn bounds(&self, relation: RelationId) -> Option<Arc<Bounds>> {
        self.derived.routes.get(&relation).map(|routes| Arc::clone(&routes.bounds))
    }

    /// The partition map and the bounds of a key space, borrowed.
    pub fn routes(&self, relation: RelationId) -> Option<(&PartitionMap, &Bounds)> {
        self.derived.routes.get(&relation).map(|routes| (&*routes.map, &*routes.bounds))
    }

    /// A partition of a relation's map.
    pub fn partition(&self, relation: RelationId, id: PartitionId) -> Option<&Partition> {
        let routes = self.derived.routes.get(&relation)?;
        routes.map.partitions.get(*routes.positions.get(&id)?)
    }

    /// The keys of a partition, also of a retired one.
    pub fn range_of(&self, relation: RelationId, id: PartitionId) -> Option<KeyRange> {
        let routes = self.derived.routes.get(&relation);
        let current = routes.and_then(|routes| Some((routes.positions.get(&id)?, &routes.bounds)));
        current
            .map(|(position, bounds)| bounds.range(*position))
            .or_else(|| Some(self.retired(id)?.placed.range()))
    }

    /// When this version was made.
    pub fn made_at(&self) -> Timestamp {
        self.contents.made_at
    }

    /// The coordinators that are alive, by name.
    pub fn coordinators(&self) -> impl Iterator<Item = &Arc<Coordinator>> {
        self.contents.coordinators.values()
    }

    /// Key spaces that versions after `after` dropped.
    pub fn dropped_since(
        &self,
        after: CatalogVersion,
    ) -> impl Iterator<Item = (RelationId, Dropped)> + '_ {
        self.contents
            .dropped
            .iter()
            .filter(move |(_, dropped)| dropped.version > after)
            .map(|(relation, dropped)| (*relation, *dropped))
    }

    /// Whether a read at a snapshot may name an epoch that has risen only for the sake of writers.
    pub fn is_still_readable(
        &self,
        relation: RelationId,
        partition: PartitionId,
        epoch: Epoch,
        snapshot: Timestamp,
    ) -> bool {
        let readable_from = match self.contents.maps.get(&relation) {
            Some(map) => {
                map.readable_from.filter(|_| self.partition(relation, partition).is_some())
            }
            None => self
                .contents
                .dropped
                .get(&relation)
                .filter(|dropped| snapshot < dropped.at)
                .and_then(|dropped| dropped.readable_from),
        };
        readable_from.is_some_and(|first| first <= epoch)
    }

    /// Whether a plan that names this epoch was current at `snapshot`, though it is not any more:
    /// what the snapshot sees is as the plan expects it.
    pub fn was_current(
        &self,
        relation: RelationId,
        partition: PartitionId,
        epoch: Epoch,
        snapshot: Timestamp,
    ) -> bool {
        match self.contents.maps.get(&relation) {
            Some(map) => {
                snapshot < map.raised_at
                    && self.partition(relation, partition).is_some_and(|p| p.epoch.0 == epoch.0 + 1)
            }
            None => self
                .contents
                .dropped
                .get(&relation)
                .is_some_and(|dropped| snapshot < dropped.at && dropped.epoch == Some(epoch)),
        }
    }
}

impl Default for CatalogState {
    fn default() -> Self {
        Self::new()
    }
}

pub(crate) fn comment_key(object: Oid, attnum: i16) -> String {
    format!("{object}.{attnum}")
}

/// Whether an index's key space is partitioned by its own map.
pub fn has_own_map(index: &Index) -> bool {
    matches!(index.scope, IndexScope::Global { .. })
}
