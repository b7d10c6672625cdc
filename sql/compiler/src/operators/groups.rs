//! Aggregation and windows.

use std::collections::BTreeMap;

use common::error::Report;
use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, SortExpr, lit};
use functions::rewrite::Rewrite;
use functions::typed_expr::TypedExpr;
use logical::relation::{Compound, Relation, grouping_arguments};
use logical::slots::{SlotName, column};

use crate::context::Compiler;
use crate::context::plan::{Plan, PlanColumn};
use crate::error::{CompileError, Result};

type Named = Vec<(Column, Expr)>;

impl Compiler<'_> {
    /// One row for each value of the keys. Its columns are the keys and the calls.
    pub(crate) fn groups(&self, plan: Plan, keys: Named, mut aggregates: Named) -> Result<Plan> {
        let mut plan = self.with_repeated_arguments(plan, &mut aggregates)?;
        let (mut all, mut calls) = (self.computed(&mut plan, keys)?, Vec::new());
        let keys = all.iter_mut().map(|key| self.own_slot(key)).collect();
        for mut result in self.typed(&mut plan, aggregates)? {
            match self.own_slot(&mut result) {
                (_, call) if grouping_arguments(&call).is_some() => result.value = lit(0),
                (slot, Expr::AggregateFunction(call)) if call.params.order_by.is_empty() => {
                    calls.push((slot, call))
                }
                _ => return Err(CompileError::unsupported("this aggregate")),
            }
            all.push(result);
        }
        Ok(Plan {
            relation: Relation::Aggregate { input: Box::new(plan.relation), keys, calls },
            columns: all,
            ..plan
        })
    }

    /// The same for sets of indexes in `keys`. GROUPING has the keys' expressions as its arguments.
    pub(crate) fn grouping_sets(
        &self,
        plan: Plan,
        named: &Named,
        sets: &[Vec<usize>],
        mut aggregates: Named,
    ) -> Result<Plan> {
        let mut plan = self.with_repeated_arguments(plan, &mut aggregates)?;
        let (values, mut slot_of_key) = (self.computed(&mut plan, named.clone())?, BTreeMap::new());
        // DataFusion gives the keys in the order in which the sets name them.
        let (mut all, mut keys) = (Vec::new(), Vec::new());
        let mut slot = |at: &usize| {
            *slot_of_key.entry(*at).or_insert_with(|| {
                let (slot, value) = self.own_slot(&mut values[*at].clone());
                all.push(values[*at].clone());
                keys.push((slot, value));
                slot
            })
        };
        let sets = sets.iter().map(|set| set.iter().map(&mut slot).collect()).collect();
        let key = |argument: &Expr| {
            slot_of_key
                .get(&named.iter().position(|(_, key)| key == argument)?)
                .copied()
                .map(column)
        };
        let mut calls = Vec::new();
        for (mut result, (_, written)) in
            self.typed(&mut plan, aggregates.clone())?.into_iter().zip(&aggregates)
        {
            if let (Some(arguments), Expr::AggregateFunction(call)) =
                (grouping_arguments(written), &mut result.value)
            {
                call.params.args = arguments.iter().filter_map(key).collect();
            }
            calls.push(result.value.clone());
            all.push(result);
        }
        let (operator, slots) = (
            Compound::GroupingSets { input: Box::new(plan.relation), keys, sets, calls },
            self.named_slots(&mut all),
        );
        Ok(Plan { relation: Relation::Compound { operator, slots }, columns: all, ..plan })
    }

    /// A plan with the results of window functions, and the names of these. Calls with the same
    /// partitions and order are computed together.
    pub(crate) fn windows(&self, mut plan: Plan, calls: Vec<Expr>) -> Result<(Plan, Vec<Expr>)> {
        let mut rest: Named = calls.into_iter().map(|call| (self.new_name(""), call)).collect();
        plan = self.with_repeated_arguments(plan, &mut rest)?;
        let results = rest.iter().map(|(name, _)| Expr::Column(name.clone())).collect();
        while let Some(window) = rest.first().map(|(_, call)| window_of(call)) {
            let mut same: Named =
                rest.extract_if(.., |(_, call)| window_of(call) == window).collect();
            // The sort and the calls must see the same value of a volatile key. A frame of
            // distances has the key among the arguments too.
            let keys = window.0.into_iter().chain(window.1.into_iter().map(|key| key.expr));
            for key in keys.filter(|key| self.is_volatile(key)) {
                let name = self.new_name("");
                let drawn = |part| {
                    Ok(if part == key {
                        Transformed::yes(Expr::Column(name.clone()))
                    } else {
                        Transformed::no(part)
                    })
                };
                for (_, call) in &mut same {
                    *call = std::mem::take(call).rewrite_down(drawn)?.data;
                }
                plan = self.with_column(plan, name, key)?;
            }
            plan = self.window(plan, same)?;
        }
        Ok((plan, results))
    }

    fn window(&self, mut plan: Plan, named: Named) -> Result<Plan> {
        let results = self.typed(&mut plan, named)?;
        let ((partition, order), mut calls) = (window_of(&results[0].value), Vec::new());
        for result in results {
            let (ty, Expr::WindowFunction(call)) = (result.ty(), result.value) else {
                return Err(Report::internal("a window has no window function").into());
            };
            let name =
                call.fun.name().split('(').next().unwrap_or_default().trim_start_matches("pg_");
            let slot = self.slots.borrow_mut().add(ty, SlotName::Plain(format!("{name}()")));
            calls.push((slot, *call));
            plan.columns.push(PlanColumn {
                name: result.name,
                field: result.field,
                value: column(slot),
            });
        }
        Ok(Plan {
            relation: Relation::Window { input: Box::new(plan.relation), partition, order, calls },
            ..plan
        })
    }

    /// A plan with the result of one window function.
    pub(crate) fn with_number(&self, plan: Plan, call: TypedExpr) -> Result<(Plan, TypedExpr)> {
        let (plan, mut results) = self.windows(plan, vec![call.expr])?;
        Ok((plan, TypedExpr::new(results.remove(0), call.ty)))
    }
}

/// The partitions and the order of a call.
pub(crate) fn window_of(call: &Expr) -> (Vec<Expr>, Vec<SortExpr>) {
    let Expr::WindowFunction(call) = call else { return Default::default() };
    (call.params.partition_by.clone(), call.params.order_by.clone())
}
