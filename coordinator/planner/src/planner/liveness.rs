//! Liveness analysis: which slots are used after each step. Reads decode no others, and values and
//! subqueries that nobody uses are not computed.

use std::sync::Arc;

use logical::slots::{Slot, SlotSet};

use super::Options;
use crate::access::structures::is_lossless;
use crate::expression::Expression;
use crate::operand::Operand;
use crate::steps::{Append, Apply, Branch, HashJoin, InEntry, Pipeline, Read, Step, Subquery};

/// Prunes a branch, and answers the slots that it needs of its seeds.
pub(super) fn prune_branch(branch: &mut Branch, options: &Options) -> SlotSet {
    let mut live = SlotSet::new();
    add(&mut live, &branch.outputs);
    prune(&mut branch.body, live, options)
}

fn add<'e>(live: &mut SlotSet, expressions: impl IntoIterator<Item = &'e Expression>) {
    live.extend(expressions.into_iter().flat_map(|expression| &expression.slots));
}

fn remove<'s>(live: &mut SlotSet, slots: impl IntoIterator<Item = &'s Slot>) {
    slots.into_iter().for_each(|slot| _ = live.remove(slot));
}

fn replace(live: &mut SlotSet, values: &[(Slot, Expression)]) {
    remove(live, values.iter().map(|(slot, _)| slot));
    add(live, values.iter().map(|(_, value)| value));
}

fn prune(pipeline: &mut Pipeline, mut live: SlotSet, options: &Options) -> SlotSet {
    for at in (0..pipeline.len()).rev() {
        pipeline[at].live = live.iter().copied().collect();
        if !step(&mut pipeline[at].step, &mut live, options) {
            pipeline.remove(at);
        }
    }
    live
}

/// Turns the slots that are live after a step into those before it; returns whether the step is
/// needed.
fn step(step: &mut Step, live: &mut SlotSet, options: &Options) -> bool {
    match step {
        Step::Read(read) => self::read(read, live, options),
        Step::System(read) => {
            live.retain(|slot| !read.item.slots.contains(slot));
            add(live, read.probes.iter().flatten().map(|equality| &equality.value));
        }
        Step::Filter(condition) => add(live, [&*condition]),
        Step::Compute(values) => {
            values.retain(|(slot, value)| live.contains(slot) || value.is_volatile());
            replace(live, values);
            return !values.is_empty();
        }
        Step::Batch(read) => {
            read.columns.retain(|(slot, _)| live.remove(slot));
            live.extend(&read.uses);
        }
        Step::Call(call) if live.remove(&call.slot) || call.is_volatile => {
            add(live, call.args.iter().chain(&call.guard))
        }
        Step::Call(_) => return false,
        Step::OneByOne => {}
        Step::Apply(apply) => self::apply(apply, live, options),
        Step::Subquery(subquery) => return self::subquery(subquery, live, options),
        Step::Hash(hash) => hash_join(hash, live, options),
        Step::Aggregate { keys, calls } => {
            calls.retain(|call| live.remove(&call.slot));
            live.extend(&*keys);
            add(live, calls.iter().flat_map(|call| call.args.iter().chain(&call.filter)));
        }
        Step::Sort { keys, .. } => live.extend(keys.iter().map(|key| key.slot)),
        Step::Window(window) => {
            window.numbers.retain(|slot| live.remove(slot));
            window.calls.retain(|(slot, _)| live.remove(slot));
            live.extend(window.partition.iter().chain(&window.order).chain(&window.inputs));
        }
        Step::Values { rows, slots, .. } => {
            remove(live, &*slots);
            add(live, rows.iter().flatten());
        }
        Step::Given { slots, .. } => remove(live, &*slots),
        Step::Shared(scan) => remove(live, &scan.slots),
        Step::Unnest { lists, .. } => replace(live, lists),
        Step::Limit(limit) => {
            add(live, &limit.condition);
            let exact = limit.exact.as_mut().map(|exact| prune(exact, live.clone(), options));
            *live = prune(&mut limit.body, std::mem::take(live), options);
            live.extend(exact.into_iter().flatten());
        }
        Step::Append(append) => self::append(append, live, options),
        Step::Recursion(recursion) => {
            let mut uses = prune_branch(&mut recursion.step, options);
            remove(&mut uses, recursion.slots.iter().chain(recursion.lists.iter().flatten()));
            remove(live, &recursion.slots);
            live.extend(prune_branch(&mut recursion.start, options).iter().chain(&uses));
            recursion.uses = uses.into_iter().collect();
        }
    }
    true
}

fn apply(apply: &mut Apply, live: &mut SlotSet, options: &Options) {
    apply.gives.retain(|slot| live.remove(slot));
    apply.uses = prune(&mut apply.body, apply.gives.iter().copied().collect(), options)
        .into_iter()
        .collect();
    live.extend(&apply.uses);
}

fn subquery(subquery: &mut Subquery, live: &mut SlotSet, options: &Options) -> bool {
    if !live.remove(&subquery.slot) && !subquery.is_volatile {
        return false;
    }
    // A shared one was pruned when it was planned.
    if let Some(query) = Arc::get_mut(&mut subquery.query) {
        subquery.uses = prune_branch(query, options).into_iter().collect();
    }
    live.extend(&subquery.uses);
    add(live, &subquery.guard);
    true
}

fn hash_join(hash: &mut HashJoin, live: &mut SlotSet, options: &Options) {
    // The others that share its rows may use other columns.
    hash.gives.retain(|slot| live.remove(slot) || hash.shared.is_some());
    let wanted = hash.gives.iter().copied().chain(hash.keys.iter().map(|key| key.inner));
    if let Some(rows) = Arc::get_mut(&mut hash.rows) {
        prune(&mut rows.body, wanted.collect(), options);
    }
    add(live, hash.keys.iter().map(|key| &key.outer));
}

fn append(append: &mut Append, live: &mut SlotSet, options: &Options) {
    live.extend(append.keys.iter().map(|key| key.slot));
    for at in (0..append.slots.len()).rev() {
        if !live.remove(&append.slots[at]) {
            append.slots.remove(at);
            append.branches.iter_mut().for_each(|branch| _ = branch.outputs.remove(at));
        }
    }
    live.extend(append.branches.iter_mut().flat_map(|branch| prune_branch(branch, options)));
    add_operands(
        live,
        append.tree.iter().flat_map(|tree| &tree.restrictions).flat_map(|one| &one.operands),
    );
}

fn add_operands<'o>(live: &mut SlotSet, operands: impl Iterator<Item = &'o Operand>) {
    add(live, operands.filter_map(Operand::of_row).map(|(value, _)| value));
}

fn read(read: &mut Read, live: &mut SlotSet, options: &Options) {
    read.gives = live.range(read.item.slots()).copied().collect();
    remove(live, &read.gives);
    add_operands(live, read.paths.iter().flat_map(|path| &path.operands));
    add_operands(live, read.nearest.iter().map(|nearest| &nearest.target));
    read.covered = covered(read).filter(|_| options.uses_entries);
    read.scan.take_if(|_| read.covered.is_some());
}

/// Where the entries of a read's index have the values that it gives, if they have all.
fn covered(read: &Read) -> Option<Vec<InEntry>> {
    let [path] = read.paths.as_slice() else { return None };
    let index = path
        .structure
        .index
        .as_ref()
        .filter(|index| !index.is_asynchronous() && path.structure.searched.is_none())?;
    // A function that was replaced leaves the entries of deleted rows behind.
    if index.calls_routines() {
        return None;
    }
    let partitioning = &read.table().partitioning;
    // A key is decoded from its beginning.
    let in_key = |attnum: i16, attnums: &mut dyn Iterator<Item = i16>| {
        attnums
            .take_while(|other| {
                read.table().column(*other).is_some_and(|column| is_lossless(column.ty))
            })
            .position(|other| other == attnum)
    };
    let position = |slot: &Slot| {
        let attnum = read.table().columns[*read.item.positions.get(slot - read.item.first)?].attnum;
        let included =
            index.include.iter().position(|other| *other == attnum).map(InEntry::Included);
        included
            .or_else(|| {
                in_key(
                    attnum,
                    &mut index
                        .columns
                        .iter()
                        .take_while(|c| c.classes.is_none())
                        .map(|column| column.attnum),
                )
                .map(InEntry::Key)
            })
            .or_else(|| {
                in_key(attnum, &mut partitioning.key_columns.iter().copied()).map(InEntry::TableKey)
            })
    };
    read.gives.iter().map(position).collect()
}
