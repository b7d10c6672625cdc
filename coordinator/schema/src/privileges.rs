//! Privilege checks for the current role.
//!
//! A statement is bound for one role. Binding reports what it reads and writes
//! ([`compiler::accesses::Accesses`]), and [`refusal`] determines at once which of these accesses
//! are denied: the statement keeps the error, and returns it when it is run. Running one that is
//! allowed costs nothing more, and for a superuser nothing is looked up. User-defined functions are
//! checked again when they run ([`check_routine`]): casts, domains and defaults call some without
//! naming them.

use std::cell::LazyCell;
use std::sync::Arc;

use ::functions::context::SessionSettings;
use ::functions::effects::has_part;
use binder::definitions::columns_of;
use binder::schema::{RowPolicy, RowSecurity};
use catalog::objects::policies::Policy;
use catalog::objects::privileges::{Acl, AclItem, Members, ObjectClass, PUBLIC, Privileges};
use catalog::objects::roles::{BOOTSTRAP, FIRST_USER_OID, MAINTAIN, READ_ALL_DATA, WRITE_ALL_DATA};
use catalog::objects::{Generated, RowComputation, Table, ViewQuery};
use catalog::state::CatalogState;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::NamedColumn;
use compiler::accesses::{Access, AccessKind, Accesses, Calls};
use compiler::bound::{Bound, BoundStatement, ConflictAction};
use datafusion::logical_expr::Expr;
use logical::LogicalQuery;

use crate::built_in::{functions, lookup};
use crate::routine_signatures;
use crate::schema_view::query_info;
use crate::storage_parameters::{Parameter, SPLIT_AT};
use crate::sync_index::stored_columns;

/// Relations of the system that only superusers read.
const PRIVATE: [&str; 8] = [
    "pg_authid",
    "pg_shadow",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_subscription",
    "pg_user_mapping",
    "pg_largeobject",
    "pg_replication_origin_status",
];

/// Of `pg_subscription`, everybody reads all columns but `subconninfo`.
const SUBSCRIPTIONS: Oid = Oid(6100);
const SUBSCRIPTION_CONNECTION: i16 = 11;

/// The access list of an object, be it one of the system's.
pub fn acl(state: &CatalogState, class: ObjectClass, object: Oid) -> Acl {
    state
        .said_acl(object)
        .or_else(|| system_acl(state, class, object))
        .unwrap_or_else(|| class.default_acl(state.owner(object)))
}

/// What PostgreSQL's own relations and schemas begin with.
pub fn system_acl(state: &CatalogState, class: ObjectClass, object: Oid) -> Option<Acl> {
    if object >= FIRST_USER_OID {
        return None;
    }
    let everybody = match class {
        ObjectClass::Table => {
            let (_, name) = lookup::name_of(state, object)?;
            if PRIVATE.contains(&name.as_str()) { Privileges::NONE } else { Privileges::SELECT }
        }
        ObjectClass::Schema if lookup::schema_name(object).is_some() => Privileges::USAGE,
        _ => return None,
    };
    let item = |grantee, privileges| AclItem {
        grantee,
        grantor: BOOTSTRAP,
        privileges,
        grantable: Privileges::NONE,
    };
    let mut items = vec![item(BOOTSTRAP, class.all())];
    if !everybody.is_empty() {
        items.push(item(PUBLIC, everybody));
    }
    Some(Acl(items))
}

/// Which of `wanted` a role may do with an object.
pub fn allowed(
    state: &CatalogState,
    role: Oid,
    class: ObjectClass,
    object: Oid,
    wanted: Privileges,
) -> Privileges {
    if state.is_superuser(role) {
        return wanted;
    }
    // A session's own schema is made for it.
    if class == ObjectClass::Schema
        && state.schema(object).is_some_and(|schema| schema.owner.is_some())
    {
        return wanted;
    }
    let found = acl(state, class, object).allowed(role, wanted, state);
    if found == wanted {
        return found;
    }
    let by_role = |group: Oid, privileges: Privileges| {
        let more = wanted.common(privileges).without(found);
        if !more.is_empty() && state.has_privileges_of(role, group) {
            more
        } else {
            Privileges::NONE
        }
    };
    let writes = Privileges::INSERT.and(Privileges::UPDATE).and(Privileges::DELETE);
    match class {
        ObjectClass::Table | ObjectClass::Sequence => found
            .and(by_role(READ_ALL_DATA, Privileges::SELECT))
            .and(by_role(WRITE_ALL_DATA, writes))
            .and(by_role(MAINTAIN, Privileges::MAINTAIN))
            .and(by_role(state.owner(object), Privileges::MAINTAIN)),
        ObjectClass::Schema => found
            .and(by_role(READ_ALL_DATA, Privileges::USAGE))
            .and(by_role(WRITE_ALL_DATA, Privileges::USAGE)),
        _ => found,
    }
}

/// Whether a role may vacuum, analyze, cluster, reindex or refresh a table.
pub fn may_maintain(state: &CatalogState, role: Oid, table: Oid) -> bool {
    !allowed(state, role, ObjectClass::Table, table, Privileges::MAINTAIN).is_empty()
}

/// Which of `wanted` a role may do with a column, by what was said of the column alone.
pub fn allowed_for_column(
    state: &CatalogState,
    role: Oid,
    relation: Oid,
    attnum: i16,
    wanted: Privileges,
) -> Privileges {
    if relation == SUBSCRIPTIONS && attnum != SUBSCRIPTION_CONNECTION {
        return wanted.common(Privileges::SELECT);
    }
    let acl =
        state.privileges(relation).and_then(|privileges| privileges.columns.get(&attnum).cloned());
    acl.map_or(Privileges::NONE, |acl| acl.allowed(role, wanted, state))
}

/// The columns that a user sees, by attnum.
pub fn columns(state: &CatalogState, relation: Oid) -> Vec<i16> {
    if let Some(table) = state.table(relation) {
        return table.visible_columns().map(|column| column.attnum).collect();
    }
    let count = state.view(relation).map_or(0, |view| view.columns.len());
    (1..=i16::try_from(count).unwrap_or(i16::MAX)).collect()
}

/// What messages call a relation.
pub fn relation_kind(state: &CatalogState, relation: Oid) -> &'static str {
    match state.table(relation) {
        Some(table) if table.materialized.is_some() => "materialized view",
        Some(_) => "table",
        None if state.view(relation).is_some() => "view",
        None if state.sequence(relation).is_some() => "sequence",
        None if state.index(relation).is_some() => "index",
        None if lookup::is_view(relation) => "view",
        None => "table",
    }
}

/// 42501 for an object.
pub fn denied(kind: &str, name: &str) -> Report {
    Report::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {kind} {name}"))
}

fn denied_relation(state: &CatalogState, relation: Oid) -> Report {
    let name = lookup::relation_name(state, relation).unwrap_or_default();
    denied(relation_kind(state, relation), &name)
}

const fn privilege(kind: AccessKind) -> Privileges {
    match kind {
        AccessKind::Select => Privileges::SELECT,
        AccessKind::Insert => Privileges::INSERT,
        AccessKind::Update => Privileges::UPDATE,
        AccessKind::Delete => Privileges::DELETE,
    }
}

/// The role whose privileges apply to what a view or a rule does.
fn roles(state: &CatalogState, role: Oid, through: Option<Oid>) -> Oid {
    through.map_or(role, |relation| state.owner(relation))
}

/// Whether a role may do one thing.
pub fn may(state: &CatalogState, role: Oid, access: &Access) -> bool {
    let role = roles(state, role, access.through);
    let wanted = privilege(access.kind);
    let class = if state.sequence(access.relation).is_some() {
        ObjectClass::Sequence
    } else {
        ObjectClass::Table
    };
    if allowed(state, role, class, access.relation, wanted) == wanted {
        return true;
    }
    if access.kind == AccessKind::Delete {
        return false;
    }
    let has = |attnum: &i16| {
        !allowed_for_column(state, role, access.relation, *attnum, wanted).is_empty()
    };
    if access.columns.is_empty() {
        // Any column will do.
        return columns(state, access.relation).iter().any(has);
    }
    access.columns.iter().all(has)
}

/// Why a role may not run a statement that does all this; `None` when it may.
pub fn refusal(state: &CatalogState, role: Oid, accesses: &Accesses) -> Option<Report> {
    // Even to a superuser views show what their owners may read.
    if state.is_superuser(role) && accesses.relations.iter().all(|access| access.through.is_none())
    {
        return None;
    }
    if let Some(access) = accesses.relations.iter().find(|access| !may(state, role, access)) {
        return Some(denied_relation(state, access.relation));
    }
    accesses.routines.iter().find_map(|routine| check_routine(state, role, *routine).err())
}

/// The built-in functions that a role may not execute, with the types that they take. Such a
/// restriction is rare.
struct Revoked(Vec<(&'static str, String)>);

impl Revoked {
    fn of(state: &CatalogState, role: Oid) -> Option<Self> {
        let own = state
            .all_privileges()
            .map(|privileges| privileges.object)
            .take_while(|object| *object < FIRST_USER_OID);
        let is_refused = |object: &Oid| {
            allowed(state, role, ObjectClass::Routine, *object, Privileges::EXECUTE).is_empty()
        };
        let all: Vec<_> = own.filter(is_refused).filter_map(functions::called_signature).collect();
        (!all.is_empty()).then_some(Self(all))
    }

    fn refusal(&self, name: &str) -> Option<Report> {
        // Plans name functions with the types that they take; where that is any, the name must do.
        let (name, rest) = name.split_once('(').unwrap_or((name, "any"));
        let types = rest.split(')').next().unwrap_or_default();
        self.0
            .iter()
            .find(|(refused, taken)| *refused == name && (taken == types || rest.contains("any")))
            .map(|(refused, _)| denied("function", refused))
    }

    /// For the checks, generated columns and domains of a table that is written.
    fn refusal_in_rows(
        &self,
        table: &Table,
        assigned: Option<&[i16]>,
        settings: &SessionSettings,
    ) -> Option<Report> {
        let (columns, reader) =
            (stored_columns(&table.columns), compiler::for_shared_definition(settings));
        // The write itself reports a definition that cannot be bound.
        let bind = |stored: &Stored, ty: SqlType| {
            compiler::bind_stored(stored, &columns, ty, &reader).ok().map(|bound| bound.expr)
        };
        let generated =
            table.visible_columns().filter(|it| it.generated == Some(Generated::Stored));
        let mut all: Vec<Expr> = generated
            .filter_map(|it| {
                bind(it.default.as_ref().filter(|own| is_computed(table, assigned, own))?, it.ty)
            })
            .collect();
        let checks = table.checks.iter().filter(|check| !check.not_enforced);
        all.extend(checks.filter_map(|check| bind(&check.expression, Scalar::Bool.into())));
        let mut of_domains = table
            .visible_columns()
            .filter(|it| it.domain.is_some() || it.ty.scalar.is_made())
            .filter(|it| assigned.is_none_or(|assigned| assigned.contains(&it.attnum)))
            .filter_map(|it| compiler::domain_calls(it.ty, it.domain, &reader).ok())
            .flat_map(|calls| calls.names);
        self.refusal_in(&all).or_else(|| of_domains.find_map(|name| self.refusal(&name)))
    }

    fn refusal_in<'a>(&self, exprs: impl IntoIterator<Item = &'a Expr>) -> Option<Report> {
        let mut found = None;
        for expr in exprs {
            has_part(expr, |part| {
                if let Expr::ScalarFunction(call) = part {
                    found = found.take().or_else(|| self.refusal(call.func.name()));
                }
                false
            });
        }
        found
    }
}

/// 42501 for a built-in function that the expressions call and a role may not execute.
pub fn refused_call<'a>(
    state: &CatalogState,
    role: Oid,
    exprs: impl IntoIterator<Item = &'a Expr>,
) -> Option<Report> {
    Revoked::of(state, role)?.refusal_in(exprs)
}

/// 42501 for one of the functions, built in or not, that a role may not execute.
pub fn check_calls(state: &CatalogState, role: Oid, calls: &Calls) -> Result<(), Report> {
    calls.routines.iter().try_for_each(|routine| check_routine(state, role, *routine))?;
    let revoked = calls.names.first().and_then(|_| Revoked::of(state, role));
    revoked.and_then(|it| calls.names.iter().find_map(|name| it.refusal(name))).map_or(Ok(()), Err)
}

/// The same for an expression that the role of `settings` computes outside its own statements.
/// Whoever computes it reports one that cannot be bound.
pub fn check_expression(
    state: &CatalogState,
    tree: &syntax::ast::Expr,
    columns: &[NamedColumn],
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<(), Report> {
    if state.is_superuser(settings.role) {
        return Ok(());
    }
    compiler::expression_calls(tree, columns, ty, settings)
        .map_or(Ok(()), |calls| check_calls(state, settings.role, &calls))
}

/// 42501 for a built-in function of a statement, or any of its domains' checks, that a role may not
/// execute. That includes what the tables that it writes compute of their rows.
pub fn refused_function(state: &CatalogState, role: Oid, bound: &Bound) -> Option<Report> {
    if let Err(refused) = check_calls(state, role, &bound.accesses.in_domains) {
        return Some(refused);
    }
    if let Some(refused) = refused_in_tables(state, role, &bound.accesses) {
        return Some(refused);
    }
    let revoked = Revoked::of(state, role)?;
    let mut found = revoked.refusal_in(beside_plans(&bound.statement));
    let mut look = |name: &str| found = found.take().or_else(|| revoked.refusal(name));
    let mut in_plan = |plan: &mut LogicalQuery| {
        plan.query().has_part(|part| {
            match part {
                Expr::ScalarFunction(call) => look(call.func.name()),
                Expr::AggregateFunction(call) => look(call.func.name()),
                _ => {}
            }
            false
        });
        for relation in plan.query().relations() {
            if let logical::relation::Relation::Aggregate { calls, .. } = relation {
                calls.iter().for_each(|(_, call)| look(call.func.name()));
            }
        }
        Ok::<_, !>(())
    };
    let Ok(()) = bound.statement.clone().for_each_plan(&mut in_plan);
    found
}

/// The tables whose definitions a write computes: the named one, and those that its rows may be in.
/// Each comes with the attnums that are assigned there, or `None` for an INSERT.
fn written_by(state: &CatalogState, access: &Access) -> Vec<(Arc<Table>, Option<Vec<i16>>)> {
    let is_insert = access.kind == AccessKind::Insert;
    // A query that locks rows assigns no column.
    let writes = is_insert || (access.kind == AccessKind::Update && !access.columns.is_empty());
    let Some(table) = state.table(access.relation).filter(|_| writes) else { return Vec::new() };
    let reaches_children = !is_insert || table.is_declaratively_partitioned();
    let children = if reaches_children { state.descendants(table.oid) } else { Vec::new() };
    let with_assigned = |member: Arc<Table>| {
        let named = access.columns.iter().filter_map(|attnum| table.column(*attnum));
        let own = named.filter_map(|column| member.column_named(&column.name));
        let assigned: Option<Vec<i16>> = (!is_insert).then(|| own.map(|it| it.attnum).collect());
        (member, assigned)
    };
    [Arc::clone(&table)].into_iter().chain(children).map(with_assigned).collect()
}

/// The expressions of a table's indexes, and of the partition keys that its rows must fit.
fn key_expressions(state: &CatalogState, table: &Table) -> Vec<RowComputation> {
    let mut all: Vec<RowComputation> =
        state.indexes_of(table).flat_map(|index| index.computations().cloned()).collect();
    let mut next = Some(table);
    while let Some(table) = next {
        all.extend(table.partition_key.iter().flat_map(|key| key.expressions.iter().cloned()));
        let parent = table.parents.first().filter(|_| table.partition_bound.is_some());
        next = parent.and_then(|parent| state.table_ref(*parent));
    }
    all
}

/// 42501 for a function that a role may not execute, in the checks, generated columns, indexes,
/// partition keys and domains of the tables that are written. An UPDATE computes all but the
/// checks only if it assigns a column that they read.
pub fn refused_in_tables(state: &CatalogState, role: Oid, accesses: &Accesses) -> Option<Report> {
    if state.is_superuser(role) {
        return None;
    }
    let revoked = Revoked::of(state, role);
    let reader = LazyCell::new(|| {
        let types = Arc::clone(state.user_types());
        let routines = Arc::new(routine_signatures::all(state));
        SessionSettings { types, routines, role, ..SessionSettings::default() }.for_definition()
    });
    // Partitions mostly have the same expressions.
    let mut passed: Vec<Stored> = Vec::new();
    for (table, assigned) in accesses.relations.iter().flat_map(|it| written_by(state, it)) {
        if let Some(revoked) = &revoked
            && let Some(refused) = revoked.refusal_in_rows(&table, assigned.as_deref(), &reader)
        {
            return Some(refused);
        }
        for it in key_expressions(state, &table) {
            // A function that is not inlined is checked when it is called.
            let has_inlined = !it.calls_routines && !it.definition.named().is_empty();
            let is_due = (has_inlined || revoked.is_some())
                && is_computed(&table, assigned.as_deref(), &it.definition);
            if is_due && !passed.contains(&it.definition) {
                if let Err(refused) = check_computation(state, &table, &it, &reader) {
                    return Some(refused);
                }
                passed.push(it.definition);
            }
        }
    }
    None
}

/// 42501 for a function of an index or a partition key that the role of `settings` may not execute.
pub fn check_computation(
    state: &CatalogState,
    table: &Table,
    computation: &RowComputation,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let tree = syntax::ast::Expr::stored(&computation.definition);
    check_expression(state, &tree, &stored_columns(&table.columns), computation.ty, settings)
}

/// Whether a write computes an expression over the row again.
fn is_computed(table: &Table, assigned: Option<&[i16]>, definition: &Stored) -> bool {
    let Some(assigned) = assigned else { return true };
    let read = columns_of(definition);
    assigned.iter().filter_map(|attnum| table.column(*attnum)).any(|it| read.contains(&it.name))
}

/// The expressions of a statement that may be in none of its plans.
fn beside_plans(statement: &BoundStatement) -> Vec<&Expr> {
    let mut all: Vec<&Expr> =
        statement.returning().into_iter().flat_map(|list| &list.expressions).collect();
    match statement {
        BoundStatement::Insert(insert) => {
            let action = insert.on_conflict.as_ref().map(|conflict| &conflict.action);
            if let Some(ConflictAction::Update { assignments, filter, .. }) = action {
                all.extend(assignments.iter().map(|(_, value)| value).chain(filter));
            }
        }
        BoundStatement::Parts(parts) => {
            let own = parts.parts.iter().map(|part| &part.statement);
            all.extend(own.chain([&*parts.main]).flat_map(beside_plans));
        }
        BoundStatement::Rules(rules) => all.extend(rules.steps.iter().flat_map(beside_plans)),
        BoundStatement::Explain { statement, .. } => all.extend(beside_plans(statement)),
        BoundStatement::Call(call) => all.push(&call.call),
        _ => {}
    }
    all
}

/// 42501 for a routine that a role may not run.
pub fn check_routine(state: &CatalogState, role: Oid, routine: Oid) -> Result<(), Report> {
    // Everybody may, unless something else was said.
    let is_said = state.privileges(routine).is_some_and(|privileges| privileges.acl.is_some());
    if !is_said
        || !allowed(state, role, ObjectClass::Routine, routine, Privileges::EXECUTE).is_empty()
    {
        return Ok(());
    }
    let Some(found) = state.routine(routine) else { return Ok(()) };
    Err(denied(routine_kind(found), &found.name))
}

/// 42501 for a language that a role may not write code in.
pub fn check_language(state: &CatalogState, role: Oid, language: &str) -> Result<(), Report> {
    // The caller that looks up the language reports an unknown name.
    let Some(oid) = lookup::language_named(language) else { return Ok(()) };
    match allowed(state, role, ObjectClass::Language, oid, Privileges::USAGE).is_empty() {
        true => Err(denied("language", language)),
        false => Ok(()),
    }
}

/// What messages call a routine.
pub fn routine_kind(routine: &catalog::objects::routines::Routine) -> &'static str {
    match routine.kind {
        catalog::objects::routines::RoutineKind::Procedure => "procedure",
        catalog::objects::routines::RoutineKind::Aggregate => "aggregate",
        catalog::objects::routines::RoutineKind::Function => "function",
    }
}

/// The policies of a table that count for a role; `None` for one that they do not concern.
pub fn row_security(
    state: &CatalogState,
    user: Oid,
    table: Oid,
    through: Option<Oid>,
    is_on: bool,
) -> Result<Option<Arc<RowSecurity>>, Report> {
    let (role, security) = (roles(state, user, through), state.row_security(table));
    let bypasses = state
        .role(role)
        .is_some_and(|role| role.attributes.superuser || role.attributes.bypass_row_security);
    let is_owner = state.has_privileges_of(role, state.owner(table));
    if !security.is_enabled || bypasses || (is_owner && !security.is_forced) {
        return Ok(None);
    }
    if !is_on {
        let name = lookup::relation_name(state, table).unwrap_or_default();
        let message =
            format!("query would be affected by row-level security policy for table \"{name}\"");
        let report = Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
        let hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW \
                    LEVEL SECURITY.";
        return Err(if is_owner { report.with_hint(hint) } else { report });
    }
    let counts = |policy: &&Arc<Policy>| {
        policy.roles.iter().any(|of| *of == PUBLIC || state.has_privileges_of(role, *of))
    };
    let info = |query: &Option<ViewQuery>| query.as_ref().map(|query| Arc::new(query_info(query)));
    let policy = |policy: &Arc<Policy>| RowPolicy {
        name: policy.name.clone(),
        command: policy.command,
        is_permissive: policy.is_permissive,
        using: info(&policy.using),
        check: info(&policy.check),
    };
    let policies = state.policies_of(table).into_iter().filter(counts).map(policy).collect();
    let has_before_triggers = state
        .table(table)
        .into_iter()
        .chain(state.descendants(table))
        .any(|table| table.triggers.iter().any(|trigger| trigger.is_row && trigger.is_before));
    Ok(Some(Arc::new(RowSecurity { policies, has_before_triggers })))
}

/// Whether a role may read all rows of a table, and so may see its keys.
pub fn may_see_keys(state: &CatalogState, role: Oid, table: Oid) -> bool {
    !allowed(state, role, ObjectClass::Table, table, Privileges::SELECT).is_empty()
        && matches!(row_security(state, role, table, None, true), Ok(None))
}

/// Whether a role may see the split points of a table and of its indexes. They may be keys of its
/// rows, or of the rows of a co-located table.
pub fn may_see_bounds(state: &CatalogState, role: Oid, table: &Table) -> bool {
    let is_open = |storage| {
        state.table_of_storage(storage).is_some_and(|member| may_see_keys(state, role, member.oid))
    };
    state.has_privileges_of(role, state.owner(table.oid))
        || may_see_keys(state, role, table.oid)
            && state.family(table.storage).into_iter().all(is_open)
}

/// The parameters of a table, or of one of its indexes, that a role may see.
pub fn visible_parameters(
    state: &CatalogState,
    role: Oid,
    table: &Table,
    mut parameters: Vec<Parameter>,
) -> Vec<Parameter> {
    parameters.retain(|(name, _)| name != SPLIT_AT || may_see_bounds(state, role, table));
    parameters
}

/// The schemas that a role may not look into.
pub fn barred_schemas(state: &CatalogState, role: Oid) -> Arc<[String]> {
    let is_barred = |schema: &&Arc<catalog::objects::Schema>| {
        schema.owner.is_none()
            && allowed(state, role, ObjectClass::Schema, schema.oid, Privileges::USAGE).is_empty()
    };
    state.schemas().filter(is_barred).map(|schema| schema.name.clone()).collect()
}

/// Whether a role may take the next value of a sequence; that of an identity column goes with the
/// column.
pub fn may_take_values(state: &CatalogState, role: Oid, sequence: Oid) -> bool {
    let is_of_identity = state
        .sequence(sequence)
        .is_some_and(|found| found.owner.is_some_and(|owner| owner.is_identity));
    let any_of = Privileges::USAGE.and(Privileges::UPDATE);
    is_of_identity || check_sequence(state, role, sequence, any_of).is_ok()
}

/// 42501 for a sequence that a role may not use in any of these ways.
pub fn check_sequence(
    state: &CatalogState,
    role: Oid,
    sequence: Oid,
    any_of: Privileges,
) -> Result<(), Report> {
    match allowed(state, role, ObjectClass::Sequence, sequence, any_of).is_empty() {
        true => Err(denied_relation(state, sequence)),
        false => Ok(()),
    }
}
