//! A compiled query: a plan, and what its output columns are in SQL.

use common::ids::Oid;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use functions::typed_expr::{PLAN_NAME_SEPARATOR, TypedExpr};
use tree::Item;

use crate::bound::{BoundQuery, OutputColumn};
use crate::context::plan::{Plan, PlanColumn};
use crate::context::{Compiler, plan_name};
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
    pub(crate) plan: Plan,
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
                has_two_collations: functions::collation::is_collatable(c.value.ty)
                    && matches!(c.value.collation, functions::collation::Derivation::Conflict(..)),
            })
            .collect()
    }
}

impl Compiler<'_> {
    /// One value for each row of a plan.
    pub(crate) fn only_column(&self, plan: Plan, value: TypedExpr) -> Result<Relation> {
        self.project(plan, vec![Output { name: String::new(), value, origin: None }])
    }

    /// Each row as one value.
    pub(crate) fn as_rows(&self, relation: Relation) -> Result<Relation> {
        let fields =
            relation.columns.into_iter().map(|column| (column.name, column.value)).collect();
        self.only_column(relation.plan, functions::resolve::row_value(fields, None, false))
    }

    /// A plan whose columns are the outputs' values, under new unique names.
    pub(crate) fn project(&self, mut plan: Plan, outputs: Vec<Output>) -> Result<Relation> {
        let (added, mut columns) = self.named_outputs(&mut plan, outputs)?;
        columns.iter_mut().for_each(|it| it.value.collation = it.value.collation.of_column());
        Ok(Relation { plan: Plan { columns: added, ..plan }, columns })
    }

    /// The same beside the columns that the plan has.
    pub(crate) fn put_beside(
        &self,
        mut plan: Plan,
        outputs: Vec<Output>,
    ) -> Result<(Plan, Vec<Output>)> {
        let (added, outputs) = self.named_outputs(&mut plan, outputs)?;
        plan.columns.extend(added);
        Ok((plan, outputs))
    }

    fn named_outputs(
        &self,
        plan: &mut Plan,
        mut outputs: Vec<Output>,
    ) -> Result<(Vec<PlanColumn>, Vec<Output>)> {
        let alias = TableReference::bare(self.unique("q"));
        let named = outputs.iter_mut().enumerate().map(|(at, Output { name, value, .. })| {
            let shown = match &value.expr {
                Expr::Column(column) if name.is_empty() => {
                    column.name.split(PLAN_NAME_SEPARATOR).next().unwrap_or_default()
                }
                _ => name.as_str(),
            };
            let name = Column::new(Some(alias.clone()), plan_name(shown, &at.to_string()));
            (name.clone(), std::mem::replace(&mut value.expr, Expr::Column(name)))
        });
        Ok((self.computed(plan, named.collect())?, outputs))
    }

    /// A query as the whole of a statement, or of one of its parts.
    pub(crate) fn bound_query(&self, relation: Relation) -> BoundQuery {
        BoundQuery { columns: relation.output_columns(), plan: self.finished(relation.plan) }
    }
}

/// Gives columns the names that an item has for them.
pub(crate) fn name_columns(columns: &mut [Output], item: &Item) {
    columns.iter_mut().zip(&item.columns).for_each(|(it, named)| it.name.clone_from(&named.name));
}
