//! How errors and notices name objects, in the wording that PostgreSQL clients expect.

use catalog::objects::Schema;
use catalog::objects::operators::{Cast, Operator};
use catalog::objects::policies::Policy;
use catalog::objects::routines::{Routine, RoutineType};
use catalog::objects::rules::Rule;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::functions::is_built_in_operator;
use schema::built_in::pg_type::type_oid;
use types::text::quoting::quote_ident;

use crate::lookup::context::DdlContext;

/// The name of a type or a function, qualified unless its schema is searched.
pub(crate) fn qualified_name(context: &DdlContext, schema: &Schema, name: &str) -> String {
    match context.settings.search_path.contains(&schema.name) {
        true => quote_ident(name),
        false => format!("{}.{}", quote_ident(&schema.name), quote_ident(name)),
    }
}

/// `table t`, `view v`: a relation as messages name it.
pub(crate) fn describe_relation(context: &DdlContext, oid: Oid) -> String {
    let state = &context.state;
    let (kind, schema, name) = if let Some(table) = state.table(oid) {
        (
            if table.materialized.is_some() { "materialized view" } else { "table" },
            table.schema,
            table.name.clone(),
        )
    } else if let Some(view) = state.view(oid) {
        ("view", view.schema, view.name.clone())
    } else if let Some(sequence) = state.sequence(oid) {
        ("sequence", sequence.schema, sequence.name.clone())
    } else {
        return format!("relation {oid}");
    };
    let schema = state.schema(schema).map(|s| s.name.clone()).unwrap_or_default();
    if context.bare_relation(&name) == Some(oid) {
        format!("{kind} {}", quote_ident(&name))
    } else {
        format!("{kind} {}.{}", quote_ident(&schema), quote_ident(&name))
    }
}

/// `policy p on table t`
pub(crate) fn describe_policy(context: &DdlContext, policy: &Policy) -> String {
    format!("policy {} on {}", quote_ident(&policy.name), describe_relation(context, policy.table))
}

/// `rule r on table t`
pub(crate) fn describe_rule(context: &DdlContext, rule: &Rule) -> String {
    format!("rule {} on {}", quote_ident(&rule.name), describe_relation(context, rule.relation))
}

/// A routine as messages name it.
pub(crate) fn routine_signature(routine: &Routine) -> String {
    format!("{}({})", routine.name, routine.input_names().join(","))
}

/// An operator as messages name it.
pub(crate) fn operator_signature(context: &DdlContext, operator: &Operator) -> String {
    let is_hidden = is_built_in_operator(
        &operator.name,
        operator.left.as_ref().map(type_oid),
        type_oid(&operator.right),
    );
    let schema =
        context.state.schema(operator.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let is_found = !is_hidden && context.settings.search_path.contains(&schema);
    let left = operator.left.as_ref().map_or_else(|| "NONE".to_owned(), RoutineType::name);
    let schema = if is_found { String::new() } else { format!("{}.", quote_ident(&schema)) };
    format!("{schema}{}({left},{})", operator.name, operator.right.name())
}

pub(crate) fn describe_cast(cast: &Cast) -> String {
    format!("cast from {} to {}", cast.from.plain_name(), cast.to.plain_name())
}

pub(crate) fn skipped_object(kind: &str, name: &str) -> Report {
    Report::new(
        SqlState::SUCCESSFUL_COMPLETION,
        format!("{kind} \"{name}\" does not exist, skipping"),
    )
}

/// The notice of CASCADE.
pub(crate) fn cascades_to(dependents: &[String]) -> Report {
    match dependents {
        [only] => Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {only}")),
        many => {
            let lines: Vec<String> = many.iter().map(|d| format!("drop cascades to {d}")).collect();
            Report::new(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("drop cascades to {} other objects", many.len()),
            )
            .with_detail(lines.join("\n"))
        }
    }
}
