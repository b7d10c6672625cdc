//! Roles, and access lists as the catalog shows them.

use catalog::objects::privileges::{Acl, ObjectClass, Privileges};
use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use common::version::PostgresVersion;
use schema::privileges;

use crate::context::SystemContext;

/// The owner of what the system is born with.
pub(super) const OWNER_OID: Oid = BOOTSTRAP;

/// The name of a role.
pub(super) fn role_name(state: &CatalogState, oid: Oid) -> Option<String> {
    state.role(oid).map(|role| role.name.clone())
}

/// The name of an object's owner.
pub(super) fn owner_name(state: &CatalogState, object: Oid) -> String {
    role_name(state, state.owner(object)).unwrap_or_default()
}

/// A role's name as access lists have it.
fn name_in_list(state: &CatalogState, oid: Oid) -> String {
    let name = role_name(state, oid).unwrap_or_else(|| oid.to_string());
    if name.chars().all(|c| c.is_alphanumeric() || c == '_') {
        name
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// An access list as the session's version shows it. 15 has no MAINTAIN; an owner always has it.
pub(super) fn shown_acl(system: &SystemContext, class: ObjectClass, acl: &Acl) -> Datum {
    let mut acl = acl.clone();
    for item in acl.0.iter_mut().filter(|_| class == ObjectClass::Table) {
        if system.settings.version == PostgresVersion::V15 {
            item.privileges = item.privileges.without(Privileges::MAINTAIN);
            item.grantable = item.grantable.without(Privileges::MAINTAIN);
        } else if item.grantee == item.grantor {
            item.privileges = item.privileges.and(Privileges::MAINTAIN);
        }
    }
    acl.0.retain(|item| class != ObjectClass::Table || !item.privileges.is_empty());
    let texts = acl.texts(|oid| name_in_list(&system.catalog, oid));
    Datum::Array(texts.into_iter().map(Datum::Text).collect())
}

/// What was said of an object's privileges; NULL for nothing.
pub(super) fn said_acl(system: &SystemContext, class: ObjectClass, object: Oid) -> Datum {
    let state = &system.catalog;
    let acl = state.said_acl(object).or_else(|| privileges::system_acl(state, class, object));
    acl.map_or(Datum::Null, |acl| shown_acl(system, class, &acl))
}
