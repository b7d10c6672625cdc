//! CREATE, ALTER and DROP POLICY, and the row security actions of ALTER TABLE.

use std::sync::Arc;

use catalog::objects::policies::Policy;
use catalog::objects::privileges::PUBLIC;
use catalog::objects::roles::ObjectPrivileges;
use catalog::objects::{Table, ViewQuery};
use catalog::state::CatalogState;
use catalog::state::changes::RoleChange;
use common::error::{ClauseProblem, ErrorKind, Report, Severity};
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::names::split_name;
use syntax::ast::{Expr, ObjectName, Query, Select, Source};
use syntax::clause::role_name::RoleName;
use syntax::parse::ParsedStatement;
use syntax::statement::policy::{PolicyClauses, PolicyStatement};

use crate::change::ids::Ids;
use crate::expression::stored_query::{compiled, stored_query};
use crate::lookup::relations::{missing_relation, skipped_relation};
use crate::permissions::privileges::must_own;
use crate::role::roles::Work;

/// The changes of a statement; answers its tag.
pub(super) fn work_out(
    work: &mut Work<'_>,
    statement: &PolicyStatement,
    ids: &mut Ids,
) -> Result<&'static str, Report> {
    match statement {
        PolicyStatement::Create { name, table, is_permissive, command, clauses } => {
            create(work, (name, ids.oid()?), table, (*is_permissive, *command), clauses)?;
            Ok("CREATE POLICY")
        }
        PolicyStatement::Alter { name, table, clauses } => {
            let found = owned(work, table)?;
            let known = named(work, &found, name)?;
            let mut policy = Policy::clone(&known);
            check_clauses(policy.command, clauses, false)?;
            fill(work, &mut policy, table, clauses)?;
            work.make(RoleChange::PutPolicy(policy))?;
            Ok("ALTER POLICY")
        }
        PolicyStatement::Rename { name, table, to } => {
            let found = owned(work, table)?;
            let policy = named(work, &found, name)?;
            refuse_taken(work, &found, to)?;
            work.make(RoleChange::PutPolicy(Policy {
                name: to.clone(),
                ..Policy::clone(&policy)
            }))?;
            Ok("ALTER POLICY")
        }
        PolicyStatement::Drop { if_exists, name, table } => {
            drop(work, *if_exists, name, table)?;
            Ok("DROP POLICY")
        }
    }
}

/// ALTER TABLE … ROW LEVEL SECURITY.
pub(crate) fn switch(
    work: &mut Work<'_>,
    table: Oid,
    enables: Option<bool>,
    forces: Option<bool>,
) -> Result<(), Report> {
    let known = work.state.privileges(table).map(|known| ObjectPrivileges::clone(known));
    let mut privileges =
        known.unwrap_or_else(|| ObjectPrivileges::of_owner(table, work.state.owner(table)));
    privileges.row_security.is_enabled = enables.unwrap_or(privileges.row_security.is_enabled);
    privileges.row_security.is_forced = forces.unwrap_or(privileges.row_security.is_forced);
    work.make(RoleChange::PutPrivileges(privileges))
}

/// The table, which must be the user's.
fn owned(work: &Work<'_>, name: &ObjectName) -> Result<Arc<Table>, Report> {
    owned_as(work, name, "table")
}

fn owned_as(work: &Work<'_>, name: &ObjectName, kind: &str) -> Result<Arc<Table>, Report> {
    let context = work.context();
    let bare = split_name(name)?.1;
    let Some(table) = context.table(name)?.filter(|table| table.materialized.is_none()) else {
        let is_other = context.named(name, CatalogState::relation_named)?.is_some();
        let wrong =
            || Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not a table"));
        return Err(if is_other { wrong() } else { missing_relation(name) });
    };
    must_own(&work.state, work.user, table.oid, kind, &bare)?;
    Ok(table)
}

fn named(work: &Work<'_>, table: &Table, name: &str) -> Result<Arc<Policy>, Report> {
    let found =
        work.state.policies_of(table.oid).into_iter().find(|policy| policy.name == name).cloned();
    let missing = || format!("policy \"{name}\" for table \"{}\" does not exist", table.name);
    found.ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, missing()))
}

fn refuse_taken(work: &Work<'_>, table: &Table, name: &str) -> Result<(), Report> {
    if !work.state.policies_of(table.oid).iter().any(|policy| policy.name == name) {
        return Ok(());
    }
    let message = format!("policy \"{name}\" for table \"{}\" already exists", table.name);
    Err(Report::new(SqlState::DUPLICATE_OBJECT, message))
}

fn check_clauses(command: char, clauses: &PolicyClauses, is_new: bool) -> Result<(), Report> {
    let refused = |message: &str| Err(Report::new(SqlState::SYNTAX_ERROR, message));
    match command {
        'r' | 'd' if clauses.check.is_some() && is_new => {
            refused("WITH CHECK cannot be applied to SELECT or DELETE")
        }
        'r' | 'd' if clauses.check.is_some() => {
            refused("only USING expression allowed for SELECT, DELETE")
        }
        'a' if clauses.using.is_some() => refused("only WITH CHECK expression allowed for INSERT"),
        _ => Ok(()),
    }
}

fn create(
    work: &mut Work<'_>,
    (name, oid): (&str, Oid),
    table: &ObjectName,
    (is_permissive, command): (bool, char),
    clauses: &PolicyClauses,
) -> Result<(), Report> {
    check_clauses(command, clauses, true)?;
    let found = owned(work, table)?;
    refuse_taken(work, &found, name)?;
    let roles = vec![PUBLIC];
    let mut policy = Policy {
        oid,
        name: name.to_owned(),
        table: found.oid,
        command,
        is_permissive,
        roles,
        using: None,
        check: None,
    };
    fill(work, &mut policy, table, clauses)?;
    work.make(RoleChange::PutPolicy(policy))
}

/// Puts what clauses say into a policy.
fn fill(
    work: &mut Work<'_>,
    policy: &mut Policy,
    table: &ObjectName,
    clauses: &PolicyClauses,
) -> Result<(), Report> {
    if let Some(names) = &clauses.roles {
        let is_public = names.contains(&RoleName::Public);
        if is_public && names.len() > 1 {
            let warning =
                Report::new(SqlState::WARNING, "ignoring specified roles other than PUBLIC");
            let warning = warning.with(|warning| warning.severity = Some(Severity::Warning));
            work.notices.push(warning.with_hint("All roles are members of the PUBLIC role."));
        }
        policy.roles = if is_public {
            vec![PUBLIC]
        } else {
            names
                .iter()
                .map(|name| work.role(name).map(|role| role.oid))
                .collect::<Result<_, _>>()?
        };
    }
    if let Some(using) = &clauses.using {
        policy.using = Some(stored(work, table, using)?);
    }
    if let Some(check) = &clauses.check {
        policy.check = Some(stored(work, table, check)?);
    }
    Ok(())
}

/// The condition as the query whose condition it is.
fn stored(work: &Work<'_>, table: &ObjectName, condition: &Expr) -> Result<ViewQuery, Report> {
    let rows = Select::of([Expr::number(1)]).reading(Source::table(table.clone()));
    let query = Query::from(rows.filtered(condition.clone()));
    // Binding reports any error in it.
    compiled(work.session, &ParsedStatement::built(query.clone())).map_err(|error| {
        let message = match error.kind.as_deref() {
            Some(ErrorKind::InClause { clause, problem }) if clause == "WHERE" => {
                let is_construct = matches!(problem, ClauseProblem::NotAllowed(_));
                problem.message(if is_construct { "policy expressions" } else { "POLICY" })
            }
            _ => error.message.clone(),
        };
        error.with(|error| error.message = message)
    })?;
    stored_query(work.session, &work.context(), &query)
}

fn drop(
    work: &mut Work<'_>,
    if_exists: bool,
    name: &str,
    table: &ObjectName,
) -> Result<(), Report> {
    if if_exists && work.context().table(table)?.is_none() {
        work.notices.push(skipped_relation(table));
        return Ok(());
    }
    let found = owned_as(work, table, "relation")?;
    match named(work, &found, name) {
        Ok(policy) => work.make(RoleChange::DropPolicy(policy.oid)),
        Err(_) if if_exists => {
            let message = format!(
                "policy \"{name}\" for relation \"{}\" does not exist, skipping",
                found.name
            );
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
            Ok(())
        }
        Err(missing) => Err(missing),
    }
}
