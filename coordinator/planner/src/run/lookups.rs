//! From the rows that ask to the spans of keys that are read for them.

use std::borrow::Cow;

use batch::access::paths::partition_ref;
use bytes::Bytes;
use catalog::objects::{Partition, PartitionMap};
use common::columns::cell;
use common::datum::Datum;
use common::ids::GroupId;
use common::ids::IdMap;
use partition::bounds::Bounds;
use partition::range::{KeyRange, normalise};
use rpc::reads::{ReadOrder, Span, SpanEnd};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::frame::Rows;
use super::{Run, Stop};
use crate::access::ranges::{NoRanges, Ranges};
use crate::operand::Operand;
use crate::steps::{Path, Read, Stage};

/// The spans of one lookup, and of the lookups of several rows.
const LOOKUP_SPANS_MAX: usize = 1 << 20;
const CALL_SPANS_MAX: usize = 1 << 15;

/// The spans of one lookup, with their groups.
pub(super) type Lookup = Vec<(GroupId, Span)>;

/// The lookups of some rows in one path.
pub(super) struct Lookups {
    pub(super) distinct: Vec<Lookup>,
    /// For each row one of them. Empty where all rows have the first.
    pub(super) of_row: Vec<usize>,
    /// They are of an inverted index, and a matching row has all the tokens of its lookup.
    pub(super) needs_all: bool,
}

impl From<NoRanges> for Stop {
    fn from(_: NoRanges) -> Self {
        Self::Unsuited
    }
}

pub(super) fn range_of(span: &Span) -> KeyRange {
    match &span.end {
        SpanEnd::Key => KeyRange::point(&span.lo),
        SpanEnd::Before(hi) => KeyRange { lo: span.lo.clone(), hi: Some(hi.clone()) },
        SpanEnd::Open => KeyRange { lo: span.lo.clone(), hi: None },
    }
}

/// The keys of a span that come up to `last` in an order, and those after it.
pub(super) fn split_at(span: &Span, last: &[u8], order: ReadOrder) -> [KeyRange; 2] {
    let bucket = span.lo.get(..usize::from(order.ignored)).unwrap_or_default();
    let edge =
        Bytes::from([bucket, order.of(last), if order.reverse { &[] } else { &[0] }].concat());
    let (below, above) =
        (KeyRange { lo: Bytes::new(), hi: Some(edge.clone()) }, KeyRange { lo: edge, hi: None });
    if order.reverse { [above, below] } else { [below, above] }
        .map(|side| side.intersect(&range_of(span)))
}

/// What is left of a lookup whose keys were read up to `last`.
pub(super) fn rest_of(mut lookup: Lookup, last: &[u8], order: ReadOrder) -> Lookup {
    lookup.retain_mut(|(_, span)| {
        let [_, rest] = split_at(span, last, order);
        let is_left = !rest.is_empty();
        if span.end != SpanEnd::Key {
            (span.lo, span.end) = (rest.lo, rest.hi.map_or(SpanEnd::Open, SpanEnd::Before));
        }
        is_left
    });
    lookup
}

impl Run<'_> {
    pub(super) fn trace_partitions(&mut self, stage: &Stage, path: usize, lookups: &[Lookup]) {
        if let Some(trace) = &mut self.shared.trace {
            let partitions = &mut trace[stage.number].partitions;
            partitions.resize(partitions.len().max(path + 1), Default::default());
            partitions[path]
                .extend(lookups.iter().flatten().map(|(group, span)| (*group, span.partition.id)));
        }
    }

    pub(super) fn lookups(
        &mut self,
        read: &Read,
        path: &Path,
        rows: Rows<'_>,
    ) -> Result<Lookups, Stop> {
        let mut columns = Vec::new();
        for (value, ty) in path.operands.iter().filter_map(Operand::of_row) {
            columns.push((self.evaluate(value, rows)?, ty));
        }
        self.lookups_of(read, path, rows.frame.len(), |row, at| {
            Ok(Cow::Owned(cell(&columns[at].0, row, columns[at].1)?))
        })
    }

    /// The same for so many rows. `value_of` a row gives the nth operand that depends on rows.
    pub(super) fn lookups_of<'v>(
        &'v self,
        read: &Read,
        path: &'v Path,
        count: usize,
        value_of: impl Fn(usize, usize) -> Result<Cow<'v, Datum>, Stop>,
    ) -> Result<Lookups, Stop> {
        let (catalog, relation) = (self.execution.reader.catalog, path.structure.partitioned_by);
        let partitions = catalog.routes(relation).ok_or(Stop::Unsuited)?;
        let mut values = SmallVec::<_, 4>::new();
        for operand in &path.operands {
            values.push(match operand.of_row() {
                Some(_) => Cow::Owned(Datum::Null),
                None => operand.value(&self.execution.arguments)?,
            });
        }
        let mut needs_all = path.structure.searched.is_some() && path.alternatives.len() == 1;
        let (mut distinct, mut of_row, mut spans) = (Vec::<Lookup>::new(), Vec::new(), 0);
        let mut known = IdMap::default();
        for row in 0..count.max(1) {
            let of_rows =
                values.iter_mut().zip(&path.operands).filter(|(_, it)| it.of_row().is_some());
            for (at, (value, _)) in of_rows.enumerate() {
                *value = value_of(row, at)?;
            }
            let lookup = self.lookup(read, path, &values, partitions, &mut needs_all)?;
            if !path.is_correlated || count == 1 {
                return Ok(Lookups { distinct: vec![lookup], of_row, needs_all });
            }
            if row == 0 {
                known.reserve(count);
                distinct.reserve(count);
                of_row.reserve(count);
            }
            spans += lookup.len();
            if spans > CALL_SPANS_MAX {
                return Err(Stop::TooLarge);
            }
            // A lookup that merely hashes as an earlier one may be read twice.
            let hash = lookup.iter().fold(0, |hash, (_, span)| hash_of(span, hash));
            let same = Some(*known.entry(hash).or_insert(distinct.len()))
                .filter(|at| distinct.get(*at) == Some(&lookup));
            of_row.push(same.unwrap_or(distinct.len()));
            distinct.extend(same.is_none().then_some(lookup));
        }
        Ok(Lookups { distinct, of_row, needs_all })
    }

    /// The spans for one row's values. Clears `needs_all` if a matching row may lack some of the
    /// tokens of an inverted index.
    fn lookup(
        &self,
        read: &Read,
        path: &Path,
        values: &[Cow<'_, Datum>],
        (map, bounds): (&PartitionMap, &Bounds),
        needs_all: &mut bool,
    ) -> Result<Lookup, Stop> {
        let count_max = LOOKUP_SPANS_MAX;
        let ranges = Ranges {
            key: &path.structure.key,
            values,
            zone: self.execution.arguments.zone,
            count_max,
        };
        let span = |partition: &Partition, lo, end| {
            (partition.group, Span { partition: partition_ref(partition), lo, end })
        };
        let of_range = |partition, range: KeyRange| {
            span(partition, range.lo, range.hi.map_or(SpanEnd::Open, SpanEnd::Before))
        };
        let of_key =
            |key: Vec<u8>| span(&map.partitions[bounds.route(&key)], key.into(), SpanEnd::Key);
        let only = match &path.alternatives[..] {
            [only] if path.structure.searched.is_none() => ranges.only_prefix(only),
            _ => None,
        };
        let all: SmallVec<KeyRange, 1> = match only {
            Some(key) if path.is_by_key => return Ok(vec![of_key(key)]),
            Some(prefix) => [KeyRange::owned_prefix(prefix)].into(),
            None if path.is_by_key => {
                let mut lookup = Lookup::new();
                for alternative in &path.alternatives {
                    lookup.extend(ranges.prefixes(&alternative.equal)?.into_iter().map(of_key));
                }
                lookup.sort_unstable_by(|(_, left), (_, right)| left.lo.cmp(&right.lo));
                lookup.dedup();
                return Ok(lookup);
            }
            None => all_ranges(read, path, &ranges, needs_all)?.into(),
        };
        if path.structure.routing.is_some() {
            let mut lookup = Lookup::with_capacity(all.len());
            for range in all {
                match bounds.overlapping(&range) {
                    only if only.len() == 1 => {
                        lookup.push(of_range(&map.partitions[only.start], range))
                    }
                    several => lookup.extend(several.map(|at| {
                        of_range(&map.partitions[at], bounds.range(at).intersect(&range))
                    })),
                }
            }
            return Ok(lookup);
        }
        let of_table = Ranges { key: &read.table().partitioning.key, ..ranges };
        let partitions = wanted_partitions(path, of_table, bounds)?;
        let count = partitions.len().saturating_mul(all.len());
        if count > count_max {
            return Err(Stop::Unsuited);
        }
        let mut lookup = Lookup::with_capacity(count);
        if let Some((last, others)) = partitions.split_last() {
            for partition in others.iter().map(|at| &map.partitions[*at]) {
                lookup.extend(all.iter().map(|range| of_range(partition, range.clone())));
            }
            lookup.extend(all.into_iter().map(|range| of_range(&map.partitions[*last], range)));
        }
        Ok(lookup)
    }
}

/// The ranges of a path that is not by key, in order.
fn all_ranges(
    read: &Read,
    path: &Path,
    ranges: &Ranges<'_>,
    needs_all: &mut bool,
) -> Result<Vec<KeyRange>, NoRanges> {
    let mut all = Vec::new();
    path.alternatives.iter().try_for_each(|alternative| match &path.structure.searched {
        Some((column, ..)) => ranges
            .add_tokens(*column, &alternative.range, &mut all)
            .map(|of_all| *needs_all &= of_all),
        None => ranges.add(alternative, read.order.columns > 0, &mut all),
    })?;
    Ok(if matches!(&all[..], [only] if !only.is_empty()) { all } else { normalise(all) })
}

/// The indexes of the table's partitions in which a local index is read.
fn wanted_partitions(
    path: &Path,
    ranges: Ranges<'_>,
    bounds: &Bounds,
) -> Result<SmallVec<usize, 16>, NoRanges> {
    let Some(keys) = &path.partitions else { return Ok((0..bounds.len()).collect()) };
    let mut all = Vec::new();
    ranges.add(keys, false, &mut all)?;
    let mut positions: SmallVec<usize, 16> =
        all.iter().flat_map(|range| bounds.overlapping(range)).collect();
    positions.sort_unstable();
    positions.dedup();
    Ok(positions)
}

fn hash_of(span: &Span, seed: u64) -> u64 {
    let hash = xxh3_64_with_seed(&span.lo, seed ^ span.partition.id.0);
    if let SpanEnd::Before(hi) = &span.end { xxh3_64_with_seed(hi, hash) } else { hash }
}
