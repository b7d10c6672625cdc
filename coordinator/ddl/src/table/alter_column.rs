//! ALTER TABLE … ALTER COLUMN, DROP COLUMN, RENAME COLUMN, DROP CONSTRAINT.

use std::sync::Arc;

use binder::definitions::{rename_column, rename_in_text, to_store, unresolved};
use binder::expr::type_name;
use binder::expr::type_name::named_type;
use catalog::objects::{Column, EXPIRE_AT, ForeignKey, Generated, Table, View};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::inner_queries::has_row;
use executor::session::SessionState;
use executor::triggers::schema_events::Rewritten;
use partition::key::KeySchema;
use schema::not_null;
use syntax::ast::{Expr, ObjectName, Source, Test, TypeName};
use types::text::quoting::quote_ident;

use crate::change::proposal::{propose, redefine, too_many_attempts};
use crate::definition::foreign_key;
use crate::definition::table_builder::key_schema;
use crate::dependency::column_dependents::{
    reads, server_uses, triggers_on_column, without_column,
};
use crate::dependency::key_dependents::{drop_foreign_keys, referencing_keys};
use crate::dependency::relation_dependents::{
    drop_view_change, policies_reading, rules_using, views_reading,
};
use crate::event_trigger;
use crate::expression::defaults::column_default;
use crate::expression::stored_query::needs_column;
use crate::expression::{retyping, stored_expression};
use crate::lookup::collation_names::column_collation;
use crate::lookup::columns::column_index;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_policy, describe_relation, describe_rule};
use crate::table::drop_key::drop_key;
use crate::table::rewrite::{Rewrite, rewrite};
use crate::table::{alter_foreign_key, collated_keys};

/// DROP NOT NULL.
pub(super) async fn drop_not_null(
    session: &mut SessionState,
    table: Oid,
    name: &str,
) -> Result<(), Report> {
    redefine(session, table, |table, _| {
        let at = column_index(table, name)?;
        if table
            .uniques
            .iter()
            .filter(|key| key.is_declared_primary())
            .any(|key| key.columns.contains(&table.columns[at].attnum))
        {
            return Err(Report::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("column \"{name}\" is in a primary key"),
            ));
        }
        if table.columns[at].generated.is_some_and(Generated::is_identity) {
            let message =
                format!("column \"{name}\" of relation \"{}\" is an identity column", table.name);
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        }
        let unvalidated = not_null::unvalidated(table, &table.columns[at]).map(|check| check.oid);
        table.checks.retain(|check| Some(check.oid) != unvalidated);
        (table.columns[at].not_null, table.columns[at].not_null_name) = (false, None);
        Ok(Vec::new())
    })
    .await
}

/// SET DEFAULT, or without a value DROP DEFAULT.
pub(super) async fn set_default(
    session: &mut SessionState,
    table: Oid,
    name: &str,
    value: Option<&Expr>,
) -> Result<(), Report> {
    redefine(session, table, |table, context| {
        let at = column_index(table, name)?;
        refuse_generated(table, at)
            .map_err(|e| e.with(|e| e.hint = e.hint.take().filter(|_| value.is_none())))?;
        let default = value.map(|value| column_default(value, &table.columns[at], context));
        table.columns[at].default = default.transpose()?.flatten();
        Ok(Vec::new())
    })
    .await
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

pub(super) async fn set_not_null(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
) -> Result<(), Report> {
    let mut found = (String::new(), false);
    redefine(session, oid, |table, _| {
        let at = column_index(table, name)?;
        found = (table.name.clone(), table.columns[at].not_null);
        table.columns[at].not_null = true;
        if let Some(check) = not_null::unvalidated(table, &table.columns[at]).cloned() {
            table.checks.retain(|other| other.oid != check.oid);
            table.columns[at].not_null_name = Some(check.name);
        }
        Ok(Vec::new())
    })
    .await?;
    let (table, was_set) = found;
    let (rows, is_null) =
        (Source::only(ObjectName::of_oid(oid)), Expr::column([name]).is(Test::Null));
    if was_set || !has_row(session, rows, is_null).await? {
        return Ok(());
    }
    let message = format!("column \"{name}\" of relation \"{table}\" contains null values");
    Err(Report::new(SqlState::NOT_NULL_VIOLATION, message))
}

/// ALTER COLUMN TYPE: the table is rewritten.
pub(super) async fn set_type(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    (ty, collation): (&TypeName, Option<&ObjectName>),
    using: Option<&Expr>,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let table = context
        .state
        .table(oid)
        .ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))?;
    let at = column_index(&table, name)?;
    context.refuse_used_rows(&table)?;
    let column = &table.columns[at];
    let named = named_type(ty, &context.settings).map_err(|e| e.report())?;
    let (ty, domain) = (named.ty, named.domain_oid());
    let collation = match collation {
        Some(name) => column_collation(name, ty, &context.settings)?,
        None => ty.domain_collation(),
    };
    refuse_views(session, &context, &table, column.attnum)?;
    if let Some(used) = server_uses(&context, &table, column.attnum).first() {
        let message = format!("cannot alter type of a column used by {used}");
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let value = new_value(&context, &table, column, ty, using)?;
    let default = column.default.clone().filter(|_| column.generated.is_none());
    if let Some(default) = &default {
        // Casts to the new type as an assignment does.
        let typed = Expr::stored(default).cast(type_name::name_of(column.ty)?);
        compiler::bind_expression(&typed, &[], ty, &context.settings.for_definition()).map_err(
            |_| {
                Report::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "default for column \"{name}\" cannot be cast automatically to type {ty}"
                    ),
                )
            },
        )?;
    }
    let (from, changed) = (column.ty, column.attnum);
    check_foreign_keys(session, &table, at, ty, using.is_some().then_some(&value)).await?;
    event_trigger::before_rewrite(session, oid, Rewritten::Type).await?;
    let keyed = Box::pin(collated_keys::prepare(session, oid, at, collation)).await?;
    rewrite(session, oid, |_, old| {
        let mut table = Table { indexes: old.indexes.clone(), ..keyed };
        let column = &mut table.columns[at];
        column.ty = ty;
        column.domain = domain;
        column.missing = Datum::Null;
        if let Some(default) = default.filter(|_| {
            ty.without_typmod() != from.without_typmod() || from.scalar == Scalar::Interval
        }) {
            column.default = Some(converted_default(&context, default, from, ty)?);
        }
        retyping::follow_type(&mut table, name, &context.settings)?;
        let KeySchema { hash_columns, hash_buckets, .. } = table.partitioning.key;
        table.partitioning.key = key_schema(
            &table.columns,
            &table.partitioning.key_columns,
            hash_columns,
            hash_buckets,
        )?;
        Ok(Rewrite {
            table,
            values: vec![(changed, value)],
            fresh: Vec::new(),
            dropped: Vec::new(),
            more: Vec::new(),
            source: None,
        })
    })
    .await
    .map(|_| ())
}

/// The default of a column whose type changes. It keeps its value: it is cast from the old type.
fn converted_default(
    context: &DdlContext,
    default: Stored,
    from: SqlType,
    ty: SqlType,
) -> Result<Stored, Report> {
    let (tree, reader) = (Expr::stored(&default), context.settings.for_definition());
    // A string in a text has no type of its own.
    let is_string = default.is_text() && unresolved(&default, &reader)?.as_string().is_some();
    if !is_string && compiler::bind_expression(&tree, &[], ty, &reader).is_ok() {
        return Ok(default);
    }
    to_store(&tree.cast(type_name::name_of(from)?), &[], None, &reader)
}

/// The foreign keys of a column and to it, when it has another type: 42804 when they cannot be, and
/// with other values 23503 when a row violates one.
async fn check_foreign_keys(
    session: &mut SessionState,
    table: &Table,
    at: usize,
    ty: SqlType,
    value: Option<&Expr>,
) -> Result<(), Report> {
    let state = session.state();
    let mut changed = table.clone();
    changed.columns[at].ty = ty;
    let (attnum, name) = (table.columns[at].attnum, &table.columns[at].name);
    let changed = Arc::new(changed);
    for (child, key) in keys_of_column(&state, table, attnum) {
        let child =
            if child == table.oid { Some(Arc::clone(&changed)) } else { state.table(child) };
        let parent = if key.referenced == table.oid {
            Some(Arc::clone(&changed))
        } else {
            state.table(key.referenced)
        };
        let (Some(child), Some(parent)) = (child, parent) else { continue };
        foreign_key::refuse_types(&child, &parent, &key)?;
        let Some(value) = value.filter(|_| key.is_validated) else { continue };
        let value = value.clone().cast(type_name::name_of(ty)?);
        let new = Some((name.as_str(), &value));
        let child_source =
            alter_foreign_key::source_of(&child, new.filter(|_| Arc::ptr_eq(&child, &changed)));
        let parent_source =
            alter_foreign_key::source_of(&parent, new.filter(|_| Arc::ptr_eq(&parent, &changed)));
        alter_foreign_key::check_rows(
            session,
            &key,
            (&child, child_source),
            (&parent, parent_source),
        )
        .await?;
    }
    Ok(())
}

/// The foreign keys of a column and to it, with their tables.
pub(super) fn keys_of_column(
    state: &CatalogState,
    table: &Table,
    attnum: i16,
) -> Vec<(Oid, ForeignKey)> {
    let own = table
        .foreign_keys
        .iter()
        .filter(|key| key.columns.contains(&attnum))
        .map(|key| (table.oid, key.clone()));
    let mut found: Vec<(Oid, ForeignKey)> = own.collect();
    for child in state.referencing(table.oid) {
        let keys = child
            .foreign_keys
            .iter()
            .filter(|key| key.referenced == table.oid && key.referenced_columns.contains(&attnum));
        found.extend(keys.map(|key| (child.oid, key.clone())));
    }
    found
}

/// SQL for the value in the new type.
fn new_value(
    context: &DdlContext,
    table: &Table,
    column: &Column,
    ty: SqlType,
    using: Option<&Expr>,
) -> Result<Expr, Report> {
    let columns: Vec<_> = table.visible_columns().map(|c| c.named()).collect();
    let name = &column.name;
    if let Some(using) = using {
        let tree = stored_expression::with_oids(using, context)?;
        compiler::bind_expression(&tree, &columns, ty, &context.settings).map_err(|e| {
            let report = e.report();
            if report.sqlstate != SqlState::DATATYPE_MISMATCH {
                return report;
            }
            let message = format!(
                "result of USING clause for column \"{name}\" cannot be cast automatically to \
                 type {ty}"
            );
            Report::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("You might need to add an explicit cast.")
        })?;
        return Ok(tree);
    }
    let own = Expr::column([name]);
    compiler::bind_expression(&own, &columns, ty, &context.settings).map_err(|_| {
        let message = format!("column \"{name}\" cannot be cast automatically to type {ty}");
        Report::new(SqlState::DATATYPE_MISMATCH, message)
            .with_hint(format!("You might need to specify \"USING {own}::{ty}\"."))
    })?;
    Ok(own)
}

fn refuse_views(
    session: &SessionState,
    context: &DdlContext,
    table: &Table,
    attnum: i16,
) -> Result<(), Report> {
    let column = table.column(attnum).map_or("", |c| c.name.as_str());
    if let Some(policy) = policies_reading(&context.state, table.oid, Some(attnum)).first() {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot alter type of a column used in a policy definition",
        )
        .with_detail(format!(
            "{} depends on column \"{column}\"",
            describe_policy(context, policy)
        )));
    }
    let of_view =
        |view: &Arc<View>| format!("rule _RETURN on {}", describe_relation(context, view.oid));
    let of_rule = || {
        Some(describe_rule(context, rules_using(&context.state, table.oid, Some(attnum)).first()?))
    };
    let Some(rule) = dependent_views(session, table, attnum).first().map(of_view).or_else(of_rule)
    else {
        return Ok(());
    };
    Err(Report::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        "cannot alter type of a column used by a view or rule",
    )
    .with_detail(format!("{rule} depends on column \"{column}\"")))
}

/// The views that depend on a column.
fn dependent_views(session: &SessionState, table: &Table, attnum: i16) -> Vec<Arc<View>> {
    let views = session.state().views_of(table.oid);
    views.into_iter().filter(|view| needs_column(session, &view.query, table.oid, attnum)).collect()
}

/// DROP COLUMN: its constraints and indexes go with it; what else depends on it goes by CASCADE
/// alone.
pub(super) async fn drop(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let table = context
        .state
        .table(oid)
        .ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))?;
    let at = match column_index(&table, name) {
        Ok(at) => at,
        Err(error) if if_exists => {
            session.notices.push(Report::new(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("{}, skipping", error.message),
            ));
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let number = table.columns[at].attnum;
    let changes = column_dependents(&context, session, &table, at, cascade)?;
    if !changes.is_empty() && propose(session, context.state.version(), &changes).await?.is_none() {
        return Err(too_many_attempts());
    }
    if table.partitioning.key_columns.contains(&number) {
        return drop_key(session, oid, Some(number)).await;
    }
    redefine(session, oid, |table, context| Ok(without_column(table, number, context))).await
}

/// The changes that drop what depends on a column; 2BP01 when there are some and no CASCADE.
fn column_dependents(
    context: &DdlContext,
    session: &mut SessionState,
    table: &Table,
    at: usize,
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    let column = &table.columns[at];
    let what = format!(
        "column {} of {}",
        quote_ident(&column.name),
        describe_relation(context, table.oid)
    );
    let mut lines = generated_dependents(context, table, column, &what, cascade)?;
    let (mut names, mut views) = (Vec::new(), Vec::new());
    let is_other = |child: &Table, key: &ForeignKey| {
        child.oid != table.oid || !key.columns.contains(&column.attnum)
    };
    let depends = |child: &Table, key: &ForeignKey| {
        key.referenced_columns.contains(&column.attnum) && is_other(child, key)
    };
    let keys = referencing_keys(context, table, &what, depends);
    lines.extend(keys.iter().map(|key| key.line(context)));
    names.extend(keys.iter().map(|key| key.described(context)));
    for trigger in triggers_on_column(table, column) {
        let trigger = format!(
            "trigger {} on {}",
            quote_ident(&trigger.name),
            describe_relation(context, table.oid)
        );
        lines.push(format!("{trigger} depends on {what}"));
        names.push(trigger);
    }
    for view in dependent_views(session, table, column.attnum) {
        lines.push(format!("{} depends on {what}", describe_relation(context, view.oid)));
        let above = views_reading(&context.state, view.oid);
        for dependent in &above {
            lines.push(format!(
                "{} depends on {}",
                describe_relation(context, dependent.view.oid),
                describe_relation(context, dependent.of)
            ));
        }
        for gone in std::iter::once(view.oid).chain(above.iter().map(|d| d.view.oid)) {
            if !views.contains(&gone) {
                views.push(gone);
                names.push(describe_relation(context, gone));
            }
        }
    }
    let reading = policies_reading(&context.state, table.oid, Some(column.attnum));
    let rules = rules_using(&context.state, table.oid, Some(column.attnum));
    let others = server_uses(context, table, column.attnum)
        .into_iter()
        .chain(reading.iter().map(|policy| describe_policy(context, policy)))
        .chain(rules.iter().map(|rule| describe_rule(context, rule)));
    for other in others {
        lines.push(format!("{other} depends on {what}"));
        names.push(other);
    }
    if !lines.is_empty() && !cascade {
        let message = format!("cannot drop {what} because other objects depend on it");
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    if !names.is_empty() {
        session.notices.push(cascades_to(&names));
    }
    let mut changes = drop_foreign_keys(context, &keys)?;
    changes.extend(reading.iter().map(|policy| RoleChange::DropPolicy(policy.oid).into()));
    changes.extend(rules.iter().map(|rule| Change::DropRule(rule.oid)));
    changes.extend(views.iter().map(|view| drop_view_change(&context.state, *view)));
    Ok(changes)
}

/// One line for each generated column that is computed from `column`, which `what` describes.
fn generated_dependents(
    context: &DdlContext,
    table: &Table,
    column: &Column,
    what: &str,
    cascade: bool,
) -> Result<Vec<String>, Report> {
    let mut lines = Vec::new();
    let generated = |c: &&Column| c.generated == Some(Generated::Stored);
    for other in table.visible_columns().filter(generated).filter(|c| c.attnum != column.attnum) {
        if other.default.iter().any(|it| reads(it, table, column.attnum)) {
            if cascade {
                return Err(Report::unsupported(
                    "dropping a column with the generated columns that are made of it",
                ));
            }
            lines.push(format!(
                "column {} of {} depends on {what}",
                quote_ident(&other.name),
                describe_relation(context, table.oid)
            ));
        }
    }
    Ok(lines)
}

/// RENAME COLUMN, in the table's own expressions too. Views keep the names that they know.
pub(super) fn rename(table: &mut Table, old: &str, new: &str) -> Result<(), Report> {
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
