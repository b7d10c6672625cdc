//! CREATE TYPE … AS ENUM, ALTER TYPE, CREATE and ALTER DOMAIN, and what DROP needs of types.

use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{Schema, Table};
use common::composites::{RowDefinition, RowType};
use common::enums::{EnumDefinition, EnumLabel, EnumType, LABEL_DISTANCE};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::type_aliases::{AliasDefinition, TypeAlias};
use common::types::SCALARS;
use common::user_types::{UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::names::{folded, split_name};
use sqlparser::ast::{
    AlterTypeAddValue, AlterTypeAddValuePosition, AlterTypeOperation, Ident, ObjectName, Statement, UserDefinedTypeRepresentation,
};
use types::quoting::quote_ident;

use crate::{ATTEMPTS_MAX, DdlContext, Ids, composites, propose, too_many_attempts};

/// The most bytes of a label.
const LABEL_BYTES_MAX: usize = 63;

/// CREATE TYPE and ALTER TYPE.
pub(super) async fn execute(session: &mut SessionState, tree: &Statement) -> Result<StatementResult, Report> {
    match tree {
        Statement::CreateType { name, representation: Some(UserDefinedTypeRepresentation::Enum { labels }) } => {
            create_enum(session, name, labels).await
        }
        Statement::CreateType { name, representation: Some(UserDefinedTypeRepresentation::Composite { attributes }) } => {
            composites::create(session, name, attributes).await
        }
        Statement::CreateType { name, representation: Some(UserDefinedTypeRepresentation::Range { options }) } => {
            crate::range_types::create(session, name, options).await
        }
        Statement::CreateType { .. } => Err(Report::unsupported("a base type in CREATE TYPE")),
        Statement::AlterType(alter) => alter_type(session, &alter.name, &alter.operation).await,
        other => Err(Report::unsupported(format!("the statement {other}"))),
    }
}

impl DdlContext {
    /// A type that a user made.
    pub(super) fn user_type(&self, name: &ObjectName) -> Result<Option<Arc<UserType>>, Report> {
        let (schema, name) = split_name(name)?;
        let types = self.state.user_types();
        Ok(match schema {
            Some(schema) => types.named(&schema, &name),
            None => types.found(&self.settings.search_path, &name),
        }
        .cloned())
    }

    pub(super) fn existing_type(&self, name: &ObjectName) -> Result<Arc<UserType>, Report> {
        self.user_type(name)?.ok_or_else(|| missing_type(name))
    }

    /// Schema and name of a new type.
    pub(super) fn new_type_name(&self, name: &ObjectName) -> Result<(Arc<Schema>, String), Report> {
        let (schema, name) = self.new_name(name, false)?;
        self.refuse_taken_type(&schema, &name)?;
        Ok((schema, name))
    }

    /// 42710 for the name of a type that is there.
    pub(super) fn refuse_taken_type(&self, schema: &Schema, name: &str) -> Result<(), Report> {
        let is_taken = self.state.user_types().named(&schema.name, name).is_some()
            || self.state.relation_named(&schema.name, name).is_some()
            || SCALARS.iter().any(|row| row.3 == name);
        if !is_taken {
            return Ok(());
        }
        Err(Report::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")))
    }

    /// A relation's row type is its relation's business.
    pub(super) fn refuse_row_type(&self, ty: &UserType) -> Result<(), Report> {
        if self.state.user_type(ty.oid).is_some() {
            return Ok(());
        }
        Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is a table's row type", ty.name)).with_hint("Use ALTER TABLE instead."))
    }

    /// Rows that are stored in other tables keep their form.
    pub(super) fn refuse_used_rows(&self, table: &Table) -> Result<(), Report> {
        let row = self.state.user_types().of_relation(table.oid);
        let Some((user, column)) = row.and_then(|row| self.first_column_of(row)) else { return Ok(()) };
        let message = format!("cannot alter table \"{}\" because column \"{user}.{column}\" uses its row type", table.name);
        Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }
}

pub(super) fn missing_type(name: &ObjectName) -> Report {
    Report::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", plain(name)))
}

/// A name as messages show it.
pub(super) fn plain(name: &ObjectName) -> String {
    let part = |part: &sqlparser::ast::ObjectNamePart| part.as_ident().map_or_else(|| part.to_string(), folded);
    name.0.iter().map(part).collect::<Vec<_>>().join(".")
}

/// The changes that drop a type; 2BP01 when something is of it, unless that goes too.
pub(super) fn drop_type(around: &DdlContext, session: &mut SessionState, ty: &UserType, cascade: bool) -> Result<Vec<Change>, Report> {
    if around.state.user_type(ty.oid).is_none() {
        let message = format!("cannot drop type {} because table {} requires it", ty.name, ty.name);
        return Err(
            Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(format!("You can drop table {} instead.", ty.name))
        );
    }
    if let Some(range) = crate::range_types::range_of(around, ty) {
        let message = format!("cannot drop type {} because type {} requires it", ty.name, range.name);
        return Err(
            Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(format!("You can drop type {} instead.", range.name))
        );
    }
    let dependents = around.dependents(ty, &[]);
    let mut changes = Vec::new();
    if !dependents.is_empty() {
        if !cascade {
            let message = format!("cannot drop type {} because other objects depend on it", ty.name);
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(dependents.lines().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(crate::cascades_to(&dependents.names()));
        changes = dependents.dropped(around)?;
    }
    changes.extend(crate::range_types::dropped_with(around, ty));
    changes.extend(crate::callee::casts_of_type(around, ty.oid));
    changes.push(Change::DropType(ty.oid));
    Ok(changes)
}

fn label_name(ident: &Ident) -> Result<String, Report> {
    if ident.value.len() > LABEL_BYTES_MAX {
        return Err(Report::new(SqlState::INVALID_NAME, format!("invalid enum label \"{}\"", ident.value))
            .with_detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")));
    }
    Ok(ident.value.clone())
}

/// A type's name as SQL writes it.
pub(super) fn display_name(schema: &Schema, name: &str) -> String {
    let quoted = quote_ident(name);
    if schema.name == "public" { quoted } else { format!("{}.{quoted}", quote_ident(&schema.name)) }
}

async fn create_enum(session: &mut SessionState, name: &ObjectName, labels: &[Ident]) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let (schema, name) = around.new_type_name(name)?;
        let mut ids = Ids::take(session, labels.len() + 2).await?;
        let (oid, array_oid) = (ids.oid()?, ids.oid()?);
        let mut made: Vec<EnumLabel> = Vec::with_capacity(labels.len());
        for (label, at) in labels.iter().zip(1..) {
            let name = label_name(label)?;
            if made.iter().any(|other| other.name == name) {
                let message = "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
                let detail = format!("Key (enumtypid, enumlabel)=({}, {name}) already exists.", oid.0);
                return Err(Report::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail));
            }
            made.push(EnumLabel { oid: ids.oid()?, value: at * LABEL_DISTANCE, name });
        }
        let definition = EnumDefinition { oid, array_oid, name: name.clone(), display_name: display_name(&schema, &name), labels: made };
        let kind = UserTypeKind::Enum(EnumType::intern(definition));
        let change = Change::CreateType(UserType { oid, array_oid, schema: schema.oid, name, kind });
        if propose(session, around.state.version(), &[change]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

async fn alter_type(session: &mut SessionState, name: &ObjectName, operation: &AlterTypeOperation) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let ty = around.existing_type(name)?;
        around.refuse_row_type(&ty)?;
        let mut new = UserType::clone(&ty);
        let changed = match operation {
            AlterTypeOperation::Rename(rename) => {
                rename_type(&around, &mut new, &folded(&rename.new_name))?;
                true
            }
            AlterTypeOperation::AddValue(add) => {
                let mut definition = enum_of(&ty, name)?;
                let mut ids = Ids::take(session, 1).await?;
                let added = add_label(session, &mut definition, add, ids.oid()?)?;
                new.kind = UserTypeKind::Enum(EnumType::intern(definition));
                added
            }
            AlterTypeOperation::RenameValue(rename) => {
                let mut definition = enum_of(&ty, name)?;
                rename_label(&mut definition, &rename.from.value, label_name(&rename.to)?)?;
                new.kind = UserTypeKind::Enum(EnumType::intern(definition));
                true
            }
        };
        if !changed || propose(session, around.state.version(), &[Change::AlterType(new)]).await?.is_some() {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

/// Gives a type another name in its schema.
pub(super) fn rename_type(around: &DdlContext, ty: &mut UserType, name: &str) -> Result<(), Report> {
    let schema = around.state.schema(ty.schema).ok_or_else(|| Report::internal("a type without a schema"))?;
    if around.state.user_types().named(&schema.name, name).is_some() || around.state.relation_named(&schema.name, name).is_some() {
        return Err(Report::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")));
    }
    name.clone_into(&mut ty.name);
    rename_definition(schema, ty);
    Ok(())
}

/// Gives the definition of a type the type's name.
pub(super) fn rename_definition(schema: &Schema, ty: &mut UserType) {
    let (name, display_name) = (ty.name.clone(), display_name(schema, &ty.name));
    match ty.kind {
        UserTypeKind::Enum(old) => {
            ty.kind = UserTypeKind::Enum(EnumType::intern(EnumDefinition { name, display_name, ..old.definition().clone() }));
        }
        UserTypeKind::Composite(old) => {
            ty.kind = UserTypeKind::Composite(RowType::intern(RowDefinition { name, display_name, ..old.definition().clone() }));
        }
        UserTypeKind::Range(ref mut of) | UserTypeKind::Multirange(ref mut of) => {
            let mut definition = of.definition().clone();
            let renamed = if definition.range.oid == ty.oid { &mut definition.range } else { &mut definition.multirange };
            (renamed.name, renamed.display_name) = (name, display_name);
            *of = common::ranges::RangeType::intern(definition);
        }
        UserTypeKind::Domain(ref mut domain) => {
            domain.alias = domain.alias.map(|old| TypeAlias::intern(AliasDefinition { name, display_name, ..old.definition().clone() }));
        }
    }
}

/// ALTER TYPE … SET SCHEMA.
pub(super) async fn set_schema(session: &mut SessionState, name: &ObjectName, schema: &str) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let mut ty = UserType::clone(&*around.existing_type(name)?);
        let missing = || Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"));
        let schema = Arc::clone(around.state.schema_named(schema).ok_or_else(missing)?);
        if schema.oid == ty.schema {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
        if around.state.user_types().named(&schema.name, &ty.name).is_some() {
            let message = format!("type \"{}\" already exists in schema \"{}\"", ty.name, schema.name);
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        ty.schema = schema.oid;
        rename_definition(&schema, &mut ty);
        if propose(session, around.state.version(), &[Change::AlterType(ty)]).await?.is_some() {
            return Ok(StatementResult::Command("ALTER TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

fn enum_of(ty: &UserType, name: &ObjectName) -> Result<EnumDefinition, Report> {
    match ty.kind {
        UserTypeKind::Enum(ty) => Ok(ty.definition().clone()),
        _ => Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not an enum", plain(name)))),
    }
}

fn unknown_label(name: &str) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{name}\" is not an existing enum label"))
}

fn label_exists(name: &str) -> Report {
    Report::new(SqlState::DUPLICATE_OBJECT, format!("enum label \"{name}\" already exists"))
}

/// Puts a label into its place; `false` when it is there already and may be.
fn add_label(session: &mut SessionState, definition: &mut EnumDefinition, add: &AlterTypeAddValue, oid: Oid) -> Result<bool, Report> {
    let name = label_name(&add.value)?;
    if definition.label_named(&name).is_some() {
        let report = label_exists(&name);
        if !add.if_not_exists {
            return Err(report);
        }
        session.notices.push(Report { message: format!("{}, skipping", report.message), sqlstate: SqlState::DUPLICATE_OBJECT, ..report });
        return Ok(false);
    }
    let place =
        |neighbor: &Ident| definition.labels.iter().position(|l| l.name == neighbor.value).ok_or_else(|| unknown_label(&neighbor.value));
    let at = match &add.position {
        None => definition.labels.len(),
        Some(AlterTypeAddValuePosition::Before(neighbor)) => place(neighbor)?,
        Some(AlterTypeAddValuePosition::After(neighbor)) => place(neighbor)? + 1,
    };
    let before = at.checked_sub(1).and_then(|at| definition.labels.get(at)).map(|l| l.value);
    let behind = definition.labels.get(at).map(|l| l.value);
    let value = match (before, behind) {
        (None, None) => LABEL_DISTANCE,
        (Some(before), None) => before + LABEL_DISTANCE,
        (None, Some(behind)) => behind - LABEL_DISTANCE,
        (Some(before), Some(behind)) => before + (behind - before) / 2,
    };
    if before == Some(value) {
        return Err(Report::unsupported("a label where so many have been put between two others already"));
    }
    definition.labels.insert(at, EnumLabel { oid, value, name });
    session.new_labels.push(oid);
    Ok(true)
}

fn rename_label(definition: &mut EnumDefinition, from: &str, to: String) -> Result<(), Report> {
    if definition.label_named(from).is_none() {
        return Err(unknown_label(from));
    }
    if definition.label_named(&to).is_some() {
        return Err(label_exists(&to));
    }
    if let Some(label) = definition.labels.iter_mut().find(|l| l.name == from) {
        label.name = to;
    }
    Ok(())
}
