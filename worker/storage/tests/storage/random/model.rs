//! What the engine should say: all versions in a list per key, and every rule written the slow way.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use arrow::array::AsArray;
use arrow::datatypes::UInt64Type;
use bytes::Bytes;
use common::columns::cell;
use common::datum::Datum;
use common::ids::{GroupId, OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use common::row::encode_row;
use common::types::{Scalar, SqlType};
use proptest::prelude::*;
use storage::{
    Attachment, Change, ColumnBounds, Engine, FileBuilder, FileId, Frame, KeyPart, KeyParts, Piece,
    Progress, ReadOutcome, Record, RowColumn, RowLayout, ScanEnd, ScanRange, Shape, StorageError,
    TransactionState, Width,
};

use crate::partial_reads::compare_with_whole_reads;

/// Few bytes, so that keys collide and are prefixes of each other.
const KEYS: [&[u8]; 10] = [
    b"",
    b"\0",
    b"\0\0",
    b"\0\xff",
    b"a",
    b"a\0",
    b"a\0\0\0\0\0\0\0\0",
    b"a\xff\xff\xff\xff\xff\xff\xff\xff",
    b"b",
    b"\xff",
];
pub(crate) const SHARDS: u32 = 2;
const RELATIONS: [RelationId; 2] = [RelationId(3), RelationId(u32::MAX)];
/// How many transactions run at a time.
const SLOTS: usize = 3;

fn own_writes(id: u64, up_to: u64) -> OwnWrites {
    OwnWrites { transaction: TransactionId(id), up_to: Timestamp(up_to) }
}

type RowKey = (ShardId, RelationId, &'static [u8]);

#[derive(Clone, Debug)]
struct Version {
    written: u64,
    tag: Option<u64>,
    value: Option<Bytes>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Transaction {
    Open,
    Prepared(u64),
    Committed(u64),
    Aborted,
}

/// The expected state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    clock: u64,
    oldest: u64,
    rows: BTreeMap<RowKey, Vec<Version>>,
    transactions: BTreeMap<u64, Transaction>,
    slots: [Option<u64>; SLOTS],
    metadata: BTreeMap<ShardId, u64>,
    arriving: Option<ArrivingFile>,
}

/// A table file of which some pieces were sent.
#[derive(Clone, Debug)]
struct ArrivingFile {
    shard: ShardId,
    attachment: Attachment,
    unsent: Frame,
    versions: Vec<(RowKey, Version)>,
}

/// One step; numbers are taken modulo what there is.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Write { rows: Vec<(u8, u8, bool)> },
    Provisional { slot: usize, rows: Vec<(u8, u8, bool)>, buffered: bool },
    Prepare { slot: usize },
    Undo { slot: usize, back: u64 },
    Decide { slot: usize, commit: bool },
    Forbid,
    Metadata { shard: u32 },
    DropRange { shard: u32, relation: usize, lo: usize, hi: Option<usize> },
    Shape { shard: u32, relation: usize, is_right: bool },
    BeginFile { shard: u32, relation: usize, rows: Vec<(u8, u8, bool)>, sent: usize },
    EndFile,
    Oldest { back: u64 },
    Checkpoint,
    Compact,
    Reopen,
}

fn rows() -> impl Strategy<Value = Vec<(u8, u8, bool)>> {
    proptest::collection::vec((any::<u8>(), any::<u8>(), prop::bool::weighted(0.25)), 1..8)
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let slot = || 0..SLOTS;
    prop_oneof![
        6 => rows().prop_map(|rows| Step::Write { rows }),
        8 => (slot(), rows(), any::<bool>())
            .prop_map(|(slot, rows, buffered)| Step::Provisional { slot, rows, buffered }),
        3 => slot().prop_map(|slot| Step::Prepare { slot }),
        3 => (slot(), 0u64..12).prop_map(|(slot, back)| Step::Undo { slot, back }),
        4 => (slot(), prop::bool::weighted(0.7))
            .prop_map(|(slot, commit)| Step::Decide { slot, commit }),
        1 => Just(Step::Forbid),
        1 => (0..SHARDS).prop_map(|shard| Step::Metadata { shard }),
        1 => (0..SHARDS, 0..RELATIONS.len(), 0..KEYS.len(), proptest::option::of(0..KEYS.len()))
            .prop_map(|(shard, relation, lo, hi)| Step::DropRange { shard, relation, lo, hi }),
        2 => (0..SHARDS, 0..RELATIONS.len(), prop::bool::weighted(0.8))
            .prop_map(|(shard, relation, is_right)| Step::Shape { shard, relation, is_right }),
        3 => (0..SHARDS, 0..RELATIONS.len(), rows(), 1..600usize)
            .prop_map(|(shard, relation, rows, sent)| Step::BeginFile { shard, relation, rows, sent }),
        5 => Just(Step::EndFile),
        2 => (0u64..6).prop_map(|back| Step::Oldest { back }),
        4 => Just(Step::Checkpoint),
        1 => Just(Step::Compact),
        2 => Just(Step::Reopen),
    ]
}

impl Model {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Who has written a key and is undecided.
    fn lock(&self, position: RowKey) -> Option<u64> {
        let undecided = |id: &u64| {
            matches!(self.transactions.get(id), Some(Transaction::Open | Transaction::Prepared(_)))
        };
        self.rows.get(&position)?.iter().filter_map(|version| version.tag).find(undecided)
    }

    /// Puts versions on the rows that `writer` may write. Returns the changes by shard.
    fn put(
        &mut self,
        rows: &[(u8, u8, bool)],
        at: u64,
        tag: Option<u64>,
    ) -> BTreeMap<ShardId, Vec<Change>> {
        let mut changes: BTreeMap<ShardId, Vec<Change>> = BTreeMap::new();
        for (which, value, deleted) in rows {
            let which = usize::from(*which);
            let (shard, relation) =
                (ShardId(which as u32 % SHARDS), RELATIONS[which / 2 % RELATIONS.len()]);
            let key = KEYS[which / 4 % KEYS.len()];
            let position = (shard, relation, key);
            if self.lock(position).is_some_and(|owner| Some(owner) != tag) {
                continue;
            }
            let value = (!deleted).then(|| row(at, *value));
            let versions = self.rows.entry(position).or_default();
            versions.retain(|version| version.written != at);
            versions.push(Version { written: at, tag, value: value.clone() });
            changes.entry(shard).or_default().push(Change {
                relation,
                key: Bytes::from_static(key),
                value,
                before: None,
            });
        }
        changes
    }

    /// Takes the step here and returns the frame that takes it in an engine, with whether it is to
    /// be synced.
    pub(crate) fn take(&mut self, step: &Step) -> Option<(Frame, bool)> {
        match step {
            Step::Write { rows } => {
                let at = self.tick();
                let changes = self.put(rows, at, None);
                let frame = changes
                    .into_iter()
                    .map(|(shard, changes)| (shard, Record::Write { at: Timestamp(at), changes }));
                Some((frame.collect(), true))
            }
            Step::Provisional { slot, rows, buffered } => {
                Some((self.write_provisional(*slot, rows)?, !buffered))
            }
            Step::Prepare { slot } => {
                let id = self.slots[*slot]?;
                let at = self.tick();
                self.transactions.insert(id, Transaction::Prepared(at));
                let (transaction, participants) = (TransactionId(id), vec![GroupId(7)]);
                let record = Record::Prepare { transaction, at: Timestamp(at), participants };
                Some((vec![(ShardId(1), record)], true))
            }
            Step::Undo { slot, back } => Some((self.undo(*slot, *back)?, false)),
            Step::Decide { slot, commit } => {
                let id = self.slots[*slot].take()?;
                let at = self.tick();
                let state = if *commit { Transaction::Committed(at) } else { Transaction::Aborted };
                self.transactions.insert(id, state);
                let outcome = commit.then_some(Timestamp(at));
                let record = Record::Decide { transaction: TransactionId(id), outcome };
                Some((vec![(ShardId(0), record)], true))
            }
            Step::Forbid => {
                let id = self.tick();
                self.transactions.insert(id, Transaction::Aborted);
                let record = Record::Decide { transaction: TransactionId(id), outcome: None };
                Some((vec![(ShardId(1), record)], true))
            }
            Step::Metadata { shard } => {
                let at = self.tick();
                self.metadata.insert(ShardId(*shard), at);
                let value = Some(Bytes::from(at.to_string()));
                let record = Record::Metadata { key: Bytes::from("m"), value };
                Some((vec![(ShardId(*shard), record)], true))
            }
            Step::DropRange { shard, relation, lo, hi } => {
                let (lo, hi) = (KEYS[*lo], hi.map(|hi| KEYS[hi]));
                Some((self.drop_range(ShardId(*shard), RELATIONS[*relation], lo, hi), true))
            }
            Step::Shape { shard, relation, is_right } => {
                let record = Record::shape(RELATIONS[*relation], Some(&shape(*is_right)));
                Some((vec![(ShardId(*shard), record)], true))
            }
            Step::BeginFile { shard, relation, rows, sent } => {
                Some((self.begin_file(ShardId(*shard), RELATIONS[*relation], rows, *sent)?, false))
            }
            Step::EndFile => Some((self.end_file()?, true)),
            Step::Oldest { back } => {
                self.oldest = self.oldest.max(self.clock.saturating_sub(*back));
                None
            }
            Step::Checkpoint | Step::Compact | Step::Reopen => None,
        }
    }

    /// Builds a file with versions of the rows that nobody has locked, and sends so many bytes.
    fn begin_file(
        &mut self,
        shard: ShardId,
        relation: RelationId,
        rows: &[(u8, u8, bool)],
        sent: usize,
    ) -> Option<Frame> {
        let version = |(which, value, deleted): &(u8, u8, bool)| {
            let (written, key) = (self.tick(), KEYS[usize::from(*which) % KEYS.len()]);
            let value = (!deleted).then(|| row(written, *value));
            ((shard, relation, key), Version { written, tag: None, value })
        };
        let mut versions: Vec<_> = rows.iter().map(version).collect();
        versions.retain(|(position, _)| self.lock(*position).is_none());
        versions.sort_by_key(|(position, it)| (*position, std::cmp::Reverse(it.written)));
        let mut builder = FileBuilder::new(relation, FileId(self.clock.into()), shape(true), 560);
        for ((_, _, key), version) in &versions {
            builder.push(key, Timestamp(version.written), version.value.as_deref());
        }
        let mut file = builder.finish()?;
        let (first, unsent) = (file.take_pieces(shard, sent), file.take_pieces(shard, usize::MAX));
        self.arriving = Some(ArrivingFile { shard, attachment: file.attachment, unsent, versions });
        Some(first)
    }

    /// Attaches the file. It is abandoned if a merge may have removed a deletion that hides one of
    /// its versions.
    fn end_file(&mut self) -> Option<Frame> {
        let ArrivingFile { shard, attachment, mut unsent, versions } = self.arriving.take()?;
        let is_deleted = |(position, own): &(RowKey, Version)| {
            let mut others = self.rows.get(position).into_iter().flatten();
            others.any(|other| other.written > own.written && other.value.is_none())
        };
        if versions.iter().any(is_deleted) {
            return None;
        }
        for (position, version) in versions {
            self.rows.entry(position).or_default().push(version);
        }
        unsent.push((shard, Record::Attach(attachment)));
        Some(unsent)
    }

    fn write_provisional(&mut self, slot: usize, rows: &[(u8, u8, bool)]) -> Option<Frame> {
        let at = self.tick();
        let id = *self.slots[slot].get_or_insert(at);
        if matches!(self.transactions.get(&id), Some(Transaction::Prepared(_))) {
            return None;
        }
        self.transactions.insert(id, Transaction::Open);
        let mut changes = self.put(rows, at, Some(id));
        changes.entry(ShardId(0)).or_default();
        let record = |changes| Record::Provisional {
            transaction: TransactionId(id),
            at: Timestamp(at),
            changes,
        };
        Some(changes.into_iter().map(|(shard, changes)| (shard, record(changes))).collect())
    }

    fn undo(&mut self, slot: usize, back: u64) -> Option<Frame> {
        let id = self.slots[slot]?;
        if self.transactions.get(&id) != Some(&Transaction::Open) {
            return None;
        }
        let after = self.clock.saturating_sub(back);
        let at = self.tick();
        for versions in self.rows.values_mut() {
            versions.retain(|version| version.tag != Some(id) || version.written <= after);
        }
        let record = Record::Undo {
            transaction: TransactionId(id),
            after: Timestamp(after),
            at: Timestamp(at),
        };
        Some(vec![(ShardId(0), record)])
    }

    fn drop_range(
        &mut self,
        shard: ShardId,
        relation: RelationId,
        lo: &'static [u8],
        hi: Option<&'static [u8]>,
    ) -> Frame {
        self.rows.retain(|(at_shard, at_relation, key), _| {
            (*at_shard, *at_relation) != (shard, relation)
                || *key < lo
                || hi.is_some_and(|hi| *key >= hi)
        });
        vec![(shard, Record::DropRange { relation, lo: Bytes::from(lo), hi: hi.map(Bytes::from) })]
    }

    /// What a reader sees of a key.
    fn read(&self, position: RowKey, at: u64, own: Option<u64>) -> ReadOutcome {
        let Some(versions) = self.rows.get(&position) else { return ReadOutcome::Missing };
        let mut versions: Vec<_> =
            versions.iter().filter(|version| version.written <= at).collect();
        versions.sort_by_key(|version| std::cmp::Reverse(version.written));
        for version in versions {
            let version_at = match version.tag {
                None => version.written,
                Some(id) if Some(id) == own => u64::MAX,
                Some(id) => match self.transactions[&id] {
                    Transaction::Committed(commit) if commit <= at => commit,
                    Transaction::Prepared(prepared) if prepared <= at => {
                        return ReadOutcome::Undecided(TransactionId(id));
                    }
                    _ => continue,
                },
            };
            let row = |value: &Bytes| ReadOutcome::Row {
                version: Timestamp(version_at),
                value: value.clone(),
            };
            return version.value.as_ref().map_or(ReadOutcome::Missing, row);
        }
        ReadOutcome::Missing
    }

    /// Compares everything that an engine can be asked.
    pub(crate) fn check(&self, engine: &Engine) -> Result<(), String> {
        for (id, expected) in &self.transactions {
            let expected = match expected {
                Transaction::Open => TransactionState::Open,
                Transaction::Prepared(at) => TransactionState::Prepared {
                    at: Timestamp(*at),
                    participants: vec![GroupId(7)],
                },
                Transaction::Committed(at) => TransactionState::Committed(Timestamp(*at)),
                Transaction::Aborted => TransactionState::Aborted,
            };
            let found = engine.transaction_state(TransactionId(*id));
            if found != expected {
                return Err(format!("transaction {id}: {found:?} instead of {expected:?}"));
            }
        }
        for shard in (0..SHARDS).map(ShardId) {
            let expected = self.metadata.get(&shard).map(|at| Bytes::from(at.to_string()));
            if engine.metadata(shard, b"m") != expected {
                return Err(format!(
                    "metadata of {shard}: {:?} instead of {expected:?}",
                    engine.metadata(shard, b"m")
                ));
            }
        }
        let snapshots = [
            self.oldest,
            (self.oldest + self.clock) / 2,
            self.clock.saturating_sub(1).max(self.oldest),
            self.clock,
            self.clock + 5,
        ];
        for at in snapshots {
            for own in self.slots.iter().copied().filter(Option::is_some).chain([None]) {
                self.check_snapshot(engine, at, own)?;
            }
        }
        Ok(())
    }

    fn check_snapshot(&self, engine: &Engine, at: u64, own: Option<u64>) -> Result<(), String> {
        let (time, transaction) = (Timestamp(at), own.map(|id| own_writes(id, at)));
        for (shard, relation) in
            (0..SHARDS).flat_map(|shard| RELATIONS.map(|relation| (ShardId(shard), relation)))
        {
            let view = engine.view(shard);
            for key in KEYS {
                let expected = self.read((shard, relation, key), at, own);
                let found = view.get(relation, key, time, transaction).unwrap();
                if found != expected {
                    return Err(format!(
                        "{shard}/{relation}/{key:?} at {at} for {own:?}: {found:?} instead of \
                         {expected:?}"
                    ));
                }
            }
            for (lo, hi, reverse) in [
                (KEYS[0], None, false),
                (KEYS[0], None, true),
                (KEYS[2], Some(KEYS[8]), false),
                (KEYS[5], Some(KEYS[9]), true),
            ] {
                let range = ScanRange { relation, lo, hi, reverse };
                let expected = self.expected_scan(shard, range, at, own);
                let found = found_scan(engine, shard, range, at, own).unwrap();
                if found != expected {
                    return Err(format!(
                        "scan {range:?} of {shard} at {at} for {own:?}: {found:?} instead of \
                         {expected:?}"
                    ));
                }
                if !reverse {
                    self.check_columns(engine, shard, range, (at, own), &expected)?;
                }
                if !reverse && own.is_none() {
                    compare_with_whole_reads(engine, shard, range, time, types())?;
                }
            }
        }
        Ok(())
    }

    /// Scans by columns say the same: one column at once, then all, piece by piece.
    fn check_columns(
        &self,
        engine: &Engine,
        shard: ShardId,
        range: ScanRange<'_>,
        snapshot: (u64, Option<u64>),
        expected: &[String],
    ) -> Result<(), String> {
        let all = [RowColumn::Key, RowColumn::Version, RowColumn::Stored(0), RowColumn::Stored(1)];
        let rows: Vec<String> = expected
            .iter()
            .map(|row| if row.starts_with('?') { row.clone() } else { String::new() })
            .collect();
        for (columns, pieces) in [(&all[3..], 100), (&all[..], 1)] {
            let found =
                found_columns(engine, shard, range, snapshot, columns, (pieces, None)).unwrap();
            if found != if columns.len() == 4 { expected } else { &rows } {
                return Err(format!(
                    "columns {columns:?} of {range:?} of {shard} at {snapshot:?}: {found:?} \
                     instead of {expected:?}"
                ));
            }
        }
        // The first column has the time of its row's write.
        let times = snapshot.0 as i64 / 2..=snapshot.0 as i64 * 3 / 4;
        let within = |bounds: Vec<ColumnBounds>| {
            let found =
                found_columns(engine, shard, range, snapshot, &all, (2, Some(bounds))).unwrap();
            let time = |row: &String| row.rsplit_once('#')?.1.parse().ok();
            found
                .into_iter()
                .filter(|row| time(row).is_some_and(|it| times.contains(&it)))
                .collect()
        };
        let expected: Vec<_> = within(Vec::new());
        let found: Vec<_> = within(vec![ColumnBounds { column: 0, numbers: times.clone() }]);
        // An undecided key ends a scan, unless the scan passes over it.
        let is_cut = rows.last().is_some_and(|last| last.starts_with('?'));
        if if is_cut { !found.starts_with(&expected) } else { found != expected } {
            return Err(format!("{times:?} of {range:?} of {shard}: {found:?}, not {expected:?}"));
        }
        Ok(())
    }

    fn expected_scan(
        &self,
        shard: ShardId,
        range: ScanRange<'_>,
        at: u64,
        own: Option<u64>,
    ) -> Vec<String> {
        let mut keys: Vec<_> = KEYS
            .into_iter()
            .filter(|key| *key >= range.lo && range.hi.is_none_or(|hi| *key < hi))
            .collect();
        keys.sort_unstable();
        if range.reverse {
            keys.reverse();
        }
        let mut out = Vec::new();
        for key in keys {
            match self.read((shard, range.relation, key), at, own) {
                ReadOutcome::Missing => {}
                ReadOutcome::Row { version, value } => {
                    out.push(format!("{key:?}@{version}={value:?}"))
                }
                ReadOutcome::Undecided(id) => {
                    out.push(format!("?{id}"));
                    break;
                }
            }
        }
        out
    }

    /// The time of the last step, which names a state in a failure's message.
    pub(crate) fn clock(&self) -> u64 {
        self.clock
    }
}

/// What rows are: two columns, the second of them NULL at times.
fn types() -> Vec<SqlType> {
    vec![Scalar::Int8.into(), Scalar::Text.into()]
}

/// A wrong shape divides the rows too, at other places.
fn shape(is_right: bool) -> Shape {
    let wrong = vec![Width::Fixed(1), Width::Fixed(7)];
    let widths = if is_right { types().into_iter().map(Width::of).collect() } else { wrong };
    let key = KeyParts { skipped: 0, parts: vec![KeyPart::Fixed(1), KeyPart::Fixed(1)] };
    Shape { widths, key, is_index: !is_right }
}

fn row(at: u64, value: u8) -> Bytes {
    let text = if value.is_multiple_of(3) { Datum::Null } else { Datum::Text(value.to_string()) };
    encoded(&[Datum::Int8(at as i64), text])
}

fn encoded(values: &[Datum]) -> Bytes {
    let mut out = Vec::new();
    encode_row(&types(), values, &mut out).unwrap();
    out.into()
}

/// As [`found_scan`], by columns, from call to call of the storage: `pieces` of them are taken at
/// each. With bounds, each row is followed by its first column.
fn found_columns(
    engine: &Engine,
    shard: ShardId,
    range: ScanRange<'_>,
    (at, own): (u64, Option<u64>),
    columns: &[RowColumn],
    (pieces, bounds): (usize, Option<Vec<ColumnBounds>>),
) -> Result<Vec<String>, StorageError> {
    let layout = RowLayout { types: types(), missing: Vec::new(), columns: columns.to_vec() };
    let has_bounds = bounds.is_some();
    let suffix = |row: &[u8]| match has_bounds {
        true => format!("#{}", i64::from_le_bytes(row[4..12].try_into().unwrap())),
        false => String::new(),
    };
    let view = engine.view(shard);
    let mut progress = Progress::new(at % 2 == 0).within(bounds.unwrap_or_default().into());
    if (at % 3 + pieces as u64 % 3).is_multiple_of(3) {
        progress.passing(std::iter::empty());
    }
    progress.keep_at_most([0.0, 0.001, f64::INFINITY][at as usize / 3 % 3]);
    let (mut out, mut lo) = (Vec::new(), range.lo.to_vec());
    let whole = columns.len() == 4;
    loop {
        let mut taken = 0;
        let position = lo.clone();
        let snapshot = (Timestamp(at), own.map(|id| own_writes(id, at)));
        let end = view.scan_columns(
            ScanRange { lo: &position, ..range },
            snapshot,
            &layout,
            &mut progress,
            &mut |piece| {
                match piece {
                    Piece::Row { key, version, value } => {
                        out.push(if whole {
                            format!("{key:?}@{version}={:?}", Bytes::copy_from_slice(value))
                                + &suffix(value)
                        } else {
                            String::new()
                        });
                        lo = [key, &[0]].concat();
                    }
                    Piece::Columns { columns, rows, next } => {
                        for at in 0..rows {
                            let value = |column: usize, ty: Scalar| {
                                cell(&columns[column], at, ty.into()).unwrap()
                            };
                            let text = || match (
                                value(0, Scalar::Bytea),
                                columns[1].as_primitive::<UInt64Type>().value(at),
                            ) {
                                (Datum::Bytea(key), version) => {
                                    let row =
                                        encoded(&[value(2, Scalar::Int8), value(3, Scalar::Text)]);
                                    format!("{:?}@{}={row:?}", &*key, Timestamp(version))
                                        + &suffix(&row)
                                }
                                other => panic!("{other:?}"),
                            };
                            out.push(if whole { text() } else { String::new() });
                        }
                        lo = next.to_vec();
                    }
                }
                taken += 1;
                if taken < pieces { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            },
        )?;
        match end {
            ScanEnd::Stopped => {}
            ScanEnd::Done => return Ok(out),
            ScanEnd::Undecided(id) => {
                out.push(format!("?{id}"));
                return Ok(out);
            }
        }
    }
}

fn found_scan(
    engine: &Engine,
    shard: ShardId,
    range: ScanRange<'_>,
    at: u64,
    own: Option<u64>,
) -> Result<Vec<String>, StorageError> {
    let mut out = Vec::new();
    let end = engine.view(shard).scan(
        range,
        Timestamp(at),
        own.map(|id| own_writes(id, at)),
        &mut |key, version, value| {
            out.push(format!("{key:?}@{version}={:?}", Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        },
    )?;
    if let ScanEnd::Undecided(id) = end {
        out.push(format!("?{id}"));
    }
    Ok(out)
}

/// Takes a step in an engine that is not a reopening.
pub(crate) fn apply(
    engine: &Engine,
    model: &Model,
    step: &Step,
    frame: Option<(Frame, bool)>,
) -> Result<(), StorageError> {
    match (step, frame) {
        (Step::Oldest { .. }, _) => engine.set_oldest_snapshot(Timestamp(model.oldest)),
        (Step::Checkpoint, _) => engine.checkpoint()?,
        (Step::Compact, _) => engine.compact()?,
        (_, Some((frame, true))) => drop(engine.append(&[frame])?),
        (_, Some((frame, false))) => drop(engine.append_buffered(&[frame])?),
        (_, None) => {}
    }
    Ok(())
}
