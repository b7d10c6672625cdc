//! What a query needs of the cluster: a fresh snapshot, any snapshot, or none.

use catalog::objects::routines::Volatility;
use catalog::state::CatalogState;
use compiler::bound::{Bound, BoundStatement};
use datafusion::logical_expr::{Expr, TableType};
use logical::relation::{Item, Relation};

/// The beginnings of the names of built-in functions that write, or that lock what a query then
/// reads.
const WRITING_FUNCTIONS: [&str; 5] =
    ["nextval(", "setval(", "pg_advisory_", "pg_try_advisory_", "pg_export_snapshot("];

/// What a statement needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Footprint {
    /// It is a query that reads no table, so it runs without the oracle: system views can be read
    /// while the catalog has no leader.
    NoRows,
    /// It is a query that only reads, so a stale snapshot will do.
    Reads,
    /// It may write or lock.
    Other,
}

impl Footprint {
    pub(crate) fn of(bound: &Bound, state: &CatalogState) -> Self {
        let BoundStatement::Query { query, .. } = &bound.statement else { return Self::Other };
        let routines = &bound.accesses.routines;
        let is_volatile = |oid: &_| {
            state.routine(*oid).is_none_or(|routine| routine.volatility == Volatility::Volatile)
        };
        // The functions of casts and domains are not listed.
        if !bound.locking.is_empty()
            || routines.iter().any(is_volatile)
            || (bound.calls_routines && routines.is_empty())
        {
            return Self::Other;
        }
        let query = query.plan.query();
        let reads = bound.calls_routines || query.relations().any(reads_rows);
        match (reads, query.has_part(is_writing_call)) {
            (false, _) => Self::NoRows,
            (true, false) => Self::Reads,
            (true, true) => Self::Other,
        }
    }
}

pub(crate) fn is_writing_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call)
        if WRITING_FUNCTIONS.iter().any(|name| call.name().starts_with(name)))
}

fn reads_rows(relation: &Relation) -> bool {
    match relation {
        Relation::Join(block) => block.items.iter().any(|item| matches!(item, Item::Table(_))),
        Relation::Provided { provider, .. } => provider.table_type() != TableType::View,
        other => matches!(other, Relation::Tree { .. } | Relation::Given { .. }),
    }
}
