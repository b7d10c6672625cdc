//! The entry point of CREATE TYPE and ALTER TYPE, and renaming, moving and dropping a type of any
//! kind.

use std::sync::Arc;

use catalog::objects::Schema;
use catalog::state::changes::Change;
use common::composites::{RowDefinition, RowType};
use common::enums::{EnumDefinition, EnumType};
use common::error::Report;
use common::sqlstate::SqlState;
use common::type_aliases::{AliasDefinition, TypeAlias};
use common::user_types::{UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use syntax::ast::ObjectName;
use syntax::statement::user_type::{TypeAction, TypeStatement};
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::temporary_schema::prepare_temporary_schema;
use crate::dependency::type_dependents::{dropped_with, orphaned_casts};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::cascades_to;
use crate::lookup::type_names::range_of;
use crate::user_type::enums::{add_label, create_enum, enum_of, label_name, rename_label};
use crate::user_type::{collations, domains};
use crate::user_type::{composites, range_types};

/// CREATE TYPE and ALTER TYPE.
pub(crate) async fn execute(
    session: &mut SessionState,
    TypeStatement { name, action }: &TypeStatement,
) -> Result<StatementResult, Report> {
    if matches!(
        action,
        TypeAction::CreateEnum(_)
            | TypeAction::CreateComposite(_)
            | TypeAction::CreateRange(_)
            | TypeAction::CreateDomain(_)
    ) {
        prepare_temporary_schema(session, name, false).await?;
    }
    match action {
        TypeAction::CreateEnum(labels) => create_enum(session, name, labels).await,
        TypeAction::CreateComposite(attributes) => {
            composites::create(session, name, attributes).await
        }
        TypeAction::CreateRange(options) => range_types::create(session, name, options).await,
        TypeAction::CreateDomain(column) => domains::create(session, name, column).await,
        TypeAction::CreateCollation { if_not_exists, definition } => {
            collations::create(session, name, *if_not_exists, definition).await
        }
        TypeAction::AlterDomain(change) => domains::alter(session, name, change).await,
        TypeAction::AlterAttributes(changes) => composites::alter(session, name, changes).await,
        TypeAction::SetSchema(schema) => set_schema(session, name, &schema.name).await,
        TypeAction::Rename(_) | TypeAction::AddLabel { .. } | TypeAction::RenameLabel { .. } => {
            alter_type(session, name, action).await
        }
    }
}

/// The changes that drop the types of one statement. They may depend on each other.
pub(crate) fn drop_types(
    context: &DdlContext,
    session: &mut SessionState,
    types: &[Arc<UserType>],
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    if types.is_empty() {
        return Ok(Vec::new());
    }
    types.iter().try_for_each(|ty| refuse_required(context, ty))?;
    let dependents = context.dependents_of_all(types);
    let mut changes = Vec::new();
    if !dependents.is_empty() {
        if !cascade {
            let message = match types {
                [ty] => format!("cannot drop type {} because other objects depend on it", ty.name),
                _ => "cannot drop desired object(s) because other objects depend on them".into(),
            };
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(dependents.lines().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(cascades_to(&dependents.names()));
        changes = dependents.dropped(context)?;
    }
    for ty in types {
        changes.extend(dropped_with(context, ty));
        changes.push(Change::DropType(ty.oid));
    }
    changes.extend(orphaned_casts(context, &changes));
    Ok(changes)
}

/// 2BP01 for the row type of a table, and for the multiranges of a range type.
fn refuse_required(context: &DdlContext, ty: &UserType) -> Result<(), Report> {
    let (kind, name) = match range_of(context, ty) {
        _ if context.state.user_type(ty.oid).is_none() => ("table", ty.name.clone()),
        Some(range) => ("type", range.name.clone()),
        None => return Ok(()),
    };
    let message = format!("cannot drop type {} because {kind} {name} requires it", ty.name);
    Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_hint(format!("You can drop {kind} {name} instead.")))
}

/// A type's name as SQL writes it.
pub(super) fn display_name(schema: &Schema, name: &str) -> String {
    let quoted = quote_ident(name);
    if schema.name == "public" { quoted } else { format!("{}.{quoted}", quote_ident(&schema.name)) }
}

async fn alter_type(
    session: &mut SessionState,
    name: &ObjectName,
    action: &TypeAction,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let ty = context.existing_type(name)?;
        context.refuse_row_type(&ty)?;
        let mut new = UserType::clone(&ty);
        let changed = match action {
            TypeAction::Rename(to) => {
                rename_type(&context, &mut new, &to.name)?;
                true
            }
            TypeAction::AddLabel { if_not_exists, label, neighbour } => {
                let mut definition = enum_of(&ty, name)?;
                let mut ids = Ids::take(session, 1).await?;
                let added = add_label(
                    session,
                    &mut definition,
                    (label, *if_not_exists),
                    neighbour.as_ref(),
                    ids.oid()?,
                )?;
                new.kind = UserTypeKind::Enum(EnumType::intern(definition));
                added
            }
            TypeAction::RenameLabel { from, to } => {
                let mut definition = enum_of(&ty, name)?;
                rename_label(&mut definition, from, label_name(to)?)?;
                new.kind = UserTypeKind::Enum(EnumType::intern(definition));
                true
            }
            _ => false,
        };
        if !changed
            || propose(session, context.state.version(), &[Change::AlterType(new)]).await?.is_some()
        {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

/// Gives a type another name in its schema.
pub(super) fn rename_type(
    context: &DdlContext,
    ty: &mut UserType,
    name: &str,
) -> Result<(), Report> {
    let schema = context
        .state
        .schema(ty.schema)
        .ok_or_else(|| Report::internal("a type without a schema"))?;
    if context.state.user_types().named(&schema.name, name).is_some()
        || context.state.relation_named(&schema.name, name).is_some()
    {
        return Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("type \"{name}\" already exists"),
        ));
    }
    name.clone_into(&mut ty.name);
    rename_definition(schema, ty);
    Ok(())
}

/// Gives the definition of a type the type's name.
pub(crate) fn rename_definition(schema: &Schema, ty: &mut UserType) {
    let (name, display_name) = (ty.name.clone(), display_name(schema, &ty.name));
    match ty.kind {
        UserTypeKind::Enum(old) => {
            ty.kind = UserTypeKind::Enum(EnumType::intern(EnumDefinition {
                name,
                display_name,
                ..old.definition().clone()
            }));
        }
        UserTypeKind::Composite(old) => {
            ty.kind = UserTypeKind::Composite(RowType::intern(RowDefinition {
                name,
                display_name,
                ..old.definition().clone()
            }));
        }
        UserTypeKind::Range(ref mut of) | UserTypeKind::Multirange(ref mut of) => {
            let mut definition = of.definition().clone();
            let renamed = if definition.range.oid == ty.oid {
                &mut definition.range
            } else {
                &mut definition.multirange
            };
            (renamed.name, renamed.display_name) = (name, display_name);
            *of = common::ranges::RangeType::intern(definition);
        }
        UserTypeKind::Domain(ref mut domain) => {
            domain.alias = domain.alias.map(|old| {
                TypeAlias::intern(AliasDefinition {
                    name,
                    display_name,
                    ..old.definition().clone()
                })
            });
        }
    }
}

/// ALTER TYPE … SET SCHEMA.
async fn set_schema(
    session: &mut SessionState,
    name: &ObjectName,
    schema: &str,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let mut ty = UserType::clone(&*context.existing_type(name)?);
        let missing = || {
            Report::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{schema}\" does not exist"),
            )
        };
        let schema = Arc::clone(context.state.schema_named(schema).ok_or_else(missing)?);
        if schema.oid == ty.schema {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
        if context.state.user_types().named(&schema.name, &ty.name).is_some() {
            let message =
                format!("type \"{}\" already exists in schema \"{}\"", ty.name, schema.name);
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        ty.schema = schema.oid;
        rename_definition(&schema, &mut ty);
        if propose(session, context.state.version(), &[Change::AlterType(ty)]).await?.is_some() {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
    }
    Err(too_many_attempts())
}
