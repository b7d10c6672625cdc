//! Foreign keys with PERIOD: the ranges of the referenced rows with equal values must cover the
//! range of the referencing row together.
//!
//! No single row can be locked for that. Both sides take the lock of the referenced exclusion
//! constraint instead, the referencing side in a shared mode, and then query the newest state.

use catalog::objects::{ForeignKey, Table};
use common::datum::Datum;
use common::error::Report;
use common::ids::column_reference;
use common::types::{Scalar, SqlType};
use futures::future::BoxFuture;
use rpc::worker_api::LockMode;
use schema::foreign_keys::CompiledKey;
use syntax::ast::{Expr, Kind, ObjectName, Query, Select, Source, Test};

use super::children::{RemovedParent, child_table};
use crate::constraints::exclusion::{lock_equal, rows_in_newest};
use crate::session::SessionState;
use crate::stale_map::stale;

/// Whether referencing values, none of them NULL, are covered. They stay so until the commit.
pub(super) async fn is_covered(
    session: &mut SessionState,
    key: &CompiledKey,
    values: &[Datum],
) -> Result<bool, Report> {
    let Some(wanted) = key.wanted(values)? else { return Ok(false) };
    lock(session, key, &wanted, LockMode::ForKeyShare).await?;
    let parameters: Vec<Expr> = (1..=wanted.len()).map(Expr::parameter).collect();
    let parent = Source::only(ObjectName::of_oid(key.definition.referenced));
    let query = Select::of([Expr::from(true)]).filtered(covers(key, parent, &parameters));
    let types = [Scalar::Bool.into()];
    Ok(!rows_in_newest(session, query.into(), typed(&key.parent_types, wanted), &types)
        .await?
        .is_empty())
}

/// The violation of a removal that leaves a referencing row uncovered, with the task's number.
pub(super) async fn refuse_removal(
    session: &mut SessionState,
    key: &CompiledKey,
    rows: &[RemovedParent],
) -> Result<Option<(usize, Report)>, Report> {
    let own = columns("fk", &key.definition.columns);
    let parameters: Vec<Expr> = (1..=own.len()).map(Expr::parameter).collect();
    let [child, parent] =
        [key.child, key.definition.referenced].map(|it| Source::only(ObjectName::of_oid(it)));
    let query = uncovered(key, (child, parent), meets(&own, &parameters));
    for row in rows {
        lock(session, key, &row.old, LockMode::ForUpdate).await?;
        // The statement runs again if the key has been dropped meanwhile.
        child_table(session, key)?;
        let parameters = typed(&key.parent_types, row.old.clone());
        if !rows_in_newest(session, query.clone(), parameters, &key.child_types).await?.is_empty() {
            return Ok(Some((
                row.number,
                key.still_referenced(&row.old, session.settings.format()),
            )));
        }
    }
    Ok(None)
}

/// 23503 if a row of the referencing table is not covered.
pub fn validate<'a>(
    session: &'a mut SessionState,
    child: &'a Table,
    key: &'a ForeignKey,
    sources: (Source, Source),
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let key = CompiledKey::new(&session.state(), child, key, &session.expression_settings())?;
        let given = columns("fk", &key.definition.columns)
            .into_iter()
            .map(|column| column.is_not(Test::Null));
        let has_key = if key.definition.is_full { Expr::any(given) } else { Expr::all(given) };
        let rows = rows_in_newest(
            session,
            uncovered(&key, sources, has_key),
            Vec::new(),
            &key.child_types,
        )
        .await?;
        rows.first()
            .map_or(Ok(()), |values| Err(key.not_present(values, session.settings.format())))
    })
}

/// Locks the referenced values, which are in the order of the foreign key.
async fn lock(
    session: &mut SessionState,
    key: &CompiledKey,
    values: &[Datum],
    mode: LockMode,
) -> Result<(), Report> {
    let target =
        session.target_table(&session.view(), key.definition.referenced)?.ok_or_else(stale)?;
    let value_of = |attnum: i16| {
        let at = key.definition.referenced_columns.iter().position(|own| *own == attnum);
        at.map_or(Datum::Null, |at| values[at].clone())
    };
    lock_equal(session, &target, key.definition.unique, value_of, mode).await
}

fn typed(types: &[SqlType], values: Vec<Datum>) -> Vec<(SqlType, Datum)> {
    types.iter().map(|ty| ty.without_alias()).zip(values).collect()
}

fn columns(table: &str, attnums: &[i16]) -> Vec<Expr> {
    attnums.iter().map(|attnum| Expr::column([table, &column_reference(*attnum)])).collect()
}

/// Whether the values are equal and the ranges, which come last, overlap.
fn meets(one: &[Expr], other: &[Expr]) -> Expr {
    let pairs = one.iter().zip(other).enumerate();
    Expr::all(pairs.map(|(at, (a, b))| {
        a.clone().by_built_in(if at + 1 < one.len() { "=" } else { "&&" }, b.clone())
    }))
}

/// Whether the referenced rows cover these values. They never cover an empty range.
fn covers(key: &CompiledKey, parent: Source, values: &[Expr]) -> Expr {
    let own = columns("pk", &key.definition.referenced_columns);
    let ranges =
        Select::of([Expr::call("range_agg", own.last().cloned())]).reading(parent.named("pk"));
    let union = Expr::from(Kind::Subquery(Box::new(ranges.filtered(meets(&own, values)).into())));
    let contained = Expr::all(values.last().map(|range| range.clone().by_built_in("<@", union)));
    Expr::coalesce(contained, false.into())
}

/// The values of one referencing row that fulfils a condition and is not covered.
fn uncovered(key: &CompiledKey, (child, parent): (Source, Source), condition: Expr) -> Query {
    let own = columns("fk", &key.definition.columns);
    let rows = Select::of(own.clone()).reading(child.named("fk"));
    Query::from(rows.filtered(Expr::all([condition, !covers(key, parent, &own)]))).limited(1)
}
