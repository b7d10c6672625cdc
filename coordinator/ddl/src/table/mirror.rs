//! Changes the partitioning of a table while others read and write it.
//!
//! 1. A *mirror* gets the new key and indexes. From then on, whoever writes a row, or locks a row,
//!    a constraint's key or the table, does the same there ([`schema::mirror`],
//!    [`executor::locks`]).
//! 2. When the transactions from before that have ended, all rows are [copied](fill).
//! 3. Table and mirror exchange their key spaces in one change of the catalog. No lock is needed:
//!    each open transaction has all its writes and locks in both. Writers go on writing both, so a
//!    group that has not heard of the exchange yet has no outdated row.
//! 4. When all the old groups know of it, the mirror is dropped with the old rows. Older
//!    snapshots still read those ([`Origin`]).
//!
//! The mirror is in a temporary schema of its own, so it is dropped whatever ends the statement or
//! its coordinator.

mod fill;

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::{Index, Mirroring, Origin, PartitionMap, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::fail_point;
use common::ids::{Oid, RelationId, Timestamp};
use common::sqlstate::SqlState;
use executor::session::SessionState;
use futures::future::join_all;
use rpc::coordinator_api::SessionInfo;
use rpc::maintenance_api::MaintenanceRequest;
use rpc::worker_api::LockMode;
use txn::maintenance::owners;
use txn::maintenance::transient::SchemaLease;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, too_many_attempts};
use crate::change::table_locks::locked_in;
use crate::table::rewrite::{Hidden, Rewrite, hidden};

/// How long the exchange waits for the transactions that began before the mirror was complete.
/// After it, those that keep a snapshot can read the table but not write it.
const OLD_SNAPSHOTS_WAIT: Duration = Duration::from_secs(2);
const OLD_SNAPSHOTS_POLL: Duration = Duration::from_millis(20);

/// A table with its indexes.
#[derive(Clone, PartialEq)]
struct Definition {
    table: Table,
    indexes: Vec<Index>,
}

impl Definition {
    fn of(state: &CatalogState, oid: Oid) -> Option<Self> {
        let table = state.table(oid)?;
        let indexes = state
            .indexes_of(&table)
            .map(|index| Index { damage: None, ..Index::clone(index) })
            .collect();
        Some(Self { table: Table::clone(&table), indexes })
    }

    /// The same key spaces as the mirror with that oid; the indexes get oids from `ids`.
    fn as_mirror(&self, (oid, schema): (Oid, Oid), ids: &mut Ids) -> Result<Self, Report> {
        let (original, name) = (&self.table, format!("mirror_of_{}", self.table.oid));
        let table = Table {
            oid,
            schema,
            name: name.clone(),
            mirroring: Some(Mirroring::Of(original.oid)),
            storage: original.storage,
            columns: original.columns.clone(),
            partitioning: original.partitioning.clone(),
            colocated_with: original.colocated_with,
            checks: Vec::new(),
            uniques: Vec::new(),
            indexes: Vec::new(),
            options: Vec::new(),
            foreign_keys: Vec::new(),
            on_commit: None,
            materialized: None,
            triggers: Vec::new(),
            of_type: None,
            parents: Vec::new(),
            partition_key: None,
            hints: Default::default(),
            published: Vec::new(),
            partition_bound: None,
        };
        let index = |(at, index): (usize, &Index)| {
            Ok(Index {
                oid: ids.oid()?,
                schema,
                table: oid,
                name: format!("{name}_{at}"),
                ..index.clone()
            })
        };
        Ok(Self {
            table,
            indexes: self.indexes.iter().enumerate().map(index).collect::<Result<_, Report>>()?,
        })
    }
}

/// One change of a table's partitioning.
struct Exchange {
    old: Definition,
    new: Definition,
    /// The mirror and its schema.
    mirror: (Oid, Oid),
}

/// Gives a table, which is locked against other schema changes, the definition that `rewrite` has
/// and the partitions of `layout`. `before` are the changes of its indexes that this takes.
/// `caller` is the session that waits for it.
pub(super) async fn repartition(
    session: &mut SessionState,
    before: &[Change],
    rewrite: Rewrite,
    layout: &PartitionMap,
    caller: i32,
) -> Result<(), Report> {
    let (state, oid, lease) =
        (session.state(), rewrite.table.oid, SchemaLease::new(&session.coordinator).await?);
    let scratch = session
        .coordinator
        .state()
        .apply(before, state.made_at())?
        .of_database(state.own_database());
    let (old, prepared) =
        Definition::of(&state, oid).zip(scratch.table(oid)).ok_or_else(changed)?;
    let Hidden { table, indexes, maps } =
        hidden(session, &scratch, &prepared, &rewrite, Some(layout)).await?;
    let mut ids = Ids::take(session, 1 + indexes.len() + old.indexes.len()).await?;
    let schema = lease.schema(ids.oid()?, state.own_database());
    let named = |(was, new): (Arc<Index>, Index)| Index {
        oid: was.oid,
        table: oid,
        name: was.name.clone(),
        ..new
    };
    let mirroring = Some(Mirroring::To(table.oid));
    let new = Definition {
        table: Table { storage: table.storage, mirroring, ..rewrite.table },
        indexes: indexes.into_iter().map(named).collect(),
    };
    let mut exchange = Exchange { old, new, mirror: (table.oid, schema.oid) };

    let mirror = exchange.new.as_mirror(exchange.mirror, &mut ids)?;
    let mut changes = vec![Change::CreateSchema(schema), Change::CreateTable(mirror.table)];
    changes.extend(
        mirror
            .indexes
            .into_iter()
            .map(Change::CreateIndex)
            .chain(maps.into_iter().map(Change::PutPartitionMap)),
    );
    changes.push(Change::AlterTable(Table { mirroring, ..exchange.old.table.clone() }));
    let begin = |state: &CatalogState| {
        Ok([&changes[..], &[Change::PutPartitionMap(raised(state, exchange.old.table.storage)?)]]
            .concat())
    };
    exchange.propose(session, begin).await?;
    exchange.old.table.mirroring = mirroring;

    let done = exchange.run(session, &mut ids, caller).await;
    if let Err(error) = exchange.drop_mirror(session).await {
        tracing::warn!(%error, "the mirror of a table is dropped later");
    }
    done
}

impl Exchange {
    async fn run(
        &self,
        session: &mut SessionState,
        ids: &mut Ids,
        caller: i32,
    ) -> Result<(), Report> {
        let (coordinator, old) = (Arc::clone(&session.coordinator), &self.old.table);
        // Its partitions stay where they are meanwhile, as the table's do.
        locked_in(session, self.mirror.0, LockMode::ShareUpdateExclusive).await?;
        coordinator.await_users(&session.state(), old.storage).await?;
        fill::copy(session, old).await?;
        let complete_from = coordinator.timestamp().await?;
        fail_point::reached("mirror.filled");
        await_old_snapshots(session, caller).await;

        let retired = self.old.as_mirror(self.mirror, ids)?;
        let tables = vec![self.new.table.clone(), Table { colocated_with: None, ..retired.table }];
        let reassign = Change::Reassign {
            tables,
            indexes: [&self.new.indexes[..], &retired.indexes].concat(),
        };
        let maps = |state: &CatalogState| {
            self.maps(state, complete_from).map(|maps| maps.map(Change::PutPartitionMap))
        };
        // A statement that is cancelled leaves the old key, so from here on it cannot be.
        txn::commit_phase::begin();
        self.propose(session, |state| {
            Ok([reassign.clone()].into_iter().chain(maps(state)?).collect())
        })
        .await?;
        session.connected.effects.note();
        fail_point::reached("mirror.exchanged");

        let (state, coordinator) = (session.state(), &coordinator);
        let retired =
            owners(&state, self.old.indexes.iter().map(|index| index.storage).chain([old.storage]));
        let version = state.version();
        let learn = |group| async move {
            coordinator.leader(group)?.maintenance(MaintenanceRequest::Learn { version }).await
        };
        for error in
            join_all(retired.into_iter().map(learn)).await.into_iter().filter_map(Result::err)
        {
            tracing::warn!(%error, "a group has not confirmed that it knows of a new partitioning");
        }
        Ok(())
    }

    /// The maps of both key spaces after the exchange.
    fn maps(
        &self,
        state: &CatalogState,
        complete_from: Timestamp,
    ) -> Result<[PartitionMap; 2], Report> {
        let (old, new) =
            (raised(state, self.old.table.storage)?, raised(state, self.new.table.storage)?);
        let origin = Origin {
            complete_from,
            partitioning: self.old.table.partitioning.clone(),
            map: old.clone(),
        };
        Ok([old, PartitionMap { origin: Some(Arc::new(origin)), ..new }])
    }

    /// Proposes changes, unless the table is no longer what it was. Renaming it or dropping an
    /// index needs no lock, and a lock can be lost.
    async fn propose(
        &self,
        session: &SessionState,
        changes: impl Fn(&CatalogState) -> Result<Vec<Change>, Report>,
    ) -> Result<(), Report> {
        for _ in 0..ATTEMPTS_MAX {
            let state = session.state();
            if Definition::of(&state, self.old.table.oid).as_ref() != Some(&self.old) {
                return Err(changed());
            }
            match session.coordinator.propose(state.version(), &changes(&state)?).await {
                Err(error) if error.retryable => {
                    session.coordinator.await_next_version(state.version(), error).await?
                }
                proposed => return proposed.map(drop),
            }
        }
        Err(too_many_attempts())
    }

    async fn drop_mirror(&self, session: &SessionState) -> Result<(), Report> {
        for _ in 0..ATTEMPTS_MAX {
            let base = session.state().version();
            match session
                .coordinator
                .propose(
                    base,
                    &[Change::DropTable(self.mirror.0), Change::DropSchema(self.mirror.1)],
                )
                .await
            {
                Err(error) if error.retryable => {
                    session.coordinator.await_next_version(base, error).await?
                }
                proposed => return proposed.map(drop),
            }
        }
        Err(too_many_attempts())
    }
}

/// A map with which writers must plan again.
fn raised(state: &CatalogState, relation: RelationId) -> Result<PartitionMap, Report> {
    let mut map = Arc::unwrap_or_clone(state.partition_map(relation).ok_or_else(changed)?);
    map.raise_epochs_for_writers();
    Ok(map)
}

async fn await_old_snapshots(session: &SessionState, caller: i32) {
    let own = &session.connected;
    let open = || async {
        let is_other = |other: &SessionInfo| {
            other.database == own.database && ![own.pid, caller].contains(&other.pid)
        };
        let others = session.coordinator.all_sessions().await.into_iter().filter(is_other);
        others.filter_map(|other| Some((other.pid, other.transaction_micros?))).collect::<Vec<_>>()
    };
    let ended = async {
        let old = open().await;
        while !old.is_empty() && open().await.iter().any(|transaction| old.contains(transaction)) {
            tokio::time::sleep(OLD_SNAPSHOTS_POLL).await;
        }
    };
    _ = tokio::time::timeout(OLD_SNAPSHOTS_WAIT, ended).await;
}

pub(super) fn changed() -> Report {
    Report::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access because the table was altered while it was repartitioned",
    )
}
