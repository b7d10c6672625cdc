//! ALTER COLUMN for NOT NULL, defaults and generation expressions, and RENAME COLUMN.

use std::collections::HashSet;
use std::sync::Arc;

use binder::definitions::{rename_column, rename_in_text};
use catalog::objects::storage_hints::ReplicaIdentity;
use catalog::objects::{EXPIRE_AT, Generated, Inheritance, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::not_null;
use schema::partition_routing::read_columns;
use syntax::ast::Expr;

use crate::change::proposal::redefine;
use crate::expression::defaults::{check_generated, column_default};
use crate::expression::index_expression;
use crate::expression::stored_expression::unqualified;
use crate::lookup::columns::column_index;
use crate::rule;
use crate::table::alteration::{Alteration, invalid};
use crate::table::identity;
use crate::table::only::Propagated;

/// SET NOT NULL.
pub(super) async fn set_not_null(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
) -> Result<(), Report> {
    for member in alteration.reach(session, Propagated::SetNotNull(name)).await? {
        let at = column_index(&member, name)?;
        if member.columns[at].not_null {
            continue;
        }
        alteration.plan(member.oid)?.not_nulls.insert(member.columns[at].attnum);
        redefine(session, member.oid, |table, _| {
            table.columns[at].not_null = true;
            if let Some(check) = not_null::unvalidated(table, &table.columns[at]).cloned() {
                table.checks.retain(|other| other.oid != check.oid);
                table.columns[at].not_null_name = Some(check.name);
            }
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// DROP NOT NULL.
pub(super) async fn drop_not_null(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
) -> Result<(), Report> {
    // A partition comes after its parent, whose column is nullable by then.
    for member in alteration.reach(session, Propagated::DropNotNull).await? {
        redefine(session, member.oid, |table, context| {
            let at = column_index(table, name)?;
            refuse_null(&context.state, table, at)?;
            let unvalidated = not_null::unvalidated(table, &table.columns[at]).map(|it| it.oid);
            table.checks.retain(|check| Some(check.oid) != unvalidated);
            (table.columns[at].not_null, table.columns[at].not_null_name) = (false, None);
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// Refuses to make a column nullable while something relies on its having no NULL.
fn refuse_null(state: &CatalogState, table: &Table, at: usize) -> Result<(), Report> {
    let column = &table.columns[at];
    let name = &column.name;
    if column.generated.is_some_and(Generated::is_identity) {
        let message =
            format!("column \"{name}\" of relation \"{}\" is an identity column", table.name);
        return Err(Report::new(SqlState::SYNTAX_ERROR, message));
    }
    let mut primary = table.uniques.iter().filter(|key| key.is_declared_primary());
    if primary.any(|key| key.columns.contains(&column.attnum)) {
        return Err(invalid(format!("column \"{name}\" is in a primary key")));
    }
    let of_index = |oid| Some(state.index(oid)?.columns.iter().map(|it| it.attnum).collect());
    if matches!(table.hints.replica_identity, ReplicaIdentity::Index(_))
        && table.replica_identity(of_index).is_some_and(|it| it.contains(&column.attnum))
    {
        return Err(invalid(format!("column \"{name}\" is in index used as replica identity")));
    }
    if table.partition_bound.is_some() && not_null::inherited(state, table, column).next().is_some()
    {
        return Err(invalid(format!("column \"{name}\" is marked NOT NULL in parent table")));
    }
    Ok(())
}

/// SET DEFAULT, or without a value DROP DEFAULT.
pub(super) async fn set_default(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    value: Option<&Expr>,
) -> Result<(), Report> {
    for member in alteration.reach(session, Propagated::Optional).await? {
        redefine(session, member.oid, |table, context| {
            let at = column_index(table, name)?;
            refuse_generated(table, at)
                .map_err(|e| e.with(|e| e.hint = e.hint.take().filter(|_| value.is_none())))?;
            let default = value.map(|value| column_default(value, &table.columns[at], context));
            table.columns[at].default = default.transpose()?.flatten();
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

fn refuse_generated(table: &Table, at: usize) -> Result<(), Report> {
    let column = &table.columns[at];
    let (what, hint) = match column.generated {
        None => return Ok(()),
        Some(Generated::Stored) => {
            ("a generated column", "Use ALTER TABLE ... ALTER COLUMN ... DROP EXPRESSION instead.")
        }
        Some(_) => {
            ("an identity column", "Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead.")
        }
    };
    let message = format!("column \"{}\" of relation \"{}\" is {what}", column.name, table.name);
    Err(Report::new(SqlState::SYNTAX_ERROR, message).with_hint(hint))
}

/// SET EXPRESSION: the values of the generated column are computed again.
pub(super) async fn set_expression(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    value: &Expr,
) -> Result<(), Report> {
    let written = [(name.to_owned(), unqualified(value, &alteration.table(session)?.name))];
    for member in alteration.reach(session, Propagated::Optional).await? {
        let column = &member.columns[column_index(&member, name)?];
        if column.generated != Some(Generated::Stored) {
            let of = &member.name;
            let message =
                format!("column \"{name}\" of relation \"{of}\" is not a generated column");
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        alteration.plan(member.oid)?.computed.insert(column.attnum);
        redefine(session, member.oid, |table, context| {
            check_generated(&mut table.columns, &written, &context.settings).map(|()| Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// DROP EXPRESSION.
pub(super) async fn drop_expression(
    alteration: &mut Alteration,
    session: &mut SessionState,
    name: &str,
    if_exists: bool,
) -> Result<(), Report> {
    let tables = alteration.reach(session, Propagated::DropExpression).await?;
    if tables[0].column_named(name).is_some_and(|column| column.inheritance.is_inherited()) {
        return Err(invalid("cannot drop generation expression from inherited column"));
    }
    for member in tables {
        identity::drop_generated(session, member.oid, name, if_exists, false).await?;
    }
    Ok(())
}

/// RENAME COLUMN.
pub(super) async fn rename(
    alteration: &mut Alteration,
    session: &mut SessionState,
    old: &str,
    new: &str,
) -> Result<(), Report> {
    let tables = alteration.reach(session, Propagated::RenameColumn(old)).await?;
    if with_other_parents(&tables, |it| Some(it.column_named(old)?.inheritance)).is_some() {
        return Err(invalid(format!("cannot rename inherited column \"{old}\"")));
    }
    for member in tables {
        redefine(session, member.oid, |table, context| {
            let indexes = match table.column_named(old) {
                Some(column) => {
                    rule::refuse_rename(context, table.oid, column.attnum)?;
                    index_expression::with_new_name(context, table, column, new)?
                }
                None => Vec::new(),
            };
            rename_in(table, old, new)?;
            Ok(indexes.into_iter().map(Change::AlterIndex).collect())
        })
        .await?;
    }
    Ok(())
}

/// Renames a column in a table and its expressions. Views keep the names that they know.
fn rename_in(table: &mut Table, old: &str, new: &str) -> Result<(), Report> {
    let missing =
        |_| Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist"));
    let at = column_index(table, old).map_err(missing)?;
    if table.column_named(new).is_some() {
        let message = format!("column \"{new}\" of relation \"{}\" already exists", table.name);
        return Err(Report::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let keys = table.partition_key.iter_mut().flat_map(|key| &mut key.expressions);
    (table
        .columns
        .iter_mut()
        .filter(|it| it.generated == Some(Generated::Stored))
        .flat_map(|it| &mut it.default))
    .chain(table.checks.iter_mut().map(|it| &mut it.expression))
    .chain(table.published.iter_mut().flat_map(|it| &mut it.filter))
    .chain(table.triggers.iter_mut().flat_map(|it| &mut it.condition))
    .chain(&mut table.hints.expiry)
    .chain(keys.map(|it| &mut it.definition))
    .try_for_each(|it| rename_column(it, old, new))?;
    for (_, text) in table.options.iter_mut().filter(|(name, _)| name == EXPIRE_AT) {
        rename_in_text(text, old, new)?;
    }
    new.clone_into(&mut table.columns[at].name);
    Ok(())
}

/// 42P16 for a column that a parent has too.
pub(super) fn refuse_inherited(table: &Table, column: &str, verb: &str) -> Result<(), Report> {
    match table.column_named(column).is_some_and(|column| column.inheritance.is_inherited()) {
        true => Err(invalid(format!("cannot {verb} inherited column \"{column}\""))),
        false => Ok(()),
    }
}

/// 42P16 for a column by which a table is declaratively partitioned.
pub(super) fn refuse_partition_key(table: &Table, name: &str, verb: &str) -> Result<(), Report> {
    let key = table.partition_key.as_ref().filter(|key| key.is_declaratively_partitioned);
    match key.zip(table.column_named(name)) {
        Some((key, column)) if read_columns(key).contains(&column.attnum) => Err(invalid(format!(
            "cannot {verb} column \"{name}\" because it is part of the partition key of relation \
             \"{}\"",
            table.name
        ))),
        _ => Ok(()),
    }
}

/// The first of some tables that inherits a column or a constraint from a parent that is not among
/// them. A change would make the two differ.
pub(super) fn with_other_parents(
    tables: &[Arc<Table>],
    inheritance: impl Fn(&Table) -> Option<Inheritance>,
) -> Option<&Arc<Table>> {
    let changed: HashSet<Oid> = tables.iter().map(|table| table.oid).collect();
    tables.iter().find(|table| {
        let expected = table.parents.iter().filter(|parent| changed.contains(*parent)).count();
        inheritance(table).is_some_and(|it| usize::try_from(it.parents).unwrap_or(0) > expected)
    })
}
