//! The key of a declaratively partitioned table, and the rule that its unique keys must include it.

use catalog::objects::declarative_partitions::{LocaleOrder, PartitionKey, PartitionStrategy};
use catalog::objects::{Generated, Index, IndexColumn, RowComputation, Table, UniqueConstraint};
use common::collations::in_effect;
use common::error::Report;
use common::sqlstate::SqlState;
use compiler::IndexPart;
use functions::context::SessionSettings;
use syntax::ast::Expr;
use syntax::position::Span;
use syntax::table::partition_clause::{Method, PartitionClause};

use crate::definition::draft::UniqueDraft;
use crate::definition::table_builder::ordered;
use crate::expression::index_expression::{collation_of, computation};
use crate::expression::stored_expression::unqualified;

/// The key that a clause declares; `None` for one that specifies Partita's own partitioning.
pub(crate) fn partition_key(
    clause: Option<&PartitionClause>,
    options: &[(String, String)],
    table: &Table,
    indexes: &[Index],
    settings: &SessionSettings,
) -> Result<Option<PartitionKey>, Report> {
    let Some(clause) = clause else { return Ok(None) };
    let cuts = |name: &str| matches!(name, "partitions" | "colocate_with" | "policy");
    let is_list = clause.method == Method::List;
    if !is_list && (!clause.splits.is_empty() || options.iter().any(|(name, _)| cuts(name))) {
        return if clause.is_declarative() {
            Err(Report::unsupported("spreading a table over workers by an expression"))
        } else {
            Ok(None)
        };
    }
    let strategy = match clause.method {
        Method::List => PartitionStrategy::List,
        Method::Range => PartitionStrategy::Range,
        Method::Hash => PartitionStrategy::Hash,
    };
    if is_list && clause.columns.len() > 1 {
        return Err(invalid_partitioning(
            "cannot use \"list\" partition strategy with more than one column",
        ));
    }
    let missing = |at: usize, name: &String| {
        let message = format!("column \"{name}\" named in partition key does not exist");
        clause
            .spans
            .get(at)
            .unwrap_or(&Span::NONE)
            .locate(Report::new(SqlState::UNDEFINED_COLUMN, message))
    };
    let columns =
        clause.columns.iter().enumerate().map(|(at, name)| match table.column_named(name) {
            Some(column) if column.generated == Some(Generated::Stored) => Err(Report::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                "cannot use generated column in partition key",
            )
            .with_detail(format!("Column \"{name}\" is a generated column."))),
            None if name.is_empty() => Ok(0),
            column => column.map(|column| column.attnum).ok_or_else(|| missing(at, name)),
        });
    let expressions = clause
        .expressions
        .iter()
        .map(|tree| key_expression(tree, table, settings))
        .collect::<Result<_, _>>()?;
    let key = PartitionKey {
        strategy,
        columns: columns.collect::<Result<_, _>>()?,
        expressions,
        is_declaratively_partitioned: clause.is_declarative(),
        orders: Vec::new(),
    };
    refuse_keys(table, &key)?;
    for index in indexes.iter().filter(|it| it.unique && key.is_declaratively_partitioned) {
        refuse_index(table, &key, &index.columns)?;
    }
    Ok(Some(key))
}

/// The parts of a key whose bounds are compared by the rules of a locale.
pub(crate) fn locale_orders(
    table: &Table,
    key: &PartitionKey,
    settings: &SessionSettings,
) -> Result<Vec<LocaleOrder>, Report> {
    let mut orders = Vec::new();
    for (position, part) in key.parts(table).into_iter().enumerate() {
        let own = part
            .expression
            .map_or(Ok(part.collation), |it| collation_of(it, &table.columns, settings))?;
        if let Some(collation) = in_effect(own, part.ty, settings.types.default_collation)
            && collation.definition().locale.is_some()
            && (key.strategy == PartitionStrategy::Range
                || !collation.definition().compares_bytes())
        {
            orders.push(LocaleOrder { position, ty: part.ty, collation });
        }
    }
    Ok(orders)
}

fn key_expression(
    tree: &Expr,
    table: &Table,
    settings: &SessionSettings,
) -> Result<RowComputation, Report> {
    let bound = computation(
        &unqualified(tree, &table.name),
        &table.columns,
        IndexPart::PartitionKey,
        settings,
    )?;
    if bound.calls_routines {
        return Err(Report::unsupported("a partition key that calls user-defined functions"));
    }
    ordered(bound.ty).map(|_| bound)
}

/// What each partition must know by itself: keys without a column of the partition key would need
/// all of them.
pub(crate) fn refuse_keys(table: &Table, key: &PartitionKey) -> Result<(), Report> {
    let names = |unique: &UniqueConstraint| -> Vec<String> {
        unique
            .columns
            .iter()
            .filter_map(|attnum| table.column(*attnum))
            .map(|column| column.name.clone())
            .collect()
    };
    if table.uniques.iter().any(UniqueConstraint::is_exclusion) && key.is_declaratively_partitioned
    {
        return Err(no_exclusion());
    }
    table.keys().try_for_each(|unique| refuse_key(table, key, unique.is_primary, &names(unique)))
}

/// 0A000 for a key that lacks a column of the partition key.
fn refuse_key(
    table: &Table,
    key: &PartitionKey,
    is_primary: bool,
    columns: &[String],
) -> Result<(), Report> {
    let kind = if is_primary { "PRIMARY KEY" } else { "UNIQUE" };
    if !key.expressions.is_empty() {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("unsupported {kind} constraint with partition key definition"),
        )
        .with_detail(format!(
            "{kind} constraints cannot be used when partition keys include expressions."
        )));
    }
    let mut parts = key.columns.iter().filter_map(|attnum| table.column(*attnum));
    let Some(column) = parts.find(|column| !columns.contains(&column.name)) else { return Ok(()) };
    let detail = format!(
        "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the partition key.",
        table.name, column.name
    );
    let message = "unique constraint on partitioned table must include all partitioning columns";
    Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
}

/// 0A000 for a unique index that lacks a column of the partition key, or has what is computed.
pub(crate) fn refuse_unique_index(table: &Table, columns: &[IndexColumn]) -> Result<(), Report> {
    table.partition_key.as_ref().map_or(Ok(()), |key| refuse_index(table, key, columns))
}

fn refuse_index(table: &Table, key: &PartitionKey, columns: &[IndexColumn]) -> Result<(), Report> {
    // Values that the index holds equal must be in one partition.
    let is_as_strict = |column: &IndexColumn| {
        column.compares_bytes(table)
            || table
                .column(column.attnum)
                .is_some_and(|it| it.collation == column.collation_in(table))
    };
    let plain = columns
        .iter()
        .filter(|column| column.expression.is_none() && is_as_strict(column))
        .filter_map(|column| table.column(column.attnum));
    refuse_key(table, key, false, &plain.map(|column| column.name.clone()).collect::<Vec<_>>())
}

/// 0A000 for a new key of a partitioned table that its partitions cannot keep each by itself.
pub(crate) fn refuse_new_key(table: &Table, new: &UniqueDraft) -> Result<(), Report> {
    if new.exclusion.is_some() {
        return if table.is_declaratively_partitioned() { Err(no_exclusion()) } else { Ok(()) };
    }
    table
        .partition_key
        .as_ref()
        .map_or(Ok(()), |key| refuse_key(table, key, new.is_primary, &new.columns))
}

pub(crate) fn invalid_partitioning(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn no_exclusion() -> Report {
    Report::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "exclusion constraints are not supported on partitioned tables",
    )
}
