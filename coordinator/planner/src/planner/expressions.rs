//! Expressions as steps. Subqueries and the calls that must be awaited become steps of their own,
//! which leave their values in slots.
//!
//! Such a step runs only for the rows that reach it: in `CASE WHEN a THEN f(x) END`, `a` is
//! computed first, and guards the call.

use std::sync::Arc;

use batch::optimizer::simplify::computed;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, ExprSchemable, Operator, binary_expr, when,
};
use functions::effects::{has_part, is_required_row, needs_guard};
use functions::evaluation::call_order::RowCalls;
use functions::rewrite::Rewrite;
use logical::slots::{Slot, SlotName, column, slot_of};

use super::{PipelineBuilder, Planner};
use crate::access::paths::Requirements;
use crate::cost;
use crate::expression::{Expression, held_value, is_awaited, is_foldable, may_widen};
use crate::steps::{Branch, FunctionCall, Step, Subquery};

/// The condition under which a part of an expression is reached; `None`: always.
type Guard<'e> = Option<&'e Expr>;

fn narrowed(guard: Guard<'_>, condition: Expr) -> Expr {
    guard.into_iter().cloned().fold(condition, Expr::and)
}

impl Planner<'_> {
    pub(super) fn new_slot(&mut self, value: &Expr) -> Result<Slot> {
        let ty = value.get_type(self.slots.as_ref())?;
        Ok(self.slots.to_mut().add(ty, SlotName::Value(Box::new(value.clone()))))
    }

    fn needs_steps(&self, line: &PipelineBuilder, expr: &Expr) -> bool {
        let is_open =
            |slot| self.symbols.subqueries.contains_key(&slot) && !line.available.contains(&slot);
        has_part(expr, |part| is_awaited(part) || slot_of(part).is_some_and(is_open))
    }

    fn compile(&self, expr: &Expr) -> Result<Expression> {
        self.check_constants(expr)?;
        Expression::value(expr, &self.slots, self.estimator.props)
    }

    /// PostgreSQL reports the error of a constant whether there are rows or not. It checks a domain
    /// only for a row.
    fn check_constants(&self, expr: &Expr) -> Result<()> {
        let check = |part: &Expr| {
            let checks_domain =
                matches!(part, Expr::ScalarFunction(it) if it.name() == "in_domain");
            if is_foldable(part) && !checks_domain {
                computed(part, self.estimator.props)?;
            }
            Ok(TreeNodeRecursion::Continue)
        };
        if self.symbols.checks_constants { expr.apply(check).map(drop) } else { Ok(()) }
    }

    pub(super) fn value(&mut self, line: &mut PipelineBuilder, expr: &Expr) -> Result<Expression> {
        if !self.needs_steps(line, expr) {
            return self.compile(expr);
        }
        let staged = self.staged(line, expr.clone(), None)?;
        Ok(Expression { source: expr.clone(), ..self.compile(&staged)? })
    }

    pub(super) fn condition(
        &mut self,
        line: &mut PipelineBuilder,
        expr: &Expr,
    ) -> Result<Expression> {
        self.check_constants(expr)?;
        if !self.needs_steps(line, expr) {
            return Expression::condition(expr, &self.slots, self.estimator.props);
        }
        let staged = self.staged(line, expr.clone(), None)?;
        Ok(Expression {
            source: expr.clone(),
            ..Expression::condition(&staged, &self.slots, self.estimator.props)?
        })
    }

    /// Values of any size are computed in a step, which takes as few rows at a time as they need.
    pub(super) fn values(
        &mut self,
        line: &mut PipelineBuilder,
        exprs: &[Expr],
    ) -> Result<Vec<Expression>> {
        let (mut values, mut wide) = (Vec::with_capacity(exprs.len()), Vec::new());
        for expr in exprs {
            let mut value = self.value(line, expr)?;
            if !line.is_single && value.may_widen() {
                let slot = self.new_slot(expr)?;
                wide.push((slot, std::mem::replace(&mut value, self.compile(&column(slot))?)));
            }
            values.push(value);
        }
        self.push_compute(line, wide);
        Ok(values)
    }

    /// The cells of VALUES. If any needs steps, so do the volatile ones, to keep their order.
    pub(super) fn cells(
        &mut self,
        line: &mut PipelineBuilder,
        rows: &[Vec<Expr>],
    ) -> Result<Vec<Vec<Expression>>> {
        let has_steps = rows.iter().flatten().any(|cell| self.needs_steps(line, cell));
        let mut cell = |cell: &Expr| match has_steps {
            true => self.staged(line, cell.clone(), None).and_then(|staged| self.compile(&staged)),
            false => self.compile(cell),
        };
        rows.iter().map(|row| row.iter().map(&mut cell).collect()).collect()
    }

    /// Computes values into their slots, in their order.
    pub(super) fn compute(
        &mut self,
        line: &mut PipelineBuilder,
        values: &[(Slot, Expr)],
    ) -> Result<()> {
        let mut together = Vec::with_capacity(values.len());
        for (slot, expr) in values {
            if self.needs_steps(line, expr) {
                self.push_compute(line, std::mem::take(&mut together));
            }
            together.push((*slot, self.value(line, expr)?));
        }
        self.push_compute(line, together);
        Ok(())
    }

    fn push_compute(&mut self, line: &mut PipelineBuilder, values: Vec<(Slot, Expression)>) {
        if !values.is_empty() {
            line.available.extend(values.iter().map(|(slot, _)| slot));
            self.push(line, Step::Compute(values));
        }
    }

    /// A slot that has the value of an expression.
    pub(super) fn slot(&mut self, line: &mut PipelineBuilder, expr: &Expr) -> Result<Slot> {
        let value = self.value(line, expr)?;
        if let crate::expression::Kind::Slot(slot) = value.kind {
            return Ok(slot);
        }
        let slot = self.new_slot(expr)?;
        self.push_compute(line, vec![(slot, value)]);
        Ok(slot)
    }

    /// An argument of an aggregate, which is computed only where the FILTER holds.
    pub(super) fn argument(
        &mut self,
        line: &mut PipelineBuilder,
        arg: &Expr,
        filter: Guard<'_>,
    ) -> Result<Expression> {
        if !may_widen(arg) && !self.needs_steps(line, arg) {
            return self.compile(arg);
        }
        let stored = self.stored(line, arg.clone(), filter)?;
        self.compile(&stored)
    }

    pub(super) fn filter(
        &mut self,
        line: &mut PipelineBuilder,
        condition: &Expr,
        share: f64,
    ) -> Result<()> {
        let step = Step::Filter(self.condition(line, condition)?);
        if needs_guard(condition) {
            line.charge_rows(cost::FUNCTION);
        }
        line.estimate.rows *= share;
        self.push(line, step);
        Ok(())
    }

    /// Lets rows reach some expressions one by one, if their effects would otherwise come in
    /// another order than PostgreSQL's, or for rows beyond a limit.
    pub(super) fn pace<'e>(
        &mut self,
        line: &mut PipelineBuilder,
        exprs: impl IntoIterator<Item = &'e Expr>,
        wanted: Requirements<'_>,
    ) {
        let has_state = |part: &Expr| {
            self.symbols.is_volatile_part(part)
                && !is_required_row(part)
                && (slot_of(part).is_some() || RowCalls::of([part, part]).interleave())
        };
        if !line.is_single
            && (self.symbols.interleaves || wanted.rows.is_some())
            && exprs.into_iter().any(|expr| has_part(expr, has_state))
        {
            line.charge_rows(cost::GROUP);
            line.stops_early = true;
            self.push(line, Step::OneByOne);
        }
    }

    /// What is left of an expression once its steps are in the pipeline. That is not volatile.
    fn staged(&mut self, line: &mut PipelineBuilder, expr: Expr, guard: Guard<'_>) -> Result<Expr> {
        if !self.needs_steps(line, &expr) {
            return if expr.is_volatile() { self.store(line, expr, guard) } else { Ok(expr) };
        }
        match expr {
            _ if let Some(slot) = slot_of(&expr) => self.subquery(line, slot, guard).map(column),
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let left = self.stored(line, *left, guard)?;
                let is_open = if op == Operator::And {
                    left.clone().is_not_false()
                } else {
                    left.clone().is_not_true()
                };
                Ok(binary_expr(
                    left,
                    op,
                    self.staged(line, *right, Some(&narrowed(guard, is_open)))?,
                ))
            }
            Expr::Case(case) => self.staged_case(line, case, guard),
            Expr::ScalarFunction(ref call) if is_awaited(&expr) => {
                self.awaited(line, (&expr, call), guard).map(column)
            }
            other => {
                let rest = other
                    .rewrite_children(|part| self.staged(line, part, guard).map(Transformed::yes))?
                    .data;
                if rest.is_volatile_node() { self.store(line, rest, guard) } else { Ok(rest) }
            }
        }
    }

    fn staged_case(
        &mut self,
        line: &mut PipelineBuilder,
        case: Case,
        guard: Guard<'_>,
    ) -> Result<Expr> {
        let operand = case.expr.map(|operand| self.stored(line, *operand, guard)).transpose()?;
        let (mut open, mut branches) = (guard.cloned(), Vec::new());
        for (condition, result) in case.when_then_expr {
            let (condition, result) = match held_value(&condition) {
                Some(value) => {
                    let value = self.stored(line, value.clone(), open.as_ref())?;
                    (value.clone().is_not_null(), value)
                }
                None => (operand.iter().cloned().fold(*condition, Expr::eq), *result),
            };
            let holds = self.stored(line, condition, open.as_ref())?;
            let result =
                self.staged(line, result, Some(&narrowed(open.as_ref(), holds.clone())))?;
            branches.push((Box::new(holds.clone()), Box::new(result)));
            open = Some(self.store(line, narrowed(open.as_ref(), holds.is_not_true()), None)?);
        }
        let otherwise =
            case.else_expr.map(|result| self.staged(line, *result, open.as_ref()).map(Box::new));
        Ok(Expr::Case(Case::new(None, branches, otherwise.transpose()?)))
    }

    /// A slot or a constant with the value of an expression, in the rows that reach it.
    fn stored(&mut self, line: &mut PipelineBuilder, expr: Expr, guard: Guard<'_>) -> Result<Expr> {
        match self.staged(line, expr, guard)? {
            plain @ (Expr::Column(_) | Expr::Literal(..)) => Ok(plain),
            rest => self.store(line, rest, guard),
        }
    }

    fn store(&mut self, line: &mut PipelineBuilder, expr: Expr, guard: Guard<'_>) -> Result<Expr> {
        let slot = self.new_slot(&expr)?;
        let value = self.compile(&match guard {
            Some(guard) => when(guard.clone(), expr).end()?,
            None => expr,
        })?;
        self.push_compute(line, vec![(slot, value)]);
        Ok(column(slot))
    }

    fn awaited(
        &mut self,
        line: &mut PipelineBuilder,
        (expr, call): (&Expr, &ScalarFunction),
        guard: Guard<'_>,
    ) -> Result<Slot> {
        let mut args = Vec::with_capacity(call.args.len());
        for arg in &call.args {
            let staged = self.staged(line, arg.clone(), guard)?;
            args.push(self.compile(&staged)?);
        }
        let (slot, is_volatile) = (self.new_slot(expr)?, self.symbols.is_volatile_part(expr));
        let guard = guard.map(|guard| self.compile(guard)).transpose()?;
        line.charge_rows(cost::ROUTINE);
        line.available.insert(slot);
        self.push(
            line,
            Step::Call(Box::new(FunctionCall {
                slot,
                call: expr.clone(),
                args,
                guard,
                is_volatile,
            })),
        );
        Ok(slot)
    }

    fn subquery(
        &mut self,
        line: &mut PipelineBuilder,
        name: Slot,
        guard: Guard<'_>,
    ) -> Result<Slot> {
        let subquery = &self.symbols.subqueries[&name];
        let planned = |this: &mut Self, mut body: PipelineBuilder| {
            this.relation(&subquery.query.relation, &mut body, Requirements::default())?;
            let outputs =
                subquery.query.outputs.iter().take(1).map(|value| this.value(&mut body, value));
            let outputs = outputs.collect::<Result<_>>()?;
            Ok((Branch { body: body.stages, outputs }, body.estimate))
        };
        let query = if subquery.needs.is_empty() && !subquery.is_volatile() {
            let (query, estimate) =
                self.planned_once(name, |this| planned(this, PipelineBuilder::alone()))?;
            line.estimate.add_once(estimate);
            query
        } else {
            let (query, estimate) = planned(self, line.within())?;
            line.estimate.add_for_each_row(estimate);
            Arc::new(query)
        };
        // Under a guard, not all rows get its value.
        let slot = if guard.is_some() { self.new_slot(&column(name))? } else { name };
        let step = Subquery {
            slot,
            name,
            query,
            guard: guard.map(|guard| self.compile(guard)).transpose()?,
            uses: Vec::new(),
            is_volatile: subquery.is_volatile(),
        };
        line.available.insert(slot);
        self.push(line, Step::Subquery(Box::new(step)));
        Ok(slot)
    }
}
