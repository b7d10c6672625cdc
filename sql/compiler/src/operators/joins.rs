//! Joins. Inner joins merge their blocks, and the optional side of an outer join is one item.

use datafusion::common::Column;
use datafusion::logical_expr::{Expr, JoinType, Operator, binary_expr};
use logical::nested::{add_references, references};
use logical::relation::{Compound, Item, Query, Relation, Subquery};
use logical::slots::{SlotSet, column, slot_of};

use super::open_block;
use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::error::Result;

impl Compiler<'_> {
    /// The right side of an inner or a left join may name the columns of the left.
    pub(crate) fn join_plan(
        &self,
        mut left: Plan,
        mut right: Plan,
        kind: JoinType,
        on: Expr,
    ) -> Result<Plan> {
        if right.references.iter().any(|it| left.column(it).is_some()) {
            let named = right.references.iter().filter_map(|it| left.column(it));
            let named: SlotSet =
                named.flat_map(|it| references(&it.value)).filter_map(slot_of).collect();
            right.bind_references(&|leaf| self.copy_of(&left, leaf))?;
            self.compute_here(&mut right.relation, &mut right.columns, false);
            if self.has_effects(&right.relation) {
                // It runs for each left row, even if only its columns name that row.
                let mut slots = self.slots.borrow_mut();
                let copies = named.into_iter().map(|slot| (slots.copy(slot), column(slot)));
                right.relation = right.relation.take().computing(copies.collect());
            }
            // It stays one item, whose order may become a part of the result's.
            right.relation = Item::Derived(right.relation).into();
        }
        if matches!(kind, JoinType::Right | JoinType::Full) {
            self.depth.deepen()?;
        }
        match kind {
            JoinType::Left => self.outer_join(left, right, on),
            JoinType::Right => self.outer_join(right, left, on),
            JoinType::Full => self.full_join(left, right, on),
            _ => {
                let (mut block, more) =
                    (open_block(left.relation.take()), open_block(absorb(&mut left, right)));
                block.items.extend(more.items);
                block.conditions.extend(more.conditions);
                self.filter(Plan { relation: Relation::Join(block), ..left }, on)
            }
        }
    }

    fn outer_join(&self, mut plan: Plan, other: Plan, mut on: Expr) -> Result<Plan> {
        let other =
            if self.has_effects(&other.relation) { self.materialized(other) } else { other };
        let (width, rows) = (plan.columns.len(), absorb(&mut plan, other));
        self.resolve(&mut plan, [&mut on])?;
        let values = plan.columns[width..]
            .iter_mut()
            .map(|it| (&mut it.value, it.field.data_type().clone()));
        let mut block = open_block(plan.relation);
        block
            .items
            .push(Item::Left(rows.filter(on).optional(values, &mut self.slots.borrow_mut())));
        Ok(Plan { relation: Relation::Join(block), ..plan })
    }

    fn full_join(&self, mut plan: Plan, right: Plan, mut on: Expr) -> Result<Plan> {
        let values = |side: &Plan| side.columns.iter().map(|it| it.value.clone()).collect();
        let left = Query { outputs: values(&plan), relation: plan.relation.take() };
        let right = Query { outputs: values(&right), relation: absorb(&mut plan, right) };
        let slots = self.named_slots(&mut plan.columns);
        slots
            .iter()
            .zip(left.outputs.iter().chain(&right.outputs))
            .for_each(|(slot, value)| self.note_ctid(*slot, [value]));
        self.resolve(&mut plan, [&mut on])?;
        let operator = Compound::FullJoin { sides: Box::new([left, right]), conditions: vec![on] };
        Ok(Plan { relation: Relation::Compound { operator, slots }, ..plan })
    }

    /// The same rows each time that they are read.
    pub(crate) fn materialized(&self, mut plan: Plan) -> Plan {
        let (slots, outputs) = plan.columns.iter_mut().map(|it| self.own_slot(it)).unzip();
        let query = Query { relation: plan.relation, outputs };
        let rows = Subquery {
            query,
            needs: SlotSet::new(),
            has_effects: false,
            may_fail: false,
            is_per_row: false,
        };
        Plan { relation: rows.materialized(slots, &mut self.slots.borrow_mut()), ..plan }
    }

    /// The left rows whose keys a right row has, or `negated` has not. NULLs are equal.
    pub(crate) fn with_partners(
        &self,
        (left, own): (Plan, Vec<Column>),
        (mut right, theirs): (Plan, Vec<Column>),
        negated: bool,
    ) -> Result<Plan> {
        self.depth.deepen()?;
        right.columns.retain(|it| theirs.contains(&it.name));
        let equal = |(own, theirs)| {
            binary_expr(Expr::Column(own), Operator::IsNotDistinctFrom, Expr::Column(theirs))
        };
        let mut conditions = own.into_iter().zip(theirs).map(equal);
        let found = self.has_row(
            conditions.try_fold(self.materialized(right), |rows, one| self.filter(rows, one))?,
        );
        self.filter(left, if negated { !found } else { found })
    }
}

/// Gives a plan the columns and references of another, and returns the other's rows.
fn absorb(plan: &mut Plan, other: Plan) -> Relation {
    add_references(&mut plan.references, &other.references);
    plan.columns.extend(other.columns);
    other.relation
}
