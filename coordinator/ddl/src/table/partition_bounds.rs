//! The bounds of declarative partitions: reading and checking FOR VALUES, and the SQL condition
//! that a bound stands for.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::declarative_partitions::{
    KeyPart, PartitionBound, PartitionStrategy, RangeEnd,
};
use common::collations::Collation;
use common::datum::Datum;
use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::inner_queries::has_row;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use query::row_expression::RowExpression;
use schema::partition_routing::{ends, part_sql};
use sqlparser::ast::{Expr, ForValues, PartitionBoundValue};
use types::format_settings::FormatSettings;
use types::text::quoting::{quote_ident, quote_literal};

use crate::change::table_locks::locked;
use crate::definition::partition_key::invalid_partitioning;
use crate::lookup::context::DdlContext;

/// What FOR VALUES says, once it is known to fit beside the other partitions.
pub(super) async fn bound(
    session: &mut SessionState,
    parent: &Table,
    name: &str,
    tree: Option<&ForValues>,
) -> Result<PartitionBound, Report> {
    let context = DdlContext::of(session);
    let bound = read(
        &context,
        parent,
        tree.ok_or_else(|| Report::new(SqlState::SYNTAX_ERROR, "syntax error at end of input"))?,
    )?;
    let orders = parent.partition_key.as_ref().map_or(&[][..], |key| &key.orders);
    if let PartitionBound::Range { from, to } = &bound
        && bound.is_empty(orders)
    {
        let detail = format!(
            "Specified lower bound {} is greater than or equal to upper bound {}.",
            ends(parent, from),
            ends(parent, to)
        );
        return Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("empty range bound specified for partition \"{name}\""),
        )
        .with_kind(ErrorKind::EmptyRangeBound)
        .with_detail(detail));
    }
    refuse_modulus(&context, parent, &bound)?;
    let mut default = None;
    for other in context.state.children(parent.oid) {
        let Some(existing) = &other.partition_bound else { continue };
        if bound.overlaps(existing, orders) {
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
        for member in std::iter::once(default.oid)
            .chain(context.state.descendants(default.oid).iter().map(|member| member.oid))
        {
            locked(session, member).await?;
        }
        let wanted = condition(parent, &bound).map(|condition| {
            format!("SELECT 1 FROM {} WHERE {condition} LIMIT 1", qualified(&context, &default))
        });
        if let Some(wanted) = wanted
            && has_row_now(session, &default, &wanted).await?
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

/// Whether a query of a table has a row in the newest state, whatever the transaction sees.
pub(super) async fn has_row_now(
    session: &mut SessionState,
    table: &Table,
    text: &str,
) -> Result<bool, Report> {
    let session = &mut *AsOwner::of(session, table.oid)?;
    let snapshot = session.transaction.exchange_snapshot(None);
    let found = has_row(session, text).await;
    session.transaction.exchange_snapshot(snapshot);
    found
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

pub(super) fn qualified(context: &DdlContext, table: &Table) -> String {
    let schema =
        context.state.schema(table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    format!("{}.{}", quote_ident(&schema), quote_ident(&table.name))
}

fn read(context: &DdlContext, parent: &Table, tree: &ForValues) -> Result<PartitionBound, Report> {
    let key = parent
        .partition_key
        .as_ref()
        .ok_or_else(|| Report::internal("the table is not partitioned"))?;
    let columns = key.parts(parent);
    let is_loose = |collation: Collation| !collation.definition().compares_bytes();
    if columns.iter().filter_map(|column| column.collation).any(is_loose) {
        return Err(Report::unsupported("a partition of a key in this collation"));
    }
    let constant = |expr: &Expr, ty: SqlType| -> Result<Datum, Report> {
        let (text, settings) = (expr.to_string(), &context.settings);
        let bound = binder::bind_expression_in("partition bound", &text, &[], ty, settings)
            .map_err(|e| e.report())?;
        RowExpression::compile(&bound.expr, &[], &[], ty, settings)?.evaluate(&[], &[])
    };
    let end = |(value, column): (&PartitionBoundValue, &KeyPart<'_>)| match value {
        PartitionBoundValue::MinValue => Ok(RangeEnd::Min),
        PartitionBoundValue::MaxValue => Ok(RangeEnd::Max),
        PartitionBoundValue::Expr(expr) => match constant(expr, column.ty)? {
            Datum::Null => Err(invalid_partitioning("cannot specify NULL in range bound")),
            value => Ok(RangeEnd::Value(value)),
        },
    };
    match (key.strategy, tree) {
        (PartitionStrategy::Hash, ForValues::Default) => {
            Err(invalid_partitioning("a hash-partitioned table may not have a default partition"))
        }
        (_, ForValues::Default) => Ok(PartitionBound::Default),
        (PartitionStrategy::List, ForValues::In(values)) => Ok(PartitionBound::List(
            values.iter().map(|value| constant(value, columns[0].ty)).collect::<Result<_, _>>()?,
        )),
        (PartitionStrategy::Range, ForValues::From { from, to }) => {
            for (side, values) in [("FROM", from), ("TO", to)] {
                if values.len() != columns.len() {
                    return Err(invalid_partitioning(format!(
                        "{side} must specify exactly one value per partitioning column"
                    )));
                }
            }
            let ends = |values: &[PartitionBoundValue]| {
                values.iter().zip(&columns).map(end).collect::<Result<Vec<_>, _>>()
            };
            Ok(PartitionBound::Range { from: ends(from)?, to: ends(to)? })
        }
        (PartitionStrategy::Hash, ForValues::With { modulus, remainder }) => {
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
            Ok(PartitionBound::Hash { modulus: *modulus, remainder: *remainder })
        }
        (strategy, _) => Err(invalid_partitioning(format!(
            "invalid bound specification for a {} partition",
            strategy.keyword().to_lowercase()
        ))
        .with_kind(ErrorKind::WrongBoundStrategy)),
    }
}

/// SQL that is true for the rows within a bound and for no others; `None` where none can say it.
pub(super) fn condition(parent: &Table, bound: &PartitionBound) -> Option<String> {
    let columns = parent.partition_key.as_ref()?.parts(parent);
    // It is read as a value of what it is compared with.
    let literal = |value: &Datum, ty: SqlType| {
        quote_literal(&types::value::text_output::to_text(value, ty, &FormatSettings::default()))
    };
    match bound {
        PartitionBound::List(values) => {
            let name = part_sql(columns.first()?);
            let one = |value: &Datum| match value {
                Datum::Null => format!("{name} IS NULL"),
                value => format!("{name} IS NOT DISTINCT FROM {}", literal(value, columns[0].ty)),
            };
            Some(format!("({})", values.iter().map(one).collect::<Vec<_>>().join(" OR ")))
        }
        PartitionBound::Range { from, to } => {
            // An end counts up to its first MINVALUE or MAXVALUE, which says whether the rows at
            // what is before are in.
            let side = |ends: &[RangeEnd], (at_min, at_value, at_max): (&str, &str, &str)| {
                let values: Vec<&Datum> = ends
                    .iter()
                    .map_while(
                        |end| if let RangeEnd::Value(value) = end { Some(value) } else { None },
                    )
                    .collect();
                let operator = match ends.get(values.len()) {
                    None | Some(RangeEnd::Value(_)) => at_value,
                    Some(RangeEnd::Min) => at_min,
                    Some(RangeEnd::Max) => at_max,
                };
                if values.is_empty() {
                    return "true".to_owned();
                }
                let names: Vec<String> = columns.iter().take(values.len()).map(part_sql).collect();
                let values: Vec<String> = values
                    .iter()
                    .zip(&columns)
                    .map(|(value, column)| literal(value, column.ty))
                    .collect();
                format!("({}) {operator} ({})", names.join(", "), values.join(", "))
            };
            let whole = columns.iter().map(|column| format!("{} IS NOT NULL", part_sql(column)));
            let sides = [side(from, (">=", ">=", ">")), side(to, ("<", "<", "<="))];
            Some(format!("({})", whole.chain(sides).collect::<Vec<_>>().join(" AND ")))
        }
        PartitionBound::Hash { .. } | PartitionBound::Default => None,
    }
}
