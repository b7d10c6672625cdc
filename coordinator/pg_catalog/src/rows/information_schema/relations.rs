//! Schemas, relations, character sets and collations, and which objects the current role may see.

use binder::schema::CheckOption;
use catalog::objects::privileges::{Members, ObjectClass, Privileges};
use catalog::objects::roles::ObjectPrivileges;
use catalog::objects::{SchemaOwner, ViewUse};
use common::collations::CollationDefinition;
use common::ids::Oid;
use schema::built_in::definitions;
use schema::built_in::objects::{self, Listed};
use schema::privileges::{allowed, allowed_for_column};
use schema::schema_view;

use crate::roles::owner_name;
use crate::rows::pg_catalog::types;
use crate::rows::{NULL, Reading, Row, text, yes_or_no};
use crate::view_text;

pub(crate) fn catalog_name(reading: &Reading<'_>) -> Vec<Row> {
    vec![vec![reading.database()]]
}

pub(crate) fn schemata(reading: &Reading<'_>) -> Vec<Row> {
    let system = definitions::SCHEMAS.iter().map(|s| (s.oid, s.name));
    let users = reading.catalog.schemas().map(|s| (s.oid, s.name.as_str()));
    let row = |(oid, name): (Oid, &str)| {
        vec![reading.database(), text(name), text(owner_name(reading.catalog, oid))]
    };
    let any_of = Privileges::CREATE.and(Privileges::USAGE);
    let is_open = |(oid, _): &(Oid, &str)| {
        is_own(reading, *oid)
            || !allowed(
                reading.catalog,
                reading.system.settings.role,
                ObjectClass::Schema,
                *oid,
                any_of,
            )
            .is_empty()
    };
    system.chain(users).filter(is_open).map(row).collect()
}

/// Tables and views: what is no index, and no other session's.
pub(crate) fn relations<'a>(reading: &Reading<'a>) -> impl Iterator<Item = Listed<'a>> {
    let session = reading.system.settings.backend_pid;
    let is_seen = move |listed: &Listed<'_>| {
        owner(reading, listed).is_none_or(|owner| owner.session == session)
    };
    let all = reading.relations().into_iter();
    let is_materialized = |listed: &Listed<'_>| match listed {
        Listed::Table(table) => table.materialized.is_some(),
        _ => false,
    };
    let shown = all.filter(move |listed| {
        !matches!(listed, Listed::Index(_) | Listed::Sequence(_)) && !is_materialized(listed)
    });
    shown.filter(is_seen).filter(move |listed| {
        is_open(reading, listed.oid(), ObjectClass::Table.all(), ObjectClass::Column.all())
    })
}

/// Whether the user has the privileges of an object's owner.
pub(crate) fn is_own(reading: &Reading<'_>, object: Oid) -> bool {
    reading.catalog.has_privileges_of(reading.system.settings.role, reading.catalog.owner(object))
}

/// Whether the user may change a relation in some way, or reference it: this determines whether its
/// constraints are shown.
pub(crate) fn is_changed(reading: &Reading<'_>, relation: Oid) -> bool {
    let but_read = |class: ObjectClass| class.all().without(Privileges::SELECT);
    is_open(reading, relation, but_read(ObjectClass::Table), but_read(ObjectClass::Column))
}

/// Whether the user may do something with a column.
pub(crate) fn is_open_column(reading: &Reading<'_>, relation: Oid, attnum: i16) -> bool {
    let (role, all) = (reading.system.settings.role, ObjectClass::Column.all());
    is_own(reading, relation)
        || !allowed(reading.catalog, role, ObjectClass::Table, relation, all).is_empty()
        || !allowed_for_column(reading.catalog, role, relation, attnum, all).is_empty()
}

/// Whether the user owns a relation, or may do any of this with it or with one of its columns.
fn is_open(
    reading: &Reading<'_>,
    relation: Oid,
    any_of: Privileges,
    with_columns: Privileges,
) -> bool {
    let role = reading.system.settings.role;
    let by_column = |privileges: &std::sync::Arc<ObjectPrivileges>| {
        let mut columns = privileges.columns.values();
        columns.any(|acl| !acl.allowed(role, with_columns, &**reading.catalog).is_empty())
    };
    is_own(reading, relation)
        || !allowed(reading.catalog, role, ObjectClass::Table, relation, any_of).is_empty()
        || reading.catalog.privileges(relation).is_some_and(by_column)
}

/// The session whose temporary object it is.
fn owner<'a>(reading: &Reading<'a>, listed: &Listed<'_>) -> Option<&'a SchemaOwner> {
    reading.catalog.schema(listed.schema())?.owner.as_ref()
}

pub(crate) fn tables(reading: &Reading<'_>) -> Vec<Row> {
    let row = |listed: Listed<'_>| {
        let is_temporary = owner(reading, &listed).is_some();
        let kind = match (listed.is_view(), is_temporary) {
            (true, _) => "VIEW",
            (false, true) => "LOCAL TEMPORARY",
            (false, false) => "BASE TABLE",
        };
        let mut row = vec![
            reading.database(),
            reading.schema(listed.schema()),
            text(listed.name()),
            text(kind),
        ];
        row.extend([NULL, NULL, NULL, NULL, NULL]);
        row.extend([yes_or_no(is_changeable(&listed)), yes_or_no(false), NULL]);
        row
    };
    relations(reading).map(row).collect()
}

/// Whether rows can be changed in it, or through it.
fn is_changeable(listed: &Listed<'_>) -> bool {
    match listed {
        Listed::Table(_) => true,
        Listed::View(view) => !view.updatable.is_empty(),
        _ => false,
    }
}

/// The rows of the system's views are computed, so that they have no definition in SQL.
pub(crate) fn views(reading: &Reading<'_>) -> Vec<Row> {
    let row = |listed: Listed<'_>| {
        let mut row =
            vec![reading.database(), reading.schema(listed.schema()), text(listed.name())];
        let definition = match &listed {
            Listed::View(view) => text(view_text::of_view(reading.system, view, false)),
            _ => NULL,
        };
        let check_option = match &listed {
            Listed::View(view) => schema_view::check_option(view),
            _ => None,
        };
        let check_option = match check_option {
            Some(CheckOption::Local) => "LOCAL",
            Some(CheckOption::Cascaded) => "CASCADED",
            None => "NONE",
        };
        row.extend([definition, text(check_option)]);
        let is_updatable = is_changeable(&listed);
        row.extend([yes_or_no(is_updatable), yes_or_no(is_updatable)]);
        row.extend((0..3).map(|_| yes_or_no(false)));
        row
    };
    relations(reading).filter(Listed::is_view).map(row).collect()
}

/// What each view reads: the view's names, and those of the relation.
fn used_by_views(reading: &Reading<'_>, mut found: impl FnMut(Row, &ViewUse)) {
    for view in reading.catalog.views() {
        for used in &view.query.uses {
            let Some((name, schema)) = objects::by_oid(reading.catalog, used.relation) else {
                continue;
            };
            let of_view = [reading.database(), reading.schema(view.schema), text(&view.name)];
            let of_relation = [reading.database(), reading.schema(schema), text(name)];
            found(of_view.into_iter().chain(of_relation).collect(), used);
        }
    }
}

pub(crate) fn view_table_usage(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    used_by_views(reading, |row, _| rows.push(row));
    rows
}

pub(crate) fn view_column_usage(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    let all = objects::all(reading.catalog);
    used_by_views(reading, |row, used| {
        let columns = all
            .iter()
            .find(|listed| listed.oid() == used.relation)
            .map(objects::columns)
            .unwrap_or_default();
        let needed = columns.iter().filter(|column| used.needed.contains(&column.attnum));
        rows.extend(
            needed.map(|column| row.iter().cloned().chain([text(column.name)]).collect::<Row>()),
        );
    });
    rows
}

pub(crate) fn character_sets(reading: &Reading<'_>) -> Vec<Row> {
    let set = [NULL, NULL, text("UTF8"), text("UCS"), text("UTF8")];
    let collation = [reading.database(), text("pg_catalog"), text("default")];
    vec![set.into_iter().chain(collation).collect()]
}

pub(crate) fn collations(reading: &Reading<'_>) -> Vec<Row> {
    let row = |c: &CollationDefinition| {
        vec![reading.database(), reading.schema(c.schema), text(&c.name), text("NO PAD")]
    };
    types::collations(reading).map(row).collect()
}
