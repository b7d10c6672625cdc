//! What catalog objects are looked up by, besides their keys.
//!
//! Each kind of object lists its terms here, and its [`crate::state::collection::Collection`]
//! indexes them. A term that holds a name holds only its hash, so a lookup by name compares the
//! names of what it finds.

use common::collations::CollationDefinition;
use common::ids::{Oid, RelationId, TransactionId};
use common::user_types::UserType;
use common::user_types::extensions::InstalledExtension;
use common::user_types::text_search::SearchObject;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::objects::backups::{Hold, Restore};
use crate::objects::databases::Database;
use crate::objects::event_triggers::EventTrigger;
use crate::objects::operators::{Cast, Operator};
use crate::objects::policies::Policy;
use crate::objects::rebalancing::{Handover, Plan, RetiredPartition, Steps};
use crate::objects::roles::{DefaultPrivileges, LoginSettings, ObjectPrivileges, Role};
use crate::objects::routines::Routine;
use crate::objects::rules::Rule;
use crate::objects::statistics::Statistics;
use crate::objects::streams::{Publication, Slot, StreamMember};
use crate::objects::subscriptions::Subscription;
use crate::objects::{
    ClusterSettings, Comment, Coordinator, Group, Index, IndexState, PartitionMap, Schema,
    Sequence, Table, View, ViewQuery, Worker,
};
use crate::state::pending::{PendingChanges, PendingStorage, PendingTable};
use crate::state::renumbering;

/// A kind in the high byte, and a number or a hash in the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Term(u64);

enum Kind {
    Flag,
    Within,
    Name,
    Constraint,
    Storage,
    Table,
    Parent,
    References,
    Reads,
    Mentions,
    Member,
    Transaction,
}

/// The scope of names that are unique in the cluster.
pub(crate) const CLUSTER: Oid = Oid(0);

impl Term {
    /// An index that follows its table asynchronously.
    pub(crate) const ASYNCHRONOUS: Self = Self::new(Kind::Flag, 0);
    /// A table of a composite type.
    pub(crate) const TYPED: Self = Self::new(Kind::Flag, 1);
    /// A session's schema.
    pub(crate) const TEMPORARY: Self = Self::new(Kind::Flag, 2);
    /// A table that stores its rows itself, and could get declarative partitions.
    pub(crate) const PARTITIONABLE: Self = Self::new(Kind::Flag, 3);
    /// An index that readers may not use yet.
    pub(crate) const BUILDING: Self = Self::new(Kind::Flag, 4);
    /// A table whose rows expire.
    pub(crate) const EXPIRING: Self = Self::new(Kind::Flag, 5);
    /// A materialized view that is maintained.
    pub(crate) const INCREMENTAL: Self = Self::new(Kind::Flag, 6);
    /// A map with a placement or an isolated tenant.
    pub(crate) const PINNED: Self = Self::new(Kind::Flag, 7);
    /// A vector index.
    pub(crate) const VECTOR: Self = Self::new(Kind::Flag, 8);

    const fn new(kind: Kind, value: u64) -> Self {
        Self((kind as u64) << 56 | value & (u64::MAX >> 8))
    }

    /// The smallest term above this one.
    pub(crate) fn successor(self) -> Self {
        Self(self.0 + 1)
    }

    /// It is in this schema or database; of a comment, it is on this object.
    pub(crate) fn within(container: Oid) -> Self {
        Self::new(Kind::Within, container.0.into())
    }

    /// It has this name in this schema or database.
    pub(crate) fn name(scope: Oid, name: &str) -> Self {
        Self::new(Kind::Name, xxh3_64_with_seed(name.as_bytes(), scope.0.into()))
    }

    /// It is a table in this schema with a constraint of this name.
    pub(crate) fn constraint(schema: Oid, name: &str) -> Self {
        Self::new(Kind::Constraint, xxh3_64_with_seed(name.as_bytes(), schema.0.into()))
    }

    /// Its rows or entries are in this key space.
    pub(crate) fn storage(storage: RelationId) -> Self {
        Self::new(Kind::Storage, storage.0.into())
    }

    /// It belongs to this table.
    pub(crate) fn table(table: Oid) -> Self {
        Self::new(Kind::Table, table.0.into())
    }

    /// It inherits from this table.
    pub(crate) fn parent(table: Oid) -> Self {
        Self::new(Kind::Parent, table.0.into())
    }

    /// It has a foreign key to this table.
    pub(crate) fn references(table: Oid) -> Self {
        Self::new(Kind::References, table.0.into())
    }

    /// It is a view, materialized or not, that reads this relation.
    pub(crate) fn reads(relation: Oid) -> Self {
        Self::new(Kind::Reads, relation.0.into())
    }

    /// This user-defined object's oid occurs anywhere in its definition, stored trees and the
    /// definitions of its columns' types included.
    pub(crate) fn mentions(object: Oid) -> Self {
        Self::new(Kind::Mentions, object.0.into())
    }

    /// It is a role with this direct member.
    pub(crate) fn member(role: Oid) -> Self {
        Self::new(Kind::Member, role.0.into())
    }

    /// It belongs to a transaction whose id ends in the same seven bytes.
    pub(crate) fn transaction(transaction: TransactionId) -> Self {
        Self::new(Kind::Transaction, transaction.0)
    }
}

/// An object of a collection.
pub(crate) trait Indexed: Send + Sync + 'static {
    /// What it is found by.
    fn terms(&self) -> Vec<Term> {
        Vec::new()
    }
}

fn named(scope: Oid, name: &str) -> Vec<Term> {
    vec![Term::within(scope), Term::name(scope, name)]
}

/// The terms of an object in a schema that can depend on others.
fn defined(schema: Oid, name: &str, object: &impl Serialize) -> Vec<Term> {
    let mut terms = named(schema, name);
    terms.extend(
        renumbering::mentioned(object).into_iter().filter(|oid| *oid != schema).map(Term::mentions),
    );
    terms
}

fn reads(query: &ViewQuery) -> impl Iterator<Item = Term> {
    query.uses.iter().map(|used| Term::reads(used.relation))
}

impl Indexed for Table {
    fn terms(&self) -> Vec<Term> {
        let mut terms = defined(self.schema, &self.name, self);
        terms.push(Term::storage(self.storage));
        terms.extend(self.constraint_names().map(|name| Term::constraint(self.schema, name)));
        terms.extend(self.parents.iter().copied().map(Term::parent));
        terms.extend(self.foreign_keys.iter().map(|key| Term::references(key.referenced)));
        terms.extend(self.materialized.iter().flat_map(|view| reads(&view.query)));
        terms.extend(self.of_type.map(|_| Term::TYPED));
        terms.extend(self.expiry().map(|_| Term::EXPIRING));
        terms.extend(self.is_incremental().then_some(Term::INCREMENTAL));
        let is_partitionable = self.partition_key.is_some() && !self.is_declaratively_partitioned();
        terms.extend(is_partitionable.then_some(Term::PARTITIONABLE));
        terms
    }
}

impl Indexed for Index {
    fn terms(&self) -> Vec<Term> {
        let mut terms = defined(
            self.schema,
            &self.name,
            &(&self.columns, &self.key, &self.scope, &self.predicate),
        );
        terms.push(Term::storage(self.storage));
        terms.extend(self.is_asynchronous().then_some(Term::ASYNCHRONOUS));
        terms.extend(self.is_vector().then_some(Term::VECTOR));
        terms.extend((self.state == IndexState::Building).then_some(Term::BUILDING));
        terms
    }
}

impl Indexed for View {
    fn terms(&self) -> Vec<Term> {
        defined(self.schema, &self.name, self).into_iter().chain(reads(&self.query)).collect()
    }
}

impl Indexed for Sequence {
    fn terms(&self) -> Vec<Term> {
        named(self.schema, &self.name)
            .into_iter()
            .chain(self.owner.map(|owner| Term::table(owner.table)))
            .collect()
    }
}

impl Indexed for Schema {
    fn terms(&self) -> Vec<Term> {
        named(self.database, &self.name)
            .into_iter()
            .chain(self.owner.as_ref().map(|_| Term::TEMPORARY))
            .collect()
    }
}

impl Indexed for UserType {
    fn terms(&self) -> Vec<Term> {
        defined(self.schema, &self.name, self)
    }
}

impl Indexed for Routine {
    fn terms(&self) -> Vec<Term> {
        defined(self.schema, &self.name, self)
    }
}

impl Indexed for Operator {
    fn terms(&self) -> Vec<Term> {
        named(self.schema, &self.name)
    }
}

impl Indexed for CollationDefinition {
    fn terms(&self) -> Vec<Term> {
        named(self.schema, &self.name)
    }
}

impl Indexed for InstalledExtension {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.schema), Term::within(self.database)]
    }
}

impl Indexed for SearchObject {
    fn terms(&self) -> Vec<Term> {
        named(self.schema, &self.name)
    }
}

impl Indexed for Statistics {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.schema), Term::table(self.table)]
    }
}

impl Indexed for Policy {
    fn terms(&self) -> Vec<Term> {
        renumbering::mentioned(self)
            .into_iter()
            .map(Term::mentions)
            .chain([Term::table(self.table)])
            .collect()
    }
}

impl Indexed for Rule {
    fn terms(&self) -> Vec<Term> {
        renumbering::mentioned(self)
            .into_iter()
            .map(Term::mentions)
            .chain([Term::table(self.relation)])
            .collect()
    }
}

impl Indexed for EventTrigger {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.database)]
    }
}

impl Indexed for Comment {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.object)]
    }
}

impl Indexed for Cast {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.database)]
    }
}

impl Indexed for DefaultPrivileges {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.database), Term::within(self.schema)]
    }
}

impl Indexed for Database {
    fn terms(&self) -> Vec<Term> {
        vec![Term::name(CLUSTER, &self.name)]
    }
}

impl Indexed for Role {
    fn terms(&self) -> Vec<Term> {
        self.members
            .iter()
            .map(|member| Term::member(member.role))
            .chain([Term::name(CLUSTER, &self.name)])
            .collect()
    }
}

impl Indexed for LoginSettings {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.role)]
    }
}

impl Indexed for PendingStorage {
    fn terms(&self) -> Vec<Term> {
        vec![Term::transaction(self.transaction)]
    }
}

impl Indexed for PendingTable {
    fn terms(&self) -> Vec<Term> {
        vec![Term::transaction(self.transaction), Term::table(self.table)]
    }
}

impl Indexed for RetiredPartition {
    fn terms(&self) -> Vec<Term> {
        vec![Term::storage(self.relation)]
    }
}

impl Indexed for PartitionMap {
    fn terms(&self) -> Vec<Term> {
        Vec::from_iter(self.is_pinned().then_some(Term::PINNED))
    }
}

impl Indexed for Subscription {}
impl Indexed for StreamMember {}

impl Indexed for Publication {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.database)]
    }
}

impl Indexed for Slot {
    fn terms(&self) -> Vec<Term> {
        vec![Term::within(self.database)]
    }
}

impl Indexed for Plan {}
impl Indexed for Steps {}
impl Indexed for Hold {}
impl Indexed for Restore {}
impl Indexed for Handover {}
impl Indexed for Worker {}
impl Indexed for Group {}
impl Indexed for ClusterSettings {}
impl Indexed for Coordinator {}
impl Indexed for ObjectPrivileges {}
impl Indexed for PendingChanges {}
