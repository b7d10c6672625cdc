//! Triggers. Foreign keys and deferrable keys, which are triggers to PostgreSQL too, are not among
//! them.

use std::sync::Arc;

use catalog::objects::triggers::Trigger;
use common::datum::Datum;

use crate::definition_text::TriggerOwner;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, count, int2s, oid, text};

pub(crate) fn all<'a>(
    reading: &'a Reading<'_>,
) -> impl Iterator<Item = (Arc<TriggerOwner<'a>>, &'a Trigger)> {
    TriggerOwner::all(reading.catalog).map(Arc::new).flat_map(|owner| {
        let triggers = owner.triggers;
        triggers
            .iter()
            .filter(|trigger| !trigger.is_of_key())
            .map(move |trigger| (Arc::clone(&owner), trigger))
    })
}

pub(crate) fn pg_trigger(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(table, trigger): (Arc<TriggerOwner<'_>>, &Trigger)| {
        let events = trigger.events;
        let bits = [
            trigger.is_row,
            trigger.is_before,
            events.insert,
            events.delete,
            events.update,
            events.truncate,
        ];
        let kind: i16 =
            bits.iter().enumerate().map(|(at, is_set)| i16::from(*is_set) << at).sum::<i16>()
                | if trigger.is_instead { 64 } else { 0 };
        let arguments: Vec<u8> =
            trigger.arguments.iter().flat_map(|argument| argument.bytes().chain([0])).collect();
        vec![
            oid(trigger.oid),
            oid(table.oid),
            trigger.parent.map_or(NONE, oid),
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
            table.condition(reading.system, trigger, false).map_or(NULL, text),
            trigger.old_table.as_deref().map_or(NULL, text),
            trigger.new_table.as_deref().map_or(NULL, text),
        ]
    };
    all(reading).map(row).collect()
}
