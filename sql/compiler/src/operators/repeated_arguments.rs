//! Volatile arguments that an aggregate needs twice: as a value, and in a sort key.
//!
//! Resolving a call copies such an argument, and the copies look like two calls that are written
//! alike. So each volatile argument is marked with an alias before. When the call is put on a plan,
//! a mark that it has more than once becomes a column.

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, when};
use functions::effects::has_part;
use functions::resolve::AggregateCall;
use functions::rewrite::Rewrite;

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::error::Result;

/// The beginning of a mark's name. Its number within the call follows.
const MARK: &str = "\u{1}argument";

impl Compiler<'_> {
    /// Marks the volatile arguments and sort keys of a call. As in PostgreSQL, a key that is
    /// written like an argument is that argument.
    pub(crate) fn mark_arguments(&self, call: &mut AggregateCall) -> Result<()> {
        let marked = |value: Expr, number: usize| value.alias(format!("{MARK}{number}"));
        let mut values = Vec::new();
        let is_direct = call.within_group;
        for arg in call.args.iter_mut().filter(|arg| !is_direct && self.is_volatile(&arg.expr)) {
            values.push(arg.expr.clone());
            arg.expr = marked(std::mem::take(&mut arg.expr), values.len() - 1);
        }
        for key in call.order_by.iter_mut().filter(|key| self.is_volatile(&key.expr.expr)) {
            let value = key.value().expr;
            let number = values.iter().position(|known| *known == value).unwrap_or(values.len());
            replace(&mut key.expr.expr, &value, &marked(value.clone(), number))?;
            values.push(value);
        }
        Ok(())
    }

    /// Removes the marks of some calls, and gives the plan a column for each repeated one.
    pub(super) fn with_repeated_arguments(
        &self,
        mut plan: Plan,
        calls: &mut [(Column, Expr)],
    ) -> Result<Plan> {
        for (_, call) in calls {
            let mut marks = marks_in(call);
            while let Some((mark, mut value)) = marks.pop() {
                let others = marks.len();
                marks.retain(|(other, _)| *other != mark);
                if marks.len() < others {
                    // An argument is computed only for the rows that FILTER keeps.
                    if let Some(filter) = filter_of(call) {
                        plan = self.as_column(plan, filter)?;
                        value = when(filter.clone(), value).end()?;
                    }
                    plan = self.as_column(plan, &mut value)?;
                }
                replace(call, &mark, &value)?;
            }
        }
        Ok(plan)
    }

    /// Makes a value a column of a plan, and leaves that column in its place.
    pub(crate) fn as_column(&self, plan: Plan, value: &mut Expr) -> Result<Plan> {
        let name = self.new_name("");
        self.with_column(plan, name.clone(), std::mem::replace(value, Expr::Column(name)))
    }
}

/// Puts `new` in place of each outermost part that equals `old`.
pub(crate) fn replace(whole: &mut Expr, old: &Expr, new: &Expr) -> Result<()> {
    let step = |part: Expr| {
        Ok(match part == *old {
            true => Transformed::new(new.clone(), true, TreeNodeRecursion::Jump),
            false => Transformed::no(part),
        })
    };
    *whole = std::mem::take(whole).rewrite_down(step)?.data;
    Ok(())
}

/// Each mark in a call with its value, the last one first.
fn marks_in(call: &Expr) -> Vec<(Expr, Expr)> {
    let mut marks = Vec::new();
    has_part(call, |part| {
        if let Expr::Alias(alias) = part
            && alias.name.starts_with(MARK)
        {
            marks.push((part.clone(), Expr::clone(&alias.expr)));
        }
        false
    });
    marks.reverse();
    marks
}

fn filter_of(call: &mut Expr) -> Option<&mut Expr> {
    match call {
        Expr::AggregateFunction(call) => call.params.filter.as_deref_mut(),
        Expr::WindowFunction(call) => call.params.filter.as_deref_mut(),
        _ => None,
    }
}
