//! The source of an INSERT with a long VALUES list, as one constant for each column.
//!
//! Every pass over a plan visits each of its expressions, which for such a list costs more than
//! writing its rows.

use std::borrow::Cow;

use arrow::array::ArrayRef;
use binder::schema::RelationInfo;
use common::columns::array_from;
use common::datum::Datum;
use common::types::SqlType;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::logical_expr::{Expr, lit};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::Overriding;
use tree::{Expr as Tree, Kind};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::plan::{Plan, one_row};
use crate::context::relation::Output;
use crate::context::scope::Scope;
use crate::error::Result;
use crate::view::updatable::InsertTarget;

/// A shorter list keeps its rows.
const ROWS_MIN: usize = 200;

impl Compiler<'_> {
    /// The columns that have only constants, by position. Each other must have one expression in
    /// all rows, as a default is. None if the rows must stay as they are.
    pub(super) fn listed_columns(
        &self,
        info: &RelationInfo,
        targets: &[InsertTarget],
        rows: &[Vec<Tree>],
        overriding: Option<Overriding>,
    ) -> Result<Vec<(usize, ArrayRef)>> {
        if rows.len() < ROWS_MIN
            || overriding == Some(Overriding::User)
            || rows[0].iter().any(Tree::has_query)
        {
            return Ok(Vec::new());
        }
        let mut lists = Vec::new();
        for (at, target) in targets.iter().enumerate() {
            let (cells, ty) = (rows.iter().map(|row| &row[at]), info.columns[target.at].ty);
            let is_same =
                |cell: &Tree| *cell == rows[0][at] && !cell.parts().any(has_several_forms);
            if !target.steps.is_empty() {
                return Ok(Vec::new());
            }
            match self.constants(cells.clone(), ty)? {
                Some(list) => lists.push((target.at, list)),
                None if cells.clone().all(is_same) => {}
                None => return Ok(Vec::new()),
            }
        }
        Ok(lists)
    }

    /// The values for one column, if all are constants or casts of constants.
    fn constants<'t>(
        &self,
        cells: impl ExactSizeIterator<Item = &'t Tree>,
        ty: SqlType,
    ) -> Result<Option<ArrayRef>> {
        let (scope, mut column) = (Scope::default(), Vec::with_capacity(cells.len()));
        let env = Environment::new(&scope, None, None, "VALUES");
        for cell in cells {
            let value = match &cell.kind {
                Kind::Constant(value) => self
                    .check_parts(value, cell.ty)
                    .map(|()| Some(Cow::Borrowed(value)))
                    .map_err(|error| error.at(cell.span))?,
                Kind::Cast(..)
                    if cell
                        .parts()
                        .all(|it| matches!(it.kind, Kind::Cast(..) | Kind::Constant(_))) =>
                {
                    resolve::constant(&self.expression(cell, &env)?.expr, cell.ty).map(Cow::Owned)
                }
                _ => None,
            };
            let Some(value) = value.filter(|_| cell.ty == ty) else { return Ok(None) };
            column.push(value);
        }
        Ok(array_from(ty, column.iter().map(AsRef::as_ref)).ok())
    }

    /// The rows that have these columns, and otherwise the values of the first.
    pub(super) fn rows_of_lists(
        &self,
        columns: Vec<(usize, ArrayRef)>,
        mut row: Vec<Expr>,
        types: &[SqlType],
    ) -> Result<Plan> {
        let list =
            |(at, column)| (at, lit(SingleRowListArrayBuilder::new(column).build_list_scalar()));
        let (positions, lists): (Vec<usize>, _) = columns.into_iter().map(list).unzip();
        let (plan, elements) = self.with_elements(one_row(), lists, false)?;
        positions.into_iter().zip(elements).for_each(|(at, element)| row[at] = element);
        let output = |(value, ty): (Expr, &SqlType)| Output {
            name: String::new(),
            value: TypedExpr::new(value, *ty),
            origin: None,
        };
        let outputs = row.into_iter().zip(types).map(output).collect();
        Ok(self.project(plan, outputs)?.plan)
    }
}

/// Whether it is a constant that may differ from an equal one, as 1.0 does from 1.00.
fn has_several_forms(part: &Tree) -> bool {
    use Datum::{Array, Float4, Float8, Interval, Numeric};
    matches!(part.as_constant(), Some(Numeric(_) | Float4(_) | Float8(_) | Interval(_) | Array(_)))
}
