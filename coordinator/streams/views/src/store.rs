//! A view's state: a table of keys and values, which is read and written here without SQL.
//!
//! | key | value |
//! | --- | --- |
//! | `p` | the [`Progress`] |
//! | `g`, `v` and more | see [`crate::groups`] |
//! | `r` and more | see [`crate::rows`] |

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::Table;
use catalog::objects::streams::Slot;
use catalog::state::CatalogState;
use changes::tables::row_of;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, GroupId, Oid, RelationId, Timestamp};
use common::msgpack;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use futures::future::try_join_all;
use partition::range::KeyRange;
use rpc::worker_api::{FoundRow, GetRequest, PartitionRef, Precondition, RangeRequest, Reading};
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use txn::coordinator::Coordinator;

use crate::weighted::encoded;

/// The schema of these tables. Dumps and publications leave it out because of its prefix.
pub const STATE_SCHEMA: &str = "pg_incremental";
/// What follows the name in CREATE TABLE.
pub const STATE_COLUMNS: &str = "(key bytea PRIMARY KEY, value bytea) PARTITION BY RANGE (key)";
pub(crate) const PROGRESS_KEY: &[u8] = b"p";
/// The keys of one call.
const KEYS_MAX: usize = 1_024;

/// It stands for a row or a key of any length. Users choose those, so it is cryptographic.
pub(crate) type Digest = [u8; 20];

/// Entries to write; `None` removes one.
pub(crate) type Entries = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// How far a view's rows are.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// They are those of the query at this timestamp.
    pub(crate) watermark: Timestamp,
    /// See [`crate::sources::Sources::fingerprint`].
    pub(crate) fingerprint: Digest,
    /// The creation of the slot that has the later changes.
    pub(crate) slot: CatalogVersion,
    /// Why they could not be computed. The rest then means nothing.
    pub(crate) error: Option<String>,
}

/// Reads tables by their stored keys.
pub(crate) struct Access<'a> {
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) state: Arc<CatalogState>,
    pub(crate) reading: Reading,
}

/// The name of a view's state in [`STATE_SCHEMA`].
pub fn state_name(view: Oid) -> String {
    format!("state_{}", view.0)
}

/// The view of such a name.
pub fn view_of_state(name: &str) -> Option<Oid> {
    name.strip_prefix("state_")?.parse().ok().map(Oid)
}

pub(crate) fn digest(bytes: &[u8]) -> Digest {
    let whole = ring::digest::digest(&ring::digest::SHA256, bytes);
    *whole.as_ref().first_chunk().expect("SHA-256 is longer")
}

pub(crate) fn packed(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("plain data always serialises")
}

pub(crate) fn unpacked<T: DeserializeOwned>(value: &[u8]) -> Result<T, Report> {
    msgpack::decode(value).map_err(|_| damaged())
}

/// Maintenance answers it by rebuilding the view.
pub(crate) fn damaged() -> Report {
    Report::internal("the state of a materialized view does not fit the changes of its tables")
}

fn row_types() -> [SqlType; 2] {
    [Scalar::Bytea.into(); 2]
}

fn stored_key(store: &Table, key: &[u8]) -> Result<Bytes, Report> {
    let key = store.partitioning.key.key(&[Datum::Bytea(Bytes::copy_from_slice(key))]);
    key.map(Bytes::from).map_err(|error| error.report())
}

fn entry_of(row: &FoundRow) -> Result<(Bytes, Bytes), Report> {
    match &row_of(&row_types(), &row.row)?[..] {
        [Datum::Bytea(key), Datum::Bytea(value)] => Ok((key.clone(), value.clone())),
        _ => Err(damaged()),
    }
}

/// Adds the write of an entry.
pub(crate) fn put(
    (writes, store): (&mut WriteSet, &TargetTable),
    (key, value): (&[u8], Option<Vec<u8>>),
    precondition: Precondition,
) -> Result<(), Report> {
    let row = |value: Vec<u8>| [Bytes::copy_from_slice(key), value.into()].map(Datum::Bytea);
    let row = value.map(|value| encoded(&row_types(), &row(value))).transpose()?;
    writes.add(
        store.destination(),
        stored_key(&store.table, key)?,
        row.map(Bytes::from),
        precondition,
    );
    Ok(())
}

impl Progress {
    /// Whether the rows are right, and the stream has all changes after them. `state` is as new as
    /// the last of the changes that matter.
    pub(crate) fn is_valid(&self, state: &CatalogState, view: Oid, fingerprint: Digest) -> bool {
        let has_rest = |slot: &Arc<Slot>| {
            slot.created == self.slot && !slot.is_lost && slot.restart.at <= self.watermark
        };
        self.error.is_none()
            && self.fingerprint == fingerprint
            && state.slot(&Slot::name_for(view)).is_some_and(has_rest)
    }
}

impl<'a> Access<'a> {
    /// With the snapshot and the writes of a session's transaction.
    pub(crate) fn of(session: &'a SessionState) -> Self {
        let state = session.state();
        let reading = session.reading(state.version(), session.transaction.read_at());
        Self { coordinator: &session.coordinator, state, reading }
    }

    /// The owners of some keys, in the order of the keys.
    fn routes(
        &self,
        relation: RelationId,
        keys: &KeyRange,
    ) -> Result<Vec<(GroupId, PartitionRef, KeyRange)>, Report> {
        let (map, bounds) = self.state.routes(relation).ok_or_else(damaged)?;
        let route = |at: usize| {
            let (it, own) = (&map.partitions[at], bounds.range(at));
            (
                it.group,
                PartitionRef { id: it.id, epoch: it.epoch, shard: it.shard },
                own.intersect(keys),
            )
        };
        Ok(bounds.overlapping(keys).map(route).collect())
    }

    /// The values of those entries that exist, each with its version.
    pub(crate) async fn get(
        &self,
        store: &Table,
        keys: &[Vec<u8>],
    ) -> Result<BTreeMap<Bytes, (Bytes, Timestamp)>, Report> {
        let (map, bounds) = self.state.routes(store.storage).ok_or_else(damaged)?;
        let mut by_partition = BTreeMap::<usize, Vec<Bytes>>::new();
        for key in keys {
            let key = stored_key(store, key)?;
            by_partition.entry(bounds.route(&key)).or_default().push(key);
        }
        let mut calls = Vec::new();
        for (at, keys) in &by_partition {
            let owner = &map.partitions[*at];
            for keys in keys.chunks(KEYS_MAX) {
                let request = GetRequest {
                    context: self.reading.at_group(owner.group),
                    relation: store.storage,
                    partition: PartitionRef {
                        id: owner.id,
                        epoch: owner.epoch,
                        shard: owner.shard,
                    },
                    keys: keys.to_vec(),
                };
                let leader = self.coordinator.leader(owner.group)?;
                calls.push(async move { leader.get(request).await });
            }
        }
        let found = try_join_all(calls).await?.into_iter().flatten().flatten();
        found.map(|row| entry_of(&row).map(|(key, value)| (key, (value, row.version)))).collect()
    }

    /// The first or the last stored rows of a table in a range.
    pub(crate) async fn rows(
        &self,
        table: &Table,
        keys: &KeyRange,
        (limit, reverse): (usize, bool),
    ) -> Result<Vec<(Bytes, FoundRow)>, Report> {
        let (mut routes, mut rows) = (self.routes(table.storage, keys)?, Vec::new());
        if reverse {
            routes.reverse();
        }
        for (group, partition, mut left) in routes {
            while rows.len() < limit {
                let request = RangeRequest {
                    context: self.reading.at_group(group),
                    relation: table.storage,
                    partition,
                    lo: left.lo.clone(),
                    hi: left.hi.clone(),
                    reverse,
                    limit: (limit - rows.len()).min(KEYS_MAX).try_into().unwrap_or(1),
                };
                let answer = self.coordinator.leader(group)?.range(request).await?;
                let last = answer.rows.last().map(|(key, _)| key.clone()).filter(|_| answer.more);
                rows.extend(answer.rows);
                match last {
                    Some(last) if reverse => left.hi = Some(last),
                    Some(last) => left.lo = successor(&last),
                    None => break,
                }
            }
        }
        Ok(rows)
    }

    /// The first or the last entries from one key to before another.
    pub(crate) async fn entries(
        &self,
        store: &Table,
        [lo, hi]: [&[u8]; 2],
        wanted: (usize, bool),
    ) -> Result<Vec<(Bytes, Bytes)>, Report> {
        let keys = KeyRange { lo: stored_key(store, lo)?, hi: Some(stored_key(store, hi)?) };
        self.rows(store, &keys, wanted).await?.iter().map(|(_, row)| entry_of(row)).collect()
    }

    /// With its version.
    pub(crate) async fn progress(
        &self,
        store: &Table,
    ) -> Result<Option<(Progress, Timestamp)>, Report> {
        let found = self.get(store, &[PROGRESS_KEY.to_vec()]).await?.pop_first();
        found.map(|(_, (value, version))| Ok((unpacked(&value)?, version))).transpose()
    }
}

/// The least key above a stored one.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// Whether a stored key is that of the progress.
pub(crate) fn is_progress(store: &Table, key: &[u8]) -> Result<bool, Report> {
    Ok(stored_key(store, PROGRESS_KEY)? == key)
}
