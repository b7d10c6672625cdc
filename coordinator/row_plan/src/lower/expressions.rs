//! Expressions over slots. Calls of constants are computed, and subqueries get slots.

use arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use functions::domains::checks_by_routines;
use functions::effects::{has_part, waits};
use functions::routines::has_call;

use super::Lowering;
use crate::expression::folded;
use crate::relation::{Query, Relation, Subquery, Usage};
use crate::slots::{SlotName, column, not_covered};

/// Columns of columns may double an expression at each level.
const COPIED_MAX: usize = 50_000;

impl Lowering<'_> {
    /// An expression over the innermost scope that is not volatile.
    pub(super) fn expr(&mut self, expr: &Expr) -> Result<Expr> {
        self.translated(expr, false)
    }

    pub(super) fn translated(&mut self, expr: &Expr, may_be_volatile: bool) -> Result<Expr> {
        if waits(expr) || has_call(expr) || checks_by_routines(expr) {
            return not_covered("a function that waits or runs statements");
        }
        Ok(expr
            .clone()
            .transform_up(|part| self.part(part, may_be_volatile).map(Transformed::yes))?
            .data)
    }

    /// A part whose operands are translated.
    fn part(&mut self, part: Expr, may_be_volatile: bool) -> Result<Expr> {
        match part {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => self.value_of(&column),
            Expr::Alias(alias) => Ok(*alias.expr),
            Expr::ScalarSubquery(subquery) => {
                let query = self.subquery(&subquery.subquery)?;
                Ok(self.slot_for(query, subquery.subquery.schema().field(0).data_type().clone()))
            }
            Expr::Exists(exists) => {
                let query = self.subquery(&exists.subquery.subquery)?;
                let found = self.exists(query.relation);
                Ok(if exists.negated { !found } else { found })
            }
            Expr::InSubquery(within) => self.in_subquery(within),
            Expr::ScalarFunction(ref call)
                if call.func.signature().volatility == Volatility::Volatile && !may_be_volatile =>
            {
                not_covered("a volatile function")
            }
            Expr::Placeholder(ref placeholder) if placeholder.field.is_none() => {
                not_covered("a parameter without a type")
            }
            // DataFusion would compute the elements once and for all.
            Expr::InList(ref list)
                if list.list.iter().any(|element| element.as_literal().is_none()) =>
            {
                not_covered("a computed list")
            }
            Expr::SetComparison(_) | Expr::GroupingSet(_) | Expr::Unnest(_) => {
                not_covered("this expression")
            }
            other => folded(other, self.props),
        }
    }

    fn value_of(&mut self, name: &Column) -> Result<Expr> {
        let found = self
            .scopes
            .iter()
            .rev()
            .find_map(|scope| scope.values.get(scope.schema.maybe_index_of_column(name)?));
        let Some(value) = found else { return not_covered("a column of no scope") };
        value.apply(|_| {
            self.copied += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if self.copied > COPIED_MAX {
            not_covered("so large an expression")
        } else {
            Ok(value.clone())
        }
    }

    pub(super) fn subquery(&mut self, plan: &LogicalPlan) -> Result<Query> {
        if self.has_effects {
            not_covered("a subquery over volatile values")
        } else {
            self.query(plan)
        }
    }

    /// The slot for the value of a query.
    pub(super) fn slot_for(&mut self, query: Query, ty: DataType) -> Expr {
        let needs = Usage::of_query(&self.symbols, &query).needs();
        let slot = self.symbols.slots.add(ty, SlotName::Subquery);
        self.symbols.subqueries.insert(slot, Subquery { query, needs });
        column(slot)
    }

    /// The slot for whether there is a row.
    pub(super) fn exists(&mut self, relation: Relation) -> Expr {
        self.slot_for(Query { relation: relation.first(1), outputs: Vec::new() }, DataType::Boolean)
    }

    /// The binder leaves IN a subquery only where NULL counts as FALSE.
    fn in_subquery(
        &mut self,
        InSubquery { expr: value, subquery, negated }: InSubquery,
    ) -> Result<Expr> {
        let Query { relation, outputs } = self.subquery(&subquery.subquery)?;
        let ([element], false) = (outputs.as_slice(), has_part(&value, Expr::is_volatile_node))
        else {
            return not_covered("this IN");
        };
        let mut any = |condition: Option<Expr>| -> Result<Expr> {
            let mut block = relation.clone().into_block();
            condition.into_iter().try_for_each(|condition| self.restrict(&mut block, condition))?;
            Ok(self.exists(Relation::Join(block)))
        };
        let found = any(Some(element.clone().eq(Expr::clone(&value))))?;
        if !negated {
            return Ok(found);
        }
        Ok((!found)
            .and(!any(Some(element.clone().is_null()))?)
            .and(value.is_not_null().or(!any(None)?)))
    }
}
