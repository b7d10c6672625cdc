//! Privileges and roles.

use std::collections::BTreeSet;

use catalog::objects::privileges::{Acl, Members, ObjectClass, PUBLIC, Privileges};
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::objects::{self, Listed};
use schema::privileges;

use super::relations::relations;
use crate::roles::role_name;
use crate::rows::{Reading, Row, text, yes_or_no};

/// A privilege that somebody has.
struct Given {
    grantor: Oid,
    grantee: Oid,
    privilege: Privileges,
    word: &'static str,
    is_grantable: bool,
}

impl Given {
    /// Grantor and grantee by name.
    fn names(&self, reading: &Reading<'_>) -> [Datum; 2] {
        let name = |oid: Oid| {
            if oid == PUBLIC {
                text("PUBLIC")
            } else {
                text(role_name(reading.catalog, oid).unwrap_or_default())
            }
        };
        [name(self.grantor), name(self.grantee)]
    }

    /// What the privilege is, and whether it may be passed on.
    fn facts(&self) -> [Datum; 2] {
        [text(self.word), yes_or_no(self.is_grantable)]
    }
}

/// Which roles a view tells of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seen {
    /// Everybody, and whose rights the user has.
    All,
    /// Whose rights the user has.
    Roles,
}

fn user(reading: &Reading<'_>) -> Oid {
    reading.system.settings.role
}

/// What a list gives, as far as the user may know of it.
fn given(reading: &Reading<'_>, acl: &Acl, owner: Oid, seen: Seen) -> Vec<Given> {
    let user = user(reading);
    let is_own = |role: Oid| role != PUBLIC && reading.catalog.has_privileges_of(user, role);
    let is_seen = |grantor: Oid, grantee: Oid| {
        is_own(grantee)
            || is_own(grantor) && grantee != PUBLIC
            || seen == Seen::All && grantee == PUBLIC
    };
    let mut all = Vec::new();
    for item in acl.0.iter().filter(|item| is_seen(item.grantor, item.grantee)) {
        for (privilege, _, word) in item.privileges.each() {
            let is_owner =
                item.grantee != PUBLIC && reading.catalog.has_privileges_of(item.grantee, owner);
            let is_grantable = is_owner || item.grantable.has(privilege);
            all.push(Given {
                grantor: item.grantor,
                grantee: item.grantee,
                privilege,
                word,
                is_grantable,
            });
        }
    }
    all
}

fn tables(reading: &Reading<'_>, seen: Seen) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in relations(reading).filter(|listed| !matches!(listed, Listed::Composite(..))) {
        let acl = privileges::acl(reading.catalog, ObjectClass::Table, listed.oid());
        for given in given(reading, &acl, reading.catalog.owner(listed.oid()), seen) {
            let mut row: Row = given.names(reading).into();
            row.extend([reading.database(), reading.schema(listed.schema()), text(listed.name())]);
            row.extend(given.facts());
            row.push(yes_or_no(given.privilege == Privileges::SELECT));
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn table_privileges(reading: &Reading<'_>) -> Vec<Row> {
    tables(reading, Seen::All)
}

pub(crate) fn role_table_grants(reading: &Reading<'_>) -> Vec<Row> {
    tables(reading, Seen::Roles)
}

fn columns(reading: &Reading<'_>, seen: Seen) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in relations(reading).filter(|listed| !matches!(listed, Listed::Composite(..))) {
        let owner = reading.catalog.owner(listed.oid());
        let of_table = given(
            reading,
            &privileges::acl(reading.catalog, ObjectClass::Table, listed.oid()),
            owner,
            seen,
        );
        let privileges = reading.catalog.privileges(listed.oid());
        for column in objects::columns(&listed) {
            let own = privileges.and_then(|privileges| privileges.columns.get(&column.attnum));
            let own = own.map(|acl| given(reading, acl, owner, seen)).unwrap_or_default();
            let mut told = BTreeSet::new();
            for given in of_table
                .iter()
                .filter(|given| ObjectClass::Column.all().has(given.privilege))
                .chain(&own)
            {
                if !told.insert((given.grantor, given.grantee, given.privilege, given.is_grantable))
                {
                    continue;
                }
                let mut row: Row = given.names(reading).into();
                row.extend([
                    reading.database(),
                    reading.schema(listed.schema()),
                    text(listed.name()),
                    text(column.name),
                ]);
                row.extend(given.facts());
                rows.push(row);
            }
        }
    }
    rows
}

pub(crate) fn column_privileges(reading: &Reading<'_>) -> Vec<Row> {
    columns(reading, Seen::All)
}

pub(crate) fn role_column_grants(reading: &Reading<'_>) -> Vec<Row> {
    columns(reading, Seen::Roles)
}

fn routines(reading: &Reading<'_>, seen: Seen) -> Vec<Row> {
    let mut rows = Vec::new();
    for routine in reading.catalog.routines() {
        let acl = privileges::acl(reading.catalog, ObjectClass::Routine, routine.oid);
        for given in given(reading, &acl, reading.catalog.owner(routine.oid), seen) {
            let mut row: Row = given.names(reading).into();
            row.extend([
                reading.database(),
                reading.schema(routine.schema),
                text(format!("{}_{}", routine.name, routine.oid)),
            ]);
            row.extend([reading.database(), reading.schema(routine.schema), text(&routine.name)]);
            row.extend(given.facts());
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn routine_privileges(reading: &Reading<'_>) -> Vec<Row> {
    routines(reading, Seen::All)
}

pub(crate) fn role_routine_grants(reading: &Reading<'_>) -> Vec<Row> {
    routines(reading, Seen::Roles)
}

fn usage(reading: &Reading<'_>, seen: Seen) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |class: ObjectClass, oid: Oid, schema: Oid, name: &str, kind: &str| {
        let acl = privileges::acl(reading.catalog, class, oid);
        let all = given(reading, &acl, reading.catalog.owner(oid), seen);
        for given in all.iter().filter(|given| given.privilege == Privileges::USAGE) {
            let mut row: Row = given.names(reading).into();
            row.extend([reading.database(), reading.schema(schema), text(name), text(kind)]);
            row.extend(given.facts());
            rows.push(row);
        }
    };
    for ty in reading.catalog.all_user_types().filter(|ty| ty.domain().is_some()) {
        add(ObjectClass::Type, ty.oid, ty.schema, &ty.name, "DOMAIN");
    }
    for sequence in reading.catalog.sequences() {
        add(ObjectClass::Sequence, sequence.oid, sequence.schema, &sequence.name, "SEQUENCE");
    }
    rows
}

pub(crate) fn usage_privileges(reading: &Reading<'_>) -> Vec<Row> {
    usage(reading, Seen::All)
}

pub(crate) fn role_usage_grants(reading: &Reading<'_>) -> Vec<Row> {
    usage(reading, Seen::Roles)
}

/// The types of rows.
pub(crate) fn udt_privileges(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for ty in reading.catalog.all_user_types().filter(|ty| ty.rows().is_some()) {
        let acl = privileges::acl(reading.catalog, ObjectClass::Type, ty.oid);
        for given in given(reading, &acl, reading.catalog.owner(ty.oid), Seen::All) {
            let mut row: Row = given.names(reading).into();
            row.extend([
                reading.database(),
                reading.schema(ty.schema),
                text(&ty.name),
                text("TYPE USAGE"),
                yes_or_no(given.is_grantable),
            ]);
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn enabled_roles(reading: &Reading<'_>) -> Vec<Row> {
    let user = user(reading);
    let own =
        reading.catalog.roles().filter(|role| reading.catalog.has_privileges_of(user, role.oid));
    own.map(|role| vec![text(&role.name)]).collect()
}

fn applicable(reading: &Reading<'_>, is_shown: impl Fn(bool) -> bool) -> Vec<Row> {
    let user = user(reading);
    let mut rows = Vec::new();
    for group in reading.catalog.roles() {
        for member in group.members.iter().filter(|member| {
            reading.catalog.has_privileges_of(user, member.role) && is_shown(member.admin)
        }) {
            let name = role_name(reading.catalog, member.role).unwrap_or_default();
            rows.push(vec![text(name), text(&group.name), yes_or_no(member.admin)]);
        }
    }
    rows
}

pub(crate) fn applicable_roles(reading: &Reading<'_>) -> Vec<Row> {
    applicable(reading, |_| true)
}

pub(crate) fn administrable_roles(reading: &Reading<'_>) -> Vec<Row> {
    applicable(reading, |admin| admin)
}
