//! The values of an UPDATE by key that have subqueries.
//!
//! They are one plan, which takes the columns of the row as further parameters. It runs once the
//! row is locked, on a snapshot from before the wait for that lock. Only if the row has changed
//! since then does it get a newer one, as a statement that runs again would.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::{Bound, BoundUpdate, ROW_IDENTITY};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, lit};
use functions::effects::has_subquery;
use logical::LogicalQuery;
use logical::nested::references;
use logical::relation::{Query, Relation};
use logical::slots::slot_of;
use logical::substitution::Substitution;
use planner::SingleTable;

use crate::prepared::Prepared;
use crate::read::select::run_anew;
use crate::session::SessionState;

/// See the module.
#[derive(Clone)]
pub(super) struct SubqueryValues {
    plan: LogicalQuery,
    /// The statement's parameters, and then the columns that are read.
    parameters: Vec<SqlType>,
    /// The visible columns that it reads, and those that it computes, with their types.
    reads: Vec<usize>,
    pub(super) assigned: Vec<usize>,
    types: Vec<SqlType>,
}

impl SubqueryValues {
    /// Those of a table with these visible columns, and the source's outputs with NULL in their
    /// place. `None` if there are none, or they need more than the row and a snapshot.
    pub(super) fn split(
        bound: &Bound,
        update: &BoundUpdate,
        columns: &[SqlType],
    ) -> Option<(Self, Vec<Expr>)> {
        let (source, Query { relation, outputs }) = (&update.source, update.source.query());
        let output = |column: &usize| ROW_IDENTITY + columns.len() + column;
        let is_queried = |column: &usize| outputs.get(output(column)).is_some_and(has_subquery);
        let assigned: Vec<usize> = update.assigned.iter().copied().filter(is_queried).collect();
        if assigned.is_empty() || bound.calls_routines {
            return None;
        }
        let mut rest = outputs.clone();
        let take = |at| std::mem::replace(&mut rest[at], lit(ScalarValue::Null));
        let values: Vec<Expr> = assigned.iter().map(output).map(take).collect();
        let first = SingleTable::of(relation, &[])?.item.first;
        let named =
            values.iter().flat_map(references).map(|leaf| slot_of(leaf)?.checked_sub(first));
        let reads: Vec<usize> = named.collect::<Option<BTreeSet<_>>>()?.into_iter().collect();
        let (mut parameters, mut row) = (bound.parameters.clone(), Vec::new());
        for &at in &reads {
            parameters.push(*columns.get(at)?);
            let (name, field) =
                (format!("${}", parameters.len()), Arc::clone(source.slots().field(first + at)));
            row.push((
                first + at,
                Expr::Placeholder(Placeholder::new_with_field(name, Some(field))),
            ));
        }
        let mut query = Query { relation: Relation::unit(), outputs: values };
        let parameter =
            |leaf: &Expr| row.iter().find(|it| slot_of(leaf) == Some(it.0)).map(|it| it.1.clone());
        Substitution::new(&parameter)
            .in_query(&mut query)
            .ok()
            .filter(|()| !query.is_volatile())?;
        let forms = assigned.iter().map(|at| source.schema().field(output(at)).data_type().clone());
        let plan = LogicalQuery::new(query, source.slots().clone(), forms);
        let types = assigned.iter().map(|column| columns[*column]).collect();
        Some((Self { plan, parameters, reads, assigned, types }, rest))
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
