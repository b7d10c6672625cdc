//! The part of a catalog state that is stored and sent: one collection for each kind of object.

use std::sync::Arc;

use common::collations::CollationDefinition;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId,
};
use common::user_types::UserType;
use common::user_types::extensions::InstalledExtension;
use common::user_types::text_search::SearchObject;
use imbl::OrdMap;

use crate::objects::backups::{Hold, Restore};
use crate::objects::databases::Database;
use crate::objects::event_triggers::EventTrigger;
use crate::objects::operators::{Cast, Operator};
use crate::objects::policies::Policy;
use crate::objects::rebalancing::{Handover, Plan, PlanId, RetiredPartition, StepId, Steps};
use crate::objects::roles::{DefaultPrivileges, LoginSettings, ObjectPrivileges, Role};
use crate::objects::routines::Routine;
use crate::objects::rules::Rule;
use crate::objects::statistics::Statistics;
use crate::objects::streams::{Publication, Slot, StreamMember};
use crate::objects::subscriptions::Subscription;
use crate::objects::{
    ClusterSettings, Comment, Coordinator, Group, Index, PartitionMap, Schema, Sequence, Table,
    View, Worker,
};
use crate::state::Dropped;
use crate::state::collection::Collection;
use crate::state::pending::{PendingChanges, PendingStorage, PendingTable};
use crate::state::terms::Term;

/// A copy is cheap, and shares all objects.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) version: CatalogVersion,
    /// The version of the last change that plans depend on.
    pub(crate) schema_version: CatalogVersion,
    /// When this version was made: nothing that was planned on it has committed at or before.
    pub(crate) made_at: Timestamp,
    pub(crate) databases: Collection<Oid, Database>,
    pub(crate) schemas: Collection<Oid, Schema>,
    pub(crate) tables: Collection<Oid, Table>,
    pub(crate) indexes: Collection<Oid, Index>,
    pub(crate) maps: Collection<RelationId, PartitionMap>,
    pub(crate) sequences: Collection<Oid, Sequence>,
    pub(crate) views: Collection<Oid, View>,
    pub(crate) types: Collection<Oid, UserType>,
    pub(crate) collations: Collection<Oid, CollationDefinition>,
    pub(crate) extensions: Collection<Oid, InstalledExtension>,
    pub(crate) text_search: Collection<Oid, SearchObject>,
    pub(crate) routines: Collection<Oid, Routine>,
    pub(crate) operators: Collection<Oid, Operator>,
    pub(crate) casts: Collection<Oid, Cast>,
    pub(crate) statistics: Collection<Oid, Statistics>,
    /// Those of all databases are in each database's part.
    pub(crate) subscriptions: Collection<Oid, Subscription>,
    /// Likewise.
    pub(crate) publications: Collection<Oid, Publication>,
    /// By name.
    pub(crate) slots: Collection<String, Slot>,
    pub(crate) stream_members: Collection<GroupId, StreamMember>,
    pub(crate) policies: Collection<Oid, Policy>,
    /// Those of all databases are in each database's part.
    pub(crate) rules: Collection<Oid, Rule>,
    /// Likewise.
    pub(crate) event_triggers: Collection<Oid, EventTrigger>,
    /// By object and column, as `16384.2`.
    pub(crate) comments: Collection<String, Comment>,
    pub(crate) roles: Collection<Oid, Role>,
    /// By object.
    pub(crate) privileges: Collection<Oid, ObjectPrivileges>,
    /// By database and role, as `0.16384`.
    pub(crate) login_settings: Collection<String, LoginSettings>,
    pub(crate) default_privileges: Collection<Oid, DefaultPrivileges>,
    pub(crate) workers: Collection<WorkerId, Worker>,
    /// The catalog's own group is among them.
    pub(crate) groups: Collection<GroupId, Group>,
    /// One object, or none in a cluster that has the defaults.
    pub(crate) settings: Collection<String, ClusterSettings>,
    pub(crate) plans: Collection<PlanId, Plan>,
    pub(crate) steps: Collection<PlanId, Steps>,
    pub(crate) handovers: Collection<StepId, Handover>,
    pub(crate) retired_partitions: Collection<PartitionId, RetiredPartition>,
    /// By name.
    pub(crate) holds: Collection<String, Hold>,
    /// One at most, by name.
    pub(crate) restores: Collection<String, Restore>,
    /// Those that are alive, by name. Not stored: they come back by themselves.
    pub(crate) coordinators: Collection<String, Coordinator>,
    /// The open transactions that have changed the schema.
    pub(crate) pending_changes: Collection<TransactionId, PendingChanges>,
    /// The key spaces that they have created.
    pub(crate) pending: Collection<RelationId, PendingStorage>,
    /// What they have changed of existing tables, by table and transaction, as `16384.77`.
    pub(crate) pending_tables: Collection<String, PendingTable>,
    /// Key spaces that are gone.
    pub(crate) dropped: OrdMap<RelationId, Dropped>,
}

impl Contents {
    pub(crate) fn schema_named(&self, database: Oid, name: &str) -> Option<&Arc<Schema>> {
        self.schemas
            .find(Term::name(database, name))
            .find(|schema| schema.database == database && schema.name == name)
    }

    /// Tables, indexes, sequences and views share one name space in each schema.
    pub(crate) fn relation_named(&self, schema: Oid, name: &str) -> Option<Oid> {
        let term = Term::name(schema, name);
        let table = self
            .tables
            .find(term)
            .find(|table| table.schema == schema && table.name == name)
            .map(|table| table.oid);
        let view = || {
            self.views
                .find(term)
                .find(|view| view.schema == schema && view.name == name)
                .map(|view| view.oid)
        };
        let index = || {
            self.indexes
                .find(term)
                .find(|index| index.schema == schema && index.name == name)
                .map(|index| index.oid)
        };
        let sequence = || {
            self.sequences
                .find(term)
                .find(|found| found.schema == schema && found.name == name)
                .map(|found| found.oid)
        };
        table.or_else(view).or_else(index).or_else(sequence)
    }

    /// The table whose rows, or one of whose indexes, are in a key space.
    pub(crate) fn table_of_storage(&self, storage: RelationId) -> Option<Oid> {
        let term = Term::storage(storage);
        self.tables
            .keys_of(term)
            .next()
            .copied()
            .or_else(|| self.indexes.find(term).next().map(|index| index.table))
    }

    pub(crate) fn indexes_of<'a>(
        &'a self,
        table: &'a Table,
    ) -> impl Iterator<Item = &'a Arc<Index>> {
        table.indexes.iter().filter_map(|oid| self.indexes.get(oid))
    }

    /// The key spaces of the tables and indexes that differ from those in `old`, before and after.
    pub(crate) fn changed_storages(&self, old: &Self) -> Vec<RelationId> {
        let tables = self
            .tables
            .differences(&old.tables)
            .flat_map(|changed| changed.both())
            .map(|table| table.storage);
        let indexes = self
            .indexes
            .differences(&old.indexes)
            .flat_map(|changed| changed.both())
            .map(|index| index.storage);
        tables.chain(indexes).collect()
    }

    /// Whether the definition of any object depends on a relation's row type.
    pub(crate) fn uses_row_type(&self, relation: Oid) -> bool {
        let term = Term::mentions(common::composites::row_type_oids(relation).0);
        let of_relations = self.tables.has(term) || self.indexes.has(term) || self.views.has(term);
        of_relations
            || self.types.has(term)
            || self.routines.has(term)
            || self.policies.has(term)
            || self.rules.has(term)
    }

    /// Forgets a key space's map, and remembers that its rows must go.
    pub(crate) fn drop_storage(&mut self, relation: RelationId) {
        let map = self.maps.remove(&relation);
        let epoch = map
            .as_ref()
            .and_then(|map| map.partitions.iter().map(|partition| partition.epoch).max());
        let readable_from = map.and_then(|map| map.readable_from);
        self.dropped.insert(
            relation,
            Dropped { version: self.version, at: self.made_at, epoch, readable_from },
        );
    }
}
