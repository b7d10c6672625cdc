//! What the row executor runs as unions. A full join is a left join and the unmatched rows of its
//! right side. Grouping sets are aggregations of the same rows.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, lit};
use logical::relation::{Compound, Item, Origin, Query, Relation, grouping_arguments};
use logical::slots::{Slot, SlotSet, column, columns, not_covered, slot_of, slots_in, substituted};

use super::Normalizer;
use crate::expression::has_awaited_call;

/// The rows of VALUES whose cells get their steps together. Each step carries all earlier values.
const STAGED_ROWS_MAX: usize = 16;

/// The ON of a full join, not yet normalized, over the slots of its result.
#[derive(Clone, Copy)]
struct On<'a> {
    conditions: &'a [Expr],
    slots: &'a [Slot],
}

impl Normalizer<'_> {
    /// The batch executor gets the operator itself, which stays as the union's origin.
    pub(super) fn expanded(
        &mut self,
        mut operator: Compound,
        slots: Vec<Slot>,
    ) -> Result<Relation> {
        let branches = match &mut operator {
            Compound::FullJoin { sides, conditions } => {
                self.full_join(sides, conditions, &slots)?
            }
            Compound::GroupingSets { input, keys, sets, calls } => {
                self.share_input(input, keys, calls)?;
                sets.iter()
                    .map(|set| self.grouping_set(input, keys, set, calls))
                    .collect::<Result<_>>()?
            }
        };
        let origin = Some(Origin { operator: Arc::new(operator), conditions: Vec::new() });
        Ok(Relation::Union { branches, slots, origin })
    }

    /// A long VALUES list whose cells need steps, as a union of short ones.
    pub(super) fn in_chunks(&mut self, rows: &[Vec<Expr>], slots: &[Slot]) -> Option<Relation> {
        let has_steps = |cell| has_awaited_call(cell) || self.symbols.has_subquery(cell);
        let together = if self.symbols.is_paced { 1 } else { STAGED_ROWS_MAX };
        if rows.len() <= together || !rows.iter().flatten().any(has_steps) {
            return None;
        }
        let own: Vec<Slot> = slots.iter().map(|slot| self.symbols.slots.copy(*slot)).collect();
        let branch = |rows: &[Vec<Expr>]| {
            Query::of(Relation::Values { rows: rows.to_vec(), slots: own.clone() }, &own)
        };
        Some(Relation::Union {
            branches: rows.chunks(together).map(branch).collect(),
            slots: slots.to_vec(),
            origin: None,
        })
    }

    fn null_of(&self, slot: Slot) -> Result<Expr> {
        ScalarValue::try_from(self.symbols.slots.ty(slot)).map(lit)
    }

    /// Normalizes the input of grouping sets, and has it computed once.
    fn share_input(
        &mut self,
        input: &mut Relation,
        keys: &mut [(Slot, Expr)],
        calls: &mut [Expr],
    ) -> Result<()> {
        self.relation(input)?;
        let aggregates = calls.iter_mut().filter(|call| grouping_arguments(call).is_none());
        let mut values: Vec<&mut Expr> =
            keys.iter_mut().map(|(_, key)| key).chain(aggregates).collect();
        values.iter_mut().try_for_each(|value| self.expr(value))?;
        let used: SlotSet = values.iter().flat_map(|value| slots_in(value)).collect();
        let outputs = used.iter().copied().map(column).collect();
        let rows = self.materialized(Query { relation: input.take(), outputs })?;
        let renamed: Vec<(Slot, Expr)> = used.into_iter().zip(rows.outputs).collect();
        for value in values {
            *value = substituted(value, &renamed)?;
        }
        self.name(keys.iter().cloned());
        *input = rows.relation;
        Ok(())
    }

    fn grouping_set(
        &mut self,
        input: &Relation,
        all_keys: &[(Slot, Expr)],
        set: &[Slot],
        aggregates: &[Expr],
    ) -> Result<Query> {
        let (mut keys, mut calls, mut outputs) = (Vec::new(), Vec::new(), Vec::new());
        for (key, value) in all_keys {
            let slot = set.contains(key).then(|| self.symbols.slots.copy(*key));
            keys.extend(slot.map(|slot| (slot, value.clone())));
            outputs.push(slot.map_or_else(|| self.null_of(*key), |slot| Ok(column(slot)))?);
        }
        for aggregate in aggregates {
            outputs.push(match (grouping_arguments(aggregate), aggregate) {
                (Some(arguments), _) => {
                    let missing =
                        arguments.iter().filter_map(slot_of).map(|key| !set.contains(&key));
                    lit(missing.fold(0, |bits, is_missing| bits << 1 | i32::from(is_missing)))
                }
                (None, Expr::AggregateFunction(call)) => {
                    let slot = self.slot_of_value(aggregate)?;
                    calls.push((slot, call.clone()));
                    column(slot)
                }
                _ => return not_covered("this aggregate"),
            });
        }
        Ok(Query {
            relation: Relation::Aggregate { input: Box::new(input.clone()), keys, calls },
            outputs,
        })
    }

    fn full_join(
        &mut self,
        sides: &mut [Query; 2],
        conditions: &mut Vec<Expr>,
        slots: &[Slot],
    ) -> Result<Vec<Query>> {
        for side in &mut *sides {
            self.query(side)?;
            // Tables are read again, so that their indexes can serve.
            let is_table = |item: &Item| matches!(item, Item::Table(_));
            if !matches!(&side.relation, Relation::Join(block) if block.items.iter().all(is_table))
            {
                *side = self.materialized(side.clone())?;
            }
        }
        let on = On { conditions: &std::mem::take(conditions), slots };
        for mut condition in on.conditions.iter().cloned() {
            self.expr(&mut condition)?;
            conditions.extend(split_conjunction_owned(condition));
        }
        let [left, mut right] = sides.clone();
        let nulls = slots[..left.outputs.len()]
            .iter()
            .map(|slot| self.null_of(*slot))
            .collect::<Result<Vec<_>>>()?;
        let (matched, partners) = if conditions.iter().any(|one| self.symbols.is_volatile(one)) {
            self.matched_once(on, left, &mut right)?
        } else {
            (
                self.left_join(on, left.clone(), right.clone())?,
                self.matching(on, left.relation, [&left.outputs, &right.outputs])?,
            )
        };
        let mut unmatched = right.relation.into_block();
        unmatched.conditions.push(!self.exists(partners));
        Ok(vec![
            matched,
            Query { relation: Relation::Join(unmatched), outputs: [nulls, right.outputs].concat() },
        ])
    }

    /// The rows of one side for which ON holds, if the two sides have these values.
    fn matching(&mut self, on: On<'_>, side: Relation, values: [&[Expr]; 2]) -> Result<Relation> {
        let values: Vec<_> = on.slots.iter().copied().zip(values.concat()).collect();
        let conditions =
            on.conditions.iter().map(|one| substituted(one, &values)).collect::<Result<_>>()?;
        self.filtered(side.into_block(), conditions)
    }

    fn left_join(&mut self, on: On<'_>, left: Query, mut right: Query) -> Result<Query> {
        let matching = self.matching(on, right.relation, [&left.outputs, &right.outputs])?;
        let (slots, mut block) = (&mut self.symbols.slots, left.relation.into_block());
        let types: Vec<_> =
            on.slots[left.outputs.len()..].iter().map(|slot| slots.ty(*slot).clone()).collect();
        block.items.push(Item::Left(matching.optional(right.outputs.iter_mut().zip(types), slots)));
        Ok(Query {
            relation: Relation::Join(block),
            outputs: [left.outputs, right.outputs].concat(),
        })
    }

    /// The left join of a full join whose condition is volatile, and the partners of a
    /// right row in it. The right rows are numbered for that.
    fn matched_once(
        &mut self,
        on: On<'_>,
        left: Query,
        right: &mut Query,
    ) -> Result<(Query, Relation)> {
        let number = self.slot_of_value(&lit(0_u64))?;
        let relation = Relation::Window {
            input: Box::new(right.relation.clone()),
            partition: Vec::new(),
            order: Vec::new(),
            calls: vec![(number, WindowFunction::new(row_number_udwf(), Vec::new()))],
        };
        *right = self.materialized(Query {
            relation,
            outputs: [columns(&[number]), right.outputs.clone()].concat(),
        })?;
        let number = right.outputs.remove(0);
        let mut matched = self.left_join(on, left, right.clone())?;
        matched.outputs.insert(0, number.clone());
        let mut matched = self.materialized(matched)?;
        let mut partners = matched.relation.clone().into_block();
        partners.conditions.push(matched.outputs.remove(0).eq(number));
        Ok((matched, Relation::Join(partners)))
    }
}
