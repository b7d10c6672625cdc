//! The source of an INSERT with a long VALUES list, as one constant for each column.
//!
//! Every pass over a plan visits each of its expressions, which for such a list costs more than
//! writing its rows.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use common::types::SqlType;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Column, DFSchema, NullHandling, ScalarValue, UnnestOptions};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection, lit};
use functions::effects::has_subquery;
use functions::typed_expr::TypedExpr;

use crate::context::Binder;
use crate::context::relation::{Output, one_row};
use crate::error::Result;

/// A shorter list keeps its rows.
const ROWS_MIN: usize = 200;

impl Binder<'_> {
    /// [`Self::rows_plan`] for rows that are inserted. Their columns become lists if each has only
    /// constants, or has one expression in all rows, as a default is.
    pub(super) fn inserted_rows(
        &self,
        mut rows: Vec<Vec<Expr>>,
        types: &[SqlType],
    ) -> Result<LogicalPlan> {
        let Some(are_listed) = listed_columns(&rows, types) else {
            return self.rows_plan(rows, types);
        };
        let (mut lists, mut names, mut outputs) = (Vec::new(), Vec::new(), Vec::new());
        let mut fields = Vec::new();
        for (at, (ty, is_listed)) in types.iter().zip(are_listed).enumerate() {
            let value = if is_listed {
                let name = Column::from_name(self.unique("u"));
                let list = take_column(&mut rows, at)?;
                fields.push(Field::new(&name.name, list.data_type(), true));
                lists.push(lit(list).alias(&name.name));
                names.push(name.clone());
                Expr::Column(name)
            } else {
                rows[0][at].clone()
            };
            let value = TypedExpr::new(value, *ty);
            outputs.push(Output { name: String::new(), value, origin: None });
        }
        // Deriving the schema would print the lists.
        let schema = Arc::new(DFSchema::try_from(Schema::new(fields))?);
        let lists = Projection::try_new_with_schema(lists, Arc::new(one_row()), schema)?;
        let lists = LogicalPlan::Projection(lists);
        let options = UnnestOptions::new().with_null_handling(NullHandling::Drop);
        let plan = LogicalPlanBuilder::from(lists).unnest_columns_with_options(names, options)?;
        Ok(self.project(plan.build()?, outputs)?.plan)
    }
}

/// Which columns become lists; `None` if the rows must stay as they are.
fn listed_columns(rows: &[Vec<Expr>], types: &[SqlType]) -> Option<Vec<bool>> {
    let first = rows.first().filter(|_| rows.len() >= ROWS_MIN)?;
    let is_listed = |(at, ty): (usize, &SqlType)| {
        let (mut cells, arrow) = (rows.iter().map(|row| &row[at]), ty.arrow());
        if cells.clone().all(|cell| *cell == first[at]) {
            return (!has_subquery(&first[at]) && !first[at].contains_outer()).then_some(false);
        }
        let is_constant = |cell: &Expr| cell.as_literal().is_some_and(|it| it.data_type() == arrow);
        (!arrow.is_nested() && cells.all(is_constant)).then_some(true)
    };
    let are_listed: Vec<bool> = types.iter().enumerate().map(is_listed).collect::<Option<_>>()?;
    are_listed.contains(&true).then_some(are_listed)
}

/// Takes the constants of a column out of the rows, and returns them as a list.
fn take_column(rows: &mut [Vec<Expr>], at: usize) -> Result<ScalarValue> {
    let constants = rows.iter_mut().filter_map(|row| match std::mem::take(&mut row[at]) {
        Expr::Literal(value, _) => Some(value),
        _ => None,
    });
    let column = ScalarValue::iter_to_array(constants)?;
    Ok(SingleRowListArrayBuilder::new(column).build_list_scalar())
}
