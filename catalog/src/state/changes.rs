//! What a proposal consists of. A list of changes takes effect as a whole, as one new version.

use std::sync::Arc;

use bytes::Bytes;
use common::collations::CollationDefinition;
use common::ids::{GroupId, Oid, RelationId, TransactionId, WorkerId};
use common::msgpack;
use common::user_types::UserType;
use common::user_types::extensions::InstalledExtension;
use common::user_types::text_search::SearchObject;
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::objects::backups::{Hold, Restore};
use crate::objects::databases::Database;
use crate::objects::event_triggers::EventTrigger;
use crate::objects::operators::{Cast, Operator};
use crate::objects::placements::Placement;
use crate::objects::policies::Policy;
use crate::objects::roles::{DefaultPrivileges, LoginSettings, ObjectPrivileges, Role};
use crate::objects::routines::Routine;
use crate::objects::rules::Rule;
use crate::objects::statistics::Statistics;
use crate::objects::streams::Publication;
use crate::objects::subscriptions::Subscription;
use crate::objects::{
    ClusterSettings, Comment, Coordinator, Group, Index, PartitionMap, Schema, Sequence, Table,
    View, Worker,
};
use crate::state::delta::Entry;
use crate::state::pending::Step;
use crate::state::rebalancing::PlanChange;
use crate::state::streams::StreamChange;

/// One change.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Change {
    CreateSchema(Schema),
    /// An empty one: what is in it is dropped by changes before this one.
    DropSchema(Oid),
    CreateTable(Table),
    /// A new definition of a table that exists.
    AlterTable(Table),
    /// The table, its indexes and their key spaces, and the sequences that go with its columns.
    DropTable(Oid),
    /// The table gets to know it by this change too.
    CreateIndex(Index),
    AlterIndex(Index),
    DropIndex(Oid),
    /// How a relation is partitioned and who owns the parts: of a new relation, or in place of the
    /// previous map.
    PutPartitionMap(PartitionMap),
    /// All epochs of a relation rise: what was planned before is refused.
    RaiseEpochs(RelationId),
    /// A key space that nothing names any more.
    DropStorage(RelationId),
    PutWorker(Worker),
    PutGroup(Group),
    /// It has no partitions.
    DropGroup(GroupId),
    PutClusterSettings(ClusterSettings),
    PutCoordinator(Coordinator),
    /// It is gone; what its open transactions have put into the catalog goes too, unless it is
    /// prepared.
    DropCoordinator(String),
    CreateType(UserType),
    /// A new definition of a type that exists. Columns of the type take it on.
    AlterType(UserType),
    /// No column is of the type any more.
    DropType(Oid),
    CreateCollation(CollationDefinition),
    /// No column has the collation any more.
    DropCollation(Oid),
    /// A new sequence, or a new definition of one that exists.
    PutSequence(Sequence),
    DropSequence(Oid),
    /// A new view, or a new definition of one that exists.
    PutView(View),
    DropView(Oid),
    PutComment(Comment),
    /// The comment on an object or a column of it goes.
    DropComment(Oid, i16),
    /// Two tables take each other's key spaces, and the indexes of each pair too.
    ExchangeStorage {
        tables: (Oid, Oid),
        indexes: Vec<(Oid, Oid)>,
    },
    /// A new name of a schema.
    RenameSchema(Oid, String),
    /// A new function or procedure, or a new definition of one that exists.
    PutRoutine(Box<Routine>),
    DropRoutine(Oid),
    /// A new operator, or a new definition of one that exists.
    PutOperator(Operator),
    DropOperator(Oid),
    PutCast(Cast),
    DropCast(Oid),
    /// New statistics, or a new definition of ones that exist.
    PutStatistics(Statistics),
    DropStatistics(Oid),
    /// Of roles, owners and privileges.
    OfRoles(Box<RoleChange>),
    /// A new database, or a new definition of one that exists.
    PutDatabase(Database),
    /// It goes with all that is in it.
    DropDatabase(Oid),
    /// What a transaction that changes the schema does with the catalog
    /// ([`crate::state::pending`]).
    OfTransaction(TransactionId, Step),
    /// Of plans and their handovers.
    OfPlans(Box<PlanChange>),
    /// A table and its mirror exchange their partitionings and key spaces. These are their new
    /// definitions, and all their indexes.
    Reassign {
        tables: Vec<Table>,
        indexes: Vec<Index>,
    },
    /// The workers that should have read replicas of a group, in place of those that it has.
    SetReaders {
        group: GroupId,
        /// Of the group, as the proposer knows it.
        epoch: u64,
        readers: Vec<WorkerId>,
    },
    /// A new hold, or a new expiry of one.
    PutHold(Hold),
    DropHold(String),
    /// The objects of a backup, in place of those of a new cluster.
    BeginRestore(Vec<Entry>),
    PutRestore(Restore),
    DropRestore(String),
    /// A new extension, or one in another schema.
    PutExtension(InstalledExtension),
    DropExtension(Oid),
    /// A new text search configuration or dictionary, or a new definition of one.
    PutSearchObject(SearchObject),
    DropSearchObject(Oid),
    /// A new subscription, or a new definition of one.
    PutSubscription(Box<Subscription>),
    DropSubscription(Oid),
    /// A new publication, or a new definition of one.
    PutPublication(Publication),
    /// No table names it any more.
    DropPublication(Oid),
    OfStream(StreamChange),
    /// The placement of a database's new tables.
    PlaceDatabase(Oid, Option<Arc<Placement>>),
    /// The region that a group's clients are in.
    FollowClients(GroupId, String),
    /// A new rule, or a new definition of one.
    PutRule(Box<Rule>),
    DropRule(Oid),
    /// A new event trigger, or a new definition of one.
    PutEventTrigger(EventTrigger),
    DropEventTrigger(Oid),
}

impl Change {
    /// Whether plans depend on it; the coming and going of workers does not stop a schema change.
    pub(crate) fn is_schema_change(&self) -> bool {
        if let Self::OfPlans(change) = self {
            return matches!(**change, PlanChange::Switch(_));
        }
        if let Self::OfStream(change) = self {
            return change.concerns_writers();
        }
        !matches!(
            self,
            Self::PutWorker(_)
                | Self::PutGroup(_)
                | Self::SetReaders { .. }
                | Self::FollowClients(..)
                | Self::PutClusterSettings(_)
                | Self::PutCoordinator(_)
                | Self::PutHold(_)
                | Self::DropHold(_)
                | Self::PutRestore(_)
                | Self::DropRestore(_)
                | Self::OfTransaction(_, Step::Prepare { .. })
        )
    }

    /// Whether it drops an object that can have an owner, privileges or a comment.
    pub(crate) fn drops_owned_object(&self) -> bool {
        matches!(
            self,
            Self::DropSchema(_)
                | Self::DropTable(_)
                | Self::DropIndex(_)
                | Self::DropSequence(_)
                | Self::DropView(_)
                | Self::DropRoutine(_)
                | Self::DropType(_)
                | Self::DropCollation(_)
                | Self::DropExtension(_)
                | Self::DropSearchObject(_)
                | Self::DropOperator(_)
                | Self::DropDatabase(_)
                | Self::DropSubscription(_)
                | Self::DropPublication(_)
                | Self::DropEventTrigger(_)
        )
    }

    /// Whether it must wait until prepared changes are made or discarded. Another preparation must:
    /// it would be checked without them, and nothing checks its [`Step::Finish`].
    pub(crate) fn waits_for_prepared(&self) -> bool {
        match self {
            Self::OfTransaction(_, Step::Finish | Step::Discard) => false,
            Self::OfTransaction(_, Step::Prepare { .. }) => true,
            other => other.is_schema_change(),
        }
    }
}

/// Changes as they travel.
pub fn serialize(changes: &[Change]) -> Bytes {
    rmp_serde::to_vec_named(changes).expect("plain data always serialises").into()
}

/// Reads what [`serialize`] wrote.
pub fn deserialize(bytes: &[u8]) -> Result<Vec<Change>, CatalogError> {
    Ok(msgpack::decode(bytes)?)
}

/// A change of roles and privileges.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RoleChange {
    /// A new role, or a new definition of one that exists.
    Put(Role),
    /// It owns nothing any more, and no list names it.
    Drop(Oid),
    #[serde(rename = "PutRights")]
    PutPrivileges(ObjectPrivileges),
    /// Without values: there are none any more.
    PutSettings(LoginSettings),
    /// With an empty list: nothing is said any more.
    PutDefaults(DefaultPrivileges),
    DropDefaults(Oid),
    /// A new policy, or a new definition of one that exists.
    PutPolicy(Policy),
    DropPolicy(Oid),
}

impl From<RoleChange> for Change {
    fn from(change: RoleChange) -> Self {
        Self::OfRoles(Box::new(change))
    }
}
