//! A compiled query: a plan, and what its output columns are in SQL.

use std::sync::Arc;

use common::ids::Oid;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, ExprSchemable, Filter, LogicalPlan, Projection, lit};
use functions::typed_expr::{PLAN_NAME_SEPARATOR, TypedExpr};
use tree::Item;

use crate::bound::OutputColumn;
use crate::context::Compiler;
use crate::error::Result;

/// One output column: its name in SQL, and where it stands in the plan.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub(crate) name: String,
    pub(crate) value: TypedExpr,
    pub(crate) origin: Option<(Oid, i16)>,
}

/// A plan and its output columns; every value is a column of the plan.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    pub(crate) plan: LogicalPlan,
    pub(crate) columns: Vec<Output>,
}

impl Relation {
    pub(crate) fn output_columns(&self) -> Vec<OutputColumn> {
        self.columns
            .iter()
            .map(|c| OutputColumn {
                name: c.name.clone(),
                ty: c.value.ty,
                origin: c.origin,
                collation: c.value.collation.collation(),
            })
            .collect()
    }
}

impl Compiler<'_> {
    /// One value for each row of a plan.
    pub(crate) fn only_column(&self, plan: LogicalPlan, value: TypedExpr) -> Result<Relation> {
        self.project(plan, vec![Output { name: String::new(), value, origin: None }])
    }

    /// Each row as one value.
    pub(crate) fn as_rows(&self, relation: Relation) -> Result<Relation> {
        let fields =
            relation.columns.into_iter().map(|column| (column.name, column.value)).collect();
        self.only_column(relation.plan, functions::resolve::row_value(fields, None, false))
    }

    /// Puts a projection on a plan: the outputs' values become columns of new unique names.
    pub(crate) fn project(&self, plan: LogicalPlan, outputs: Vec<Output>) -> Result<Relation> {
        let alias = self.unique("q");
        let reference = TableReference::bare(alias);
        let mut exprs = Vec::with_capacity(outputs.len());
        let mut columns = Vec::with_capacity(outputs.len());
        for (at, output) in outputs.into_iter().enumerate() {
            let shown = match &output.value.expr {
                Expr::Column(column) if output.name.is_empty() => {
                    column.name.split(PLAN_NAME_SEPARATOR).next().unwrap_or_default()
                }
                _ => output.name.as_str(),
            };
            let name = super::plan_name(shown, &format!("{}_{at}", reference.table()));
            let column = Expr::Column(Column::new(Some(reference.clone()), name.clone()));
            exprs.push(output.value.expr.clone().alias_qualified(Some(reference.clone()), name));
            let collation = output.value.collation.of_column();
            columns.push(Output {
                value: TypedExpr { expr: column, collation, ..output.value },
                ..output
            });
        }
        Ok(Relation {
            plan: LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?),
            columns,
        })
    }
}

/// A plan with one more column.
pub(crate) fn with_column(plan: LogicalPlan, column: Column, value: Expr) -> Result<LogicalPlan> {
    let mut exprs: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
    exprs.push(value.alias_qualified(column.relation, column.name));
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}

/// A filter on a plan.
pub(crate) fn filter(plan: LogicalPlan, predicate: Expr) -> Result<LogicalPlan> {
    let predicate = functions::tid::with_implied_conditions(predicate);
    // The predicate is known to be a boolean. DataFusion's check of that prints all its constants.
    let mut filter = Filter::try_new(lit(true), Arc::new(plan))?;
    filter.predicate = predicate.unalias_nested().data;
    Ok(LogicalPlan::Filter(filter))
}

/// One row without columns.
pub(crate) fn one_row() -> LogicalPlan {
    LogicalPlan::EmptyRelation(datafusion::logical_expr::EmptyRelation {
        produce_one_row: true,
        schema: Arc::new(datafusion::common::DFSchema::empty()),
    })
}

/// The column by which a plan node gives the result of an expression.
pub(crate) fn result_column(expr: &Expr) -> Column {
    let (relation, name) = expr.qualified_name();
    Column::new(relation, name)
}

/// What carries a value in a plan.
pub(crate) fn arrow_type(value: &TypedExpr, plan: &LogicalPlan) -> Result<DataType> {
    Ok(value.expr.get_type(plan.schema())?)
}

/// Gives columns the names that an item has for them.
pub(crate) fn name_columns(columns: &mut [Output], item: &Item) {
    columns.iter_mut().zip(&item.columns).for_each(|(it, named)| it.name.clone_from(&named.name));
}
