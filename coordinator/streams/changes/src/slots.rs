//! Replication slots. They are in the catalog, so any coordinator serves any of them. A session
//! *holds* the slot that it reads, and each change of a slot names the session that had it. So one
//! that was taken for gone cannot move it any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::streams::{Consumer, Position, Slot};
use catalog::state::CatalogState;
use catalog::state::changes::serialize;
use catalog::state::streams::StreamChange;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use futures::future::try_join_all;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::stream_api::{StreamReply, StreamRequest};
use tokio_util::sync::CancellationToken;
use txn::coordinator::{CATALOG_WAIT, Coordinator};
use txn::snapshots::Snapshot;

use crate::round::{call, members, weigh};

const NAME_BYTES_MAX: usize = 63;
/// Between two attempts at what waits for others.
const PAUSE: Duration = Duration::from_millis(50);
/// How often a proposal or a reading is repeated because the catalog has changed.
const ATTEMPTS_MAX: u32 = 200;
/// How long a view or a metric waits for the groups.
const LAG_WAIT: Duration = Duration::from_secs(1);
/// Between two looks for slots whose sessions have gone.
const SWEEP_PAUSE: Duration = Duration::from_secs(3);

/// A slot that a session holds, until this is released or dropped.
pub struct Held {
    coordinator: Arc<Coordinator>,
    slot: Slot,
    is_released: bool,
}

/// What a new slot is to be.
pub struct Wish {
    pub name: String,
    pub database: Oid,
    pub consumer: Consumer,
    pub is_temporary: bool,
}

/// Who may read all changes of a database may use slots.
pub fn require_privilege(state: &CatalogState, role: Oid) -> Result<(), Report> {
    let may =
        state.role(role).is_some_and(|it| it.attributes.superuser || it.attributes.replication);
    let message = "must be superuser or replication role to use replication slots";
    may.then_some(()).ok_or_else(|| Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

impl Wish {
    /// A user's slot with an output plugin.
    pub fn of(name: &str, database: Oid, plugin: &str, is_temporary: bool) -> Result<Self, Report> {
        let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let refused =
            |code, why: &str| Report::new(code, format!("replication slot name \"{name}\" {why}"));
        if name.is_empty() {
            return Err(refused(SqlState::INVALID_NAME, "is too short"));
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(refused(SqlState::NAME_TOO_LONG, "is too long"));
        }
        if !name.chars().all(is_valid) {
            return Err(refused(SqlState::INVALID_NAME, "contains invalid character").with_hint(
                "Replication slot names may only contain lower case letters, numbers, and the \
                 underscore character.",
            ));
        }
        let mut plugins = [Consumer::PgOutput, Consumer::TestDecoding].into_iter();
        let consumer = plugins.find(|known| known.plugin() == Some(plugin)).ok_or_else(|| {
            Report::unsupported(format!("the output plugin \"{plugin}\""))
                .with_hint("Use pgoutput or test_decoding.")
        })?;
        Ok(Self { name: name.to_owned(), database, consumer, is_temporary })
    }
}

/// Makes a change, and waits until this coordinator sees it.
pub async fn propose(coordinator: &Coordinator, change: StreamChange) -> Result<(), Report> {
    let (changes, mut attempts) = (serialize(&[change.into()]), 0..ATTEMPTS_MAX);
    loop {
        match coordinator.catalog.propose(CatalogVersion(u64::MAX), changes.clone()).await {
            Ok(version) => {
                return coordinator.cache.wait_for(version, CATALOG_WAIT).await.map(drop);
            }
            // A schema change is being committed.
            Err(error)
                if error.retryable && !is_of_connection(&error) && attempts.next().is_some() =>
            {
                tokio::time::sleep(PAUSE).await
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether a node is away, so that another attempt may go better.
pub fn is_of_connection(error: &Report) -> bool {
    rpc::error::is_lost_answer(error)
        || matches!(error.sqlstate, SqlState::CONNECTION_FAILURE | SqlState::ADMIN_SHUTDOWN)
}

fn missing(name: &str) -> Report {
    Report::new(SqlState::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"))
}

/// The error of a slot that lacks changes.
pub fn lost(name: &str) -> Report {
    let message = format!("can no longer get changes from replication slot \"{name}\"");
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail("This slot has been invalidated because changes that it needs are gone.")
        .with_hint("Drop the slot, create it again, and copy the tables again.")
}

/// A user's slot, unless another session holds it.
async fn free_slot(coordinator: &Coordinator, name: &str, pid: i32) -> Result<Slot, Report> {
    coordinator.catch_up().await?;
    let slot = coordinator.cache.current().slot(name).map(|slot| Slot::clone(slot));
    let slot = slot.filter(|it| it.consumer.plugin().is_some()).ok_or_else(|| missing(name))?;
    match slot.pid.filter(|other| *other != pid) {
        Some(other) if coordinator.all_sessions().await.iter().any(|it| it.pid == other) => {
            let message = format!("replication slot \"{name}\" is active for PID {other}");
            Err(Report::new(SqlState::OBJECT_IN_USE, message))
        }
        _ => Ok(slot),
    }
}

/// Drops a user's slot. One that is held is refused, or waited for.
pub fn drop_slot<'a>(
    coordinator: &'a Coordinator,
    name: &'a str,
    pid: i32,
    waits: bool,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        loop {
            let dropped = async {
                propose(coordinator, StreamChange::Drop(free_slot(coordinator, name, pid).await?))
                    .await
            };
            match dropped.await {
                Err(error) if waits && error.sqlstate == SqlState::OBJECT_IN_USE => {
                    tokio::time::sleep(PAUSE).await
                }
                dropped => return dropped,
            }
        }
    })
}

/// The position of a timestamp that the oracle has passed, from an earlier one.
pub fn position_at(
    coordinator: &Coordinator,
    from: Position,
    at: Timestamp,
) -> BoxFuture<'_, Result<Position, Report>> {
    Box::pin(async move {
        let request = StreamRequest::Weigh { after: from.at, up_to: at };
        let groups = members(coordinator).await?;
        let weights = groups.into_iter().map(|group| weigh(coordinator, group, request.clone()));
        Ok(Position { at, lsn: from.lsn + try_join_all(weights).await?.into_iter().sum::<u64>() })
    })
}

/// Whether a user's slot keeps changes.
pub fn has_slots(coordinator: &Coordinator) -> bool {
    coordinator.cache.peek().live_slots().any(|slot| slot.consumer.plugin().is_some())
}

/// The LSN after all commits so far. Without a slot it is the sum of the ends of all logs, which
/// grows faster. So it does not fall when the last slot goes.
pub fn current_lsn(coordinator: &Coordinator) -> BoxFuture<'_, Result<u64, Report>> {
    Box::pin(async move {
        let mut attempts = 0..ATTEMPTS_MAX;
        loop {
            let state = coordinator.cache.current();
            let of_users = state.live_slots().filter(|slot| slot.consumer.plugin().is_some());
            let Some(newest) = of_users.map(|slot| slot.restart).max_by_key(|it| it.at) else {
                let ends = state.live_groups().map(|group| log_end(coordinator, group.id));
                return Ok(try_join_all(ends).await?.into_iter().sum());
            };
            match position_at(coordinator, newest, coordinator.timestamp().await?).await {
                // The slots have moved on.
                Err(error)
                    if error.sqlstate == SqlState::SNAPSHOT_TOO_OLD
                        && attempts.next().is_some() =>
                {
                    tokio::time::sleep(PAUSE).await
                }
                position => return Ok(position?.lsn),
            }
        }
    })
}

/// The slots of users, each with the bytes that are kept for it if all groups answer in time.
pub async fn lag_of_slots(coordinator: &Coordinator) -> Vec<(Arc<Slot>, Option<u64>)> {
    let asking = async {
        coordinator.catch_up().await.ok()?;
        has_slots(coordinator).then_some(())?;
        current_lsn(coordinator).await.ok()
    };
    let now = tokio::time::timeout(LAG_WAIT, asking).await.ok().flatten();
    let state = coordinator.cache.current();
    let kept =
        |slot: &Slot| now.filter(|_| !slot.is_lost).map(|it| it.saturating_sub(slot.restart.lsn));
    let of_users = state.slots().filter(|slot| slot.consumer.plugin().is_some());
    of_users.map(|slot| (Arc::clone(slot), kept(slot))).collect()
}

async fn log_end(coordinator: &Coordinator, group: GroupId) -> Result<u64, Report> {
    match coordinator.leader(group)?.maintenance(MaintenanceRequest::LogExtent).await? {
        MaintenanceReply::LogExtent(extent) => Ok(extent.end),
        _ => Err(Report::internal("a group has answered another call")),
    }
}

/// Waits for everybody who may write without the notes that a version asks for.
async fn await_writers(coordinator: &Coordinator, version: CatalogVersion) -> Result<(), Report> {
    // Their new tables have no epochs to raise.
    let state = coordinator.cache.current();
    let changing: BTreeSet<_> = state.pending_changes().map(|(id, _)| id).collect();
    while coordinator.cache.current().pending_changes().any(|(id, _)| changing.contains(&id)) {
        tokio::time::sleep(PAUSE).await;
    }
    let request = &StreamRequest::AwaitWriters { version };
    let groups = state.groups().filter(|it| state.is_live(it.id) || state.partitions_on(it.id) > 0);
    let waits = groups.map(|group| async move {
        while call(coordinator, group.id, request.clone()).await? != StreamReply::Done {}
        Ok::<_, Report>(())
    });
    try_join_all(waits.collect::<Vec<_>>()).await.map(drop)
}

impl Held {
    /// Creates a slot. It has exactly the commits after the snapshot.
    pub fn create(
        coordinator: &Arc<Coordinator>,
        Wish { name, database, consumer, is_temporary }: Wish,
        pid: i32,
    ) -> BoxFuture<'_, Result<(Self, Arc<Snapshot>), Report>> {
        Box::pin(async move {
            coordinator.catch_up().await?;
            let lsn = if consumer.plugin().is_some() {
                current_lsn(coordinator).await?.max(1)
            } else {
                0
            };
            let slot = Slot {
                name: name.clone(),
                database,
                consumer,
                created: CatalogVersion(0),
                pid: Some(pid),
                is_temporary,
                is_ready: false,
                is_lost: false,
                restart: Position { at: Timestamp::MIN, lsn },
                confirmed: lsn,
            };
            propose(coordinator, StreamChange::Create(slot)).await?;
            let slot = coordinator.cache.current().slot(&name).map(|slot| Slot::clone(slot));
            let slot = slot.filter(|slot| slot.pid == Some(pid)).ok_or_else(|| missing(&name))?;
            let mut held = Self { coordinator: Arc::clone(coordinator), slot, is_released: false };
            await_writers(coordinator, held.slot.created).await?;
            let snapshot = coordinator.snapshots.keep(coordinator.timestamp().await?);
            let restart = position_at(coordinator, held.slot.restart, snapshot.at()).await?;
            held.update(Slot {
                is_ready: true,
                restart,
                confirmed: restart.lsn,
                ..held.slot.clone()
            })
            .await?;
            Ok((held, snapshot))
        })
    }

    /// Takes a user's slot for a session of a database.
    pub async fn acquire(
        coordinator: &Arc<Coordinator>,
        (name, database): (&str, Oid),
        pid: i32,
    ) -> Result<Self, Report> {
        let slot = free_slot(coordinator, name, pid).await?;
        if slot.ends_with_session() && slot.pid != Some(pid) {
            return Err(missing(name));
        }
        if slot.database != database {
            let message = format!("replication slot \"{name}\" was not created in this database");
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if slot.is_lost {
            return Err(lost(name));
        }
        let own = Slot { pid: Some(pid), ..slot.clone() };
        let held = Self { coordinator: Arc::clone(coordinator), slot: own, is_released: false };
        if slot.pid != Some(pid) {
            let taken = StreamChange::Update { slot: held.slot.clone(), from: slot.pid };
            propose(coordinator, taken).await?;
        }
        Ok(held)
    }

    /// As it was last stored.
    pub fn slot(&self) -> &Slot {
        &self.slot
    }

    /// Fails if the slot was lost, dropped or taken.
    pub(crate) fn check(&self) -> Result<(), Report> {
        let (state, name) = (self.coordinator.cache.current(), &self.slot.name);
        match state.slot(name).filter(|known| known.created == self.slot.created) {
            None => Err(missing(name)),
            Some(known) if known.is_lost => Err(lost(name)),
            Some(known) if known.pid == self.slot.pid => Ok(()),
            Some(_) => Err(catalog::error::CatalogError::ChangedSlot(name.clone()).into()),
        }
    }

    async fn update(&mut self, slot: Slot) -> Result<(), Report> {
        if slot != self.slot {
            let change = StreamChange::Update { slot: slot.clone(), from: self.slot.pid };
            propose(&self.coordinator, change).await?;
            self.slot = slot;
        }
        Ok(())
    }

    /// Stores how far the consumer is.
    pub(crate) async fn advance(
        &mut self,
        restart: Position,
        confirmed: u64,
    ) -> Result<(), Report> {
        self.update(Slot { restart, confirmed, ..self.slot.clone() }).await
    }

    /// Lets other sessions have it, unless it is temporary.
    pub async fn release(mut self) -> Result<(), Report> {
        self.is_released = true;
        let pid = self.slot.pid.filter(|_| self.slot.is_temporary);
        self.update(Slot { pid, ..self.slot.clone() }).await
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let (coordinator, slot) = (Arc::clone(&self.coordinator), self.slot.clone());
        if !(self.is_released || (slot.is_temporary && slot.is_ready)) {
            common::tasks::spawn("release_slot", async move { abandon(&coordinator, slot).await });
        }
    }
}

/// Does what the end of a slot's session does to it. If that fails, [`sweep`] does.
async fn abandon(coordinator: &Coordinator, slot: Slot) {
    let change = match slot.ends_with_session() {
        true => StreamChange::Drop(slot),
        false => StreamChange::Update { from: slot.pid, slot: Slot { pid: None, ..slot } },
    };
    if let Err(error) = propose(coordinator, change).await {
        tracing::debug!(%error, "a replication slot keeps its session for now");
    }
}

/// Drops the temporary slots of a session that ends.
pub fn end_session(coordinator: &Arc<Coordinator>, pid: i32) {
    for slot in coordinator.cache.peek().slots().filter(|it| it.pid == Some(pid) && it.is_temporary)
    {
        let (coordinator, slot) = (Arc::clone(coordinator), Slot::clone(slot));
        common::tasks::spawn("drop_slot", async move { abandon(&coordinator, slot).await });
    }
}

/// Frees the slots whose sessions were missing twice in a row, until `stop`.
pub fn sweep(coordinator: Arc<Coordinator>, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let sweeping = async {
            let mut missed = BTreeSet::new();
            loop {
                rpc::beat::beat(SWEEP_PAUSE).await;
                let (state, before) = (coordinator.cache.current(), std::mem::take(&mut missed));
                let held: Vec<_> = state.slots().filter(|slot| slot.pid.is_some()).collect();
                if held.is_empty() || !coordinator.is_caretaker() {
                    continue;
                }
                let sessions = coordinator.all_sessions().await;
                for slot in held {
                    if sessions.iter().all(|session| Some(session.pid) != slot.pid) {
                        missed.insert(slot.pid);
                        if before.contains(&slot.pid) {
                            abandon(&coordinator, Slot::clone(slot)).await;
                        }
                    }
                }
            }
        };
        stop.run_until_cancelled(sweeping).await;
    })
}
