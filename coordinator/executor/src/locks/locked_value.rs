//! A locking subquery of one value, as in a job queue's `WHERE id = (SELECT … LIMIT 1 FOR UPDATE)`.
//!
//! The statement around it takes that value as one more parameter. So it is prepared once, and may
//! take the point path, where otherwise each execution would fill the rows into a copy of it.

use std::sync::Arc;

use arrow::datatypes::Field;
use common::datum::Datum;
use common::types::Scalar;
use compiler::bound::{Bound, BoundLocking, BoundStatement, RowCount};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use logical::LogicalQuery;
use logical::nested::{Nested, NestedKind};

use super::for_update::is_scan_of;

/// The statement with a parameter in place of its only locking query, if that is such a subquery.
pub(crate) fn around(bound: &Bound) -> Option<Bound> {
    let [BoundLocking { types, limit: Some(RowCount::Value(limit)), called_with: None, .. }] =
        bound.locking.as_slice()
    else {
        return None;
    };
    let (&[ty], Some(Datum::Int8(1))) =
        (types.as_slice(), functions::resolve::constant(limit, Scalar::Int8.into()))
    else {
        return None;
    };
    if !matches!(
        bound.statement,
        BoundStatement::Query { .. } | BoundStatement::Update(_) | BoundStatement::Delete(_)
    ) {
        return None;
    }
    let mut around = Bound { locking: Vec::new(), ..bound.clone() };
    around.parameters.push(ty);
    let field = Arc::new(Field::new("", ty.arrow(), true));
    let parameter = Expr::Placeholder(Placeholder::new_with_field(
        format!("${}", around.parameters.len()),
        Some(field),
    ));
    let is_it = |it: &&Nested| it.kind == NestedKind::Value(ty.arrow()) && is_scan_of(&it.query, 0);
    let value = |part: &Expr| Nested::of(part).filter(is_it).map(|_| parameter.clone());
    let (rows, mut is_replaced) = (compiler::given_rows::locked_rows(0), false);
    let mut replace = |plan: &mut LogicalQuery| {
        is_replaced |= plan.reads(&rows);
        *plan = plan.substituted(&value).ok().filter(|rest| !rest.reads(&rows)).ok_or(())?;
        Ok::<_, ()>(())
    };
    around.statement.for_each_plan(&mut replace).ok()?;
    is_replaced.then_some(around)
}
