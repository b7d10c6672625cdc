//! CREATE DOMAIN and ALTER DOMAIN.

use std::sync::Arc;

use binder::definitions::{absent_default, spells_absent_default, to_store};
use binder::expr::type_name::{NamedType, named_type};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::type_aliases::{AliasDefinition, TypeAlias};
use common::types::Scalar;
use common::user_types::{Domain, DomainCheck, UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use functions::context::SessionSettings;
use rpc::worker_api::LockMode;
use schema::names::collation_name;
use schema::privileges::check_expression;
use syntax::ast::{Expr, ObjectName, Select, Source, TypeName};
use syntax::statement::user_type::{DomainChange, VALUE};
use syntax::table::constraint::{Constraint, ConstraintKind, Key};
use syntax::table::create::ColumnDefinition;

use crate::change::ids::Ids;
use crate::change::object_locks::outdated;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::table_locks::locked_as;
use crate::expression::defaults::stored_default;
use crate::lookup::collation_names::column_collation;
use crate::lookup::context::DdlContext;
use crate::lookup::signatures::PSEUDO_TYPES;
use crate::user_type::type_statements::{display_name, rename_type};

/// CREATE DOMAIN: its definition is a column's.
pub(crate) async fn create(
    session: &mut SessionState,
    name: &ObjectName,
    column: &ColumnDefinition,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_type_name(name)?;
        let mut ids = Ids::take(session, column.constraints.len() + 2).await?;
        let (oid, array_oid) = (ids.oid()?, ids.oid()?);
        let named = base_type(
            column.ty.as_ref().ok_or_else(|| Report::internal("a domain has no type"))?,
            &context,
        )?;
        let over = named.domain_oid();
        let collation = match &column.collation {
            Some(name) => column_collation(name, named.ty, &context.settings)?,
            None => named.ty.domain_collation(),
        };
        let alias = TypeAlias::intern(AliasDefinition {
            collation,
            oid,
            array_oid,
            name: name.clone(),
            display_name: display_name(&schema, &name),
            of_arrays: named.ty.is_array,
            reported_oid: named.ty.reported_oid(),
            typmod: Some(named.ty.reported_typmod()),
        });
        let mut domain = Domain {
            base: named.ty,
            over,
            default: None,
            not_null: false,
            checks: Vec::new(),
            alias: Some(alias),
        };
        apply_constraints(&context, &mut domain, &name, column, &mut ids)?;
        domain.default = domain.default.take().or_else(|| base_default(session, &domain));
        let ty = UserType {
            oid,
            array_oid,
            schema: schema.oid,
            name,
            kind: UserTypeKind::Domain(domain),
        };
        if propose(session, context.state.version(), &[Change::CreateType(ty)]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE DOMAIN".into()));
        }
    }
    Err(too_many_attempts())
}

/// Adds the default and the constraints of CREATE DOMAIN to `domain`.
fn apply_constraints(
    context: &DdlContext,
    domain: &mut Domain,
    name: &str,
    column: &ColumnDefinition,
    ids: &mut Ids,
) -> Result<(), Report> {
    let says = |wanted: &ConstraintKind| column.constraints.iter().any(|it| it.kind == *wanted);
    if says(&ConstraintKind::Null) && says(&ConstraintKind::NotNull) {
        return Err(Report::new(SqlState::SYNTAX_ERROR, "conflicting NULL/NOT NULL constraints"));
    }
    for option in &column.constraints {
        let called = option.name.as_ref().map(|it| it.name.clone());
        match &option.kind {
            ConstraintKind::Null => {}
            ConstraintKind::NotNull => domain.not_null = true,
            ConstraintKind::Default(_) if domain.default.is_some() => {
                return Err(Report::new(SqlState::SYNTAX_ERROR, "multiple default expressions"));
            }
            ConstraintKind::Default(default) => {
                domain.default = Some(default_of(domain, name, default, context)?)
            }
            ConstraintKind::Check(check) => {
                add_check(domain, name, called, check, ids.oid()?, &context.settings)?;
            }

            ConstraintKind::Key(Key { is_primary: false, .. }) => {
                return Err(not_possible("unique"));
            }
            ConstraintKind::Key(_) => return Err(not_possible("primary key")),
            ConstraintKind::ForeignKey(_) => return Err(not_possible("foreign key")),
            _ => return Err(Report::unsupported("GENERATED in CREATE DOMAIN")),
        }
    }
    Ok(())
}

fn not_possible(kind: &str) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, format!("{kind} constraints not possible for domains"))
}

/// The type that a domain is made over.
fn base_type(name: &TypeName, context: &DdlContext) -> Result<NamedType, Report> {
    let shown = name.to_string().to_lowercase();
    let named = match PSEUDO_TYPES.contains(&shown.as_str()) {
        true => None,
        false => Some(named_type(name, &context.settings).map_err(|e| e.report())?),
    };
    named
        .filter(|named| {
            !matches!(
                named.ty.scalar,
                Scalar::Record | Scalar::Cstring | Scalar::Void | Scalar::Unknown
            )
        })
        .ok_or_else(|| {
            Report::new(
                SqlState::DATATYPE_MISMATCH,
                format!("\"{shown}\" is not a valid base type for a domain"),
            )
        })
}

fn add_check(
    domain: &mut Domain,
    domain_name: &str,
    called: Option<String>,
    condition: &Expr,
    oid: common::ids::Oid,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let value = [(VALUE.to_owned(), domain.base, None)];
    let ty = compiler::bind_check(condition, &value, settings)?.ty;
    let expression = to_store(condition, &compiler::one_row_of(&value), Some(ty), settings)?;
    let is_taken = |name: &str| domain.checks.iter().any(|check| check.name == name);
    let name = match called {
        Some(name) if is_taken(&name) => {
            let message =
                format!("constraint \"{name}\" for domain \"{domain_name}\" already exists");
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Some(name) => name,
        None => {
            let first = format!("{domain_name}_check");
            let numbered = (1..).map(|n| format!("{first}{n}"));
            std::iter::once(first.clone())
                .chain(numbered)
                .find(|name| !is_taken(name))
                .unwrap_or(first)
        }
    };
    domain.checks.push(DomainCheck { oid, name, expression, not_valid: false });
    Ok(())
}

/// ALTER DOMAIN.
pub(crate) async fn alter(
    session: &mut SessionState,
    name: &ObjectName,
    action: &DomainChange,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let ty = context.existing_type(name)?;
        let mut new = UserType::clone(&ty);
        let UserTypeKind::Domain(domain) = &mut new.kind else {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{} is not a domain", name.dotted()),
            ));
        };
        change(session, &context, &ty, domain, action).await?;
        if let DomainChange::Rename(to) = action {
            rename_type(&context, &mut new, &to.name)?;
        }
        let mut changes = match action {
            DomainChange::SetDefault(None) if session.view().domain_default(ty.oid).is_none() => {
                Vec::new()
            }
            DomainChange::SetDefault(_) => kept_defaults(session, &context, &ty)?,
            _ => Vec::new(),
        };
        changes.push(Change::AlterType(new));
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("ALTER DOMAIN".into()));
        }
    }
    Err(too_many_attempts())
}

/// What a domain stores for a DEFAULT clause.
fn default_of(
    domain: &Domain,
    name: &str,
    value: &Expr,
    context: &DdlContext,
) -> Result<Stored, Report> {
    match domain.over.is_some() && spells_absent_default(value) {
        true => absent_default(domain.base),
        false => stored_default(value, name, domain.base, context),
    }
}

/// Returns the default of the domain that another is made over.
fn base_default(session: &SessionState, domain: &Domain) -> Option<Stored> {
    session.view().domain_default(domain.over?)
}

/// Returns the changes by which the domains over `base` keep their present defaults. A domain that
/// stores none would follow its base, which the domains of earlier releases rely on.
fn kept_defaults(
    session: &SessionState,
    context: &DdlContext,
    base: &UserType,
) -> Result<Vec<Change>, Report> {
    let mut changes = Vec::new();
    for ty in context.state.types_mentioning(base.oid) {
        let mut ty = UserType::clone(ty);
        let UserTypeKind::Domain(domain) = &mut ty.kind else { continue };
        if domain.over == Some(base.oid) && domain.default.is_none() {
            let absent = || absent_default(domain.base);
            domain.default = Some(base_default(session, domain).map_or_else(absent, Ok)?);
            changes.push(Change::AlterType(ty));
        }
    }
    Ok(changes)
}

async fn change(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &Arc<UserType>,
    domain: &mut Domain,
    action: &DomainChange,
) -> Result<(), Report> {
    let name = &ty.name;
    let position = |domain: &Domain, constraint: &str| {
        domain.checks.iter().position(|check| check.name == constraint).ok_or_else(|| {
            let message =
                format!("constraint \"{constraint}\" of domain \"{name}\" does not exist");
            Report::new(SqlState::UNDEFINED_OBJECT, message)
        })
    };
    match action {
        DomainChange::Rename(_) => {}
        DomainChange::SetNotNull(is_not_null) => {
            if *is_not_null {
                check_rows(session, context, ty, has_value(), None).await?;
            }
            domain.not_null = *is_not_null;
        }
        DomainChange::SetDefault(Some(value)) => {
            domain.default = Some(default_of(domain, name, value, context)?);
        }
        DomainChange::SetDefault(None) => {
            let absent = base_default(session, domain).map(|_| absent_default(domain.base));
            domain.default = absent.transpose()?;
        }
        DomainChange::AddConstraint(Constraint {
            name: called,
            kind: ConstraintKind::Check(check),
            attributes,
            ..
        }) => {
            let (called, oid) =
                (called.as_ref().map(|it| it.name.clone()), Ids::take(session, 1).await?.oid()?);
            add_check(domain, name, called, check, oid, &context.settings)?;
            let Some(added) = domain.checks.last_mut() else { return Ok(()) };
            added.not_valid = attributes.is_not_valid;
            if !added.not_valid {
                let condition = Expr::stored(&added.expression);
                check_rows(session, context, ty, condition, Some(&added.name)).await?;
            }
        }
        DomainChange::AddConstraint(_) => {
            return Err(Report::unsupported("a constraint of a domain that is no CHECK"));
        }
        DomainChange::DropConstraint { if_exists, name } => match position(domain, &name.name) {
            Ok(at) => _ = domain.checks.remove(at),
            Err(report) if *if_exists => {
                let message = format!("{}, skipping", report.message);
                session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
            Err(report) => return Err(report),
        },
        DomainChange::RenameConstraint { from: old_name, to: new_name } => {
            let at = position(domain, &old_name.name)?;
            if position(domain, &new_name.name).is_ok() {
                let taken = &new_name.name;
                let message = format!("constraint \"{taken}\" for domain {name} already exists");
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
            }
            domain.checks[at].name = new_name.name.clone();
        }
        DomainChange::ValidateConstraint(constraint) => {
            let at = position(domain, &constraint.name)?;
            let check = &mut domain.checks[at];
            check.not_valid = false;
            let condition = Expr::stored(&check.expression);
            check_rows(session, context, ty, condition, Some(&check.name)).await?;
        }
    }
    Ok(())
}

/// The condition of NOT NULL. IS NOT NULL would look at the fields of a composite value.
fn has_value() -> Expr {
    Expr::call("num_nulls", [Expr::column([VALUE])]).by_built_in("=", Expr::number(0))
}

/// Checks that the values in columns of the domain, and of domains made over it, fulfil a
/// condition. Their tables stay locked against writers until the transaction ends.
async fn check_rows(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &UserType,
    condition: Expr,
    constraint: Option<&str>,
) -> Result<(), Report> {
    if let Some(domain) = ty.domain() {
        let (value, reader) =
            ([(VALUE.to_owned(), domain.base, None)], context.settings.for_definition());
        check_expression(&context.state, &condition, &value, Scalar::Bool.into(), &reader)?;
    }
    for (table, attnum) in context.columns_of_domain(ty)? {
        // The column may have been renamed, retyped or dropped during the wait.
        if locked_as(session, table.oid, LockMode::Share).await?.columns != table.columns {
            return Err(outdated());
        }
        let name = table.column(attnum).map(|column| column.name.as_str()).unwrap_or_default();
        // A new value is checked in the collation of the base type, whatever its column has.
        let of_base = ty.domain().and_then(|domain| domain.base.domain_collation());
        let is_other = table.column(attnum).is_some_and(|column| column.collation != of_base);
        let collation = is_other.then(|| match of_base {
            Some(collation) => collation_name(&context.state, collation),
            None => ObjectName::new(["pg_catalog", "default"]),
        });
        let values = Select::of([Expr::column([name]).collated(collation).named(VALUE)])
            .reading(Source::only(ObjectName::of_oid(table.oid)));
        // The table's owner has not chosen the condition, and may be a superuser.
        let session = &mut *AsOwner::of(session, ty.oid)?;
        if executor::inner_queries::has_row(
            session,
            Source::query(values).named("t"),
            !condition.clone(),
        )
        .await?
        {
            let (code, message) = match constraint {
                Some(_) => {
                    (SqlState::CHECK_VIOLATION, "contains values that violate the new constraint")
                }
                None => (SqlState::NOT_NULL_VIOLATION, "contains null values"),
            };
            return Err(Report::new(
                code,
                format!("column \"{name}\" of table \"{}\" {message}", table.name),
            ));
        }
    }
    Ok(())
}
