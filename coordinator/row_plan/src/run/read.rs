//! A read: from the rows that ask to their lookups, and from what these find to columns.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, UInt32Array, UInt64Array};
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use catalog::objects::{Partition, PartitionMap};
use common::columns::{BatchBuilder, array_from, cell};
use common::datum::Datum;
use common::row::decode_row;
use common::types::{Scalar, SqlType};
use partition::bounds::Bounds;
use partition::range::{KeyRange, normalise};
use query::access::paths::partition_ref;
use rpc::reads::{Hit, Span, SpanEnd};

use super::fetch::{Found, Lookup};
use super::frame::{Frame, Rows, position};
use super::{EarlyStop, Run, Stop};
use crate::access::ranges::{NoRanges, Ranges};
use crate::slots::Slot;
use crate::steps::{InEntry, Operand, Path, Read, Stage};

impl From<NoRanges> for Stop {
    fn from(why: NoRanges) -> Self {
        match why {
            NoRanges::TooMany => Self::TooLarge,
            NoRanges::Unsuited => Self::Unsuited,
        }
    }
}

/// What one path has found: for each row that asks, one of the answers.
struct Answers {
    found: Vec<Found>,
    /// Empty where all rows have the first.
    of_row: Vec<usize>,
}

impl Answers {
    fn of(&self, row: usize) -> &Found {
        &self.found[self.of_row.get(row).copied().unwrap_or(0)]
    }
}

/// The key of the row that was found.
fn row_key(hit: &Hit) -> &Bytes {
    hit.row_key.as_ref().unwrap_or(&hit.key)
}

/// The rows of all paths for one row that asks, each once. An asynchronous index may have a row
/// under its old values too, and an inverted one has it under each token.
fn hits_of<'h>(
    read: &Read,
    answers: &'h [Answers],
    row: usize,
) -> impl Iterator<Item = &'h Hit> + use<'h> {
    let mut seen = (answers.len() > 1
        || read.paths[0].structure.is_asynchronous()
        || read.paths[0].structure.searched.is_some())
    .then(HashSet::new);
    answers
        .iter()
        .flat_map(move |answers| &answers.of(row).hits)
        .filter(move |hit| seen.as_mut().is_none_or(|seen| seen.insert(row_key(hit))))
}

impl<'a> Run<'a> {
    pub(super) async fn read(
        &mut self,
        stage: &Stage,
        read: &Read,
        rows: Rows<'_>,
        early: Option<&mut EarlyStop>,
    ) -> Result<Frame, Stop> {
        let answers =
            self.answers(stage, read, rows, early.as_ref().map(|early| early.rows)).await?;
        let (mut outer, mut hits) = (Vec::new(), Vec::new());
        // Each row that was found has been paid for once.
        let paid: usize =
            answers.iter().flat_map(|answers| &answers.found).map(|found| found.hits.len()).sum();
        for row in 0..rows.frame.len() {
            hits.extend(hits_of(read, &answers, row));
            outer.resize(hits.len(), position(row));
            if hits.len() > paid + rows.frame.len() + self.rows_left {
                return Err(Stop::TooLarge);
            }
        }
        self.spend(hits.len().saturating_sub(paid + rows.frame.len()))?;
        if let Some(early) = early {
            early.truncated.extend(
                rows.frame
                    .origins
                    .iter()
                    .enumerate()
                    .filter(|(row, _)| answers[0].of(*row).is_truncated)
                    .map(|(_, origin)| origin),
            );
        }
        let mut frame = self.kept(stage, rows.frame, outer)?;
        if !hits.is_empty() && !read.gives.is_empty() {
            self.hold(hits.iter().map(|hit| hit.value.len()).sum())?;
            match &read.covered {
                Some(positions) => entry_columns(read, positions, &hits, &mut frame.columns)?,
                None => self.row_columns(read, &hits, &mut frame.columns)?,
            }
        }
        Ok(frame)
    }

    /// The rows of a plan that is one read, as they are stored.
    pub(super) async fn stored_rows(
        &mut self,
        stage: &Stage,
        read: &Read,
        skip: usize,
        end: Option<usize>,
        seed: &Frame,
    ) -> Result<Vec<Bytes>, Stop> {
        let limit = end.filter(|_| read.stops_early);
        let answers = if end == Some(0) {
            Vec::new()
        } else {
            self.answers(stage, read, Rows { frame: seed, seeds: seed }, limit).await?
        };
        let rows: Vec<Bytes> = hits_of(read, &answers, 0)
            .take(end.unwrap_or(usize::MAX))
            .skip(skip)
            .map(|hit| hit.value.clone())
            .collect();
        if answers
            .iter()
            .any(|answers| answers.of(0).is_truncated && Some(answers.of(0).hits.len()) < limit)
        {
            return Err(Stop::Unsuited);
        }
        self.traced(stage, answers.iter().map(|answers| answers.of(0).hits.len()).sum());
        Ok(rows)
    }

    async fn answers(
        &mut self,
        stage: &Stage,
        read: &Read,
        rows: Rows<'_>,
        limit: Option<usize>,
    ) -> Result<Vec<Answers>, Stop> {
        let mut answers = Vec::with_capacity(read.paths.len());
        for (at, path) in read.paths.iter().enumerate() {
            let mut needs_all = path.structure.searched.is_some() && path.alternatives.len() == 1;
            let (mut lookups, of_row) = self.lookups(read, path, rows, &mut needs_all)?;
            if let Some(index) = path.structure.index.as_ref().filter(|_| needs_all) {
                Box::pin(self.keep_rarest_tokens(
                    path.structure.partitioned_by,
                    index.storage,
                    &mut lookups,
                ))
                .await?;
            }
            if let Some(trace) = &mut self.trace {
                let partitions = &mut trace[stage.number].partitions;
                partitions.resize(read.paths.len(), Default::default());
                partitions[at].extend(
                    lookups.iter().flatten().map(|(group, span)| (*group, span.partition.id)),
                );
            }
            answers.push(Answers { found: self.fetch(read, path, lookups, limit).await?, of_row });
        }
        Ok(answers)
    }

    /// The distinct lookups of the rows, and for each row its own.
    fn lookups(
        &mut self,
        read: &Read,
        path: &Path,
        rows: Rows<'_>,
        needs_all: &mut bool,
    ) -> Result<(Vec<Lookup>, Vec<usize>), Stop> {
        let (reader, unit) = (&self.execution.reader, Frame::default());
        let is_too_new = |index: &Arc<_>| reader.is_older_than(index, read.table());
        if path.structure.index.as_ref().is_some_and(is_too_new)
            || reader.is_before_repartition(read.table())
        {
            return Err(Stop::Unsuited);
        }
        let partitions = reader
            .catalog
            .partition_map(path.structure.partitioned_by)
            .zip(reader.catalog.bounds(path.structure.partitioned_by))
            .ok_or(Stop::Unsuited)?;
        for guard in &path.guards {
            if self.holding(guard, Rows { frame: &Frame::unit(1), seeds: &unit })?.is_empty() {
                return Err(Stop::Unsuited);
            }
        }
        let (mut values, mut columns) = (Vec::with_capacity(path.operands.len()), Vec::new());
        for (at, operand) in path.operands.iter().enumerate() {
            values.push(match operand {
                Operand::Constant(value) => Cow::Borrowed(value),
                Operand::Parameter(at) => Cow::Borrowed(self.parameter(*at)?.0),
                Operand::Computed(value, ty) if value.slots.is_empty() => {
                    Cow::Owned(self.value_once(value, *ty)?)
                }
                Operand::Computed(value, ty) => {
                    columns.push((at, self.evaluate(value, rows)?, *ty));
                    Cow::Owned(Datum::Null)
                }
            });
        }
        if !path.is_correlated {
            return Ok((
                vec![self.lookup(read, path, &values, &partitions, needs_all)?],
                Vec::new(),
            ));
        }
        let (mut known, mut of_row) =
            (HashMap::<Lookup, usize>::new(), Vec::with_capacity(rows.frame.len()));
        for row in 0..rows.frame.len() {
            for (at, column, ty) in &columns {
                values[*at] = Cow::Owned(cell(column, row, *ty)?);
            }
            let (lookup, next) =
                (self.lookup(read, path, &values, &partitions, needs_all)?, known.len());
            if rows.frame.len() == 1 {
                return Ok((vec![lookup], Vec::new()));
            }
            of_row.push(*known.entry(lookup).or_insert(next));
        }
        let mut lookups = vec![Lookup::new(); known.len()];
        known.into_iter().for_each(|(lookup, at)| lookups[at] = lookup);
        Ok((lookups, of_row))
    }

    /// The spans for one row's values. Clears `needs_all` if a matching row may lack some of the
    /// tokens of an inverted index.
    fn lookup(
        &mut self,
        read: &Read,
        path: &Path,
        values: &[Cow<'_, Datum>],
        (map, bounds): &(Arc<PartitionMap>, Arc<Bounds>),
        needs_all: &mut bool,
    ) -> Result<Lookup, Stop> {
        let count_max = 2 * self.rows_left + 1;
        let ranges =
            Ranges { key: &path.structure.key, values, zone: self.execution.zone, count_max };
        let span = |partition: &Partition, lo, end| {
            (partition.group, Span { partition: partition_ref(partition), lo, end })
        };
        let of_range = |partition, range: KeyRange| {
            span(partition, range.lo, range.hi.map_or(SpanEnd::Open, SpanEnd::Before))
        };
        let mut lookup = Lookup::new();
        if path.is_by_key {
            for alternative in &path.alternatives {
                let keys = ranges.prefixes(&alternative.equal)?.into_iter();
                lookup.extend(keys.map(|key| {
                    span(&map.partitions[bounds.route(&key)], key.into(), SpanEnd::Key)
                }));
            }
            lookup.sort_unstable_by(|(_, left), (_, right)| left.lo.cmp(&right.lo));
            lookup.dedup();
        } else {
            let mut all = Vec::new();
            path.alternatives.iter().try_for_each(|alternative| {
                match &path.structure.searched {
                    Some((column, ..)) => ranges
                        .add_tokens(*column, &alternative.range, &mut all)
                        .map(|of_all| *needs_all &= of_all),
                    None => ranges.add(alternative, read.order.columns > 0, &mut all),
                }
            })?;
            let all = normalise(all);
            if path.structure.routing.is_some() {
                for range in &all {
                    lookup.extend(bounds.overlapping(range).map(|at| {
                        of_range(&map.partitions[at], bounds.range(at).intersect(range))
                    }));
                }
            } else {
                let partitions = wanted_partitions(
                    path,
                    Ranges { key: &read.table().partitioning.key, ..ranges },
                    bounds,
                )?;
                if partitions.len().saturating_mul(all.len()) > count_max {
                    return Err(Stop::TooLarge);
                }
                lookup.extend(partitions.into_iter().flat_map(|at| {
                    all.iter().map(move |range| of_range(&map.partitions[at], range.clone()))
                }));
            }
        }
        self.spend(lookup.len() / 2)?;
        Ok(lookup)
    }

    fn row_columns(
        &self,
        read: &Read,
        hits: &[&Hit],
        columns: &mut Vec<(Slot, ArrayRef)>,
    ) -> Result<(), Stop> {
        let (item, stored) = (
            &read.item,
            &read.gives[..read.gives.partition_point(|slot| *slot < read.item.key_slot())],
        );
        if !stored.is_empty() {
            let positions: Vec<usize> =
                stored.iter().map(|slot| item.positions[slot - item.first]).collect();
            let fields: Vec<Arc<Field>> =
                stored.iter().map(|slot| Arc::clone(self.plan.slots.field(*slot))).collect();
            let mut builder = BatchBuilder::new(
                (&read.row_types, &read.missing),
                &positions,
                Arc::new(Schema::new(fields)),
                hits.len(),
            );
            hits.iter().try_for_each(|hit| builder.append(&hit.value))?;
            columns.extend(stored.iter().copied().zip(builder.finish()?.into_parts().1));
        }
        if read.gives.contains(&item.key_slot()) {
            columns.push((
                item.key_slot(),
                Arc::new(BinaryArray::from_iter_values(hits.iter().map(|hit| row_key(hit)))),
            ));
        }
        if read.gives.contains(&item.version_slot()) {
            columns.push((
                item.version_slot(),
                Arc::new(UInt64Array::from_iter_values(hits.iter().map(|hit| hit.version.0))),
            ));
        }
        if read.gives.contains(&item.xmin_slot()) {
            let xmins = hits.iter().map(|hit| common::row::xmin(&hit.value, hit.version.0));
            columns.push((item.xmin_slot(), Arc::new(UInt32Array::from_iter_values(xmins))));
        }
        Ok(())
    }
}

/// The indexes of the table's partitions in which a local index is read.
fn wanted_partitions(
    path: &Path,
    ranges: Ranges<'_>,
    bounds: &Bounds,
) -> Result<Vec<usize>, NoRanges> {
    let Some(keys) = &path.partitions else { return Ok((0..bounds.len()).collect()) };
    let mut all = Vec::new();
    ranges.add(keys, false, &mut all)?;
    let mut positions: Vec<usize> =
        all.iter().flat_map(|range| bounds.overlapping(range)).collect();
    positions.sort_unstable();
    positions.dedup();
    Ok(positions)
}

/// The columns that index entries have.
fn entry_columns(
    read: &Read,
    positions: &[InEntry],
    hits: &[&Hit],
    columns: &mut Vec<(Slot, ArrayRef)>,
) -> Result<(), Stop> {
    let (structure, table) = (&read.paths[0].structure, read.table());
    let included = structure
        .index
        .iter()
        .flat_map(|index| &index.include)
        .filter_map(|attnum| table.column(*attnum))
        .map(|column| column.ty);
    let entry_types: Vec<SqlType> = std::iter::once(Scalar::Bytea.into()).chain(included).collect();
    let mut values: Vec<Vec<Datum>> = vec![Vec::with_capacity(hits.len()); positions.len()];
    for hit in hits {
        let (mut key, mut entry, mut table_key) = (None, None, None);
        for (position, values) in positions.iter().zip(&mut values) {
            if entry.is_none() && !matches!(position, InEntry::Key(_)) {
                entry = Some(decode_row(&entry_types, &[], &hit.value)?);
            }
            let value = match (*position, entry.as_deref_mut()) {
                (InEntry::Key(at), _) => {
                    key.get_or_insert_with(|| structure.key.decode(&hit.key).0).get_mut(at)
                }
                (InEntry::Included(at), Some(entry)) => entry.get_mut(at + 1),
                (InEntry::TableKey(at), Some([Datum::Bytea(bytes), ..])) => table_key
                    .get_or_insert_with(|| table.partitioning.key.decode(bytes).0)
                    .get_mut(at),
                _ => None,
            };
            values.push(std::mem::replace(value.ok_or(Stop::Unsuited)?, Datum::Null));
        }
    }
    for (slot, values) in read.gives.iter().zip(values) {
        columns.push((
            *slot,
            array_from(read.row_types[read.item.positions[slot - read.item.first]], &values)?,
        ));
    }
    Ok(())
}
