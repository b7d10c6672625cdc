//! The file `CHECKPOINT`: where recovery begins, and what it must find.
//!
//! Numbers are base-128 varints, and a list has its length before it.
//!
//! | bytes | what |
//! |---|---|
//! | 4 | magic, `PCP\x04` |
//! | 4 | CRC-32 of the rest |
//! | number | the directory's identity |
//! | number | the checkpoint's number |
//! | list | bases: shard, sequence number |
//! | 3 numbers | log position, highest timestamp, oldest snapshot |
//! | list | transactions: id, list of undone spans, state |
//!
//! Directories of format 1 have an earlier magic, and neither identity, number nor bases.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{GroupId, LogPosition, ShardId, Timestamp, TransactionId};

use crate::codec::{Reader, put_u64};
use crate::directory::{FORMAT, Format, write_file};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::transactions::{Entry, Span, State, Undone};

pub(crate) const FILE: &str = "CHECKPOINT";
/// Every magic that is read.
pub(crate) const MAGICS: [[u8; 4]; 4] = [MAGIC, MAGIC_3, MAGIC_2, MAGIC_1];
const MAGIC: [u8; 4] = *b"PCP\x04";
/// As [`MAGIC`], without identity, number and bases.
const MAGIC_3: [u8; 4] = *b"PCP\x03";
/// As [`MAGIC_3`], without the participants of what is committed.
const MAGIC_2: [u8; 4] = *b"PCP\x02";
/// As [`MAGIC_2`], without what was undone.
const MAGIC_1: [u8; 4] = *b"PCP\x01";

/// What the file CHECKPOINT says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CheckpointState {
    /// The directory's identity; 0 in format 1.
    pub(crate) directory: u64,
    /// Counts the checkpoints.
    pub(crate) number: u64,
    /// The bases that exist, each with its sequence number.
    pub(crate) bases: BTreeMap<ShardId, u64>,
    pub(crate) position: LogPosition,
    pub(crate) last_timestamp: Timestamp,
    pub(crate) oldest_snapshot: Timestamp,
    pub(crate) transactions: Vec<(TransactionId, Entry)>,
}

impl CheckpointState {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&[0; 4]);
        put_u64(&mut out, self.directory);
        put_u64(&mut out, self.number);
        put_u64(&mut out, self.bases.len() as u64);
        for (shard, sequence) in &self.bases {
            put_u64(&mut out, u64::from(shard.0));
            put_u64(&mut out, *sequence);
        }
        put_u64(&mut out, self.position.0);
        put_u64(&mut out, self.last_timestamp.0);
        put_u64(&mut out, self.oldest_snapshot.0);
        put_u64(&mut out, self.transactions.len() as u64);
        for (id, entry) in &self.transactions {
            put_u64(&mut out, id.0);
            put_u64(&mut out, entry.undone.spans().len() as u64);
            for span in entry.undone.spans() {
                put_u64(&mut out, span.after.0);
                put_u64(&mut out, span.at.0);
                put_u64(&mut out, span.noted.0);
            }
            match &entry.state {
                State::Open => out.push(0),
                State::Prepared { at, participants } => {
                    out.push(1);
                    put_u64(&mut out, at.0);
                    put_groups(&mut out, participants);
                }
                State::Committed { at, decided, participants } => {
                    out.push(2);
                    put_u64(&mut out, at.0);
                    put_u64(&mut out, decided.0);
                    put_groups(&mut out, participants);
                }
                State::Aborted { decided } => {
                    out.push(3);
                    put_u64(&mut out, decided.0);
                }
            }
        }
        let crc = crc32fast::hash(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (magic, rest) = bytes.split_first_chunk::<4>()?;
        let (crc, rest) = rest.split_first_chunk::<4>()?;
        let has_participants = *magic == MAGIC || *magic == MAGIC_3;
        let has_undone = has_participants || *magic == MAGIC_2;
        if !(has_undone || *magic == MAGIC_1) || crc32fast::hash(rest) != u32::from_le_bytes(*crc) {
            return None;
        }
        let body = Bytes::copy_from_slice(rest);
        let mut reader = Reader::new(&body);
        let mut state = Self::default();
        if *magic == MAGIC {
            (state.directory, state.number) = (reader.u64()?, reader.u64()?);
            for _ in 0..reader.count()? {
                state.bases.insert(ShardId(reader.u32()?), reader.u64()?);
            }
        }
        state.position = LogPosition(reader.u64()?);
        state.last_timestamp = Timestamp(reader.u64()?);
        state.oldest_snapshot = Timestamp(reader.u64()?);
        for _ in 0..reader.count()? {
            let id = TransactionId(reader.u64()?);
            let undone = if has_undone { decode_undone(&mut reader)? } else { Undone::default() };
            state
                .transactions
                .push((id, Entry { state: decode_state(&mut reader, has_participants)?, undone }));
        }
        reader.at_end().then_some(state)
    }

    /// Reads the file of a data directory, which must be of that format. Before the current format
    /// there may be none: that is the state of an empty engine.
    pub(crate) fn load(
        disk: &dyn Disk,
        directory: &Path,
        format: Format,
    ) -> Result<Self, StorageError> {
        let path = directory.join(FILE);
        let state = match disk.read(&path) {
            Ok(bytes) => Self::decode(&bytes)
                .ok_or_else(|| StorageError::corrupt(&path, 0, "not what a checkpoint wrote"))?,
            Err(error)
                if error.kind() == std::io::ErrorKind::NotFound
                    && !matches!(format, Format::Current(_)) =>
            {
                Self::default()
            }
            Err(error) => return Err(StorageError::required("read", &path)(error)),
        };
        match (format, state.directory) {
            (Format::First | Format::Incomplete(_), 0) => Ok(state),
            (Format::First, _) => Err(StorageError::outdated(
                &directory.join(FORMAT),
                format!("it has format 1, but {FILE} has format 2"),
            )),
            (Format::Current(_), 0) => Err(StorageError::outdated(&path, "it has format 1")),
            (Format::Incomplete(identity) | Format::Current(identity), id) if id == identity.id => {
                Ok(state)
            }
            (Format::Incomplete(_) | Format::Current(_), _) => {
                Err(StorageError::of_another_directory(&path))
            }
        }
    }

    /// The shards that have a base or must have one, each with the least sequence number that it
    /// may have.
    pub(crate) fn expected_bases(&self, listed: Vec<ShardId>) -> BTreeMap<ShardId, u64> {
        listed.into_iter().map(|shard| (shard, 0)).chain(self.bases.clone()).collect()
    }

    pub(crate) fn store(&self, disk: &dyn Disk, directory: &Path) -> Result<(), StorageError> {
        write_file(disk, directory, FILE, &self.encode())
    }
}

fn decode_undone(reader: &mut Reader<'_>) -> Option<Undone> {
    let mut undone = Undone::default();
    for _ in 0..reader.count()? {
        let (after, at) = (Timestamp(reader.u64()?), Timestamp(reader.u64()?));
        undone.add(Span { after, at, noted: LogPosition(reader.u64()?) });
    }
    Some(undone)
}

fn put_groups(out: &mut Vec<u8>, groups: &[GroupId]) {
    put_u64(out, groups.len() as u64);
    groups.iter().for_each(|group| put_u64(out, u64::from(group.0)));
}

fn decode_groups(reader: &mut Reader<'_>) -> Option<Arc<[GroupId]>> {
    let count = reader.count()?;
    (0..count).map(|_| reader.u32().map(GroupId)).collect()
}

fn decode_state(reader: &mut Reader<'_>, has_participants: bool) -> Option<State> {
    Some(match reader.byte()? {
        0 => State::Open,
        1 => {
            let at = Timestamp(reader.u64()?);
            State::Prepared { at, participants: decode_groups(reader)? }
        }
        2 => {
            let (at, decided) = (Timestamp(reader.u64()?), LogPosition(reader.u64()?));
            State::Committed {
                at,
                decided,
                participants: if has_participants {
                    decode_groups(reader)?
                } else {
                    Arc::default()
                },
            }
        }
        3 => State::Aborted { decided: LogPosition(reader.u64()?) },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_round_trip_and_damage_is_seen() {
        let mut undone = Undone::default();
        for (after, at) in [(3, 5), (7, 9)] {
            undone.add(Span {
                after: Timestamp(after),
                at: Timestamp(at),
                noted: LogPosition(60 + at),
            });
        }
        let state = CheckpointState {
            directory: 9,
            number: 3,
            bases: BTreeMap::from([(ShardId(0), 12), (ShardId(5), 7)]),
            position: LogPosition(77),
            last_timestamp: Timestamp(u64::MAX),
            oldest_snapshot: Timestamp(5),
            transactions: vec![
                (TransactionId(1), Entry::new(State::Open)),
                (
                    TransactionId(2),
                    Entry::new(State::Prepared {
                        at: Timestamp(9),
                        participants: vec![GroupId(1), GroupId(7)].into(),
                    }),
                ),
                (
                    TransactionId(3),
                    Entry {
                        state: State::Committed {
                            at: Timestamp(11),
                            decided: LogPosition(70),
                            participants: vec![GroupId(2)].into(),
                        },
                        undone,
                    },
                ),
                (TransactionId(4), Entry::new(State::Aborted { decided: LogPosition(71) })),
            ],
        };
        let encoded = state.encode();
        assert_eq!(CheckpointState::decode(&encoded), Some(state));
        for index in 0..encoded.len() {
            let mut damaged = encoded.clone();
            for bit in 0..8 {
                damaged[index] = encoded[index] ^ 1 << bit;
                assert_eq!(CheckpointState::decode(&damaged), None, "byte {index}, bit {bit}");
            }
        }
    }
}
