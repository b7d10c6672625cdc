//! Locking queries that a plan calls: in a LATERAL or correlated subquery, or over the rows of a
//! part of the statement.

use std::collections::HashMap;
use std::sync::Arc;

use common::composites::encode_record;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use compiler::given_rows::fill_in;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::MemTable;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, TableSource};
use functions::routines::{Invocation, set};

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
    pub before: Vec<Arc<MemTable>>,
    /// The rows of the parts that have run.
    pub parts: HashMap<String, Arc<dyn TableSource>>,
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
        *plan = fill_in(plan, &statement.parts)
            .and_then(|plan| with_constants(plan, &constants))
            .map_err(|e| query::errors::report(&e))?;
    }
    let prepared = Arc::new(statement.prepared.without_plans());
    let mut rows = Vec::new();
    for batch in
        locked_rows(session, &prepared, &query, &statement.parameters, &statement.before).await?.1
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

fn with_constants(
    plan: LogicalPlan,
    constants: &[(Expr, Expr)],
) -> datafusion::error::Result<LogicalPlan> {
    let is_outer = |part: &Expr| !constants.iter().any(|(reference, _)| reference == part);
    let replace = |mut part: Expr| {
        match &mut part {
            Expr::ScalarSubquery(subquery) => subquery.outer_ref_columns.retain(is_outer),
            Expr::Exists(exists) => exists.subquery.outer_ref_columns.retain(is_outer),
            Expr::InSubquery(within) => within.subquery.outer_ref_columns.retain(is_outer),
            _ => {}
        }
        Ok(Transformed::yes(
            constants
                .iter()
                .find(|(reference, _)| *reference == part)
                .map_or(part, |(_, value)| value.clone()),
        ))
    };
    let replaced = plan.transform_up_with_subqueries(|mut node| {
        if let LogicalPlan::Subquery(lateral) = &mut node {
            lateral.outer_ref_columns.retain(is_outer);
        }
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_up(replace)?.update_data(|expr| name.restore(expr)))
        })
    });
    Ok(replaced?.data)
}
