//! Queries. This file compiles WITH, set operations, and the ORDER BY around them.
//!
//! | module | subject |
//! | --- | --- |
//! | `select`, `grouping`, `ordering`, `limit` | one SELECT, clause by clause |
//! | `from_clause`, `joins`, `table_sample` | FROM items |
//! | `set_returning`, `series`, `inlined_sets`, `json_table` | set-returning functions, in FROM and in the select list |
//! | `values` | VALUES lists |
//! | `distinct` | row equality for DISTINCT and set operations |
//! | `recursion`, `search_cycle`, `materialized_ctes` | recursive WITH queries; their SEARCH and CYCLE clauses; how often a WITH query runs |
//! | `inherited_order`, `keyed_rows`, `row_order` | pass the order of a FROM item on to the result, and to aggregates |
//! | `tids` | which columns hold the `ctid` of rows |
//! | `row_locks`, `after_locks`, `locked_view`, `locked_view_order`, `cursor` | FOR UPDATE; DECLARE CURSOR and WHERE CURRENT OF |

mod after_locks;
pub(crate) mod cursor;
pub(crate) mod distinct;
pub(crate) mod from_clause;
pub(crate) mod grouping;
mod inherited_order;
mod inlined_sets;
pub(crate) mod joins;
mod json_table;
mod keyed_rows;
pub(crate) mod limit;
mod locked_view;
mod locked_view_order;
pub(crate) mod materialized_ctes;
pub(crate) mod ordering;
mod recursion;
pub(crate) mod row_locks;
pub(crate) mod row_order;
mod search_cycle;
pub(crate) mod select;

pub(crate) mod series;
pub(crate) mod set_returning;
pub(crate) mod table_sample;
mod tids;
mod values;

use std::rc::Rc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{Expr, SortExpr, WindowFrame};
use functions::context::CastContext;
use functions::resolve::{self, AggregateCall, SortKey, WindowCall};
use functions::typed_expr::TypedExpr;
use tree::{Body, Kind, Query, SortItem};

use crate::context::Compiler;
use crate::context::ctes::{Cte, CteBody, Ctes};
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation, name_columns};
use crate::context::scope::Scope;
use crate::context::sort_keys::sorted_by;
use crate::error::{CompileError, Result};

/// WITH queries and views are compiled again for each reference, so a short text can stand for a
/// huge plan. This limits the memory of that plan.
const EXPANSIONS_MAX: usize = 20_000;

impl Compiler<'_> {
    /// Compiles a query that stands in `outer`.
    pub(crate) fn query(
        &self,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        if !self.owners.borrow().is_empty() || !self.securing.borrow().is_empty() {
            self.count_expansion()?;
        }
        self.depth.nested(|| match &query.with {
            _ if !query.locks.is_empty() => self.locking_query(query, outer, ctes),
            Some(with) => self.inner_with(with, query, outer, ctes),
            None => self.query_body(query, outer, ctes),
        })
    }

    fn count_expansion(&self) -> Result<()> {
        self.expansions.set(self.expansions.get() + 1);
        if self.expansions.get() > EXPANSIONS_MAX + self.length {
            let message = "the statement is too complex: its views and WITH queries expand to too \
                           many queries";
            return Err(CompileError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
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
            Body::Values(item, rows) => {
                self.order_values(self.values(rows, outer, ctes)?, item, &query.order_by, &env)?
            }
            Body::SetOperations { first, others, .. } => {
                let all = others.iter().try_fold(self.query(first, outer, ctes)?, |left, it| {
                    self.set_operation(
                        it.operator,
                        it.all,
                        left,
                        self.query(&it.right, outer, ctes)?,
                    )
                });
                self.order_output(all?, &query.order_by)?
            }
            _ => {
                return Err(CompileError::unsupported("a data-modifying statement inside a query"));
            }
        };
        self.limit(relation, query, &env)
    }

    /// Casts all columns.
    pub(crate) fn cast_columns(&self, relation: Relation, types: &[SqlType]) -> Result<Relation> {
        let mut outputs = Vec::with_capacity(types.len());
        for (column, ty) in relation.columns.into_iter().zip(types) {
            let same =
                column.value.ty == *ty && ty.scalar != Scalar::Numeric && !ty.scalar.is_row();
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
        let ((plan, value), mut columns) =
            (self.with_number(relation.plan, window)?, relation.columns);
        columns.push(Output { name: "row_number".into(), value, origin: None });
        Ok(Relation { plan, columns })
    }

    /// A plan whose first columns are those of `names`, in order, under new names.
    pub(crate) fn renamed(&self, plan: Plan, names: Vec<Output>) -> Result<Relation> {
        let columns = names.into_iter().zip(plan.names()).map(|(output, name)| Output {
            value: TypedExpr { expr: Expr::Column(name), ..output.value },
            ..output
        });
        self.project(plan, columns.collect())
    }

    /// ORDER BY after a set operation: output columns by name or number.
    fn order_output(&self, relation: Relation, order: &[SortItem]) -> Result<Relation> {
        let mut keys = Vec::new();
        for item in order {
            let Kind::Output(at) = item.value.kind else {
                return Err(Report::internal("a set operation is sorted by no column").into());
            };
            keys.push(self.sort_expr(relation.columns[at].value.clone(), item)?);
        }
        Ok(Relation { plan: self.sorted(relation.plan, keys)?, columns: relation.columns })
    }

    /// The key of one ORDER BY item.
    pub(crate) fn sort_expr(&self, value: TypedExpr, item: &SortItem) -> Result<SortExpr> {
        let (descending, nulls_first) = (item.descending, item.nulls_first);
        let key = resolve::sort_key_expr(&self.cx(), sorted_by(value, item))?;
        Ok(SortExpr { expr: key.expr, asc: !descending, nulls_first })
    }

    /// A reference to a WITH query.
    pub(crate) fn cte_relation(&self, cte: &Rc<Cte<'_>>, seen: &Ctes<'_>) -> Result<Relation> {
        self.count_expansion()?;

        let mut relation = match &cte.body {
            CteBody::Shared { read, levels } => {
                self.depth.read(*levels)?;
                self.project(self.read_again(read.plan.clone()), read.columns.clone())?
            }
            CteBody::Kept { array, columns } => self.kept_relation(array, columns)?,
            CteBody::Part { rows, columns } => self.part_relation(rows, columns)?,
            CteBody::WorkTable { lists, columns } => {
                self.renamed(self.work_table(lists), columns.clone())?
            }
            CteBody::Query => self.cte_query(cte.tree, seen)?,
            CteBody::Fenced => {
                let rows = self.cte_query(cte.tree, seen)?;
                Relation { plan: self.fenced(rows.plan), ..rows }
            }
        };
        name_columns(&mut relation.columns, &cte.tree.item);
        Ok(relation)
    }

    /// The query that a WITH query is defined by.
    fn cte_query(&self, tree: &tree::Cte, seen: &Ctes<'_>) -> Result<Relation> {
        match tree.is_recursive {
            true => self.recursive_cte(tree, seen),
            false => self.query(&tree.query, seen.around, Some(seen)),
        }
    }
}
