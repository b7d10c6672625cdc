//! Grouping sets whose aggregates have other direct arguments in each set.
//!
//! The operator for grouping sets passes the same arguments to all sets. Here each row is instead
//! repeated with the number of each set, and a plain aggregation has that number among its keys.

use common::tasks::interrupt;
use common::types::Scalar;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{Expr, lit, when};
use functions::effects::has_part;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use logical::relation::{grouping_arguments, is_count};

use super::Grouping;
use crate::context::Compiler;
use crate::context::outer_references::refers_to;
use crate::context::plan::{Plan, one_row};
use crate::error::Result;

/// Returns the condition that the set of this `number` is among the chosen ones.
fn is_among(number: &Expr, sets: &[Vec<usize>], is_chosen: impl Fn(&[usize]) -> bool) -> Expr {
    interrupt::check();
    let chosen = sets.iter().zip(1_i64..).filter(|(set, _)| is_chosen(set));
    let numbers: Vec<_> = chosen.map(|(_, number)| lit(number)).collect();
    if numbers.is_empty() { lit(false) } else { number.clone().in_list(numbers, false) }
}

impl Grouping {
    /// Whether an expression over the groups reads a key that some set omits.
    pub(super) fn reads_omitted_key(&self, expr: &Expr) -> bool {
        let is_omitted = |column: &Column| {
            interrupt::check();
            let key = self.keys.iter().position(|key| key.result_name() == column);
            key.is_some_and(|key| self.sets.iter().flatten().any(|set| !set.contains(&key)))
        };
        has_part(expr, |part| part.try_as_col().is_some_and(is_omitted))
            || refers_to(expr, is_omitted)
    }

    /// Returns the value of GROUPING for the set of this `number`.
    fn omitted_bits(&self, arguments: &[Expr], sets: &[Vec<usize>], number: &Expr) -> Result<Expr> {
        arguments.iter().try_fold(lit(0), |bits, argument| {
            let has_key = |set: &[usize]| set.iter().any(|at| self.keys[*at].compared == *argument);
            Ok(bits * lit(2) + when(is_among(number, sets, has_key), lit(0)).otherwise(lit(1))?)
        })
    }
}

impl Compiler<'_> {
    /// Returns the groups of all sets, with the keys and the calls as their columns.
    pub(super) fn groups_of_repeated_rows(
        &self,
        mut plan: Plan,
        grouping: &Grouping,
        sets: &[Vec<usize>],
        calls: Vec<(Column, Expr)>,
    ) -> Result<Plan> {
        // A volatile key is computed before the rows are repeated.
        let mut compared: Vec<_> = grouping.keys.iter().map(|key| key.compared.clone()).collect();
        for value in &mut compared {
            plan = self.as_column(plan, value)?;
        }
        let (mut plan, number) = self.repeated(plan, sets.len())?;

        // Each copy has NULL for the keys that its set omits.
        let set_name = self.new_name("set");
        let mut keys = vec![(set_name.clone(), number.clone())];
        let mut results = grouping.dependent.clone();
        for (at, (key, compared)) in grouping.keys.iter().zip(&compared).enumerate() {
            let is_present = is_among(&number, sets, |set| set.contains(&at));
            let or_null = |value: &Expr| when(is_present.clone(), value.clone()).end();
            let shown = key.shown.as_ref().map_or(compared, |(_, value)| value);
            keys.push((key.name.clone(), or_null(compared)?));
            results.push((key.result_name().clone(), or_null(shown)?));
        }

        // The keys hide the columns of the rows only from the direct arguments.
        let (width, results) = (plan.columns.len(), self.computed(&mut plan, results)?);
        plan.columns.extend(results);
        let direct = self.computed(&mut plan, grouping.direct_columns.clone())?;
        plan.columns.splice(width.., direct);

        let own = calls.iter().filter(|(_, call)| grouping_arguments(call).is_none());
        let mut groups = self.groups(plan, keys, own.cloned().collect())?;
        let mut number = Expr::Column(set_name);

        // An empty set has a group even if there are no rows.
        if sets.iter().any(Vec::is_empty) {
            let (all, wanted) = self.repeated(one_row(), sets.len())?;
            let on = wanted.clone().eq(number.clone());
            let exists = number.is_not_null().or(is_among(&wanted, sets, <[_]>::is_empty));
            groups = self.filter(self.join_plan(all, groups, JoinType::Left, on)?, exists)?;
            number = wanted;
        }
        for (name, call) in calls {
            let result = Expr::Column(name.clone());
            let value = match (grouping_arguments(&call), &call) {
                (Some(arguments), _) => grouping.omitted_bits(arguments, sets, &number)?,
                (_, Expr::AggregateFunction(call)) if is_count(call) => {
                    when(result.clone().is_null(), lit(0_i64)).otherwise(result)?
                }
                _ => continue,
            };
            groups = self.with_column(groups, name, value)?;
        }
        Ok(groups)
    }

    /// Repeats each row `count` times. It also returns the number of the copy, from 1.
    fn repeated(&self, plan: Plan, count: usize) -> Result<(Plan, Expr)> {
        let bounds = [1, count as i64].map(|bound| TypedExpr::new(lit(bound), Scalar::Int8));
        let series = resolve::set_returning(&self.cx(), "generate_series", bounds.into())?;
        let (numbers, mut columns) = self.unnest(one_row(), vec![series], false)?;
        let plan = self.join_plan(plan, numbers, JoinType::Inner, lit(true))?;
        Ok((plan, columns.remove(0).value.expr))
    }
}
