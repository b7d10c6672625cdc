//! UNION ALL, and recursion.
//!
//! The working table of a recursion is a list for each column, which its step unnests. A step that
//! treats each of these rows by itself runs for each row instead.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::Expr;
use logical::nested::add_references;
use logical::relation::{Item, Query, Relation};
use logical::slots::{Slot, SlotName, SlotSet, column, columns, slot_of};
use logical::substitution::Substitution;

use crate::context::Compiler;
use crate::context::plan::{Plan, PlanColumn, one_row};
use crate::error::{CompileError, Result};

impl Compiler<'_> {
    /// The rows of several plans, under the names of the first. A chain of unions becomes a single
    /// one: thousands of them are as deep as two.
    pub(crate) fn union(&self, plans: Vec<Plan>) -> Result<Plan> {
        let (mut whole, mut all) =
            (Plan { columns: plans[0].columns.clone(), ..one_row() }, Vec::new());
        let slots = self.named_slots(&mut whole.columns);
        plans.iter().try_for_each(|plan| same_types(plan, &whole))?;
        for (at, slot) in slots.iter().enumerate() {
            self.note_ctid(*slot, plans.iter().map(|plan| &plan.columns[at].value));
        }
        for plan in plans {
            add_references(&mut whole.references, &plan.references);
            match plan.into_query() {
                Query { relation: Relation::Union { branches, slots, .. }, outputs }
                    if outputs == columns(&slots) =>
                {
                    if all.is_empty() {
                        all = branches
                    } else {
                        all.extend(branches)
                    }
                }
                first if all.is_empty() => self.depth.deepen().map(|()| all.push(first))?,
                branch => all.push(branch),
            }
        }
        Ok(Plan { relation: Relation::Union { branches: all, slots, origin: None }, ..whole })
    }

    /// The lists of a working table with the columns of `start`. The step names them as it names
    /// the columns of an enclosing query.
    pub(crate) fn work_lists(&self, start: &Plan) -> Vec<PlanColumn> {
        let list = |of: &PlanColumn| {
            let field = Arc::new(Field::new("", DataType::new_list(of.ty(), true), true));
            PlanColumn { value: Expr::OuterReferenceColumn(field, self.new_name("")), ..of.clone() }
        };
        start.columns.iter().map(list).collect()
    }

    pub(crate) fn work_table(&self, lists: &[PlanColumn]) -> Plan {
        let named: Vec<Expr> = lists.iter().map(|list| list.value.clone()).collect();
        let plan = self.leaf(lists.iter().map(|list| (list.label(), list.ty())), |slots| {
            Item::Unnest {
                lists: slots.into_iter().zip(named.clone()).collect(),
                keeps_empty: false,
                after: SlotSet::new(),
            }
            .into()
        });
        Plan { references: named, ..plan }
    }

    /// Both terms may have the keys of their rows after the columns of the working table.
    pub(crate) fn recursion(
        &self,
        [start, step]: [Plan; 2],
        work: &[PlanColumn],
        is_distinct: bool,
    ) -> Result<Plan> {
        same_types(&step, &start)?;
        let position = |leaf: &Expr| work.iter().position(|list| list.value == *leaf);
        let mut whole = Plan { columns: start.columns.clone(), ..one_row() };
        add_references(
            &mut whole.references,
            start.references.iter().chain(&step.references).filter(|it| position(it).is_none()),
        );
        let (mut slots, mut lists, mut step) =
            (self.named_slots(&mut whole.columns), None, step.into_query());
        let reads = step.relations().filter_map(|it| work_slots(it, work)).count();
        if reads == 1
            && let Some(row) = take_linear_read(&mut step.relation, work)
        {
            slots[..row.len()].copy_from_slice(&row);
            whole.columns.iter_mut().zip(row).for_each(|(it, slot)| it.value = column(slot));
        } else {
            let list = |of: &PlanColumn| {
                self.slots
                    .borrow_mut()
                    .add(DataType::new_list(of.ty(), true), SlotName::Plain(of.label()))
            };
            let all: &Vec<Slot> = lists.insert(whole.columns.iter().map(list).collect());
            Substitution::new(&|leaf| position(leaf).map(|at| column(all[at])))
                .in_query(&mut step)?;
        }
        let (start, step) = (Box::new(start.into_query()), Box::new(step));
        Ok(Plan {
            relation: Relation::Recursion { start, step, slots, lists, is_distinct },
            ..whole
        })
    }
}

/// A UNION that is a branch of another one need not remove its duplicates itself, if both compare
/// rows by the same keys. Those of the outer one are `compared`.
pub(crate) fn with_duplicates(mut plan: Plan, compared: Vec<Expr>) -> Result<Plan> {
    let Relation::Aggregate { input, keys, calls } = &mut plan.relation else { return Ok(plan) };
    let Relation::Union { slots, .. } = &**input else { return Ok(plan) };
    // Each column is that of the union: a key, or the first value of its group.
    let firsts = calls.iter().filter_map(|(at, call)| match call.params.args.as_slice() {
        [value] if call.func.name() == "first_value" && call.params.filter.is_none() => {
            Some((at, value))
        }
        _ => None,
    });
    let results = keys.iter().map(|(at, key)| (at, key)).chain(firsts);
    let sources: HashMap<Slot, Slot> =
        results.filter_map(|(at, value)| Some((*at, slot_of(value)?))).collect();
    let shown = plan.columns.iter().map(|it| sources.get(&slot_of(&it.value)?));
    if !shown.eq(slots.iter().map(Some)) {
        return Ok(plan);
    }
    let in_union = |leaf: &Expr| {
        let at = plan.columns.iter().position(|it| leaf.try_as_col() == Some(&it.name))?;
        Some(column(slots[at]))
    };
    let compared = compared.into_iter().map(|key| Substitution::new(&in_union).of(key));
    if compared.collect::<Result<Vec<_>, _>>()?.iter().eq(keys.iter().map(|(_, key)| key)) {
        plan.columns.iter_mut().zip(slots).for_each(|(it, slot)| it.value = column(*slot));
        plan.relation = input.take();
    }
    Ok(plan)
}

fn same_types(one: &Plan, other: &Plan) -> Result<()> {
    let are_same =
        one.columns.iter().map(PlanColumn::ty).eq(other.columns.iter().map(PlanColumn::ty));
    are_same.then_some(()).ok_or_else(|| CompileError::unsupported("a branch of other types"))
}

/// The slots of a relation that is a read of this working table.
fn work_slots(relation: &Relation, work: &[PlanColumn]) -> Option<Vec<Slot>> {
    let Relation::Join(block) = relation else { return None };
    let [Item::Unnest { lists, .. }] = block.items.as_slice() else { return None };
    let is_it = lists.iter().map(|(_, list)| list).eq(work.iter().map(|list| &list.value));
    is_it.then(|| lists.iter().map(|(slot, _)| *slot).collect())
}

/// Removes that read, if the step's rows are those for each of the table's rows together.
fn take_linear_read(relation: &mut Relation, work: &[PlanColumn]) -> Option<Vec<Slot>> {
    if let Some(slots) = work_slots(relation, work) {
        *relation = Relation::unit();
        return Some(slots);
    }
    match relation {
        Relation::Compute { input, .. } | Relation::Filter { input, .. } => {
            take_linear_read(input, work)
        }
        Relation::Join(block) => block.items.iter_mut().find_map(|item| match item {
            Item::Derived(input) => take_linear_read(input, work),
            _ => None,
        }),
        _ => None,
    }
}
