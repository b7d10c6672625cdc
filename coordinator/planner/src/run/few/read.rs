//! The read step over single values. The columns that its filters do not need are decoded only for
//! the rows that pass them.

use std::collections::HashSet;

use common::datum::Datum;
use common::row::RowReader;
use rpc::reads::Hit;
use smallvec::SmallVec;

use super::comparison::{BoundComparison, passes};
use super::compile::StoredColumn;
use super::rows::{HIT, SEED, Table};
use super::{Few, GIVEN_UP, ROWS_MAX};
use crate::run::Stop;
use crate::run::decode::{entry_value, row_key};
use crate::run::fetch::{Amount, Found};
use crate::run::frame::position;
use crate::run::lookups::Lookups;
use crate::steps::{Read, Stage};

/// What a limit asks of the source of its body.
pub(super) struct Probe {
    /// For each seed.
    pub(super) rows: usize,
    /// The seeds that may have more.
    pub(super) truncated: Vec<u32>,
}

/// What one path has found for each of its lookups, and the lookup of each row.
type Answers = (Vec<Found>, Vec<usize>);

impl Few<'_> {
    /// Runs a read and the filters that follow it.
    pub(super) async fn read(
        &mut self,
        (stage, read): (&Stage, &Read),
        filters: &[Stage],
        input: &Table,
        probe: Option<&mut Probe>,
    ) -> Result<Table, Stop> {
        let (own, probe) = (&self.plan.stages[stage.number], probe.filter(|_| read.stops_early));
        let amount = Amount {
            limit: probe.as_ref().map(|probe| probe.rows),
            rows_max: ROWS_MAX,
            drops_ties: true,
        };
        let (mut answers, mut operands) = (SmallVec::<Answers, 1>::new(), own.values.as_slice());
        for (at, path) in read.paths.iter().enumerate() {
            let value_of = |row, at: usize| self.value(&operands[at].0, input.row(row));
            let Lookups { distinct, of_row, .. } =
                self.run.lookups_of(read, path, input.len(), value_of).or(Err(GIVEN_UP))?;
            operands = &operands[path.operands.iter().filter(|it| it.of_row().is_some()).count()..];
            self.run.trace_partitions(stage, at, &distinct);
            answers
                .push((self.run.fetch(read, path, (distinct, &[]), amount, true).await?, of_row));
        }
        let mut comparisons = SmallVec::<_, 2>::new();
        for comparison in &own.comparisons {
            comparisons.push(comparison.bind(&self.run.execution.arguments)?);
        }
        let (mut table, hits) = paired(input, &answers, &mut comparisons, probe)?;
        let mut rows = table.len() + comparisons.iter().map(|it| it.rejected).sum::<usize>();
        self.run.traced(stage, rows);
        let (compared, filters) = filters.split_at(comparisons.len());
        for (filter, comparison) in compared.iter().zip(&comparisons) {
            if rows > 0 {
                rows -= comparison.rejected;
                self.run.traced(filter, rows);
            }
        }
        self.decode_unstored(read, &hits, &mut table)?;
        self.decode(read, &own.columns[0], &hits, &mut table)?;
        for filter in filters {
            if table.len() > 0 {
                self.filter(filter, &mut table)?;
                self.run.traced(filter, table.len());
            }
        }
        self.decode(read, &own.columns[1], &hits, &mut table)?;
        Ok(table)
    }

    fn decode(
        &mut self,
        read: &Read,
        columns: &[StoredColumn],
        hits: &[&Hit],
        table: &mut Table,
    ) -> Result<(), Stop> {
        self.values
            .reserve(table.len() * columns.iter().filter(|(_, cell)| cell.is_some()).count());
        for row in table.rows_mut().take_while(|_| !columns.is_empty()) {
            let mut reader = RowReader::new(&hits[row[HIT] as usize].value)?;
            for (at, ((width, cell), ty)) in columns.iter().zip(read.row_types.iter()).enumerate() {
                let Some(cell) = cell else {
                    reader.next_bytes(*width)?;
                    continue;
                };
                row[*cell] = self.values.add(match reader.next_field(*ty)? {
                    Some(field) => field.to_datum(*ty)?,
                    None => read.missing.get(at).cloned().unwrap_or(Datum::Null),
                })?;
            }
        }
        Ok(())
    }

    /// Fills the slots that come from index entries, keys and versions.
    fn decode_unstored(
        &mut self,
        read: &Read,
        hits: &[&Hit],
        table: &mut Table,
    ) -> Result<(), Stop> {
        if let Some(positions) = read.covered.as_ref().filter(|_| !read.gives.is_empty()) {
            self.values.reserve(hits.len() * positions.len());
            for (slot, position) in read.gives.iter().zip(positions.iter()) {
                let cell = self.plan.cell(*slot);
                for (row, hit) in table.rows_mut().zip(hits) {
                    row[cell] = self.values.add(entry_value(read, *position, hit)?)?;
                }
            }
            return Ok(());
        }
        for &slot in read.gives.iter().filter(|slot| **slot >= read.item.key_slot()) {
            for (row, hit) in table.rows_mut().zip(hits) {
                row[self.plan.cell(slot)] = self.values.add(match slot {
                    _ if slot == read.item.key_slot() => Datum::Bytea(row_key(hit).clone()),
                    _ if slot == read.item.version_slot() => {
                        Datum::Int8(hit.version.0.cast_signed())
                    }
                    _ => Datum::Oid(common::row::xmin(&hit.value, hit.version.0)),
                })?;
            }
        }
        Ok(())
    }
}

/// Each row with what all paths have found for it and the comparisons let pass, each once; and
/// that, for each new row.
fn paired<'a>(
    input: &Table,
    answers: &'a [Answers],
    comparisons: &mut [BoundComparison<'_>],
    mut probe: Option<&mut Probe>,
) -> Result<(Table, Vec<&'a Hit>), Stop> {
    let count = answers.iter().flat_map(|(found, _)| found).map(|found| found.hits.len()).sum();
    let (mut table, mut hits) = (input.emptied(count), Vec::with_capacity(count));
    for (at, row) in input.rows().enumerate() {
        let mut seen = (answers.len() > 1).then(|| HashSet::with_capacity(count / input.len()));
        for (found, of_row) in answers {
            let found = &found[of_row.get(at).copied().unwrap_or(0)];
            for hit in found
                .hits
                .iter()
                .filter(|hit| seen.as_mut().is_none_or(|seen| seen.insert(row_key(hit))))
            {
                if passes(comparisons, &hit.value)? {
                    table.push(row)?[HIT] = position(hits.len());
                    hits.push(hit);
                }
            }
            if let (Some(_), Some(probe)) = (&found.last, &mut probe) {
                probe.truncated.push(row[SEED]);
            }
        }
    }
    Ok((table, hits))
}
