//! CREATE DOMAIN and ALTER DOMAIN, which come as a column definition and as ALTER TABLE
//! ([`syntax::rewrite::domain`]).

use std::ops::ControlFlow;
use std::sync::Arc;

use binder::expr::type_name::{NamedType, named_type};
use binder::pinning::pinned_text;
use catalog::state::changes::Change;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::type_aliases::{AliasDefinition, TypeAlias};
use common::types::Scalar;
use common::user_types::{Domain, DomainCheck, UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use functions::context::SessionSettings;
use schema::names::folded;
use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ColumnDef, ColumnOption, DataType, Expr, ObjectName,
    TableConstraint, visit_expressions_mut,
};
use syntax::rewrite::domain::VALUE;
use syntax::statement::alter_table::TableAction;
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::expression::defaults::default_text;
use crate::lookup::collation_names::column_collation;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::plain_name;
use crate::lookup::signatures::PSEUDO_TYPES;
use crate::user_type::type_statements::{display_name, rename_type};

/// CREATE DOMAIN: its definition is a column's.
pub(crate) async fn create(
    session: &mut SessionState,
    name: &ObjectName,
    column: &ColumnDef,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_type_name(name)?;
        let mut ids = Ids::take(session, column.options.len() + 2).await?;
        let (oid, array_oid) = (ids.oid()?, ids.oid()?);
        let named = base_type(&column.data_type, &context)?;
        let over = named.domain_oid();
        let collation = match column.options.iter().find_map(|option| {
            if let ColumnOption::Collation(name) = &option.option { Some(name) } else { None }
        }) {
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
    column: &ColumnDef,
    ids: &mut Ids,
) -> Result<(), Report> {
    let says = |wanted: &ColumnOption| column.options.iter().any(|option| option.option == *wanted);
    if says(&ColumnOption::Null) && says(&ColumnOption::NotNull) {
        return Err(Report::new(SqlState::SYNTAX_ERROR, "conflicting NULL/NOT NULL constraints"));
    }
    for option in &column.options {
        let called = option.name.as_ref().map(folded);
        match &option.option {
            ColumnOption::Null | ColumnOption::Collation(_) => {}
            ColumnOption::NotNull => domain.not_null = true,
            ColumnOption::Default(_) if domain.default.is_some() => {
                return Err(Report::new(SqlState::SYNTAX_ERROR, "multiple default expressions"));
            }
            ColumnOption::Default(default) => {
                domain.default = Some(default_text(default, name, domain.base, context)?)
            }
            ColumnOption::Check(check) => {
                let called = called.or_else(|| check.name.as_ref().map(folded));
                add_check(domain, name, called, &check.expr, ids.oid()?, &context.settings)?;
            }

            ColumnOption::Unique(_) => return Err(not_possible("unique")),
            ColumnOption::PrimaryKey(_) => return Err(not_possible("primary key")),
            ColumnOption::ForeignKey(_) => return Err(not_possible("foreign key")),
            other => return Err(Report::unsupported(format!("{other} in CREATE DOMAIN"))),
        }
    }
    Ok(())
}

fn not_possible(kind: &str) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, format!("{kind} constraints not possible for domains"))
}

/// The type that a domain is made over.
fn base_type(name: &DataType, context: &DdlContext) -> Result<NamedType, Report> {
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
    let mut condition = condition.clone();
    // As PostgreSQL shows it.
    let _ = visit_expressions_mut(&mut condition, |part: &mut Expr| {
        if let Expr::Identifier(ident) = part
            && folded(ident) == VALUE
        {
            *part = Expr::Identifier(VALUE.to_uppercase().as_str().into());
        }
        ControlFlow::<()>::Continue(())
    });
    let expression = condition.to_string();
    // Its positions do not refer to the statement.
    binder::bind_check(&expression, &[(VALUE.to_owned(), domain.base, None)], settings)
        .map_err(|e| e.report().with(|fields| fields.position = None))?;
    let value = [(VALUE.to_owned(), domain.base, None)];
    let meaning = |text: &str, settings: &SessionSettings| {
        binder::bind_check(text, &value, settings).ok().map(|bound| bound.expr)
    };
    let expression = pinned_text(&expression, settings, meaning)?;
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
    domain.checks.push(DomainCheck { oid, name, expression });
    Ok(())
}

/// ALTER DOMAIN.
pub(crate) async fn alter(
    session: &mut SessionState,
    name: &ObjectName,
    actions: &[TableAction],
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let ty = context.existing_type(name)?;
        let mut new = UserType::clone(&ty);
        let mut ids = Ids::take(session, actions.len()).await?;
        for action in actions {
            let operation = match action {
                TableAction::Rename(to) => {
                    rename_type(&context, &mut new, &folded(to))?;
                    continue;
                }
                TableAction::Plain(operation) => operation,
                other => {
                    return Err(Report::unsupported(format!("ALTER DOMAIN … {}", other.words())));
                }
            };
            let domain_name = new.name.clone();
            let UserTypeKind::Domain(domain) = &mut new.kind else {
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("{} is not a domain", plain_name(name)),
                ));
            };
            change(session, &context, &ty, domain, &domain_name, operation, ids.oid()?).await?;
        }
        if propose(session, context.state.version(), &[Change::AlterType(new)]).await?.is_some() {
            return Ok(StatementResult::Command("ALTER DOMAIN".into()));
        }
    }
    Err(too_many_attempts())
}

async fn change(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &Arc<UserType>,
    domain: &mut Domain,
    name: &str,
    operation: &AlterTableOperation,
    oid: common::ids::Oid,
) -> Result<(), Report> {
    let missing = |constraint: &str| {
        Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("constraint \"{constraint}\" of domain \"{name}\" does not exist"),
        )
    };
    match operation {
        AlterTableOperation::AlterColumn { op, .. } => {
            change_value(session, context, ty, domain, name, op).await?
        }
        AlterTableOperation::AddConstraint {
            constraint: TableConstraint::Check(check),
            not_valid,
        } => {
            add_check(
                domain,
                name,
                check.name.as_ref().map(folded),
                &check.expr,
                oid,
                &context.settings,
            )?;
            if let (Some(added), false) = (domain.checks.last(), not_valid) {
                check_rows(session, context, ty, &added.expression, Some(&added.name)).await?;
            }
        }
        AlterTableOperation::AddConstraint { .. } => {
            return Err(Report::unsupported("a constraint of a domain that is no CHECK"));
        }
        AlterTableOperation::DropConstraint { if_exists, name: constraint, .. } => {
            let wanted = folded(constraint);
            let before = domain.checks.len();
            domain.checks.retain(|check| check.name != wanted);
            if domain.checks.len() == before {
                if !if_exists {
                    return Err(missing(&wanted));
                }
                let report = missing(&wanted);
                session.notices.push(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{}, skipping", report.message),
                ));
            }
        }
        AlterTableOperation::RenameConstraint { old_name, new_name } => {
            let wanted = folded(old_name);
            let check = domain
                .checks
                .iter_mut()
                .find(|check| check.name == wanted)
                .ok_or_else(|| missing(&wanted))?;
            check.name = folded(new_name);
        }
        AlterTableOperation::ValidateConstraint { name: constraint } => {
            let wanted = folded(constraint);
            let check = domain
                .checks
                .iter()
                .find(|check| check.name == wanted)
                .ok_or_else(|| missing(&wanted))?;
            check_rows(session, context, ty, &check.expression, Some(&check.name)).await?;
        }
        other => return Err(Report::unsupported(format!("ALTER DOMAIN … {other}"))),
    }
    Ok(())
}

/// SET and DROP of NOT NULL and DEFAULT.
async fn change_value(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &UserType,
    domain: &mut Domain,
    name: &str,
    op: &AlterColumnOperation,
) -> Result<(), Report> {
    match op {
        AlterColumnOperation::SetNotNull => {
            check_rows(session, context, ty, "value IS NOT NULL", None).await?;
            domain.not_null = true;
        }
        AlterColumnOperation::DropNotNull => domain.not_null = false,
        AlterColumnOperation::SetDefault { value } => {
            domain.default = Some(default_text(value, name, domain.base, context)?)
        }
        AlterColumnOperation::DropDefault => domain.default = None,
        other => return Err(Report::unsupported(format!("ALTER DOMAIN … {other}"))),
    }
    Ok(())
}

/// Checks that the values in columns of the domain, and of domains made over it, fulfil a
/// condition. A row that is written while the domain changes may slip through: then it stays as a
/// row under NOT VALID does.
async fn check_rows(
    session: &mut SessionState,
    context: &DdlContext,
    ty: &UserType,
    condition: &str,
    constraint: Option<&str>,
) -> Result<(), Report> {
    for (table, attnum) in context.columns_of_domain(ty)? {
        let schema = context.state.schema(table.schema).map(|s| s.name.clone()).unwrap_or_default();
        let name = table.column(attnum).map(|column| column.name.as_str()).unwrap_or_default();
        let (quoted, relation) =
            (quote(name), format!("{}.{}", quote(&schema), quote(&table.name)));
        let text = format!(
            "SELECT 1 FROM (SELECT {quoted} AS value FROM ONLY {relation}) AS t WHERE NOT \
             ({condition}) LIMIT 1"
        );
        if executor::inner_queries::has_row(&mut *AsOwner::of(session, table.oid)?, &text).await? {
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

fn quote(name: &str) -> String {
    quote_ident(name)
}
