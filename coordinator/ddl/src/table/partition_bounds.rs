//! The bounds of declarative partitions: reading and checking FOR VALUES, and the SQL condition
//! that a bound stands for.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use catalog::objects::Table;
use catalog::objects::declarative_partitions::{
    KeyPart, LocaleOrder, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd,
};
use common::collations::has_loose_field;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::inner_queries::{has_row, is_present, literal};
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use rpc::worker_api::LockMode;
use schema::partition_routing::ends;
use schema::privileges::check_expression;
use syntax::ast::{Expr, ObjectName, Source};
use syntax::table::partition_clause::{BoundValues, PartitionBound as WrittenBound};

use crate::change::table_locks::{lock_against_writers, locked_members};
use crate::change::transaction::refuse_in_use;
use crate::definition::partition_key::invalid_partitioning;
use crate::lookup::context::DdlContext;
use crate::table::alteration::current;

/// What FOR VALUES says, once it is known to fit beside the other partitions.
pub(super) async fn bound(
    session: &mut SessionState,
    parent: &Table,
    name: &str,
    tree: Option<&WrittenBound>,
) -> Result<PartitionBound, Report> {
    let context = DdlContext::of(session);
    let tree =
        tree.ok_or_else(|| Report::new(SqlState::SYNTAX_ERROR, "syntax error at end of input"))?;
    let bound = read(&context, parent, tree)?;
    let order = key_of(parent)?.order(parent);
    if let PartitionBound::Range { from, to } = &bound
        && bound.is_empty(&order)
    {
        let detail = format!(
            "Specified lower bound {} is greater than or equal to upper bound {}.",
            ends(parent, from),
            ends(parent, to)
        );
        let message = format!("empty range bound specified for partition \"{name}\"");
        let at = if let BoundValues::Range { from, .. } = &tree.values {
            from[0].span
        } else {
            tree.span
        };
        return Err(at
            .locate(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message))
            .with_detail(detail));
    }
    refuse_modulus(&context, parent, &bound)?;
    let mut default = None;
    for other in context.state.children(parent.oid) {
        let Some(existing) = &other.partition_bound else { continue };
        if bound.overlaps(existing, &order) {
            let message = match existing {
                PartitionBound::Default => format!(
                    "partition \"{name}\" conflicts with existing default partition \"{}\"",
                    other.name
                ),
                _ => format!("partition \"{name}\" would overlap partition \"{}\"", other.name),
            };
            return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        if *existing == PartitionBound::Default {
            default = Some(Arc::clone(other));
        }
    }
    if let Some(default) = default {
        // Others may have put rows there that are of the new partition.
        for member in locked_members(session, default.oid, LockMode::AccessExclusive).await? {
            refuse_in_use(session, &member, "narrow the default partition")?;
        }
        if let Some(wanted) = condition(parent, &bound)
            && has_row_now(session, &default, wanted).await?
        {
            let message = format!(
                "updated partition constraint for default partition \"{}\" would be violated by \
                 some row",
                default.name
            );
            return Err(Report::new(SqlState::CHECK_VIOLATION, message));
        }
    }
    Ok(bound)
}

/// Whether a condition holds for any of a table's newest rows, whatever the transaction sees.
pub(super) async fn has_row_now(
    session: &mut SessionState,
    table: &Table,
    condition: Expr,
) -> Result<bool, Report> {
    let session = &mut *AsOwner::of(session, table.oid)?;
    let snapshot = session.transaction.exchange_snapshot(None);
    let found = has_row(session, Source::table(ObjectName::of_oid(table.oid)), condition).await;
    session.transaction.exchange_snapshot(snapshot);
    found
}

/// Refuses a change of the types in a table's hash key while it has rows: these would stay in
/// partitions where nobody looks for them.
pub(crate) async fn refuse_other_hash(
    session: &mut SessionState,
    table: Oid,
) -> Result<(), Report> {
    lock_against_writers(session, table).await?;
    let table = current(session, table)?;
    if !has_row_now(session, &table, true.into()).await? {
        return Ok(());
    }
    let change = format!("changing the attributes in the hash key of table \"{}\"", table.name);
    Err(Report::unsupported(change)
        .with_hint("Move the rows to another table, change the type, and insert the rows again."))
}

/// Hash partitions that are not multiples of each other would leave gaps.
fn refuse_modulus(
    context: &DdlContext,
    parent: &Table,
    bound: &PartitionBound,
) -> Result<(), Report> {
    let PartitionBound::Hash { modulus, .. } = bound else { return Ok(()) };
    for other in context.state.children(parent.oid).rev() {
        let Some(PartitionBound::Hash { modulus: existing, .. }) = &other.partition_bound else {
            continue;
        };
        if modulus.max(existing) % modulus.min(existing) == 0 {
            continue;
        }
        let how = if modulus > existing { "divisible by" } else { "a factor of" };
        let detail = format!(
            "The new modulus {modulus} is not {how} {existing}, the modulus of existing partition \
             \"{}\".",
            other.name
        );
        let message = "every hash partition modulus must be a factor of the next larger modulus";
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_detail(detail));
    }
    Ok(())
}

fn key_of(parent: &Table) -> Result<&PartitionKey, Report> {
    parent.partition_key.as_ref().ok_or_else(|| Report::internal("the table is not partitioned"))
}

fn read(
    context: &DdlContext,
    parent: &Table,
    tree: &WrittenBound,
) -> Result<PartitionBound, Report> {
    let key = key_of(parent)?;
    let columns = key.parts(parent);
    let is_compound = |order: &LocaleOrder| order.ty.is_array || order.ty.scalar == Scalar::Citext;
    if key.strategy == PartitionStrategy::Hash
        && (key.orders.iter().any(is_compound) || columns.iter().any(|it| has_loose_field(it.ty)))
    {
        return Err(Report::unsupported("a hash partition of a key in this collation"));
    }
    let constant = |expr: &Expr, ty: SqlType| -> Result<Datum, Report> {
        let settings = &context.settings;
        let bound = compiler::bind_expression_in("partition bound", expr, &[], ty, settings)
            .map_err(|e| e.report())?;
        check_expression(&context.state, expr, &[], ty, settings)?;
        RowExpression::compile(&bound.expr, &[], &[], ty, settings)?.evaluate(&[], &[])
    };
    let end =
        |(value, column): (&Expr, &KeyPart<'_>)| match value.as_name().map(|it| it.name.as_str()) {
            Some("minvalue") => Ok(RangeEnd::Min),
            Some("maxvalue") => Ok(RangeEnd::Max),
            _ => match constant(value, column.ty)? {
                Datum::Null => Err(invalid_partitioning("cannot specify NULL in range bound")),
                value => Ok(RangeEnd::Value(value)),
            },
        };
    match (key.strategy, &tree.values) {
        (PartitionStrategy::Hash, BoundValues::Default) => {
            Err(invalid_partitioning("a hash-partitioned table may not have a default partition"))
        }
        (_, BoundValues::Default) => Ok(PartitionBound::Default),
        (PartitionStrategy::List, BoundValues::In(values)) => Ok(PartitionBound::List(
            values.iter().map(|value| constant(value, columns[0].ty)).collect::<Result<_, _>>()?,
        )),
        (PartitionStrategy::Range, BoundValues::Range { from, to }) => {
            for (side, values) in [("FROM", from), ("TO", to)] {
                if values.len() != columns.len() {
                    return Err(invalid_partitioning(format!(
                        "{side} must specify exactly one value per partitioning column"
                    )));
                }
            }
            let ends = |values: &[Expr]| {
                values.iter().zip(&columns).map(end).collect::<Result<Vec<_>, _>>()
            };
            Ok(PartitionBound::Range { from: ends(from)?, to: ends(to)? })
        }
        (PartitionStrategy::Hash, BoundValues::Hash { modulus, remainder }) => {
            if *modulus == 0 {
                return Err(invalid_partitioning(
                    "modulus for hash partition must be an integer value greater than zero",
                ));
            }
            if remainder >= modulus {
                return Err(invalid_partitioning(
                    "remainder for hash partition must be less than modulus",
                ));
            }
            Ok(PartitionBound::Hash { modulus: (*modulus).into(), remainder: (*remainder).into() })
        }
        (strategy, _) => Err(tree.span.locate(invalid_partitioning(format!(
            "invalid bound specification for a {} partition",
            strategy.keyword().to_lowercase()
        )))),
    }
}

/// A condition that holds for the rows within a bound and for no others, if there is one.
pub(super) fn condition(parent: &Table, bound: &PartitionBound) -> Option<Expr> {
    let parts = parent.partition_key.as_ref().map(|key| key.parts(parent)).unwrap_or_default();
    let column = |part: &KeyPart<'_>| {
        (part.expression.map_or_else(|| Expr::column([part.name]), Expr::stored), part.ty)
    };
    let columns: Vec<_> = parts.iter().map(column).collect();
    match (bound, columns.first()) {
        (PartitionBound::List(values), Some((column, ty))) => {
            Some(Expr::any(values.iter().map(|value| match value {
                Datum::Null => !is_present(column.clone()),
                value => column.clone().is_same(literal(value, *ty)),
            })))
        }
        (PartitionBound::Range { from, to }, _) => {
            let whole = columns.iter().map(|(column, _)| is_present(column.clone()));
            let sides =
                [within(&columns, from, (">=", ">=", ">")), within(&columns, to, ("<", "<", "<="))];
            Some(Expr::all(whole.chain(sides)))
        }
        _ => None,
    }
}

/// The condition for one end of a range. An end counts up to its first MINVALUE or MAXVALUE, which
/// says whether the rows at what is before are in.
fn within(
    columns: &[(Expr, SqlType)],
    ends: &[RangeEnd],
    (at_min, at_value, at_max): (&str, &str, &str),
) -> Expr {
    let pairs = columns.iter().zip(ends).map_while(|((column, ty), end)| match end {
        RangeEnd::Value(value) => Some((column.clone(), literal(value, *ty))),
        _ => None,
    });
    let (mut names, mut values): (Vec<Expr>, Vec<Expr>) = pairs.unzip();
    let operator = match ends.get(values.len()) {
        None | Some(RangeEnd::Value(_)) => at_value,
        Some(RangeEnd::Min) => at_min,
        Some(RangeEnd::Max) => at_max,
    };
    match values.len() {
        0 => true.into(),
        1 => names.remove(0).by_built_in(operator, values.remove(0)),
        _ => Expr::row(names).by_built_in(operator, Expr::row(values)),
    }
}
