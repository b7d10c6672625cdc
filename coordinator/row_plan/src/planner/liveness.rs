//! Liveness analysis: which slots are used after each step. Reads decode no others, and values and
//! subqueries that nobody uses are not computed.

use super::Options;
use crate::access::structures::is_lossless;
use crate::expression::Expression;
use crate::slots::{Slot, SlotSet};
use crate::steps::{Apply, ApplyKind, Branch, InEntry, Operand, Pipeline, Read, Step};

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
        Step::Apply(apply) => return self::apply(apply, live, options),
        Step::Aggregate { keys, calls } => {
            calls.retain(|call| live.remove(&call.slot));
            replace(live, keys);
            add(live, calls.iter().flat_map(|call| call.args.iter().chain(&call.filter)));
        }
        Step::Sort(keys) => add(live, keys.iter().map(|key| &key.value)),
        Step::Number { keys, slot, .. } => {
            live.remove(slot);
            add(live, keys.iter().map(|key| &key.value));
        }
        Step::Values { rows, slots } => {
            remove(live, &*slots);
            add(live, rows.iter().flatten());
        }
        Step::Given { slots, .. } => remove(live, &*slots),
        Step::Unnest { lists, .. } => replace(live, lists),
        Step::Limit(limit) => *live = prune(&mut limit.body, std::mem::take(live), options),
        Step::Union { branches, slots } => {
            remove(live, &*slots);
            live.extend(branches.iter_mut().flat_map(|branch| prune_branch(branch, options)));
        }
        Step::Recursion(recursion) => {
            let mut uses = prune_branch(&mut recursion.step, options);
            remove(&mut uses, &recursion.slots);
            remove(live, &recursion.slots);
            live.extend(prune_branch(&mut recursion.start, options).iter().chain(&uses));
            recursion.uses = uses.into_iter().collect();
        }
    }
    true
}

fn apply(apply: &mut Apply, live: &mut SlotSet, options: &Options) -> bool {
    apply.gives.retain(|slot| live.remove(slot));
    let mut wanted = SlotSet::new();
    match &apply.kind {
        ApplyKind::Exists(_) | ApplyKind::Value(..) if apply.gives.is_empty() => return false,
        ApplyKind::Exists(_) => {}
        ApplyKind::Value(_, value) => add(&mut wanted, [value]),
        ApplyKind::Inner | ApplyKind::Left => wanted.extend(&apply.gives),
        ApplyKind::Hash(keys) => {
            wanted.extend(&apply.gives);
            add(&mut wanted, keys.iter().map(|(_, own)| own));
            add(live, keys.iter().map(|(outer, _)| outer));
        }
    }
    apply.uses = prune(&mut apply.body, wanted, options).into_iter().collect();
    live.extend(&apply.uses);
    true
}

fn read(read: &mut Read, live: &mut SlotSet, options: &Options) {
    read.gives = live.range(read.item.slots()).copied().collect();
    remove(live, &read.gives);
    for operand in read.paths.iter().flat_map(|path| &path.operands) {
        if let Operand::Computed(value, _) = operand {
            add(live, [value]);
        }
    }
    read.covered = covered(read).filter(|_| options.uses_entries);
}

/// Where the entries of a read's index have the values that it gives, if they have all.
fn covered(read: &Read) -> Option<Vec<InEntry>> {
    let [path] = read.paths.as_slice() else { return None };
    let index = path
        .structure
        .index
        .as_ref()
        .filter(|index| !index.is_asynchronous() && path.structure.searched.is_none())?;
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
