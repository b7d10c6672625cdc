//! The values of an UPDATE by key that have subqueries.
//!
//! They are one plan, which takes the columns of the row as further parameters. It runs once the
//! row is locked, so its snapshot has the row as it is changed, and nothing is checked again.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::{Bound, BoundUpdate, ROW_IDENTITY};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, Projection, lit};
use functions::effects::{
    has_part, has_subquery, is_required_row, is_volatile_plan, plan_has_part, subquery_of,
};
use row_plan::SingleTable;

use crate::prepared::Prepared;
use crate::read::select::run_anew;
use crate::session::SessionState;

/// See the module.
#[derive(Clone)]
pub(super) struct SubqueryValues {
    plan: LogicalPlan,
    /// The statement's parameters, and then the columns that are read.
    parameters: Vec<SqlType>,
    /// The visible columns that it reads, and those that it computes, with their types.
    reads: Vec<usize>,
    pub(super) assigned: Vec<usize>,
    types: Vec<SqlType>,
}

impl SubqueryValues {
    /// Those of a table with these visible columns, and the statement's plan with NULL in their
    /// place. `None` if there are none, or they need more than the row and a snapshot.
    pub(super) fn split(
        bound: &Bound,
        update: &BoundUpdate,
        columns: &[SqlType],
    ) -> Option<(Self, LogicalPlan)> {
        let LogicalPlan::Projection(whole) = &update.source else { return None };
        let output = |column: &usize| ROW_IDENTITY + columns.len() + column;
        let is_queried = |column: &usize| whole.expr.get(output(column)).is_some_and(has_subquery);
        let assigned: Vec<usize> = update.assigned.iter().copied().filter(is_queried).collect();
        if assigned.is_empty() || bound.calls_routines {
            return None;
        }
        let mut rest = whole.clone();
        let take = |at| std::mem::replace(&mut rest.expr[at], lit(ScalarValue::Null));
        let values: Vec<Expr> = assigned.iter().map(output).map(take).collect();
        // A policy checks the new row in one of its values.
        if values.iter().any(|value| has_part(value, is_required_row)) {
            return None;
        }
        let mut parameters = bound.parameters.clone();
        let (row, reads) = row_of_parameters(&whole.input, &values, columns, &mut parameters)?;
        let plan = projection(row, values, (&whole.schema, assigned.iter().map(output)))?;
        let types = assigned.iter().map(|column| columns[*column]).collect();
        (!is_volatile_plan(&plan)).then(|| {
            (Self { plan, parameters, reads, assigned, types }, LogicalPlan::Projection(rest))
        })
    }

    /// The value of each [assigned](Self::assigned) column, for the visible columns of a row.
    pub(super) async fn of(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        row: &[Datum],
        parameters: &[Datum],
    ) -> Result<Vec<Datum>, Report> {
        session.flush().await?;
        let read = self.reads.iter().map(|column| &row[*column]);
        let values: Vec<Datum> = parameters.iter().chain(read).cloned().collect();
        let arguments = (self.parameters.as_slice(), values.as_slice());
        let mut parts =
            run_anew(session, prepared, &self.plan, arguments, Some(&self.types)).await?;
        while let Some(part) = parts.next().await? {
            if part.len() > 0 {
                return (0..).zip(&self.types).map(|(at, ty)| part.cell(0, at, *ty)).collect();
            }
        }
        Err(Report::internal("the values of an UPDATE have no row"))
    }
}

/// One row in place of `input`, with a new parameter for each column that the values name; and the
/// visible columns that those stand for.
fn row_of_parameters(
    input: &LogicalPlan,
    values: &[Expr],
    columns: &[SqlType],
    parameters: &mut Vec<SqlType>,
) -> Option<(LogicalPlan, Vec<usize>)> {
    let (schema, table) = (input.schema(), SingleTable::of(input)?);
    let mut named = BTreeSet::new();
    let mut note = |part: &Expr| {
        if let Expr::Column(column) | Expr::OuterReferenceColumn(_, column) = part {
            named.extend(schema.maybe_index_of_column(column));
        }
        false
    };
    for value in values {
        has_part(value, |part| match subquery_of(part) {
            Some(query) => plan_has_part(&query.subquery, &mut note),
            None => note(part),
        });
    }
    let (mut reads, mut placeholders) = (Vec::new(), Vec::new());
    for &at in &named {
        let column: usize = table.outputs[at].try_as_col()?.name.parse().ok()?;
        let field = schema.field(at);
        parameters.push(*columns.get(column).filter(|ty| ty.arrow() == *field.data_type())?);
        let field = Arc::new(field.as_ref().clone().with_nullable(true));
        let name = format!("${}", parameters.len());
        placeholders.push(Expr::Placeholder(Placeholder::new_with_field(name, Some(field))));
        reads.push(column);
    }
    let unit = EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) };
    let row = projection(LogicalPlan::EmptyRelation(unit), placeholders, (schema, named))?;
    Some((row, reads))
}

/// Values under the names of some fields of a schema.
fn projection(
    input: LogicalPlan,
    values: Vec<Expr>,
    (schema, fields): (&DFSchemaRef, impl IntoIterator<Item = usize>),
) -> Option<LogicalPlan> {
    let fields = fields.into_iter().map(|at| {
        let (qualifier, field) = schema.qualified_field(at);
        (qualifier.cloned(), Arc::new(field.as_ref().clone().with_nullable(true)))
    });
    let schema = DFSchema::new_with_metadata(fields.collect(), Default::default()).ok()?;
    let projection = Projection::try_new_with_schema(values, Arc::new(input), Arc::new(schema));
    projection.ok().map(LogicalPlan::Projection)
}
