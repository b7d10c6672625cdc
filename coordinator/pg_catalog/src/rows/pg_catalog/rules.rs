//! Rules and event triggers.

use std::sync::Arc;

use binder::Binder;
use binder::schema::CatalogView;
use catalog::objects::event_triggers::EventTrigger;
use catalog::objects::rules::{Rule, RuleAction, RuleEvent};
use catalog::objects::triggers::TriggerFiring;
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use functions::context::ParameterTypes;
use printer::Printer;
use schema::built_in::objects;
use schema::names::qualified;
use schema::rules::{change_of, uses_of};
use types::text::quoting::{quote_ident, quote_literal};

use crate::context::SystemContext;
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
    let (catalog, reader, uses) =
        (system.schema_view(), system.settings.for_definition(), uses_of(&rule.uses));
    let (info, printer) =
        (catalog.relation_of(rule.relation)?, || Printer::new(catalog, &system.settings, pretty));
    let tree = |stored: &Stored| {
        let parameters = ParameterTypes::default();
        Binder::new(catalog, &reader, &parameters)
            .stored_action((stored, &uses), &info, change_of(rule.event))
            .ok()
            .map(|it| it.tree)
    };
    let condition = rule.condition.as_ref().and_then(|stored| match tree(stored) {
        Some(query) => printer().rule_condition(&query, &info),
        None => Some(printer().unbound(stored).split_once("WHERE ")?.1.to_owned()),
    });
    let action = |action: &RuleAction| match action {
        RuleAction::Statement(stored) => tree(stored).map_or_else(
            || format!(" {}", printer().unbound(stored)),
            |it| printer().rule_action(&it, &info),
        ),
        RuleAction::Notify { channel, payload } => {
            format!(" NOTIFY {}, {}", quote_ident(channel), quote_literal(payload))
        }
    };
    let actions = match rule.actions.iter().map(action).collect::<Vec<_>>().as_slice() {
        [] => "NOTHING".to_owned(),
        [only] => only.clone(),
        all => format!("({};\n)", all.join(";\n")),
    };
    let (name, event, condition) = (
        quote_ident(&rule.name),
        rule.event.keyword(),
        condition.map(|it| format!("\n   WHERE {it}")).unwrap_or_default(),
    );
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
