//! The steps that combine the rows of several pipelines: unions and recursion.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use arrow::array::{ArrayRef, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::Field;
use batch::access::table_tree::refuse_older_snapshot;
use common::columns::cell;
use common::ids::Oid;
use logical::slots::Slot;

use super::cursor::{Cursor, Demand};
use super::frame::{Frame, Held, Rows, converter, position};
use super::{Run, Stop};
use crate::access::restriction::members;
use crate::steps::{Append, Branch, Pruning, Recursion};

/// For more seeds, partitions are not pruned by the seeds' values.
const PRUNED_SEEDS_MAX: usize = 64;
/// What a row costs in the set of those that a recursion has seen, besides its values.
const SEEN_ROW_BYTES: usize = 48;

/// The branches that have rows left.
pub(super) struct Appending(VecDeque<OpenBranch>);

struct OpenBranch {
    number: usize,
    cursor: Cursor,
    /// Its next rows.
    head: Frame,
}

impl Appending {
    pub(super) fn is_done(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Default)]
pub(super) struct Recursing {
    /// The rows of the last round; `None` before the first.
    new: Option<Frame>,
    seen: HashSet<(u32, Box<[u8]>)>,
    held: Held,
}

impl Recursing {
    pub(super) fn is_done(&self) -> bool {
        self.new.as_ref().is_some_and(|new| new.len() == 0)
    }

    /// The second half of the columns identifies equal rows.
    fn unseen(&mut self, frame: &Frame) -> Result<Frame, Stop> {
        let columns: Vec<ArrayRef> = frame.columns[frame.columns.len() / 2..]
            .iter()
            .map(|(_, column)| Arc::clone(column))
            .collect();
        let keys = (!columns.is_empty())
            .then(|| Ok::<_, Stop>(converter(&columns)?.convert_columns(&columns)?))
            .transpose()?;
        let mut unseen = Vec::new();
        for (row, seed) in frame.origins.iter().enumerate() {
            let key = keys.as_ref().map_or(&[][..], |keys| keys.row(row).data());
            if self.seen.insert((*seed, key.into())) {
                self.held.bytes += key.len() + SEEN_ROW_BYTES;
                unseen.push(position(row));
            }
        }
        self.held.resize(self.held.bytes)?;
        frame.select(unseen, |_| true)
    }
}

/// One row for each seed of a frame, with its values in a list for each column.
fn as_lists(frame: &Frame, lists: &[Slot]) -> Frame {
    let runs = || frame.origins.chunk_by(u32::eq);
    let offsets = OffsetBuffer::from_lengths(runs().map(<[_]>::len));
    let list = |(_, values): &(Slot, ArrayRef)| -> ArrayRef {
        let element = Arc::new(Field::new_list_field(values.data_type().clone(), true));
        Arc::new(ListArray::new(element, offsets.clone(), Arc::clone(values), None))
    };
    let columns = lists.iter().copied().zip(frame.columns.iter().map(list)).collect();
    Frame { origins: runs().map(|run| run[0]).collect(), columns }
}

impl Run<'_> {
    pub(super) fn begin_append(
        &mut self,
        append: &Append,
        seeds: &Frame,
        demand: &Demand,
    ) -> Result<Appending, Stop> {
        let mut numbers: Vec<usize> = (0..append.branches.len()).collect();
        if let Some(tree) = &append.tree {
            refuse_older_snapshot(&self.execution.reader, &tree.table)?;
            if !tree.restrictions.is_empty() && seeds.len() <= PRUNED_SEEDS_MAX {
                let left = self.members(tree, seeds)?;
                numbers.retain(|at| left.contains(&tree.members[*at]));
            }
        }
        let wanted = demand.rows.filter(|_| seeds.len() == 1);
        let open = |number| OpenBranch {
            number,
            cursor: Cursor::new(seeds.clone(), wanted),
            head: Frame::default(),
        };
        Ok(Appending(numbers.into_iter().map(open).collect()))
    }

    /// The tables of a tree that may have rows for any of the seeds.
    fn members(&mut self, tree: &Pruning, seeds: &Frame) -> Result<BTreeSet<Oid>, Stop> {
        let (arguments, mut left) = (&self.execution.arguments, BTreeSet::new());
        for frame in Frame::unit(seeds.len()).chunks(1) {
            let mut constraints = Vec::with_capacity(tree.restrictions.len());
            for restriction in &tree.restrictions {
                let mut values = Vec::with_capacity(restriction.operands.len());
                for operand in &restriction.operands {
                    values.push(match operand.of_row() {
                        Some((value, ty)) => Cow::Owned(cell(
                            &self.evaluate(value, Rows { frame: &frame, seeds })?,
                            0,
                            ty,
                        )?),
                        None => operand.value(arguments)?,
                    });
                }
                constraints
                    .push((restriction.position, restriction.constraint(&values, arguments.zone)));
            }
            left.extend(
                members(self.execution.reader.catalog, &tree.table, constraints, arguments)
                    .iter()
                    .map(|member| member.oid),
            );
        }
        Ok(left)
    }

    /// The next rows of the first branch; if rows are merged, all up to the last one that a branch
    /// with more to come has given.
    pub(super) async fn append(
        &mut self,
        append: &Append,
        state: &mut Appending,
    ) -> Result<Frame, Stop> {
        let is_done = |open: &OpenBranch| open.cursor.is_done(&append.branches[open.number].body);
        let is_merged = !append.keys.is_empty()
            || state.0.front().is_some_and(|open| open.cursor.seeds.len() > 1);
        let count = state.0.len().min(if is_merged { usize::MAX } else { 1 });
        for open in state.0.iter_mut().take(count) {
            let branch = &append.branches[open.number];
            if open.head.len() == 0
                && let Some(frame) = self.pull(&branch.body, &mut open.cursor).await?
            {
                open.head = self.outputs(branch, &append.slots, frame, &open.cursor.seeds)?;
            }
        }
        let frame = if count == 1 {
            std::mem::take(&mut state.0[0].head)
        } else {
            let all = Frame::concat(state.0.iter().map(|open| open.head.clone()).collect())?;
            let branch_of: Vec<usize> = state
                .0
                .iter()
                .enumerate()
                .flat_map(|(at, open)| std::iter::repeat_n(at, open.head.len()))
                .collect();
            let (mut taken, mut rows) = (vec![0; count], Vec::new());
            for row in all.order(&append.keys)? {
                let at = branch_of[row as usize];
                rows.push(row);
                taken[at] += 1;
                if taken[at] == state.0[at].head.len() && !is_done(&state.0[at]) {
                    break;
                }
            }
            state
                .0
                .iter_mut()
                .zip(taken)
                .for_each(|(open, taken)| open.head = open.head.slice(taken..open.head.len()));
            all.select(rows, |_| true)?
        };
        state.0.retain(|open| open.head.len() > 0 || !is_done(open));
        Ok(frame)
    }

    /// Some rows of a branch, with its columns in these slots.
    fn outputs(
        &mut self,
        branch: &Branch,
        slots: &[Slot],
        frame: Frame,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let mut columns = Vec::with_capacity(slots.len());
        for (slot, output) in slots.iter().zip(&branch.outputs) {
            columns.push((*slot, self.evaluate(output, Rows { frame: &frame, seeds })?));
        }
        Ok(Frame { origins: frame.origins, columns })
    }

    /// The rows of the next round. For several seeds those of all rounds, to keep their order.
    pub(super) async fn recursion(
        &mut self,
        recursion: &Recursion,
        state: &mut Recursing,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let (mut rounds, mut held) = (Vec::new(), Held::default());
        while !state.is_done() && (rounds.is_empty() || seeds.len() > 1) {
            let (branch, work) = match &state.new {
                None => (&recursion.start, seeds.clone().into_seeds()),
                Some(last) => {
                    let packed = recursion.lists.as_ref().map(|lists| as_lists(last, lists));
                    let last = packed.as_ref().unwrap_or(last);
                    let outer = self.seeds(&recursion.uses, Rows { frame: last, seeds })?.columns;
                    (
                        &recursion.step,
                        Frame {
                            origins: last.origins.clone(),
                            columns: [last.columns.clone(), outer].concat(),
                        },
                    )
                }
            };
            let mut parts = Vec::new();
            for chunk in work.chunks(work.rows_at_once()).collect::<Vec<_>>() {
                let mut cursor = Cursor::new(chunk.clone().into_seeds(), None);
                let found = self.drain(&branch.body, &mut cursor).await?;
                let mut part = self.outputs(branch, &recursion.slots, found, &cursor.seeds)?;
                part.origins
                    .iter_mut()
                    .for_each(|origin| *origin = chunk.origins[*origin as usize]);
                if recursion.is_distinct {
                    part = state.unseen(&part)?;
                }
                held.grow(part.bytes())?;
                parts.push(part);
            }
            rounds.push(state.new.insert(Frame::concat(parts)?).clone());
        }
        Frame::merged(rounds)
    }
}
