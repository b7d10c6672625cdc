//! The `pg_event_trigger_*` functions, which list what the statement of an event has done.

use std::any::Any;

use catalog::state::changed_objects::{ChangedObject, Fate};
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::triggers::schema_events::Subject;
use schema::built_in::definitions;

use super::identities::{Identity, identify_as_address, identity};
use super::{Arguments, text};
use crate::context::SystemContext;

pub(super) fn call(system: &SystemContext, name: &str) -> Result<Datum, Report> {
    let event = system.schema_event.as_deref().map(|event| (event.tag.as_str(), &event.subject));
    let rows = |rows: Vec<Vec<Datum>>| Ok(Datum::Array(rows.concat().into()));
    match (name.trim_start_matches("pg_event_trigger_"), event) {
        ("table_rewrite_oid", Some((_, Subject::Table(table, _)))) => Ok(Datum::Oid(table.0)),
        ("table_rewrite_reason", Some((_, Subject::Table(_, reason)))) => {
            Ok(Datum::Int4(*reason as i32))
        }
        ("ddl_commands", Some((tag, Subject::Changed(objects)))) => {
            rows(objects.iter().filter_map(|it| command(system, tag, it)).collect())
        }
        ("dropped_objects", Some((tag, Subject::Dropped(objects, before))))
            if let Some(before) = (&**before as &dyn Any).downcast_ref() =>
        {
            rows(objects.iter().filter_map(|it| dropped(before, tag, it)).collect())
        }
        (kind, _) => {
            let event = match kind {
                "ddl_commands" => "an",
                "dropped_objects" => "a sql_drop",
                _ => "a table_rewrite",
            };
            let message = format!("{name}() can only be called in {event} event trigger function");
            Err(Report::new(SqlState::EVENT_TRIGGER_PROTOCOL_VIOLATED, message))
        }
    }
}

/// `classid`, `objid` and `objsubid`.
fn address(object: &ChangedObject) -> [Datum; 3] {
    let class = definitions::named("pg_catalog", object.class).map_or(0, |class| class.oid.0);
    [Datum::Oid(class), Datum::Oid(object.oid.0), Datum::Int4(object.attnum.into())]
}

/// Whether an object is of the kind that a command tag names.
fn is_named(tag: &str, found: &Identity) -> bool {
    let kind = tag.split_once(' ').map_or("", |(_, kind)| kind).to_ascii_lowercase();
    match kind.as_str() {
        "table as" | "into" => found.kind == "table",
        "domain" => found.kind == "type",
        "routine" => matches!(found.kind.as_str(), "function" | "procedure"),
        kind => found.kind == kind,
    }
}

/// Temporary schemas have one name here.
fn schema_of(found: &Identity) -> Option<String> {
    let name = found.schema.as_deref().map(|name| name.trim_matches('"'));
    name.map(|name| if name.starts_with("pg_temp") { "pg_temp" } else { name }.to_owned())
}

/// The row for an object that the statement names, or has created besides.
fn command(system: &SystemContext, tag: &str, object: &ChangedObject) -> Option<Vec<Datum>> {
    let found = identity(system, object.class, object.oid, object.attnum.into())?;
    let tag = match object.fate {
        Fate::Commented => Some(tag.to_owned()).filter(|tag| tag == "COMMENT")?,
        _ if is_named(tag, &found) => tag.to_owned(),
        Fate::Created => format!("CREATE {}", found.kind.to_ascii_uppercase()),
        _ => return None,
    };
    let schema = text(schema_of(&found));
    let rest = [
        Datum::Text(tag),
        Datum::Text(found.kind),
        schema,
        Datum::Text(found.identity),
        Datum::Bool(false),
        Datum::Null,
    ];
    Some(address(object).into_iter().chain(rest).collect())
}

fn dropped(before: &SystemContext, tag: &str, object: &ChangedObject) -> Option<Vec<Datum>> {
    let found = identity(before, object.class, object.oid, object.attnum.into())?;
    let Datum::Array(parts) = identify_as_address(before, &Arguments(&address(object))).ok()?
    else {
        return None;
    };
    let is_part =
        matches!(object.class, "pg_constraint" | "pg_trigger" | "pg_policy" | "pg_rewrite")
            || matches!(found.kind.as_str(), "index" | "sequence");
    let is_original = is_named(tag, &found)
        || tag == "ALTER TABLE" && (object.attnum > 0 || object.class == "pg_constraint");
    let schema = schema_of(&found);
    let flags = [is_original, !is_original && !is_part, schema.as_deref() == Some("pg_temp")]
        .map(Datum::Bool);
    let name = found
        .name
        .filter(|_| object.attnum == 0)
        .map(|name| name.trim_matches('"').replace("\"\"", "\""));
    let names = [Datum::Text(found.kind), text(schema), text(name), Datum::Text(found.identity)];
    Some(
        address(object)
            .into_iter()
            .chain(flags)
            .chain(names)
            .chain(parts.iter().skip(1).cloned())
            .collect(),
    )
}
