//! Locking queries that a plan calls: in a LATERAL or correlated subquery, or over the rows of a
//! part of the statement.

use std::collections::HashMap;
use std::sync::Arc;

use common::composites::encode_record;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use datafusion::logical_expr::Expr;
use functions::routines::{Invocation, set};
use logical::GivenRows;

use crate::locks::for_update::locked_rows;
use crate::prepared::Prepared;
use crate::result::stream::batch_rows;
use crate::session::SessionState;

/// The running statement, as far as those queries read it.
#[derive(Clone)]
pub(crate) struct CalledLocking {
    pub prepared: Arc<Prepared>,
    pub parameters: Vec<Datum>,
    /// The rows of the locking queries that were carried out beforehand.
    pub before: Vec<GivenRows>,
    /// The rows of the parts that have run.
    pub parts: HashMap<String, GivenRows>,
    /// The rows of queries without outer references, which run once.
    pub known: HashMap<Oid, Datum>,
}

/// The rows of a locking query for the values of its outer references.
pub(crate) async fn call(
    session: &mut SessionState,
    invocation: &Invocation,
    values: Vec<Datum>,
) -> Result<Datum, Report> {
    let statement = session
        .statement
        .locking
        .clone()
        .ok_or_else(|| Report::unsupported("a locking clause in this place"))?;
    if let Some(rows) = statement.known.get(&invocation.oid) {
        return Ok(rows.clone());
    }
    let found = statement.prepared.bound.locking.get(invocation.oid.0 as usize);
    let mut query = found
        .cloned()
        .ok_or_else(|| Report::internal("a plan calls a locking query that its statement lacks"))?;
    let mut constants = Vec::new();
    for ((reference, value), ty) in
        query.called_with.take().into_iter().flatten().zip(&values).zip(&invocation.types)
    {
        constants.push((reference, functions::resolve::literal(value, *ty).expr));
    }
    for plan in query.plans() {
        let value = |leaf: &Expr| {
            constants
                .iter()
                .find(|(reference, _)| reference == leaf)
                .map(|(_, value)| value.clone())
        };
        *plan = plan
            .with_rows(&statement.parts)
            .substituted(&value)
            .map_err(|e| batch::errors::report(&e))?;
    }
    let prepared = Arc::new(statement.prepared.without_plans());
    let mut rows = Vec::new();
    for batch in
        locked_rows(session, &prepared, &query, &statement.parameters, &statement.before, None)
            .await?
    {
        batch_rows(&batch, &query.types, &mut rows)?;
    }
    let record = |row: Vec<Datum>| {
        encode_record(&query.types.iter().copied().zip(row).collect::<Vec<_>>()).map(Datum::Bytea)
    };
    let rows =
        set(rows.into_iter().map(record).collect::<Result<_, _>>().map_err(|e| e.report())?);
    if let Some(statement) = session.statement.locking.as_mut().filter(|_| values.is_empty()) {
        statement.known.insert(invocation.oid, rows.clone());
    }
    Ok(rows)
}
