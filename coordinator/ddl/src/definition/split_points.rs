//! The lower bounds of the initial partitions of a relation, and the options that determine them.

use batch::row_expression::RowExpression;
use bytes::Bytes;
use catalog::objects::Column;
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use functions::context::SessionSettings;
use partition::hash::{HASH_VALUES, hash_split_points};
use partition::key::KeySchema;
use schema::privileges::check_expression;
use syntax::ast::Expr;

/// The value of the option `partitions` or `buckets`.
pub(super) fn count(name: &str, value: &str) -> Result<u32, Report> {
    let invalid = |message| Report::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let number: f64 = value
        .parse()
        .map_err(|_| invalid(format!("invalid value for integer option \"{name}\": {value}")))?;
    match value.parse() {
        Ok(count @ 1..=HASH_VALUES) => Ok(count),
        _ => Err(invalid(format!("value {number} out of bounds for option \"{name}\""))
            .with_detail(format!("Valid values are between \"1\" and \"{HASH_VALUES}\"."))),
    }
}

/// An option that has another value than one of those that there are.
pub(super) fn invalid_choice(name: &str, value: &str, valid: [&str; 2]) -> Report {
    Report::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for enum option \"{name}\": {value}"),
    )
    .with_detail(format!("Valid values are \"{}\" and \"{}\".", valid[0], valid[1]))
}

/// The lower bounds of a hashed relation's partitions.
pub(crate) fn hash_lowers(partitions: u32) -> Vec<Bytes> {
    std::iter::once(Bytes::new()).chain(hash_split_points(partitions)).collect()
}

/// The lower bounds of a relation that is partitioned by range. `names` are those of the key's
/// columns.
pub(crate) fn range_lowers(
    key: &KeySchema,
    names: &[String],
    splits: &[Vec<Expr>],
    state: &CatalogState,
    settings: &SessionSettings,
) -> Result<Vec<Bytes>, Report> {
    let mut lowers = vec![Bytes::new()];
    for split in splits {
        let position = split.first().and_then(|value| value.span.position());
        let refused = |message: &str| {
            Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
                .with(|fields| fields.position = position)
        };
        if split.len() > key.columns.len() {
            return Err(refused("a split has more values than the key has columns"));
        }
        let mut values = Vec::with_capacity(split.len());
        for (at, (value, column)) in split.iter().zip(&key.columns).enumerate() {
            check_expression(state, value, &[], column.ty, settings)?;
            let bound = compiler::bind_expression(value, &[], column.ty, settings);
            let computed = bound.map_err(|e| e.report()).and_then(|bound| {
                RowExpression::compile(&bound.expr, &[], &[], column.ty, settings)?
                    .evaluate(&[], &[])
            });
            values.push(computed.map_err(|report| {
                let message = match report.sqlstate {
                    SqlState::DATATYPE_MISMATCH => {
                        let name = names.get(at).map_or("", String::as_str);
                        format!(
                            "specified value cannot be cast to type {} for column \"{name}\"",
                            column.ty.without_typmod()
                        )
                    }
                    SqlState::UNDEFINED_COLUMN => {
                        "cannot use column reference in partition bound expression".to_owned()
                    }
                    _ => report.message.clone(),
                };
                Report::new(report.sqlstate, message)
                    .with(|fields| fields.position = value.span.position())
            })?);
        }
        let lower = Bytes::from(key.key(&values).map_err(|e| e.report())?);
        if lowers.last().is_some_and(|last| *last >= lower) {
            return Err(refused("split values must be in ascending order")
                .with_detail("Each must be greater than the one before it."));
        }
        lowers.push(lower);
    }
    Ok(lowers)
}

/// The attnums of a clause's columns.
pub(crate) fn partition_columns(columns: &[Column], names: &[String]) -> Result<Vec<i16>, Report> {
    let find = |name: &String| {
        columns
            .iter()
            .find(|c| c.name == *name && !c.dropped && !c.hidden)
            .map(|c| c.attnum)
            .ok_or_else(|| {
                Report::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" named in partition key does not exist"),
                )
            })
    };
    names.iter().map(find).collect()
}
