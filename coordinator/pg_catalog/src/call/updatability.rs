//! Which of INSERT, UPDATE and DELETE a relation or one of its columns takes.

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;

use super::Arguments;
use crate::context::SystemContext;

/// The bits of `pg_relation_is_updatable`.
const UPDATE: i32 = 4;
const INSERT: i32 = 8;
const DELETE: i32 = 16;

/// `pg_relation_is_updatable(relation, with_triggers)`.
pub(super) fn of_relation(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    Ok(Datum::Int4(commands(system, Oid(args.oid(0)?), None, args.is_true(1))))
}

/// `pg_column_is_updatable(relation, attnum, with_triggers)`.
pub(super) fn of_column(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let Datum::Int2(attnum @ 1..) = *args.value(1) else { return Ok(Datum::Bool(false)) };
    let column = usize::from(attnum.unsigned_abs()) - 1;
    let taken = commands(system, Oid(args.oid(0)?), Some(column), args.is_true(2));
    Ok(Datum::Bool(taken & (UPDATE | DELETE) == UPDATE | DELETE))
}

fn commands(system: &SystemContext, oid: Oid, column: Option<usize>, with_triggers: bool) -> i32 {
    let bits = |holds: bool, bits: i32| if holds { bits } else { 0 };
    let Some(view) = system.catalog.view(oid) else {
        let is_table = system.catalog.table(oid).is_some_and(|table| table.materialized.is_none());
        return bits(is_table, INSERT | UPDATE | DELETE);
    };
    let is_assignable = match column {
        Some(at) => view.updatable.get(at) == Some(&true),
        None => view.updatable.contains(&true),
    };
    let automatic = bits(!view.updatable.is_empty(), DELETE) | bits(is_assignable, INSERT | UPDATE);
    let triggers = view.triggers.iter().filter(|trigger| with_triggers && trigger.is_instead);
    triggers.map(|trigger| trigger.events).fold(automatic, |all, on| {
        all | bits(on.insert, INSERT) | bits(on.update, UPDATE) | bits(on.delete, DELETE)
    })
}
