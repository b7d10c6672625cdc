//! Index expressions and predicates: their conversion to the form in the catalog.

use batch::stored_expression;
use binder::definitions::{columns_of, rename_column, to_store};
use binder::expr::collation::named_collation;
use catalog::definitions::Defined;
use catalog::objects::{Column, Index, IndexColumn, RowComputation, Table};
use common::collations::Collation;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::IndexPart;
use functions::context::SessionSettings;
use functions::routines::{has_call, is_immutable};
use schema::built_in::operator_classes;
use syntax::ast::{Expr, IndexElement, Kind, ObjectName};

use crate::expression::retyping::over_rows;
use crate::expression::stored_expression::unqualified;
use crate::lookup::context::DdlContext;

/// The elements of an index of an access method, with their names.
pub(crate) fn elements(
    trees: &[IndexElement],
    table: &Table,
    settings: &SessionSettings,
    method: Option<&str>,
) -> Result<(Vec<IndexColumn>, Vec<String>), Report> {
    let is_ordered = Index::has_entries_by(method);
    let (mut columns, mut shown) = (Vec::new(), Vec::new());
    for tree in trees {
        // An index that is built as an ordinary one also takes the classes of btree.
        let is_own = |method: &&str| {
            let named = tree.class.as_ref().map(ObjectName::last);
            !is_ordered
                || *method == "brin"
                    && named.is_some_and(|name| operator_classes::named(method, name).is_some())
        };
        let own = method.filter(is_own);
        let column = element(tree, table, settings, &shown, is_ordered && own.is_none())?;
        if let Some(method) = own {
            operator_classes::check(
                method,
                column.operator_class.as_deref(),
                column.ty(table),
                settings.types.extensions(),
            )?;
        }
        shown.extend(index_column_name(table, &column));
        columns.push(column);
    }
    Ok((columns, shown))
}

/// Refuses a unique index with an operator class whose equality the index would not enforce.
pub(crate) fn check_unique_classes(columns: &[IndexColumn], table: &Table) -> Result<(), Report> {
    for column in columns {
        if let Some(class) = &column.operator_class
            && operator_classes::has_other_equality(class, column.ty(table))
        {
            return Err(Report::unsupported(format!(
                "a unique index on type {} with operator class \"{class}\"",
                column.ty(table).without_typmod()
            )));
        }
    }
    Ok(())
}

/// Checks the classes of those columns of a unique index that no longer have their `old` types. The
/// default class of an old type gives way to that of the new one.
pub(crate) fn retype_unique_classes(
    columns: &mut [IndexColumn],
    old: impl Iterator<Item = SqlType>,
    table: &Table,
) -> Result<(), Report> {
    for (column, old) in columns.iter_mut().zip(old) {
        if column.ty(table).without_typmod() != old.without_typmod() {
            let default = operator_classes::default_of("btree", old);
            column.operator_class.take_if(|class| default.is_some_and(|it| it.name == class));
            check_unique_classes(std::slice::from_ref(column), table)?;
        }
    }
    Ok(())
}

/// A column, or an expression.
fn element(
    tree: &IndexElement,
    table: &Table,
    settings: &SessionSettings,
    taken: &[String],
    is_ordered: bool,
) -> Result<IndexColumn, Report> {
    let descending = tree.is_descending == Some(true);
    let unqualified = unqualified(&tree.value, &table.name);
    let (expression, collation) = match &unqualified.kind {
        Kind::Collate(value, collation) => {
            (value.as_ref(), tree.collation.as_ref().or(Some(collation)))
        }
        _ => (&unqualified, tree.collation.as_ref()),
    };
    let collation = collation.map(|name| named_collation(name, settings)).transpose()?;
    let plain = IndexColumn {
        descending,
        nulls_first: tree.nulls_first.unwrap_or(descending),
        operator_class: tree
            .class
            .as_ref()
            .map(|name| if is_ordered { ordering_class(name) } else { bare_name(name) })
            .transpose()?,
        class_parameters: class_parameters(tree)?,
        collation,
        ..IndexColumn::plain(0)
    };
    if let Some(ident) = expression.as_name() {
        let name = ident.name.clone();
        let missing =
            || Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
        return Ok(IndexColumn {
            attnum: table.column_named(&name).ok_or_else(missing)?.attnum,
            ..plain
        });
    }
    let mut computation = computation(expression, &table.columns, IndexPart::Expression, settings)?;
    computation.name = free_name(name_of(expression), taken);
    Ok(IndexColumn { expression: Some(computation), ..plain })
}

/// The parameters of an element's operator class, which must be those that it has in PostgreSQL.
fn class_parameters(tree: &IndexElement) -> Result<Vec<(String, String)>, Report> {
    let class = tree.class.as_ref().map_or("", ObjectName::last);
    let checked = |(name, value): &(String, Option<String>)| {
        let value = value.clone().unwrap_or_else(|| "true".to_owned());
        operator_classes::check_parameter(class, name, &value).map(|()| (name.clone(), value))
    };
    tree.class_parameters.iter().map(checked).collect()
}

/// The condition of a partial index.
pub(crate) fn predicate(
    tree: &Expr,
    table: &Table,
    settings: &SessionSettings,
) -> Result<RowComputation, Report> {
    computation(&unqualified(tree, &table.name), &table.columns, IndexPart::Predicate, settings)
}

fn bare_name(name: &ObjectName) -> Result<String, Report> {
    schema::names::split_name(name).map(|(_, name)| name)
}

/// The name of an operator class of btree.
fn ordering_class(name: &ObjectName) -> Result<String, Report> {
    let name = bare_name(name)?;
    let pattern =
        ["text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops", "name_pattern_ops"]
            .contains(&name.as_str());
    let base = name.strip_suffix("_ops").unwrap_or_default();
    let known = [
        "int2",
        "int4",
        "int8",
        "text",
        "varchar",
        "bpchar",
        "name",
        "bool",
        "bytea",
        "uuid",
        "date",
        "time",
        "timetz",
        "timestamp",
    ];
    let more = [
        "timestamptz",
        "numeric",
        "float4",
        "float8",
        "interval",
        "oid",
        "inet",
        "cidr",
        "macaddr",
        "bit",
        "varbit",
        "array",
        "enum",
        "jsonb",
        "range",
        "char",
    ];
    if pattern
        || known.contains(&base)
        || more.contains(&base)
        || operator_classes::named("btree", &name).is_some()
    {
        return Ok(name);
    }
    Err(Report::new(
        SqlState::UNDEFINED_OBJECT,
        format!("operator class \"{name}\" does not exist for access method \"btree\""),
    ))
}

/// How PostgreSQL names an index's column that is an expression.
fn name_of(expr: &Expr) -> String {
    Some(syntax::output_name::of(expr))
        .filter(|name| *name != "?column?")
        .unwrap_or("expr")
        .to_owned()
}

fn free_name(name: String, taken: &[String]) -> String {
    let numbered = (1..).map(|number| format!("{name}{number}"));
    std::iter::once(name.clone()).chain(numbered).find(|name| !taken.contains(name)).unwrap_or(name)
}

/// Binds an expression over the stored row.
pub(crate) fn computation(
    tree: &Expr,
    columns: &[Column],
    part: IndexPart,
    settings: &SessionSettings,
) -> Result<RowComputation, Report> {
    let stored = schema::sync_index::stored_columns(columns);
    let bound = compiler::bind_index_part(tree, &stored, part, settings).map_err(|e| e.report())?;
    if !is_immutable(&bound.expr, &settings.routines) {
        let message = format!("functions in {} must be marked IMMUTABLE", part.singular());
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let definition = to_store(tree, &compiler::one_row_of(&stored), Some(bound.ty), settings)?;
    Ok(RowComputation {
        name: String::new(),
        definition,
        ty: bound.ty,
        code: stored_expression::encode(&bound.expr)?,
        calls_routines: has_call(&bound.expr),
    })
}

/// The collation of a stored expression, if it is another than the database's.
pub(crate) fn collation_of(
    definition: &Stored,
    columns: &[Column],
    settings: &SessionSettings,
) -> Result<Option<Collation>, Report> {
    let (stored, reader) = (schema::sync_index::stored_columns(columns), settings.for_definition());
    let bound = compiler::bind_index_part(
        &Expr::stored(definition),
        &stored,
        IndexPart::Expression,
        &reader,
    );
    Ok(bound.map_err(|e| e.report())?.collation.collation())
}

/// The index compiled again, over columns that may have other types and positions.
pub(crate) fn bound_again(
    index: &Index,
    columns: &[Column],
    settings: &SessionSettings,
) -> Result<Index, Report> {
    let (mut new, reader) = (index.clone(), settings.for_definition());
    let row = compiler::one_row_of(&schema::sync_index::stored_columns(columns));
    let expressions = new
        .columns
        .iter_mut()
        .flat_map(|it| &mut it.expression)
        .map(|it| (it, IndexPart::Expression));
    for (old, part) in
        expressions.chain(new.predicate.iter_mut().map(|it| (it, IndexPart::Predicate)))
    {
        let fresh =
            computation(&over_rows(&old.definition, &row, &reader)?, columns, part, &reader)?;
        // Workers maintain an index whose functions were inlined, and cannot run any other.
        if fresh.calls_routines && !old.calls_routines {
            let report = Report::unsupported(format!(
                "rebuilding index \"{}\" after its function has changed",
                index.name
            ));
            return Err(report.with_hint("Drop the index and create it again."));
        }
        // Nodes of earlier formats go on reading what has not changed.
        if !old.definition.is_text() || transcoded(old).as_ref() != Some(&fresh.code) {
            old.code = fresh.code;
        }
        (old.definition, old.ty) = (fresh.definition, fresh.ty);
    }
    Ok(new)
}

/// The same code in today's format.
pub(super) fn transcoded(old: &RowComputation) -> Option<bytes::Bytes> {
    stored_expression::encode(&stored_expression::decode(&old.code).ok()?).ok()
}

/// Whether an index computes something of a column.
pub(crate) fn reads(index: &Index, column: &Column) -> bool {
    index.definitions().any(|it| columns_of(it).contains(&column.name))
}

/// The indexes of a table that compute something of a column, with the column's new name.
pub(crate) fn with_new_name(
    context: &DdlContext,
    table: &Table,
    column: &Column,
    new: &str,
) -> Result<Vec<Index>, Report> {
    let mut changed = Vec::new();
    for index in context.state.indexes_of(table) {
        if !reads(index, column) {
            continue;
        }
        let mut index = Index::clone(index);
        for it in index.computations_mut() {
            rename_column(&mut it.definition, &column.name, new)?;
        }
        changed.push(index);
    }
    Ok(changed)
}

/// The name of an index's column.
pub(crate) fn index_column_name(table: &Table, column: &IndexColumn) -> Option<String> {
    match &column.expression {
        Some(expression) => Some(expression.name.clone()),
        None => table.column(column.attnum).map(|c| c.name.clone()),
    }
}
