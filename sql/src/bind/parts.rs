//! WITH before a statement.
//!
//! A WITH query is bound anew wherever it is named, and becomes a part of the plan there. Two kinds are carried out by themselves instead, once and to
//! the end, and their rows are given to the plans that name them: a change of rows, and a query that answers something else each time it runs.
//!
//! A WITH further inside may run once for each row of a query around it. There the rows of such a query are kept in an array, beside which the rest runs.

use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{JoinType, LogicalPlan, TableScanBuilder, lit};
use functions::effects::is_volatile_plan;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{Cte as CteTree, Query, SetExpr, Statement, With};

use super::Binder;
use super::ctes::{Cte, CteBody, Ctes};
use super::environment::Environment;
use super::from_clause::scope_columns;
use super::joins::join_plan;
use super::outer_references::{as_subquery, outer_reference};
use super::recursion::in_order_of_need;
use super::relation::one_row;
use super::relation::{Output, Relation};
use super::scope::folded;
use crate::bound::{BoundPart, BoundParts, BoundQuery, BoundStatement};
use crate::error::{BindError, Result};
use crate::given_rows::GivenRows;

impl Binder<'_> {
    /// A query as a statement; its body may be a change.
    pub(crate) fn query_statement(&self, query: &Query) -> Result<BoundStatement> {
        let own;
        let ctes = match &query.with {
            Some(with) => {
                own = self.statement_ctes(with, query)?;
                Some(&own)
            }
            None => None,
        };
        let main = match query.body.as_ref() {
            SetExpr::Insert(tree) | SetExpr::Update(tree) | SetExpr::Delete(tree) | SetExpr::Merge(tree) => self.change(tree, ctes)?,
            _ => {
                let simple = self.simple_select(query)?.map(Box::new);
                let relation = self.query_body(query, None, ctes)?;
                let columns = relation.output_columns();
                BoundStatement::Query { query: BoundQuery { plan: relation.plan, columns }, simple }
            }
        };
        let parts = self.parts.take();
        Ok(if parts.is_empty() { main } else { BoundStatement::Parts(Box::new(BoundParts { parts, main: Box::new(main) })) })
    }

    /// A query with a WITH clause inside of a statement.
    pub(super) fn inner_with(
        &self,
        with: &With,
        query: &Query,
        outer: Option<&Environment<'_>>,
        seen: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        self.check_with(with)?;
        let mut ctes = Ctes::of_clause(with, seen, outer);
        let mut arrays = Vec::new();
        for cte in std::mem::take(&mut ctes.queries) {
            let shared = (names_of(query, &cte.name) > 1).then(|| self.cte_relation(&cte, &ctes)).transpose()?;
            let Some(relation) = shared.filter(|shared| is_volatile_plan(&shared.plan) || reads_working_table(&shared.plan)) else {
                ctes.queries.push(cte);
                continue;
            };
            let only = |plan, value| self.project(plan, vec![Output { name: String::new(), value, origin: None }]);
            let Relation { plan, columns } = self.settled(relation)?;
            let row = resolve::row_value(columns.into_iter().map(|column| (column.name, column.value)).collect(), None, false);
            let array = only(one_row(), self.array_of_rows(only(plan, row)?)?)?;
            let column = scope_columns(&array)?.swap_remove(0);
            let body = CteBody::Kept(Box::new(TypedExpr { expr: outer_reference(&column), ..column.value }));
            ctes = ctes.with(Cte { name: cte.name.clone(), alias: cte.alias, body });
            arrays.push(array.plan);
        }
        arrays.into_iter().try_rfold(self.query_body(query, outer, Some(&ctes))?, |body, array| {
            self.project(join_plan(array, LogicalPlan::Subquery(as_subquery(body.plan)), JoinType::Inner, lit(true))?, body.columns)
        })
    }

    /// The rows of an array of them.
    pub(super) fn kept_relation(&self, array: &TypedExpr) -> Result<Relation> {
        let rows = self.elements_of(array.clone())?;
        self.project(rows.plan, super::select::row_outputs(&rows.columns[0].value)?)
    }

    /// INSERT, UPDATE, DELETE or MERGE.
    pub(crate) fn change(&self, tree: &Statement, ctes: Option<&Ctes<'_>>) -> Result<BoundStatement> {
        Ok(match tree {
            Statement::Insert(insert) => BoundStatement::Insert(Box::new(self.insert(insert, ctes)?)),
            Statement::Update(update) => BoundStatement::Update(Box::new(self.update(update, ctes)?)),
            Statement::Delete(delete) => BoundStatement::Delete(Box::new(self.delete(delete, ctes)?)),
            Statement::Merge(merge) => BoundStatement::Merge(Box::new(self.merge(merge, ctes)?)),
            other => return Err(BindError::unsupported(format!("WITH before {other}"))),
        })
    }

    /// The WITH queries of a statement, with those that are carried out by themselves.
    fn statement_ctes<'t>(&self, with: &'t With, whole: &Query) -> Result<Ctes<'t>> {
        self.check_names(with)?;
        let all = Ctes::of_clause(with, None, None);
        let mut ctes = Ctes { outer: None, around: None, queries: Vec::with_capacity(with.cte_tables.len()) };
        for (at, tree) in in_order_of_need(with).into_iter().enumerate() {
            let body = if is_change(tree) {
                self.change_part(tree, &ctes)?
            } else {
                let relation = self.cte_relation(&all.queries[at], &ctes)?;
                let is_once = is_volatile_plan(&relation.plan) && names_of(whole, &folded(&tree.alias.name)) > 1;
                if !is_once {
                    ctes.queries.push(std::rc::Rc::clone(&all.queries[at]));
                    continue;
                }
                self.query_part(relation)?
            };
            let before = ctes.clone();
            ctes = before.with(Cte { name: folded(&tree.alias.name), alias: &tree.alias, body });
        }
        Ok(ctes)
    }

    fn change_part<'t>(&self, tree: &'t CteTree, seen: &Ctes<'t>) -> Result<CteBody<'t>> {
        let (SetExpr::Insert(statement) | SetExpr::Update(statement) | SetExpr::Delete(statement) | SetExpr::Merge(statement)) =
            tree.query.body.as_ref()
        else {
            return Err(BindError::unsupported("this statement in WITH"));
        };
        let nested;
        let ctes = match &tree.query.with {
            Some(with) => {
                self.check_with(with)?;
                nested = Ctes::of_clause(with, Some(seen), None);
                &nested
            }
            None => seen,
        };
        let statement = self.change(statement, Some(ctes))?;
        let returned = match &statement {
            BoundStatement::Insert(insert) => insert.returning.as_ref(),
            BoundStatement::Update(update) => update.returning.as_ref(),
            BoundStatement::Delete(delete) => delete.returning.as_ref(),
            _ => return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, "MERGE not supported in WITH query")),
        };
        let rows = self.unique("part");
        let columns = returned.map(|r| r.columns.clone());
        let types: Vec<SqlType> = columns.iter().flatten().map(|c| c.ty).collect();
        let null = |ty: SqlType| resolve::literal(&common::datum::Datum::Null, ty);
        let outputs = columns.map(|columns| columns.into_iter().map(|c| Output { name: c.name, value: null(c.ty), origin: c.origin }));
        let outputs: Option<Vec<Output>> = outputs.map(Iterator::collect);
        self.parts.borrow_mut().push(BoundPart { rows: rows.clone(), types, statement });
        Ok(match outputs {
            Some(columns) => CteBody::Part { rows, columns },
            None => CteBody::Silent,
        })
    }

    fn query_part<'t>(&self, relation: Relation) -> Result<CteBody<'t>> {
        let relation = self.in_own_form(self.settled(relation)?)?;
        let columns = relation.output_columns();
        let types = columns.iter().map(|c| c.ty).collect();
        let statement = BoundStatement::Query { query: BoundQuery { plan: relation.plan, columns }, simple: None };
        let rows = self.unique("part");
        self.parts.borrow_mut().push(BoundPart { rows: rows.clone(), types, statement });
        Ok(CteBody::Part { rows, columns: relation.columns })
    }

    /// All columns in the form that their types say.
    fn in_own_form(&self, relation: Relation) -> Result<Relation> {
        let types: Vec<SqlType> = relation.columns.iter().map(|c| c.value.ty).collect();
        self.cast_columns(relation, &types)
    }

    /// The rows of a part as a relation.
    pub(crate) fn part_relation(&self, rows: &str, columns: &[Output]) -> Result<Relation> {
        let types: Vec<SqlType> = columns.iter().map(|c| c.value.ty).collect();
        let plan = self.given_rows(rows, &types)?;
        let fields = plan.schema().columns();
        let outputs = columns.iter().zip(fields);
        let outputs = outputs.map(|(column, field)| Output {
            value: TypedExpr::new(datafusion::logical_expr::Expr::Column(field), column.value.ty),
            ..column.clone()
        });
        self.project(plan, outputs.collect())
    }

    /// A scan of rows that the executor has.
    pub(crate) fn given_rows(&self, rows: &str, types: &[SqlType]) -> Result<LogicalPlan> {
        let source = std::sync::Arc::new(GivenRows::new(rows, types));
        let scan = TableScanBuilder::new(TableReference::bare(self.unique("g")), source).build()?;
        Ok(LogicalPlan::TableScan(scan))
    }
}

/// A WITH query that changes rows.
pub(crate) fn is_change(cte: &CteTree) -> bool {
    matches!(cte.query.body.as_ref(), SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_))
}

/// Whether a plan reads the working table of a recursive query around it, which has one reader.
fn reads_working_table(plan: &LogicalPlan) -> bool {
    let mut open = 0_isize;
    _ = plan.apply_with_subqueries(|node| {
        match node {
            LogicalPlan::RecursiveQuery(_) => open -= 1,
            LogicalPlan::TableScan(scan) if scan.table_name.table().starts_with(super::query::WORKING_TABLE) => open += 1,
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    open > 0
}

/// How often a statement names a relation.
fn names_of(whole: &Query, name: &str) -> usize {
    let mut count = 0;
    let _: std::ops::ControlFlow<()> = sqlparser::ast::visit_relations(whole, |relation| {
        let is_it = relation.0.len() == 1 && relation.0[0].as_ident().is_some_and(|ident| folded(ident) == name);
        count += usize::from(is_it);
        std::ops::ControlFlow::Continue(())
    });
    count
}
