//! The files of a location.
//!
//! | name | content | written |
//! | --- | --- | --- |
//! | `LATEST` | the number of the last backup that was begun | first |
//! | `000001/plan` | [`Plan`] | before any rows |
//! | `000001/rows/RANGE-PIECE` | [`Piece`] | each range's in order |
//! | `000001/manifest` | [`Manifest`] | last |

use bytes::Bytes;
use catalog::backup::{Image, Revision};
use common::ids::Timestamp;
use rpc::identity::ClusterId;
use rpc::maintenance_api::Versions;
use serde::{Deserialize, Serialize};
use storage::{Change, Record};

use crate::error::Result;
use crate::location::Location;

pub(crate) const LATEST: &str = "LATEST";

pub(crate) fn folder(backup: u32) -> String {
    format!("{backup:06}")
}

pub(crate) fn plan_file(backup: u32) -> String {
    format!("{}/plan", folder(backup))
}

pub(crate) fn manifest_file(backup: u32) -> String {
    format!("{}/manifest", folder(backup))
}

pub(crate) fn piece_file(backup: u32, range: usize, piece: usize) -> String {
    format!("{}/rows/{range}-{piece}", folder(backup))
}

/// A backup's moment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Moment {
    /// The name of its hold.
    pub(crate) hold: String,
    pub(crate) at: Timestamp,
    /// By the clock, in microseconds since 1970 UTC.
    pub(crate) micros: i64,
}

/// What a backup copies.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) image: Image,
    /// Of an incremental one: the backup before it, and the catalog's history since.
    pub(crate) after: Option<Moment>,
    pub(crate) history: Vec<Revision>,
    /// In the order of key spaces and keys.
    pub(crate) ranges: Vec<Versions>,
}

impl Plan {
    pub(crate) fn moment(&self) -> Moment {
        Moment {
            hold: self.image.hold.name.clone(),
            at: self.image.hold.at,
            micros: self.image.micros,
        }
    }
}

/// Says that a backup is complete.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) cluster: ClusterId,
    pub(crate) moment: Moment,
    pub(crate) after: Option<Moment>,
    /// The rows of a table that was dropped at this time were gone with their worker, so no earlier
    /// moment of this backup can be restored.
    pub(crate) lost_before: Option<Timestamp>,
    /// For each range, the sizes of its pieces.
    pub(crate) pieces: Vec<Vec<u64>>,
}

impl Manifest {
    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().flatten().sum()
    }
}

/// A part of a range.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// Of its backup.
    pub(crate) at: Timestamp,
    pub(crate) lo: Bytes,
    /// As in [`rpc::maintenance_api::Exported`].
    pub(crate) frame: Bytes,
    pub(crate) next: Option<Bytes>,
}

/// One version of a row; `None` is a deletion.
pub(crate) type Version = (Bytes, Timestamp, Option<Bytes>);

/// A piece that was read and checked.
pub(crate) struct Rows {
    pub(crate) file: String,
    pub(crate) size: u64,
    pub(crate) lo: Bytes,
    pub(crate) next: Option<Bytes>,
    pub(crate) versions: Vec<Version>,
}

impl Rows {
    pub(crate) async fn read(location: &Location, file: String, range: &Versions) -> Result<Self> {
        let (Piece { at, lo, frame, next }, size) = location.get(&file).await?;
        let version = |(_, record)| match record {
            Record::Write { at, mut changes } => changes
                .pop()
                .filter(|change| change.relation == range.relation)
                .map(|Change { key, value, .. }| (key, at, value)),
            _ => None,
        };
        let versions = storage::decode_body(&frame)
            .and_then(|frame| frame.into_iter().map(version).collect::<Option<Vec<Version>>>());
        let is_sound = |versions: &Vec<Version>| {
            at == range.to
                && versions.is_sorted_by(|left, right| (&left.0, left.1) < (&right.0, right.1))
        };
        let versions = versions
            .filter(is_sound)
            .ok_or_else(|| location.damaged(&file, "it does not belong to this backup"))?;
        Ok(Self { file, size, lo, next, versions })
    }

    /// Refuses a piece that does not begin at `expected`, which becomes where the next one must.
    pub(crate) fn follow(&self, location: &Location, expected: &mut Option<Bytes>) -> Result<()> {
        let follows =
            std::mem::replace(expected, self.next.clone()).is_some_and(|lo| lo == self.lo);
        if follows {
            Ok(())
        } else {
            Err(location.damaged(&self.file, "it does not continue the file before it"))
        }
    }
}
