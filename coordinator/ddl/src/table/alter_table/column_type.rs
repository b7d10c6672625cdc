//! ALTER TABLE … ALTER COLUMN … TYPE.

use std::sync::Arc;

use binder::definitions::{to_store, unresolved};
use binder::expr::type_name;
use binder::expr::type_name::named_type;
use catalog::objects::{Column, Generated, Table, View};
use common::collations::Collation;
use common::composites::row_type_oids;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use syntax::ast::{Expr, Kind, visit};
use syntax::table::action::TableAction;

use crate::change::proposal::redefine;
use crate::definition::draft::refuse_pseudo_type;
use crate::definition::foreign_key;
use crate::dependency::column_dependents::{reads, server_uses};
use crate::dependency::field_dependents::Retyped;
use crate::dependency::relation_dependents::{policies_reading, rules_using};
use crate::expression::retyping;
use crate::expression::stored_expression::{unqualified, with_oids};
use crate::lookup::collation_names::column_collation;
use crate::lookup::columns::column_index;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_policy, describe_relation, describe_rule};
use crate::table::alter_column::{refuse_inherited, refuse_partition_key, with_other_parents};
use crate::table::alter_foreign_key::keys_of_column;
use crate::table::alteration::{Alteration, current, invalid};
use crate::table::drop_column::dependent_views;
use crate::table::identity;
use crate::table::only::Propagated;

/// The new type of a column.
pub(in crate::table) struct Conversion {
    /// The named table, and those that inherit the column.
    tables: Vec<Oid>,
    column: String,
    ty: SqlType,
    domain: Option<Oid>,
    collation: Option<Collation>,
    /// The new value, over the old row.
    value: Expr,
}

/// Binds the type changes among the actions, before any action has changed a table.
pub(in crate::table) async fn bind(
    alteration: &mut Alteration,
    session: &mut SessionState,
    actions: &[TableAction],
) -> Result<Vec<Conversion>, Report> {
    let mut conversions = Vec::new();
    for action in actions {
        let TableAction::SetType { column, ty, collation, using } = action else { continue };
        let (context, table) = (DdlContext::of(session), alteration.table(session)?);
        let name = &column.name;
        let column = &table.columns[column_index(&table, name)?];
        if using.is_some() && column.generated == Some(Generated::Stored) {
            let message = "cannot specify USING when altering type of generated column";
            return Err(Report::new(SqlState::INVALID_COLUMN_DEFINITION, message)
                .with_detail(format!("Column \"{name}\" is a generated column.")));
        }
        refuse_inherited(&table, name, "alter")?;
        refuse_partition_key(&table, name, "alter")?;
        let named = named_type(ty, &context.settings).map_err(|error| error.report())?;
        let (ty, domain) = (named.ty, named.domain_oid());
        let collation = match collation {
            Some(name) => column_collation(name, ty, &context.settings)?,
            None => ty.domain_collation(),
        };
        refuse_pseudo_type(name, ty)?;
        let value = match using {
            Some(using) => given_value(&context, &table, (name, ty), using)?,
            None => own_value(&context, &table, column, ty)?,
        };
        let tables = alteration.reach(session, Propagated::SetType(name)).await?;
        if let Some(heir) =
            with_other_parents(&tables, |it| Some(it.column_named(name)?.inheritance))
        {
            let of = &heir.name;
            let message = format!("cannot alter inherited column \"{name}\" of relation \"{of}\"");
            return Err(invalid(message));
        }
        for member in &tables {
            refuse_partition_key(member, name, "alter")?;
            context.refuse_used_rows(member)?;
        }
        let tables = tables.iter().map(|table| table.oid).collect();
        conversions.push(Conversion { tables, column: name.clone(), ty, domain, collation, value });
    }
    Ok(conversions)
}

/// The expression of USING, once it is known to fit the new type.
fn given_value(
    context: &DdlContext,
    table: &Table,
    (name, ty): (&str, SqlType),
    using: &Expr,
) -> Result<Expr, Report> {
    let subquery = |part: &Expr| {
        let is_query = matches!(
            part.kind,
            Kind::Subquery(_) | Kind::Exists(_) | Kind::ArrayQuery(_) | Kind::InQuery { .. }
        );
        let message = "cannot use subquery in transform expression";
        is_query.then(|| part.focus.locate(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)))
    };
    visit::find(using, subquery).map_or(Ok(()), Err)?;
    let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
    let tree = with_oids(&unqualified(using, &table.name), context)?;
    let clause = "transform expressions";
    compiler::bind_expression_in(clause, &tree, &columns, ty, &context.settings).map_err(|error| {
        let report = error.report();
        if report.sqlstate != SqlState::DATATYPE_MISMATCH {
            return report;
        }
        let message = format!(
            "result of USING clause for column \"{name}\" cannot be cast automatically to type {ty}"
        );
        Report::new(SqlState::DATATYPE_MISMATCH, message)
            .with_hint("You might need to add an explicit cast.")
    })?;
    Ok(tree)
}

/// The column itself, if an assignment casts it to the new type.
fn own_value(
    context: &DdlContext,
    table: &Table,
    column: &Column,
    ty: SqlType,
) -> Result<Expr, Report> {
    let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
    let own = Expr::column([&column.name]);
    if compiler::bind_expression(&own, &columns, ty, &context.settings).is_ok() {
        return Ok(own);
    }
    let message = format!("column \"{}\" cannot be cast automatically to type {ty}", column.name);
    let error = Report::new(SqlState::DATATYPE_MISMATCH, message);
    Err(match column.generated {
        Some(Generated::Stored) => error,
        _ => error.with_hint(format!("You might need to specify \"USING {own}::{ty}\".")),
    })
}

/// Gives the columns their new types in the catalog. What reads them is resolved again once all
/// have changed, because it may compare two of them.
pub(in crate::table) async fn change(
    alteration: &mut Alteration,
    session: &mut SessionState,
    conversions: Vec<Conversion>,
) -> Result<(), Report> {
    for conversion in &conversions {
        for table in &conversion.tables {
            convert(alteration, session, *table, conversion).await?;
        }
    }
    for (oid, plan) in &mut alteration.plans {
        let retyped: Vec<i16> = plan.retyped().collect();
        if retyped.is_empty() {
            continue;
        }
        redefine(session, *oid, |table, context| {
            for column in retyped.iter().filter_map(|attnum| plan.before.column(*attnum)) {
                retyping::follow_type(table, &column.name, &context.settings)?;
            }
            Ok(Vec::new())
        })
        .await?;
        let (state, table) = (session.state(), current(session, *oid)?);
        for attnum in retyped {
            for (child, key) in keys_of_column(&state, &table, attnum) {
                foreign_key::refuse_types(&child, &*current(session, key.referenced)?, &key)?;
            }
            let is_derived = |column: &&Column| {
                column.generated == Some(Generated::Stored)
                    && column.default.iter().any(|it| reads(it, &table, attnum))
            };
            plan.computed.extend(table.visible_columns().filter(is_derived).map(|it| it.attnum));
        }
    }
    Ok(())
}

/// Changes the type of one table's column, with its default and its identity sequence.
async fn convert(
    alteration: &mut Alteration,
    session: &mut SessionState,
    oid: Oid,
    conversion: &Conversion,
) -> Result<(), Report> {
    let (context, table) = (DdlContext::of(session), current(session, oid)?);
    let (name, ty) = (&conversion.column, conversion.ty);
    let at = column_index(&table, name)?;
    let column = &table.columns[at];
    let plan = alteration.plan(oid)?;
    if plan
        .before
        .columns
        .get(at)
        .is_some_and(|it| (it.ty, it.domain) != (column.ty, column.domain))
    {
        let message = format!("cannot alter type of column \"{name}\" twice");
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if column.generated.is_some_and(Generated::is_identity) {
        identity::follow_type(session, oid, column.attnum, ty).await?;
    }
    let default = converted_default(&context, column, ty)?;
    refuse_views(session, &context, &table, column.attnum)?;
    if conversion.tables.first() == Some(&oid) {
        let rows: Vec<Oid> = conversion.tables.iter().map(|it| row_type_oids(*it).0).collect();
        Retyped { rows: &rows, field: name, to: ty }.refuse_users(&context)?;
    }
    if let Some(used) = server_uses(&context, &table, column.attnum).first() {
        let message = format!("cannot alter type of a column used by {used}");
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    plan.values.insert(column.attnum, conversion.value.clone());
    let Conversion { domain, collation, .. } = *conversion;
    let converted =
        Column { ty, domain, collation, default, missing: Datum::Null, ..column.clone() };
    redefine(session, oid, |table, _| {
        table.columns[at].clone_from(&converted);
        Ok(Vec::new())
    })
    .await
}

/// The default of a column whose type changes: cast from its own type, or else from the old one.
fn converted_default(
    context: &DdlContext,
    column: &Column,
    ty: SqlType,
) -> Result<Option<Stored>, Report> {
    let Some(default) = column.default.as_ref().filter(|_| column.generated.is_none()) else {
        return Ok(column.default.clone());
    };
    let (tree, reader) = (Expr::stored(default), context.settings.for_definition());
    let typed = tree.clone().cast(type_name::name_of(column.ty)?);
    // A string in a text has no type of its own.
    let is_string = default.is_text() && unresolved(default, &reader)?.as_string().is_some();
    let fits = !is_string && compiler::bind_expression(&tree, &[], ty, &reader).is_ok();
    if !fits && compiler::bind_expression(&typed, &[], ty, &reader).is_err() {
        let name = &column.name;
        let message =
            format!("default for column \"{name}\" cannot be cast automatically to type {ty}");
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let keeps_type =
        ty.without_typmod() == column.ty.without_typmod() && ty.scalar != Scalar::Interval;
    if keeps_type || fits {
        return Ok(Some(default.clone()));
    }
    to_store(&typed, &[], None, &reader).map(Some)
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
