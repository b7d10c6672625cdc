//! Comments on objects: `pg_description`.

use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::{definitions, objects};

use super::constraints;
use crate::definition_text;
use crate::rows::{Reading, Row, oid, text};

pub(crate) fn pg_description(reading: &Reading<'_>) -> Vec<Row> {
    let class =
        |name: &str| definitions::named("pg_catalog", name).map_or(Oid(0), |relation| relation.oid);
    let (relation, namespace) = (class("pg_class"), class("pg_namespace"));
    let (types, constraint) = (class("pg_type"), class("pg_constraint"));
    let constraints = constraints::all(reading.catalog);
    let triggers = definition_text::TriggerOwner::all(reading.catalog)
        .flat_map(|owner| owner.triggers.iter().map(|trigger| trigger.oid));
    let triggers: Vec<Oid> = triggers.collect();
    let trigger = class("pg_trigger");
    let policies: Vec<Oid> = reading.catalog.policies().map(|policy| policy.oid).collect();
    // A comment outlives its object until the object's oid comes to nothing.
    let there = reading.catalog.comments().filter_map(|comment| {
        let is_schema = reading.catalog.schema(comment.object).is_some();
        let is_relation = || objects::by_oid(reading.catalog, comment.object).is_some();
        let is_type = || reading.catalog.user_type(comment.object).is_some();
        let of = if is_schema {
            namespace
        } else if is_type() {
            types
        } else if comment.attnum != objects::KEY_CONSTRAINT && is_relation() {
            relation
        } else if triggers.contains(&comment.object) {
            trigger
        } else if reading.catalog.routine(comment.object).is_some() {
            class("pg_proc")
        } else if reading.catalog.publications().any(|it| it.oid == comment.object) {
            class("pg_publication")
        } else if reading
            .catalog
            .rules_mentioning(comment.object)
            .any(|it| it.oid == comment.object)
        {
            class("pg_rewrite")
        } else if reading.catalog.event_triggers().any(|it| it.oid == comment.object) {
            class("pg_event_trigger")
        } else if policies.contains(&comment.object) {
            class("pg_policy")
        } else if reading.catalog.collations().any(|collation| collation.oid == comment.object) {
            class("pg_collation")
        } else if reading.system.settings.routines.operator(comment.object).is_some() {
            class("pg_operator")
        } else if reading.catalog.casts().any(|cast| cast.oid == comment.object) {
            class("pg_cast")
        } else if reading.catalog.extensions().any(|extension| extension.oid == comment.object) {
            class("pg_extension")
        } else if let Some(object) =
            reading.catalog.search_objects().find(|object| object.oid == comment.object)
        {
            class(if object.is_dictionary() { "pg_ts_dict" } else { "pg_ts_config" })
        } else if reading.catalog.statistics().any(|statistics| statistics.oid == comment.object) {
            class("pg_statistic_ext")
        } else {
            let is_not_null =
                || schema::not_null::by_oid(reading.catalog, comment.object).is_some();
            (constraints.contains(&comment.object) || is_not_null()).then_some(constraint)?
        };
        Some(vec![
            oid(comment.object),
            oid(of),
            Datum::Int4(i32::from(comment.attnum.max(0))),
            text(&comment.text),
        ])
    });
    there.collect()
}
