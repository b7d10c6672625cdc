//! Rules and event triggers.

use std::sync::Arc;

use binder::rules::tree_of;
use catalog::objects::event_triggers::EventTrigger;
use catalog::objects::rules::{Rule, RuleAction, RuleEvent};
use catalog::objects::triggers::TriggerFiring;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::objects;
use schema::names::qualified;
use schema::rules::uses_of;
use syntax::ast::Query;
use types::text::quoting::{quote_ident, quote_literal};

use crate::context::SystemContext;
use crate::definition_text::with_names;
use crate::rows::{NULL, Reading, Row, oid, text};

pub(super) fn has_rules(reading: &Reading<'_>, relation: Oid) -> bool {
    !reading.catalog.rules_of(relation).is_empty()
}

/// The rows of `pg_rewrite` that are no views.
pub(super) fn rows(reading: &Reading<'_>) -> Vec<Row> {
    let row = |rule: &Arc<Rule>| {
        let event = match rule.event {
            RuleEvent::Update => "2",
            RuleEvent::Insert => "3",
            RuleEvent::Delete => "4",
        };
        vec![
            oid(rule.oid),
            text(&rule.name),
            oid(rule.relation),
            text(event),
            text(TriggerFiring::code(rule.firing)),
            Datum::Bool(rule.is_instead),
            text("<>"),
            text("<>"),
        ]
    };
    reading.catalog.rules().map(row).collect()
}

pub(crate) fn pg_rules(reading: &Reading<'_>) -> Vec<Row> {
    let row = |rule: &Arc<Rule>| {
        let (name, schema) = objects::by_oid(reading.catalog, rule.relation)?;
        Some(vec![
            reading.schema(schema),
            text(name),
            text(&rule.name),
            text(definition(reading.system, rule, false)?),
        ])
    };
    reading.catalog.rules().filter_map(row).collect()
}

/// `CREATE RULE …;`. The short form leaves out a schema that is searched.
pub(crate) fn definition(system: &SystemContext, rule: &Rule, pretty: bool) -> Option<String> {
    let (name, schema) = objects::by_oid(&system.catalog, rule.relation)?;
    let relation = match pretty {
        true => system.relation_name(rule.relation)?,
        false => qualified(objects::schema_name(&system.catalog, schema)?, &name),
    };
    let tree = |text: &str| tree_of(text, &uses_of(&rule.uses), system.schema_view()).ok();
    let condition =
        |query: Query| Some(format!("\n   WHERE {}", query.as_select()?.filter.as_ref()?));
    let condition =
        rule.condition.as_ref().map_or(Some(String::new()), |text| condition(tree(text)?))?;
    let action = |action: &RuleAction| match action {
        RuleAction::Statement(text) => Some(with_names(system, &tree(text)?.to_string())),
        RuleAction::Notify { channel, payload } => {
            Some(format!("NOTIFY {}, {}", quote_ident(channel), quote_literal(payload)))
        }
    };
    let actions = match rule.actions.iter().map(action).collect::<Option<Vec<_>>>()?.as_slice() {
        [] => "NOTHING".to_owned(),
        [only] => format!(" {only}"),
        all => format!("( {};\n)", all.join(";\n ")),
    };
    let (name, event, condition) =
        (quote_ident(&rule.name), rule.event.keyword(), with_names(system, &condition));
    let instead = if rule.is_instead { "INSTEAD " } else { "" };
    Some(format!(
        "CREATE RULE {name} AS\n    ON {event} TO {relation}{condition} DO {instead}{actions};"
    ))
}

pub(crate) fn pg_event_trigger(reading: &Reading<'_>) -> Vec<Row> {
    let row = |it: &Arc<EventTrigger>| {
        let tags = if it.tags.is_empty() {
            NULL
        } else {
            Datum::Array(it.tags.iter().map(text).collect())
        };
        vec![
            oid(it.oid),
            text(&it.name),
            text(it.event.name()),
            oid(reading.catalog.owner(it.oid)),
            oid(it.function),
            text(TriggerFiring::code(it.firing)),
            tags,
        ]
    };
    reading.catalog.event_triggers().map(row).collect()
}
