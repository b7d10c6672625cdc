//! Roles, and access lists as the catalog shows them.

use catalog::objects::privileges::{Acl, ObjectClass};
use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use schema::privileges;

/// The owner of what the system is born with.
pub(super) const OWNER_OID: Oid = BOOTSTRAP;

/// The oid of a role; 0 for none.
pub(super) fn role_oid(state: &CatalogState, name: &str) -> Oid {
    state.role_named(name).map_or(Oid(0), |role| role.oid)
}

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

/// An access list as the catalog shows it.
pub(super) fn shown_acl(state: &CatalogState, acl: &Acl) -> Datum {
    Datum::Array(acl.texts(|oid| name_in_list(state, oid)).into_iter().map(Datum::Text).collect())
}

/// What was said of an object's privileges; NULL for nothing.
pub(super) fn said_acl(state: &CatalogState, class: ObjectClass, object: Oid) -> Datum {
    let acl = state.said_acl(object).or_else(|| privileges::system_acl(state, class, object));
    acl.map_or(Datum::Null, |acl| shown_acl(state, &acl))
}
