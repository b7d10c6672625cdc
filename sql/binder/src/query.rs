//! Queries. This file binds WITH, set operations, and the ORDER BY around them.
//!
//! | module | subject |
//! | --- | --- |
//! | `select`, `select_list`, `grouping`, `ordering`, `limit` | one SELECT, clause by clause |
//! | `from_clause`, `joins`, `table_sample` | FROM items |
//! | `set_returning`, `series`, `inlined_sets`, `json_table` | set-returning functions, in FROM and in the select list |
//! | `values` | VALUES lists |
//! | `distinct` | row equality for DISTINCT and set operations |
//! | `recursion`, `search_cycle`, `materialized_ctes` | checks of recursive WITH queries; their SEARCH and CYCLE clauses; WITH queries that run once |
//! | `inherited_order`, `row_order` | pass the order of a FROM item on to the result, and to aggregates |
//! | `tids` | which columns hold the `ctid` of rows |
//! | `row_locks`, `locked_view_order`, `cursor` | FOR UPDATE; DECLARE CURSOR and WHERE CURRENT OF |

pub(crate) mod cursor;
pub(crate) mod distinct;
pub(crate) mod from_clause;
pub(crate) mod grouping;
mod inherited_order;
mod inlined_sets;
pub(crate) mod joins;
mod json_table;
pub(crate) mod limit;
mod locked_view_order;
pub(crate) mod materialized_ctes;
pub(crate) mod ordering;
pub(crate) mod recursion;
pub(crate) mod row_locks;
pub(crate) mod row_order;
mod search_cycle;
pub(crate) mod select;
pub(crate) mod select_list;
pub(crate) mod series;
pub(crate) mod set_returning;
pub(crate) mod table_sample;
mod tids;
mod values;

use std::rc::Rc;
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, TableScanBuilder,
    WindowFrame,
};
use functions::context::CastContext;
use functions::resolve::{self, AggregateCall, SortKey, WindowCall};
use functions::typed_expr::TypedExpr;
use syntax::ast::{Alias, Body, Expr as Tree, Kind, Query, SetOperator, SortItem, With};

use crate::context::Binder;
use crate::context::ctes::{Cte, CteBody, Ctes, names};
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::context::sort_keys::{direction, sorted_by};
use crate::error::{BindError, Result};
use crate::expr::positions::at_column;

/// WITH queries and views are bound again for each reference, so a short text can stand for a huge
/// plan. This limits the memory of that plan.
const EXPANSIONS_MAX: usize = 20_000;

impl Binder<'_> {
    /// Binds a query that stands in `outer`.
    pub(crate) fn query(
        &self,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        interrupt::check();
        if !self.views.borrow().is_empty() {
            self.count_expansion()?;
        }
        if !query.locks.is_empty() {
            return self.locking_query(query, outer, ctes);
        }
        match &query.with {
            Some(with) => self.inner_with(with, query, outer, ctes),
            None => self.query_body(query, outer, ctes),
        }
    }

    fn count_expansion(&self) -> Result<()> {
        self.expansions.set(self.expansions.get() + 1);
        if self.expansions.get() > EXPANSIONS_MAX + self.length {
            let message = "the statement is too complex: its views and WITH queries expand to too \
                           many queries";
            return Err(BindError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(())
    }

    /// A query but for its WITH clause.
    pub(crate) fn query_body(
        &self,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        if !query.locks.is_empty() {
            // What its WITH clause names stands in `ctes`.
            let alone = Query { with: None, ..query.clone() };
            return self.locking_query(&alone, outer, ctes);
        }
        let no_scope = Scope::default();
        let env = Environment::new(&no_scope, outer, ctes, "LIMIT");
        let relation = match &query.body {
            Body::Select(select) => self.select(select, query, outer, ctes)?,
            Body::Values(rows) => {
                self.order_values(self.values(rows, outer, ctes)?, &query.order_by, &env)?
            }
            Body::SetOperation { .. } => {
                self.order_output(self.set_operations(query, outer, ctes)?, &query.order_by)?
            }
            _ => return Err(BindError::unsupported("a data-modifying statement inside a query")),
        };
        self.limit(relation, query, &env)
    }

    /// A WITH clause inside a statement: it changes no rows.
    pub(crate) fn check_with(&self, with: &With) -> Result<()> {
        self.check_names(with)?;
        match with.queries.iter().find(|cte| cte.query.is_dml()) {
            Some(cte) => {
                let message =
                    "WITH clause containing a data-modifying statement must be at the top level";
                Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .at(cte.alias.name.span))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn check_names(&self, with: &With) -> Result<()> {
        for (at, cte) in with.queries.iter().enumerate() {
            let name = cte.alias.name.name.clone();
            if with.queries[..at].iter().any(|c| c.alias.name.name == name) {
                let error = BindError::new(
                    SqlState::DUPLICATE_ALIAS,
                    format!("WITH query name \"{name}\" specified more than once"),
                );
                return Err(error.at(cte.alias.name.span));
            }
        }
        with.queries.iter().try_for_each(|cte| search_cycle::check(cte, with))?;
        self.check_recursion(with)
    }

    /// The body of a query that is a chain of set operations, without recursion to its left.
    fn set_operations(
        &self,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        let (mut first, mut others) = (query, Vec::new());
        while let Body::SetOperation { operator, all, left, right } = &first.body
            && (others.is_empty() || first.is_bare())
        {
            others.push((*operator, *all, right));
            first = left;
        }
        let operand = |query: &Query| {
            self.keeps_open.set(true);
            let relation = self.query(query, outer, ctes);
            self.keeps_open.set(false);
            relation
        };
        others.into_iter().try_rfold(operand(first)?, |left, (operator, all, right)| {
            self.set_operation(operator, all, left, operand(right)?, right)
        })
    }

    /// Casts all columns.
    pub(crate) fn cast_columns(&self, relation: Relation, types: &[SqlType]) -> Result<Relation> {
        let mut outputs = Vec::with_capacity(types.len());
        for (column, ty) in relation.columns.into_iter().zip(types) {
            let same = column.value.ty == *ty && ty.scalar != Scalar::Numeric;
            let value = if same {
                column.value
            } else {
                resolve::cast(&self.cx(), column.value, *ty, CastContext::Implicit)?
            };
            outputs.push(Output { value: TypedExpr { ty: *ty, ..value }, origin: None, ..column });
        }
        self.project(relation.plan, outputs)
    }

    /// `row_number() OVER (PARTITION BY … ORDER BY …)`.
    pub(crate) fn row_number(
        &self,
        partition_by: Vec<Expr>,
        order_by: Vec<SortKey>,
    ) -> Result<TypedExpr> {
        self.ranking("row_number", partition_by, order_by)
    }

    pub(crate) fn ranking(
        &self,
        name: &str,
        partition_by: Vec<Expr>,
        order_by: Vec<SortKey>,
    ) -> Result<TypedExpr> {
        let function = AggregateCall::plain(name, Vec::new());
        let frame = WindowFrame::new((!order_by.is_empty()).then_some(false));
        Ok(resolve::window(
            &self.cx(),
            WindowCall { function, partition_by, order_by, frame, sought: None, exclusion: None },
        )?)
    }

    /// The relation with the window function's result as one more column.
    pub(crate) fn with_window(&self, relation: Relation, window: TypedExpr) -> Result<Relation> {
        let column = crate::context::relation::result_column(&window.expr);
        let ty = window.ty;
        let plan = select::window_plan(relation.plan, vec![window.expr])?;
        let mut outputs = relation.columns;
        let expr = Expr::Column(column);
        outputs.push(Output {
            name: "row_number".into(),
            value: TypedExpr::new(expr, ty),
            origin: None,
        });
        self.project(plan, outputs)
    }

    /// A plan whose first columns are those of `names`, in order, under new names.
    pub(crate) fn renamed(&self, plan: LogicalPlan, names: Vec<Output>) -> Result<Relation> {
        let schema = Arc::clone(plan.schema());
        let columns = names.into_iter().enumerate().map(|(at, output)| {
            let expr = Expr::Column(datafusion::common::Column::from(schema.qualified_field(at)));
            Output { value: TypedExpr { expr, ..output.value }, ..output }
        });
        self.project(plan, columns.collect())
    }

    /// ORDER BY after a set operation: output columns by name or number.
    fn order_output(&self, relation: Relation, order: &[SortItem]) -> Result<Relation> {
        let mut keys = Vec::new();
        for item in order {
            let Some(at) = self.output_meant(&item.value, "ORDER BY", &relation.columns)? else {
                return Err(invalid_set_order(&item.value).at(item.value.span));
            };
            keys.push(self.sort_expr(relation.columns[at].value.clone(), item)?);
        }
        Ok(Relation { plan: sorted(relation.plan, keys), columns: relation.columns })
    }

    /// The key of one ORDER BY item.
    pub(crate) fn sort_expr(&self, value: TypedExpr, item: &SortItem) -> Result<SortExpr> {
        let (descending, nulls_first) = direction(item)?;
        let key = resolve::sort_key_expr(&self.cx(), sorted_by(value, item))?;
        Ok(SortExpr { expr: key.expr, asc: !descending, nulls_first })
    }

    /// A reference to a WITH query.
    pub(crate) fn cte_relation(&self, cte: &Rc<Cte<'_>>, seen: &Ctes<'_>) -> Result<Relation> {
        self.count_expansion()?;
        let around = seen.around;
        let mut relation = match &cte.body {
            CteBody::Kept(array) => self.kept_relation(array)?,
            CteBody::Part { rows, columns } => self.part_relation(rows, columns)?,
            CteBody::Silent => {
                let message =
                    format!("WITH query \"{}\" does not have a RETURNING clause", cte.name);
                return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            CteBody::WorkTable { table, schema, columns } => {
                let source =
                    provider_as_source(Arc::new(CteWorkTable::new(table, Arc::clone(schema))));
                let scan =
                    LogicalPlan::TableScan(TableScanBuilder::new(table.as_str(), source).build()?);
                self.renamed(scan, columns.clone())?
            }
            CteBody::Query { tree, recursive } => match &tree.query.body {
                Body::SetOperation { left, operator: SetOperator::Union, all, right }
                    if *recursive && names(right, &cte.name) =>
                {
                    let own =
                        tree.query.with.as_ref().map(|it| Ctes::of_clause(it, Some(seen), around));
                    let seen = own.as_ref().unwrap_or(seen);
                    if tree.search.is_none() && tree.cycle.is_none() {
                        return self.recursive_cte(
                            (cte.alias, 0),
                            seen,
                            around,
                            (left, right),
                            *all,
                        );
                    }
                    let mut start = self.on_trial(|| self.query(left, around, Some(seen)))?.columns;
                    from_clause::rename_columns(&mut start, cte.alias)?;
                    let columns = start.into_iter().map(|column| column.name).collect();
                    let (alias, left, right) = search_cycle::expanded(tree, columns, left, right)?;
                    let columns = (&alias, tree.added_columns());
                    return self.recursive_cte(columns, seen, around, (&left, &right), *all);
                }
                _ => self.query(&tree.query, around, Some(seen))?,
            },
        };
        from_clause::rename_columns(&mut relation.columns, cte.alias)?;
        Ok(relation)
    }

    /// The optimiser may make an expression of one that is never NULL of which it does not know
    /// that, and the two parts of a recursive query must agree with what was known at first: what
    /// may be NULL may be either.
    fn with_nulls(&self, relation: Relation) -> Result<Relation> {
        let schema = Arc::clone(relation.plan.schema());
        let outputs = relation.columns.into_iter().map(|column| {
            match column.value.expr.nullable(schema.as_ref()) {
                Ok(true) | Err(_) => column,
                Ok(false) => Output { value: resolve::possibly_null(column.value), ..column },
            }
        });
        let outputs = outputs.collect();
        self.project(relation.plan, outputs)
    }

    fn recursive_cte(
        &self,
        (alias, hidden): (&Alias, usize),
        seen: &Ctes<'_>,
        around: Option<&Environment<'_>>,
        (left, right): (&Query, &Query),
        all: bool,
    ) -> Result<Relation> {
        let (cx, name) = (self.cx(), &alias.name.name);
        let mut start = self.query(left, around, Some(seen))?;
        let settled = start.columns.iter().map(|c| {
            Ok(Output { value: resolve::settle_unknown(&cx, c.value.clone())?, ..c.clone() })
        });
        let settled = settled.collect::<Result<Vec<_>>>()?;
        // Numbers in the form that the type itself says: the step may compute them in another one.
        let types: Vec<SqlType> = settled.iter().map(|c| c.value.ty).collect();
        start = self.cast_columns(Relation { plan: start.plan, columns: settled }, &types)?;
        from_clause::rename_columns(&mut start.columns, alias)?;
        let table = self.unique("work");
        // The working table's columns go by their position.
        let fields: Vec<_> = start
            .plan
            .schema()
            .fields()
            .iter()
            .map(|f| f.as_ref().clone().with_nullable(true))
            .collect();
        let schema = Arc::new(arrow::datatypes::Schema::new(fields));
        let body =
            CteBody::WorkTable { table: table.clone(), schema, columns: start.columns.clone() };
        let inside = seen.with(Cte { name: name.clone(), alias, body, hidden });
        self.keeps_open.set(true);
        let step = self.query(right, around, Some(&inside))?;
        self.keeps_open.set(false);
        let step = self.with_open_literals(step);
        if step.columns.len() != start.columns.len() {
            let error = BindError::new(
                SqlState::SYNTAX_ERROR,
                "each UNION query must have the same number of columns",
            );
            return Err(at_column(right, 0, error));
        }
        for (at, (first, next)) in start.columns.iter().zip(&step.columns).enumerate() {
            let common =
                resolve::common_type(&cx, &[first.value.clone(), next.value.clone()], "UNION");
            let common = common.map_err(|error| at_column(right, at, error.into()))?;
            refuse_other_collation(name, at, &first.value, &next.value)
                .map_err(|error| at_column(left, at, error))?;
            let (ty, next) = (first.value.ty, next.value.ty);
            let (common, is_limited) = (common.without_typmod(), ty != ty.without_typmod());
            if common != ty.without_typmod() || is_limited && next != ty {
                let message = format!(
                    "recursive query \"{}\" column {} has type {} in non-recursive term but type \
                     {} overall",
                    name,
                    at + 1,
                    ty,
                    common
                );
                let report = Report::new(SqlState::DATATYPE_MISMATCH, message);
                let report = report
                    .with_hint("Cast the output of the non-recursive term to the correct type.");
                return Err(at_column(left, at, report.into()));
            }
        }
        let step = self.with_nulls(self.cast_columns(step, &types)?)?;
        let columns = start.columns.clone();
        let term = |mut term: Relation| {
            term.columns
                .iter_mut()
                .zip(&columns)
                .for_each(|(column, first)| column.value.collation = first.value.collation);
            if all { Ok(term.plan) } else { self.with_keys(term, false).map(|(plan, _)| plan) }
        };
        let plan = LogicalPlanBuilder::from(term(start)?)
            .to_recursive_query(table, term(step)?, !all)?
            .build()?;
        self.renamed(plan, columns)
    }
}

/// A column of a recursive query has the collation that its first term gives it.
fn refuse_other_collation(
    query: &str,
    at: usize,
    first: &TypedExpr,
    next: &TypedExpr,
) -> Result<()> {
    let (None, Some(overall)) = (first.collation.collation(), next.collation.collation()) else {
        return Ok(());
    };
    let (position, overall) = (at + 1, &overall.definition().name);
    let message = format!(
        "recursive query \"{query}\" column {position} has collation \"default\" in non-recursive \
         term but collation \"{overall}\" overall"
    );
    let hint = "Use the COLLATE clause to set the collation of the non-recursive term.";
    Err(Report::new(SqlState::COLLATION_MISMATCH, message).with_hint(hint).into())
}

/// A sort on a plan, unless there is nothing to sort by.
pub(crate) fn sorted(plan: LogicalPlan, keys: Vec<SortExpr>) -> LogicalPlan {
    if keys.is_empty() {
        plan
    } else {
        LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(plan), fetch: None })
    }
}

/// The error for an item that names no output column of a set operation.
fn invalid_set_order(tree: &Tree) -> BindError {
    match if let Kind::Column(name) = &tree.kind { name.0.as_slice() } else { &[] } {
        [column] => {
            let message = format!("column \"{}\" does not exist", column.name);
            return BindError::new(SqlState::UNDEFINED_COLUMN, message);
        }
        [table, _] => return crate::context::scope::missing_from(&table.name),
        _ => {}
    }
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid UNION/INTERSECT/EXCEPT ORDER BY clause")
        .with_detail("Only result column names can be used, not expressions or functions.")
        .with_hint(
            "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
        )
        .into()
}
