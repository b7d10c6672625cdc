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

/// A privilege granted to a role.
struct Grant {
    grantor: Oid,
    grantee: Oid,
    privilege: Privileges,
    word: &'static str,
    is_grantable: bool,
}

impl Grant {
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
    fn grant_columns(&self) -> [Datum; 2] {
        [text(self.word), yes_or_no(self.is_grantable)]
    }
}

/// Which roles a view shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VisibleRoles {
    /// PUBLIC, and the roles whose privileges the user has.
    All,
    /// The roles whose privileges the user has.
    Roles,
}

fn user(reading: &Reading<'_>) -> Oid {
    reading.system.settings.role
}

/// What a list gives, as far as the user may know of it.
fn grant(reading: &Reading<'_>, acl: &Acl, owner: Oid, seen: VisibleRoles) -> Vec<Grant> {
    let user = user(reading);
    let is_own = |role: Oid| role != PUBLIC && reading.catalog.has_privileges_of(user, role);
    let is_seen = |grantor: Oid, grantee: Oid| {
        is_own(grantee)
            || is_own(grantor) && grantee != PUBLIC
            || seen == VisibleRoles::All && grantee == PUBLIC
    };
    let mut all = Vec::new();
    for item in acl.0.iter().filter(|item| is_seen(item.grantor, item.grantee)) {
        for (privilege, _, word) in item.privileges.each() {
            let is_owner =
                item.grantee != PUBLIC && reading.catalog.has_privileges_of(item.grantee, owner);
            let is_grantable = is_owner || item.grantable.has(privilege);
            all.push(Grant {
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

fn tables(reading: &Reading<'_>, seen: VisibleRoles) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in relations(reading).filter(|listed| !matches!(listed, Listed::Composite(..))) {
        let acl = privileges::acl(reading.catalog, ObjectClass::Table, listed.oid());
        for grant in grant(reading, &acl, reading.catalog.owner(listed.oid()), seen) {
            let mut row: Row = grant.names(reading).into();
            row.extend([reading.database(), reading.schema(listed.schema()), text(listed.name())]);
            row.extend(grant.grant_columns());
            row.push(yes_or_no(grant.privilege == Privileges::SELECT));
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn table_privileges(reading: &Reading<'_>) -> Vec<Row> {
    tables(reading, VisibleRoles::All)
}

pub(crate) fn role_table_grants(reading: &Reading<'_>) -> Vec<Row> {
    tables(reading, VisibleRoles::Roles)
}

fn columns(reading: &Reading<'_>, seen: VisibleRoles) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in relations(reading).filter(|listed| !matches!(listed, Listed::Composite(..))) {
        let owner = reading.catalog.owner(listed.oid());
        let of_table = grant(
            reading,
            &privileges::acl(reading.catalog, ObjectClass::Table, listed.oid()),
            owner,
            seen,
        );
        let privileges = reading.catalog.privileges(listed.oid());
        for column in objects::columns(&listed) {
            let own = privileges.and_then(|privileges| privileges.columns.get(&column.attnum));
            let own = own.map(|acl| grant(reading, acl, owner, seen)).unwrap_or_default();
            let mut reported = BTreeSet::new();
            for grant in of_table
                .iter()
                .filter(|grant| ObjectClass::Column.all().has(grant.privilege))
                .chain(&own)
            {
                if !reported.insert((
                    grant.grantor,
                    grant.grantee,
                    grant.privilege,
                    grant.is_grantable,
                )) {
                    continue;
                }
                let mut row: Row = grant.names(reading).into();
                row.extend([
                    reading.database(),
                    reading.schema(listed.schema()),
                    text(listed.name()),
                    text(column.name),
                ]);
                row.extend(grant.grant_columns());
                rows.push(row);
            }
        }
    }
    rows
}

pub(crate) fn column_privileges(reading: &Reading<'_>) -> Vec<Row> {
    columns(reading, VisibleRoles::All)
}

pub(crate) fn role_column_grants(reading: &Reading<'_>) -> Vec<Row> {
    columns(reading, VisibleRoles::Roles)
}

fn routines(reading: &Reading<'_>, seen: VisibleRoles) -> Vec<Row> {
    let mut rows = Vec::new();
    for routine in reading.catalog.routines() {
        let acl = privileges::acl(reading.catalog, ObjectClass::Routine, routine.oid);
        for grant in grant(reading, &acl, reading.catalog.owner(routine.oid), seen) {
            let mut row: Row = grant.names(reading).into();
            row.extend([
                reading.database(),
                reading.schema(routine.schema),
                text(format!("{}_{}", routine.name, routine.oid)),
            ]);
            row.extend([reading.database(), reading.schema(routine.schema), text(&routine.name)]);
            row.extend(grant.grant_columns());
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn routine_privileges(reading: &Reading<'_>) -> Vec<Row> {
    routines(reading, VisibleRoles::All)
}

pub(crate) fn role_routine_grants(reading: &Reading<'_>) -> Vec<Row> {
    routines(reading, VisibleRoles::Roles)
}

fn usage(reading: &Reading<'_>, seen: VisibleRoles) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |class: ObjectClass, oid: Oid, schema: Oid, name: &str, kind: &str| {
        let acl = privileges::acl(reading.catalog, class, oid);
        let all = grant(reading, &acl, reading.catalog.owner(oid), seen);
        for grant in all.iter().filter(|grant| grant.privilege == Privileges::USAGE) {
            let mut row: Row = grant.names(reading).into();
            row.extend([reading.database(), reading.schema(schema), text(name), text(kind)]);
            row.extend(grant.grant_columns());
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
    usage(reading, VisibleRoles::All)
}

pub(crate) fn role_usage_grants(reading: &Reading<'_>) -> Vec<Row> {
    usage(reading, VisibleRoles::Roles)
}

/// The types of rows.
pub(crate) fn udt_privileges(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for ty in reading.catalog.all_user_types().filter(|ty| ty.rows().is_some()) {
        let acl = privileges::acl(reading.catalog, ObjectClass::Type, ty.oid);
        for grant in grant(reading, &acl, reading.catalog.owner(ty.oid), VisibleRoles::All) {
            let mut row: Row = grant.names(reading).into();
            row.extend([
                reading.database(),
                reading.schema(ty.schema),
                text(&ty.name),
                text("TYPE USAGE"),
                yes_or_no(grant.is_grantable),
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
