//! Other roles' expressions that a job would compute for a superuser's table.
//!
//! The check of a domain and the condition of a trigger have the role of their statement, and only
//! a call of a user-defined function can change it. So a job refuses those that would make use of
//! its privileges.

use std::cell::LazyCell;

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::routines::Volatility as Declared;
use catalog::objects::triggers::Trigger;
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use compiler::accesses::{AccessKind, Accesses};
use compiler::bound::Bound;
use datafusion::logical_expr::{Expr, Volatility};
use functions::context::SessionSettings;
use functions::effects::has_part;
use functions::evaluation::live_settings::is_live;
use functions::routines::as_call;
use schema::privileges::{check_calls, check_routine, refused_function};
use syntax::statement::user_type::VALUE;

/// The volatile and the `pg_` functions that do the same for every role. The domains that an
/// expression casts to are checked by themselves.
const HARMLESS: [&str; 15] = [
    "clock_timestamp",
    "gen_random_uuid",
    "in_domain",
    "in_domain_or",
    "pg_backend_pid",
    "pg_column_size",
    "pg_current_xact_id",
    "pg_input_is_valid",
    "pg_trigger_depth",
    "pg_typeof",
    "random",
    "timeofday",
    "txid_current",
    "uuidv4",
    "uuidv7",
];

/// The name of the function that a part of an expression calls, if it may use the caller's
/// privileges. Another role's function does not, because it runs as its owner.
fn privileged_call(state: &CatalogState, part: &Expr) -> Option<String> {
    if let Some(call) = as_call(part) {
        let routine = state.routine(call.invocation.oid)?;
        let keeps_role = state.is_superuser(state.owner(routine.oid));
        return (keeps_role && routine.volatility != Declared::Immutable)
            .then(|| routine.name.clone());
    }
    let Expr::ScalarFunction(call) = part else { return None };
    let name = call.func.name().split('(').next()?;
    let acts = match call.func.signature().volatility {
        Volatility::Immutable => false,
        Volatility::Volatile if !is_live(&call.func) => true,
        Volatility::Stable | Volatility::Volatile => name.starts_with("pg_"),
    };
    ((acts || call.func.as_async().is_some()) && !HARMLESS.contains(&name)).then(|| name.to_owned())
}

/// A visitor for [`has_part`] that keeps the first [`privileged_call`].
fn find(state: &CatalogState, part: &Expr, found: &mut Option<String>) -> bool {
    *found = found.take().or_else(|| privileged_call(state, part));
    found.is_some()
}

fn refusal(function: &str, place: &str) -> Report {
    let message = format!("cannot call function {function} as a superuser in {place}");
    Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("Jobs and commands do not lend a superuser's privileges to other roles.")
        .with_hint("Give the table an owner who is no superuser.")
}

/// 42501 if a statement of a superuser's job casts to, or writes a column of, another role's domain
/// whose check would use that superuser's privileges.
pub(super) fn check_domains(
    state: &CatalogState,
    accesses: &Accesses,
    settings: impl FnOnce() -> SessionSettings,
) -> Result<(), Report> {
    let reader = LazyCell::new(|| settings().for_definition());
    let is_of_superuser = |object: Oid| state.is_superuser(state.owner(object));
    let mut domains = accesses.in_domains.domains.clone();
    for access in &accesses.relations {
        let assigns = access.kind == AccessKind::Update && !access.columns.is_empty();
        let writes = assigns || access.kind == AccessKind::Insert;
        let Some(table) = state.table(access.relation).filter(|_| writes) else { continue };
        // Partitions have no further columns.
        let has_wider = assigns && !table.is_declaratively_partitioned();
        let children = if has_wider { state.descendants(table.oid) } else { Vec::new() };
        for table in children.iter().chain([&table]).filter(|it| is_of_superuser(it.oid)) {
            for column in table.visible_columns() {
                if column.domain.is_some() || column.ty.scalar.is_made() {
                    let calls = compiler::domain_calls(column.ty, column.domain, &reader);
                    domains.extend(calls.map_err(|error| error.report())?.domains);
                }
            }
        }
    }
    let mut of_others = domains.into_iter().filter(|domain| !is_of_superuser(*domain));
    of_others.try_for_each(|domain| check_domain(state, domain, &reader))
}

fn check_domain(state: &CatalogState, oid: Oid, reader: &SessionSettings) -> Result<(), Report> {
    let Some(ty) = reader.types.by_oid(oid) else { return Ok(()) };
    let Some(domain) = ty.domain() else { return Ok(()) };
    let value = [(VALUE.to_owned(), domain.base, domain.base.domain_collation())];
    for check in &domain.checks {
        let tree = syntax::ast::Expr::stored(&check.expression);
        let bound = compiler::bind_check(&tree, &value, reader).map_err(|error| error.report())?;
        let mut found = None;
        has_part(&bound.expr, |part| find(state, part, &mut found));
        if let Some(function) = found {
            let place = format!("a check of domain {}", ty.value_type().plain_name());
            return Err(refusal(&function, &place));
        }
        let calls = compiler::expression_calls(&tree, &value, Scalar::Bool.into(), reader);
        check_calls(state, state.owner(oid), &calls.map_err(|error| error.report())?)?;
    }
    Ok(())
}

/// The roles other than superusers that may have written the condition of a trigger. Besides the
/// stored author, these are all who could create it now, because a dump does not name the author
/// and earlier releases stored none. A partition also has the triggers of the tables above it.
pub fn authors(state: &CatalogState, relation: Oid, trigger: &Trigger) -> Vec<Oid> {
    let (mut all, mut next) = (vec![state.owner(trigger.function)], Some(relation));
    all.extend(trigger.author);
    while let Some(relation) = next {
        let granted = state.acl(ObjectClass::Table, relation).0.into_iter();
        let granted = granted.filter(|item| item.privileges.has(Privileges::TRIGGER));
        all.extend(granted.map(|item| item.grantee).chain([state.owner(relation)]));
        let partition = state.table_ref(relation).filter(|it| it.partition_bound.is_some());
        next = partition.and_then(|it| it.parents.first().copied());
    }
    all.retain(|role| !state.is_superuser(*role));
    all
}

/// 42501 if the query of a trigger's condition would use privileges that its [`authors`] lack.
pub fn check_condition(
    state: &CatalogState,
    trigger: &str,
    authors: &[Oid],
    bound: &Bound,
) -> Result<(), Report> {
    let mut found = None;
    let Ok(()) = bound.statement.clone().for_each_plan(&mut |plan: &mut logical::LogicalQuery| {
        plan.query().has_part(|part| find(state, part, &mut found));
        Ok::<_, !>(())
    });
    if let Some(function) = found {
        return Err(refusal(&function, &format!("the condition of trigger \"{trigger}\"")));
    }
    authors.iter().try_for_each(|role| {
        bound.accesses.routines.iter().try_for_each(|it| check_routine(state, *role, *it))?;
        refused_function(state, *role, bound).map_or(Ok(()), Err)
    })
}
