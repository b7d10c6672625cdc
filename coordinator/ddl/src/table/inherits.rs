//! INHERITS of CREATE TABLE, and ALTER TABLE … INHERIT and NO INHERIT.
//!
//! A table that inherits has the columns and CHECK constraints of its parents as its own;
//! [`Inheritance`] says of each how many parents have it. What its parents' names mean to a query
//! is in [`batch::access::table_tree`], what a change of a parent does to it in
//! [`crate::table::alter_table`].

use std::sync::Arc;

use catalog::objects::{Check, Column, Generated, Inheritance, Table};
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use functions::context::SessionSettings;
use schema::names::split_name;
use syntax::ast::{Expr, ObjectName};

use crate::change::proposal::redefine;
use crate::change::table_locks::locked;
use crate::definition::draft::{CheckDraft, TableDraft};
use crate::expression::stored_expression::{is_same, with_oids};
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::table::alteration::notice;

/// The tables that a new one inherits from.
pub(super) fn parents(
    context: &DdlContext,
    names: &[ObjectName],
    is_temporary: bool,
) -> Result<Vec<Arc<Table>>, Report> {
    let mut parents: Vec<Arc<Table>> = Vec::with_capacity(names.len());
    for name in names {
        let parent = parent(context, name, is_temporary)?;
        if parents.iter().any(|other| other.oid == parent.oid) {
            return Err(inherited_twice(&parent));
        }
        parents.push(parent);
    }
    Ok(parents)
}

fn parent(
    context: &DdlContext,
    name: &ObjectName,
    is_temporary: bool,
) -> Result<Arc<Table>, Report> {
    let found = context.table(name)?.filter(|table| table.materialized.is_none());
    let Some(parent) = found else {
        let is_other = context.table(name)?.is_some()
            || context.view(name)?.is_some()
            || context.sequence(name)?.is_some();
        let message = format!(
            "inherited relation \"{}\" is not a table or foreign table",
            split_name(name)?.1
        );
        return Err(if is_other {
            Report::new(SqlState::WRONG_OBJECT_TYPE, message)
        } else {
            missing_relation(name)
        });
    };
    if parent.is_declaratively_partitioned() || parent.partition_bound.is_some() {
        let what =
            if parent.is_declaratively_partitioned() { "partitioned table" } else { "partition" };
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot inherit from {what} \"{}\"", parent.name),
        ));
    }
    let owner = context.state.schema(parent.schema).and_then(|schema| schema.owner.clone());
    if owner.is_some() && !is_temporary {
        let message = format!("cannot inherit from temporary relation \"{}\"", parent.name);
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    Ok(parent)
}

fn inherited_twice(parent: &Table) -> Report {
    Report::new(
        SqlState::DUPLICATE_TABLE,
        format!("relation \"{}\" would be inherited from more than once", parent.name),
    )
}

/// The definition with what the parents have: their columns come first.
pub(super) fn merge(
    own: TableDraft,
    name: &str,
    parents: &[Arc<Table>],
    notices: &mut Vec<Report>,
    context: &DdlContext,
) -> Result<TableDraft, Report> {
    let settings = &context.settings;
    let (mut columns, mut conflicting) = inherited_columns(parents, notices, settings)?;
    for (position, mut column) in own.columns.into_iter().enumerate() {
        let Some(at) = columns.iter().position(|inherited| inherited.name == column.name) else {
            column.attnum = attnum(columns.len())?;
            columns.push(column);
            continue;
        };
        let inherited = &mut columns[at];
        notices.push(match at == position {
            true => notice(format!("merging column \"{}\" with inherited definition", column.name)),
            false => notice(format!(
                "moving and merging column \"{}\" with inherited definition",
                column.name
            ))
            .with_detail("User-specified column moved to the position of the inherited column."),
        });
        refuse_other_type(inherited, &column, "column")?;
        refuse_other_generation(inherited, &column)?;
        conflicting.retain(|name| *name != column.name || column.default.is_none());
        inherited.inheritance.is_inherited_only = false;
        inherited.not_null |= column.not_null;
        if column.default.is_some() || column.generated.is_some() {
            (inherited.default, inherited.generated) = (column.default, column.generated);
            inherited.is_virtual = column.is_virtual;
        }
    }
    if let Some(name) = conflicting.first() {
        let message = format!("column \"{name}\" inherits conflicting default values");
        return Err(Report::new(SqlState::INVALID_COLUMN_DEFINITION, message)
            .with_hint("To resolve the conflict, specify a default explicitly."));
    }
    let checks = merged_checks(own.checks, name, parents, notices, |one, other| {
        with_oids::<Expr>(other, context)
            .is_ok_and(|other| is_same(one, &other, &columns, settings))
    })?;
    Ok(TableDraft { columns, checks, ..own })
}

/// The columns of some parents, and the names of those whose defaults conflict.
fn inherited_columns(
    parents: &[Arc<Table>],
    notices: &mut Vec<Report>,
    settings: &SessionSettings,
) -> Result<(Vec<Column>, Vec<String>), Report> {
    let mut columns: Vec<Column> = Vec::new();
    let mut conflicting: Vec<String> = Vec::new();
    for inherited in parents.iter().flat_map(|parent| parent.visible_columns()) {
        match columns.iter_mut().find(|column| column.name == inherited.name) {
            Some(column) => {
                notices.push(notice(format!(
                    "merging multiple inherited definitions of column \"{}\"",
                    column.name
                )));
                refuse_other_type(column, inherited, "inherited column")?;
                if (column.generated == Some(Generated::Stored))
                    != (inherited.generated == Some(Generated::Stored))
                {
                    let message =
                        format!("inherited column \"{}\" has a generation conflict", column.name);
                    return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
                }
                column.inheritance.parents += 1;
                column.not_null |= inherited.not_null;
                let default = taken_over(inherited, column.attnum).default;
                if column.default.is_none() {
                    column.default = default;
                } else if let Some((own, other)) = column.default.as_ref().zip(default.as_ref())
                    && !is_same(&Expr::stored(own), &Expr::stored(other), &[], settings)
                {
                    conflicting.push(column.name.clone());
                }
            }
            None => columns.push(taken_over(inherited, attnum(columns.len())?)),
        }
    }
    Ok((columns, conflicting))
}

/// A column of a table that inherits it.
fn taken_over(column: &Column, attnum: i16) -> Column {
    let is_identity = column.generated.is_some_and(Generated::is_identity);
    Column {
        attnum,
        default: column.default.clone().filter(|_| !is_identity),
        generated: column.generated.filter(|_| !is_identity),
        missing: common::datum::Datum::Null,
        inheritance: Inheritance::FROM_PARENT,
        ..column.clone()
    }
}

/// A domain is another type than its base: it accepts fewer values.
fn has_same_type(column: &Column, other: &Column) -> bool {
    (column.ty, column.domain) == (other.ty, other.domain)
}

fn refuse_other_type(column: &Column, other: &Column, what: &str) -> Result<(), Report> {
    if !has_same_type(column, other) {
        let message = format!("{what} \"{}\" has a type conflict", column.name);
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message)
            .with_detail(format!("{} versus {}", column.ty, other.ty)));
    }
    if column.collation != other.collation && other.collation.is_some() {
        return Err(Report::new(
            SqlState::COLLATION_MISMATCH,
            format!("{what} \"{}\" has a collation conflict", column.name),
        ));
    }
    Ok(())
}

fn refuse_other_generation(inherited: &Column, own: &Column) -> Result<(), Report> {
    let is_generated = |column: &Column| column.generated == Some(Generated::Stored);
    let name = &own.name;
    if is_generated(inherited)
        && !is_generated(own)
        && (own.default.is_some() || own.generated.is_some())
    {
        let what = if own.generated.is_some() { "identity" } else { "default" };
        let message =
            format!("column \"{name}\" inherits from generated column but specifies {what}");
        return Err(Report::new(SqlState::INVALID_COLUMN_DEFINITION, message));
    }
    if is_generated(own) {
        let message = format!("child column \"{name}\" specifies generation expression");
        let hint = "Omit the generation expression in the definition of the child table column to \
                    inherit the generation expression from the parent table.";
        return Err(Report::new(SqlState::INVALID_COLUMN_DEFINITION, message).with_hint(hint));
    }
    Ok(())
}

/// The parents' constraints, and then the table's own.
fn merged_checks(
    own: Vec<CheckDraft>,
    table: &str,
    parents: &[Arc<Table>],
    notices: &mut Vec<Report>,
    is_same: impl Fn(&Expr, &Expr) -> bool,
) -> Result<Vec<CheckDraft>, Report> {
    let mut checks: Vec<CheckDraft> = Vec::new();
    for inherited in
        parents.iter().flat_map(|parent| &parent.checks).filter(|check| !check.no_inherit)
    {
        match checks.iter_mut().find(|check| check.name.as_ref() == Some(&inherited.name)) {
            Some(check) if is_same(&check.expression, &Expr::stored(&inherited.expression)) => {
                check.inheritance.parents += 1
            }
            Some(_) => {
                let message = format!(
                    "check constraint name \"{}\" appears multiple times but with different \
                     expressions",
                    inherited.name
                );
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
            }
            None => checks.push(CheckDraft::like(inherited, Inheritance::FROM_PARENT)),
        }
    }
    for check in own {
        let Some(inherited) = checks
            .iter_mut()
            .find(|inherited| check.name.is_some() && inherited.name == check.name)
        else {
            checks.push(check);
            continue;
        };
        let name = check.name.as_deref().unwrap_or_default();
        if check.no_inherit {
            let message = format!(
                "constraint \"{name}\" conflicts with inherited constraint on relation \"{table}\""
            );
            return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        if !is_same(&inherited.expression, &check.expression) {
            let message = format!("constraint \"{name}\" for relation \"{table}\" already exists");
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        notices.push(notice(format!("merging constraint \"{name}\" with inherited definition")));
        inherited.inheritance.is_inherited_only = false;
    }
    Ok(checks)
}

/// ALTER TABLE … INHERIT, or NO INHERIT.
pub(super) async fn alter(
    session: &mut SessionState,
    table: Oid,
    parent_name: &ObjectName,
    inherits: bool,
) -> Result<(), Report> {
    let table = locked(session, table).await?;
    let wrong = |what: &str| {
        Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change inheritance of {what}"),
        ))
    };
    if inherits && table.of_type.is_some() {
        return wrong("typed table");
    }
    if table.partition_bound.is_some() {
        return wrong("a partition");
    }
    if inherits && (table.is_declaratively_partitioned() || table.partition_key.is_some()) {
        return wrong("partitioned table");
    }
    let context = DdlContext::of(session);
    let is_temporary =
        context.state.schema(table.schema).is_some_and(|schema| schema.owner.is_some());
    let parent = if inherits {
        parent(&context, parent_name, is_temporary)?
    } else {
        context.table(parent_name)?.ok_or_else(|| missing_relation(parent_name))?
    };
    let parent = locked(session, parent.oid).await?;
    redefine(session, table.oid, |table, context| {
        if inherits {
            refuse_circle(context, table, &parent)?;
            inherit(table, &parent, &context.settings)?;
        } else {
            leave(table, &parent)?;
        }
        Ok(Vec::new())
    })
    .await
}

pub(super) fn refuse_circle(
    context: &DdlContext,
    table: &Table,
    parent: &Table,
) -> Result<(), Report> {
    if table.parents.contains(&parent.oid) {
        return Err(inherited_twice(parent));
    }
    if table.oid == parent.oid
        || context.state.descendants(table.oid).iter().any(|heir| heir.oid == parent.oid)
    {
        return Err(Report::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!(
                "\"{}\" is already a child of \"{}\".",
                parent.name, table.name
            )));
    }
    Ok(())
}

/// Makes a table that has all that the parent has its child.
pub(super) fn inherit(
    table: &mut Table,
    parent: &Table,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let mismatch = |message: String| Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    let columns = table.columns.clone();
    let is_same = |one: &Stored, other: &Stored| {
        is_same(&Expr::stored(one), &Expr::stored(other), &columns, settings)
    };
    for inherited in parent.visible_columns() {
        let name = &inherited.name;
        let Some(column) = table
            .columns
            .iter_mut()
            .find(|column| column.name == *name && !column.dropped && !column.hidden)
        else {
            return mismatch(format!("child table is missing column \"{name}\""));
        };
        refuse_different(&table.name, column, inherited)?;
        if inherited.not_null && !column.not_null {
            return mismatch(format!("column \"{name}\" in child table must be marked NOT NULL"));
        }
        let is_generated = |column: &Column| column.generated == Some(Generated::Stored);
        if is_generated(inherited) != is_generated(column) {
            let must = if is_generated(inherited) { "must" } else { "must not" };
            return mismatch(format!(
                "column \"{name}\" in child table {must} be a generated column"
            ));
        }
        if let Some((own, other)) = column.default.as_ref().zip(inherited.default.as_ref())
            && is_generated(column)
            && !is_same(own, other)
        {
            return mismatch(format!(
                "column \"{name}\" in child table has a conflicting generation expression"
            ));
        }
        column.inheritance.parents += 1;
    }
    let child = format!("child table \"{}\"", table.name);
    for inherited in parent.checks.iter().filter(|check| !check.no_inherit) {
        let Some(at) = table.checks.iter().position(|check| check.name == inherited.name) else {
            return mismatch(format!("child table is missing constraint \"{}\"", inherited.name));
        };
        if !is_same(&table.checks[at].expression, &inherited.expression) {
            let name = &inherited.name;
            return mismatch(format!(
                "{child} has different definition for check constraint \"{name}\""
            ));
        }
        let wanted = (!inherited.not_valid, !inherited.not_enforced);
        refuse_weaker_check(&table.checks[at], wanted, &child)?;
        table.checks[at].inheritance.parents += 1;
    }
    table.parents.push(parent.oid);
    Ok(())
}

/// 42804 when a column of a child is not as its parent's.
pub(super) fn refuse_different(
    child: &str,
    column: &Column,
    inherited: &Column,
) -> Result<(), Report> {
    let different = |state, what: &str| {
        Err(Report::new(
            state,
            format!("child table \"{child}\" has different {what} for column \"{}\"", column.name),
        ))
    };
    if !has_same_type(column, inherited) {
        return different(SqlState::DATATYPE_MISMATCH, "type");
    }
    if column.collation != inherited.collation {
        return different(SqlState::COLLATION_MISMATCH, "collation");
    }
    Ok(())
}

/// 42P17 if a constraint of the table that `on` describes holds for fewer rows than the one with
/// the same condition that it is to stand for.
pub(super) fn refuse_weaker_check(
    own: &Check,
    (is_valid, is_enforced): (bool, bool),
    on: &str,
) -> Result<(), Report> {
    let weakness = match own {
        Check { no_inherit: true, .. } => "non-inherited",
        Check { not_enforced: true, .. } if is_enforced => "NOT ENFORCED",
        Check { not_valid: true, .. } if is_valid => "NOT VALID",
        _ => return Ok(()),
    };
    let message =
        format!("constraint \"{}\" conflicts with {weakness} constraint on {on}", own.name);
    Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// Makes what the table has from a parent its own.
pub(super) fn leave(table: &mut Table, parent: &Table) -> Result<(), Report> {
    let Some(at) = table.parents.iter().position(|oid| *oid == parent.oid) else {
        let message =
            format!("relation \"{}\" is not a parent of relation \"{}\"", parent.name, table.name);
        return Err(Report::new(SqlState::UNDEFINED_TABLE, message));
    };
    table.parents.remove(at);
    for column in table
        .columns
        .iter_mut()
        .filter(|column| !column.dropped && parent.column_named(&column.name).is_some())
    {
        column.inheritance = without_parent(column.inheritance);
    }
    for check in table.checks.iter_mut().filter(|check| {
        parent.checks.iter().any(|other| other.name == check.name && !other.no_inherit)
    }) {
        check.inheritance = without_parent(check.inheritance);
    }
    Ok(())
}

/// A parent has dropped a column or a constraint. If it `stays`, it becomes the table's own.
pub(super) fn one_parent_less(inheritance: &mut Inheritance, stays: bool) {
    inheritance.parents -= 1;
    inheritance.is_inherited_only &= !stays;
}

/// One parent less has it, and it stays.
fn without_parent(inheritance: Inheritance) -> Inheritance {
    let parents = (inheritance.parents - 1).max(0);
    Inheritance { parents, is_inherited_only: inheritance.is_inherited_only && parents > 0 }
}
