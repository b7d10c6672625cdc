//! LIMIT, OFFSET and FETCH FIRST.

use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::{Expr, SortExpr, lit, when};
use functions::resolve::{self, SortKey};
use functions::typed_expr::TypedExpr;
use logical::relation::Relation as Rows;
use tree::{Expr as Tree, Query};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::plan::{Plan, one_row};
use crate::context::relation::Relation;
use crate::error::{CompileError, Result};

impl Compiler<'_> {
    /// LIMIT, OFFSET, FETCH FIRST.
    pub(crate) fn limit(
        &self,
        relation: Relation,
        query: &Query,
        env: &Environment<'_>,
    ) -> Result<Relation> {
        let [skip, fetch] = self.row_counts(query, env)?;
        if fetch.is_none() && skip.is_none() {
            return Ok(relation);
        }
        if fetch.is_none() && skip == Some(lit(0_i64)) {
            return Ok(Relation { plan: self.fenced(relation.plan), ..relation });
        }
        let with_ties = query.with_ties;
        let is_computed = |count: &Option<Expr>| {
            count.as_ref().is_some_and(|e| crate::context::needs_plan(e) || e.contains_outer())
        };
        if with_ties || is_computed(&fetch) || is_computed(&skip) {
            return self.limit_by_number(relation, fetch, skip, with_ties);
        }
        let input = Box::new(relation.plan.relation);
        let plan = Plan { relation: Rows::Limit { input, skip, fetch }, ..relation.plan };
        Ok(Relation { plan, columns: relation.columns })
    }

    /// OFFSET and LIMIT of a query, as bigints.
    pub(crate) fn row_counts(
        &self,
        query: &Query,
        env: &Environment<'_>,
    ) -> Result<[Option<Expr>; 2]> {
        let [offset, limit] = counts(query);
        if query.with_ties && limit.is_none() {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(CompileError::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
        }
        let bound = |count: Option<&Tree>, clause| {
            count.map(|tree| self.row_count(tree, env, clause)).transpose()
        };
        Ok([bound(offset, "OFFSET")?, bound(limit, "LIMIT")?])
    }

    /// A limit that is no plain number of rows: each row's number, or its rank among its equals,
    /// decides.
    pub(crate) fn limit_by_number(
        &self,
        relation: Relation,
        fetch: Option<Expr>,
        skip: Option<Expr>,
        with_ties: bool,
    ) -> Result<Relation> {
        let fetch = fetch.map(|count| resolve::row_count_in_condition(count, "LIMIT"));
        let skip = skip.map(|count| resolve::row_count_in_condition(count, "OFFSET"));
        let (Relation { mut plan, columns }, mut late) = (relation, Vec::new());
        let order = sort_keys(&plan.relation).to_vec();
        // What is computed after the sort is not computed for rows beyond the limit.
        while let Rows::Compute { input, values } = &mut plan.relation
            && !order.is_empty()
        {
            late.push(std::mem::take(values));
            plan.relation = input.take();
        }
        let keys: Vec<SortKey> = order.iter().map(super::row_order::key).collect();
        let names = ["row_number"].into_iter().chain(with_ties.then_some("rank"));
        let calls = names.map(|name| Ok(self.ranking(name, Vec::new(), keys.clone())?.expr));
        let (mut plan, results) = self.windows(plan, calls.collect::<Result<_>>()?)?;
        let (number_column, rank_column) =
            (results[0].clone(), results[usize::from(with_ties)].clone());
        // A count may be a subquery with counts of its own: each stands in the plan once, or the
        // plan would double at each level.
        let (mut first, skips) = (lit(0_i64), skip.is_some());
        if let Some(mut skip) = skip {
            if crate::context::needs_plan(&skip) {
                let computed;
                (plan, computed) = self.extend(plan, TypedExpr::new(skip, Scalar::Int8))?;
                skip = computed.expr;
            }
            first = when(skip.clone().is_null(), lit(0_i64)).otherwise(skip)?;
        }
        let in_type = |column: Expr| {
            datafusion::logical_expr::cast(column, arrow::datatypes::DataType::Int64)
        };
        plan = self.filter(plan, in_type(number_column).gt(first.clone()))?;
        if let Some(mut fetch) = fetch {
            if skips && crate::context::needs_plan(&fetch) {
                let computed;
                (plan, computed) = self.extend(plan, TypedExpr::new(fetch, Scalar::Int8))?;
                fetch = computed.expr;
            }
            let last = if skips { last_rank(first, fetch)? } else { first + fetch };
            plan = self.filter(plan, in_type(rank_column).lt_eq(last).is_not_false())?;
        }
        plan = self.sorted(plan, order)?;
        plan.relation = late.into_iter().rfold(plan.relation, Rows::computing);
        self.project(plan, columns)
    }

    fn row_count(&self, tree: &Tree, env: &Environment<'_>, clause: &'static str) -> Result<Expr> {
        let count =
            resolve::row_count(self.expression(tree, &env.inside(clause, false, false))?, clause)?;
        Ok(self.once(count)?.expr)
    }

    /// A value that is computed once, and not for each row, though it is volatile.
    pub(crate) fn once(&self, value: TypedExpr) -> Result<TypedExpr> {
        if !value.expr.is_volatile() {
            return Ok(value);
        }
        let query = self.only_column(one_row(), value.clone())?;
        Ok(TypedExpr { expr: self.scalar(query.plan), ..value })
    }
}

/// How many rows a query skips, and how many it gives; NULL says nothing.
fn counts(query: &Query) -> [Option<&Tree>; 2] {
    [&query.offset, &query.limit].map(|count| count.as_deref().filter(|tree| !tree.is_null()))
}

/// The highest rank that a limit returns. A skipped row brings no ties, and the sum must not wrap.
fn last_rank(skip: Expr, fetch: Expr) -> Result<Expr> {
    Ok(when(fetch.clone().eq(lit(0_i64)), lit(0_i64))
        .when(fetch.clone().gt(lit(i64::MAX) - skip.clone()), lit(i64::MAX))
        .otherwise(skip + fetch)?)
}

/// The keys of the sort that a relation ends with.
fn sort_keys(rows: &Rows) -> &[SortExpr] {
    match rows {
        Rows::Sort { keys, .. } => keys,
        Rows::Compute { input, .. } | Rows::Limit { input, .. } => sort_keys(input),
        _ => &[],
    }
}
