//! Triggers. Foreign keys and deferrable keys, which are triggers to PostgreSQL too, are not among them.

use std::sync::Arc;

use catalog::triggers::Trigger;
use common::datum::Datum;

use super::{FALSE, NONE, NULL, Reading, Row, count, int2s, oid, text};
use crate::definition_text::{self, TriggerOwner};

fn all<'a>(reading: &'a Reading<'_>) -> impl Iterator<Item = (Arc<TriggerOwner<'a>>, &'a Trigger)> {
    TriggerOwner::all(reading.catalog).map(Arc::new).flat_map(|owner| {
        let triggers = owner.triggers;
        triggers.iter().filter(|trigger| !trigger.is_of_key()).map(move |trigger| (Arc::clone(&owner), trigger))
    })
}

pub(super) fn pg_trigger(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(table, trigger): (Arc<TriggerOwner<'_>>, &Trigger)| {
        let events = trigger.events;
        let bits = [trigger.is_row, trigger.is_before, events.insert, events.delete, events.update, events.truncate];
        let kind: i16 =
            bits.iter().enumerate().map(|(at, is_set)| i16::from(*is_set) << at).sum::<i16>() | if trigger.is_instead { 64 } else { 0 };
        let arguments: Vec<u8> = trigger.arguments.iter().flat_map(|argument| argument.bytes().chain([0])).collect();
        vec![
            oid(trigger.oid),
            oid(table.oid),
            NONE, // tgparentid
            text(&trigger.name),
            oid(trigger.function),
            Datum::Int2(kind),
            text(trigger.enabled_code()),
            FALSE, // tgisinternal
            NONE,  // tgconstrrelid
            NONE,  // tgconstrindid
            if trigger.constraint.is_some() { oid(trigger.oid) } else { NONE },
            Datum::Bool(trigger.constraint.is_some_and(|timing| timing.is_deferrable)),
            Datum::Bool(trigger.constraint.is_some_and(|timing| timing.initially_deferred)),
            count(trigger.arguments.len()),
            int2s(trigger.columns.iter().copied()),
            Datum::Bytea(arguments.into()),
            trigger.condition.as_deref().map_or(NULL, text),
            trigger.old_table.as_deref().map_or(NULL, text),
            trigger.new_table.as_deref().map_or(NULL, text),
        ]
    };
    all(reading).map(row).collect()
}

/// `information_schema.triggers`: one row for each event.
pub(super) fn triggers(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, trigger) in all(reading) {
        let events = [(trigger.events.insert, "INSERT"), (trigger.events.delete, "DELETE"), (trigger.events.update, "UPDATE")];
        for (_, event) in events.into_iter().filter(|(is_fired, _)| *is_fired) {
            let schema = || reading.schema(table.schema);
            let before = table.triggers.iter().take_while(|other| other.oid != trigger.oid);
            let is_beside = |other: &&Trigger| other.is_row == trigger.is_row && other.is_before == trigger.is_before;
            let order = 1 + before.filter(is_beside).count();
            rows.push(vec![
                reading.database(),
                schema(),
                text(&trigger.name),
                text(event),
                reading.database(),
                schema(),
                text(table.name),
                Datum::Int4(i32::try_from(order).unwrap_or(i32::MAX)),
                trigger.condition.as_ref().map_or(NULL, |condition| text(format!("({condition})"))),
                text(format!("EXECUTE FUNCTION {}", definition_text::trigger_call(reading.system, trigger))),
                text(if trigger.is_row { "ROW" } else { "STATEMENT" }),
                text(match (trigger.is_before, trigger.is_instead) {
                    (true, _) => "BEFORE",
                    (_, true) => "INSTEAD OF",
                    _ => "AFTER",
                }),
            ]);
        }
    }
    rows
}
