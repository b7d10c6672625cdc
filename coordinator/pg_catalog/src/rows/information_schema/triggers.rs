//! Triggers.

use catalog::objects::triggers::Trigger;
use common::datum::Datum;

use crate::definition_text;
use crate::rows::pg_catalog::triggers::all;
use crate::rows::{NULL, Reading, Row, text};

/// `information_schema.triggers`: one row for each event.
pub(crate) fn triggers(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, trigger) in all(reading) {
        let events = [
            (trigger.events.insert, "INSERT"),
            (trigger.events.delete, "DELETE"),
            (trigger.events.update, "UPDATE"),
        ];
        for (_, event) in events.into_iter().filter(|(is_fired, _)| *is_fired) {
            let schema = || reading.schema(table.schema);
            let before = table.triggers.iter().take_while(|other| other.oid != trigger.oid);
            let is_beside = |other: &&Trigger| {
                other.is_row == trigger.is_row && other.is_before == trigger.is_before
            };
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
                table.condition(reading.system, trigger, false).map_or(NULL, text),
                text(format!(
                    "EXECUTE FUNCTION {}",
                    definition_text::trigger_call(reading.system, trigger)
                )),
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
