//! Composite types: CREATE TYPE … AS, and ALTER TYPE of their columns.

use std::sync::Arc;

use binder::expr::type_name::named_type;
use catalog::state::changes::Change;
use common::composites::{Attribute, RowDefinition, RowType};
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::{UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use syntax::ast::{Ident, ObjectName, TypedColumn};
use syntax::statement::user_type::AttributeChange;
use syntax::table::action::TableAction;
use syntax::table::create::ColumnDefinition;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::table_locks::locked;
use crate::definition::draft;
use crate::dependency::field_dependents::Retyped;
use crate::lookup::collation_names::column_collation;
use crate::lookup::columns::check_column_count;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::table::alter_table;
use crate::user_type::type_statements::display_name;

/// CREATE TYPE … AS (…).
pub(super) async fn create(
    session: &mut SessionState,
    name: &ObjectName,
    columns: &[TypedColumn],
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_type_name(name)?;
        let mut attributes: Vec<Attribute> = Vec::with_capacity(columns.len());
        for column in columns {
            add(&context, &mut attributes, column, None)?;
        }
        let mut ids = Ids::take(session, 2).await?;
        let (oid, array_oid) = (ids.oid()?, ids.oid()?);
        let definition = RowDefinition {
            oid,
            array_oid,
            name: name.clone(),
            display_name: display_name(&schema, &name),
            attributes,
        };
        let kind = UserTypeKind::Composite(RowType::intern(definition));
        let change =
            Change::CreateType(UserType { oid, array_oid, schema: schema.oid, name, kind });
        if propose(session, context.state.version(), &[change]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

/// ALTER TYPE … ATTRIBUTE ….
pub(crate) async fn alter(
    session: &mut SessionState,
    name: &ObjectName,
    changes: &[(AttributeChange, bool)],
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let ty = context.user_type(name)?.ok_or_else(|| missing_relation(name))?;
        if changes.is_empty() {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
        if ty.rows().is_none() {
            return Err(missing_relation(name));
        }
        let old =
            ty.rows().filter(|_| context.state.user_type(ty.oid).is_some()).ok_or_else(|| {
                Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is not a composite type", name.dotted()),
                )
            })?;
        let mut definition = old.definition().clone();
        let typed: Vec<Oid> = context
            .state
            .tables_mentioning(ty.oid)
            .filter(|table| table.of_type == Some(ty.oid))
            .map(|table| table.oid)
            .collect();
        let mut in_order: Vec<&(AttributeChange, bool)> = changes.iter().collect();
        in_order.sort_by_key(|(change, _)| match change {
            AttributeChange::Drop { .. } => 0,
            AttributeChange::SetType(_) => 1,
            AttributeChange::Add(_) | AttributeChange::Rename { .. } => 2,
        });
        for (change, cascade) in in_order {
            if !cascade && !typed.is_empty() {
                let message = format!(
                    "cannot alter type \"{}\" because it is the type of a typed table",
                    ty.name
                );
                return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Use ALTER ... CASCADE to alter the typed tables too."));
            }
            apply(session, &context, &ty, &mut definition, change)?;
        }
        let new = UserType {
            kind: UserTypeKind::Composite(RowType::intern(definition)),
            ..UserType::clone(&ty)
        };
        if propose(session, context.state.version(), &[Change::AlterType(new)]).await?.is_some() {
            let actions: Vec<_> = changes.iter().map(|(change, _)| of_table(change)).collect();
            for table in typed {
                let table = locked(session, table).await?;
                Box::pin(alter_table::execute(session, table, &actions, false)).await?;
            }
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

/// What ALTER TABLE says for the same.
fn of_table(change: &AttributeChange) -> TableAction {
    match change.clone() {
        AttributeChange::SetType(TypedColumn { name, ty, collation }) => {
            TableAction::SetType { column: name, ty, collation, using: None }
        }
        AttributeChange::Add(TypedColumn { name, ty, collation }) => TableAction::AddColumn {
            if_not_exists: false,
            column: Box::new(ColumnDefinition { ty: Some(ty), collation, ..name.into() }),
        },
        AttributeChange::Drop { name, .. } => {
            TableAction::DropColumn { column: name, if_exists: true, cascade: false }
        }
        AttributeChange::Rename { name, to } => TableAction::RenameColumn { column: name, to },
    }
}

fn apply(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &Arc<UserType>,
    definition: &mut RowDefinition,
    change: &AttributeChange,
) -> Result<(), Report> {
    let type_name = ty.name.as_str();
    let missing = |name: &str| {
        Report::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{type_name}\" does not exist"),
        )
    };
    match change {
        AttributeChange::Add(column) => {
            return add(context, &mut definition.attributes, column, Some(ty));
        }
        AttributeChange::Drop { name, if_exists } => match position(definition, name) {
            Some(at) => definition.attributes[at].dropped = true,
            None if *if_exists => {
                let report = missing(&name.name);
                session.notices.push(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{}, skipping", report.message),
                ));
            }
            None => return Err(missing(&name.name)),
        },
        AttributeChange::SetType(new) => {
            let at = position(definition, &new.name).ok_or_else(|| missing(&new.name.name))?;
            if let Some((table, column)) = context.first_column_of(ty) {
                let message = format!(
                    "cannot alter type \"{type_name}\" because column \"{table}.{column}\" uses it"
                );
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            let changed = attribute(context, new)?;
            Retyped { rows: &[ty.oid], field: &changed.name, to: changed.ty }
                .refuse_users(context)?;
            definition.attributes[at] = changed;
        }
        AttributeChange::Rename { name, to } => {
            let at = position(definition, name).ok_or_else(|| {
                Report::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{}\" does not exist", name.name.clone()),
                )
            })?;
            let to = to.name.clone();
            if definition.named(&to).is_some() {
                return Err(taken(&to, type_name));
            }
            definition.attributes[at].name = to;
        }
    }
    Ok(())
}

fn position(definition: &RowDefinition, name: &Ident) -> Option<usize> {
    definition.named(&name.name).map(|(at, _)| at)
}

fn taken(name: &str, of: &str) -> Report {
    Report::new(
        SqlState::DUPLICATE_COLUMN,
        format!("column \"{name}\" of relation \"{of}\" already exists"),
    )
}

/// Adds a column; `to` is the type that is altered.
fn add(
    context: &DdlContext,
    attributes: &mut Vec<Attribute>,
    column: &TypedColumn,
    to: Option<&UserType>,
) -> Result<(), Report> {
    let (added, name) = (attribute(context, column)?, &column.name.name);
    if attributes.iter().any(|other| !other.dropped && other.name == *name) {
        return Err(match to {
            Some(of) => taken(name, &of.name),
            None => Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ),
        });
    }
    check_column_count(attributes.len() + 1)?;
    attributes.push(added);
    Ok(())
}

fn attribute(context: &DdlContext, column: &TypedColumn) -> Result<Attribute, Report> {
    let named = named_type(&column.ty, &context.settings).map_err(|error| error.report())?;
    let (name, ty) = (column.name.name.clone(), named.ty);
    draft::refuse_pseudo_type(&name, ty)?;
    let collation = match &column.collation {
        Some(collation) => column_collation(collation, ty, &context.settings)?,
        None => ty.domain_collation(),
    };
    Ok(Attribute { name, ty, domain: named.domain_oid(), dropped: false, collation })
}
