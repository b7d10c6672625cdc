//! Roles and privileges in a catalog state: how changes apply, membership, and who may use an
//! object.
//!
//! PostgreSQL's predefined roles are in every state, whether stored or not ([`complete`]).

use std::sync::Arc;

use common::ids::Oid;

use crate::error::CatalogError;
use crate::objects::privileges::{Acl, AclItem, Members, ObjectClass, Privileges};
use crate::objects::roles::{
    Attributes, BOOTSTRAP, DATABASE_OWNER, DefaultPrivileges, FIRST_USER_OID, LoginSettings,
    Member, ObjectPrivileges, Role,
};
use crate::state::changes::RoleChange;
use crate::state::contents::Contents;
use crate::state::terms::{CLUSTER, Term};
use crate::state::{CatalogState, PUBLIC_SCHEMA};

/// The roles of PostgreSQL besides [`BOOTSTRAP`], with its oids.
const PREDEFINED: [(u32, &str); 13] = [
    (3373, "pg_monitor"),
    (3374, "pg_read_all_settings"),
    (3375, "pg_read_all_stats"),
    (3377, "pg_stat_scan_tables"),
    (4200, "pg_signal_backend"),
    (4544, "pg_checkpoint"),
    (4569, "pg_read_server_files"),
    (4570, "pg_write_server_files"),
    (4571, "pg_execute_server_program"),
    (6171, "pg_database_owner"),
    (6181, "pg_read_all_data"),
    (6182, "pg_write_all_data"),
    (6337, "pg_maintain"),
];

/// What `pg_monitor` is a member of.
const OF_MONITOR: [u32; 3] = [3374, 3375, 3377];

/// Puts in the roles that every catalog has.
pub(crate) fn complete(contents: &mut Contents) {
    let role = |oid: Oid, name: &str, attributes| Role {
        oid,
        name: name.to_owned(),
        attributes,
        connection_limit: -1,
        password: None,
        valid_until: None,
        members: Vec::new(),
    };
    let predefined = PREDEFINED.into_iter().map(|(oid, name)| {
        let monitor =
            OF_MONITOR.contains(&oid).then_some(Member::new(Oid(PREDEFINED[0].0), BOOTSTRAP));
        Role { members: monitor.into_iter().collect(), ..role(Oid(oid), name, Attributes::PLAIN) }
    });
    for role in predefined.chain([role(BOOTSTRAP, "postgres", Attributes::ALL)]) {
        if !contents.roles.contains_key(&role.oid) {
            contents.roles.insert(role.oid, role);
        }
    }
}

pub(crate) fn apply(next: &mut Contents, change: &RoleChange) -> Result<(), CatalogError> {
    match change {
        RoleChange::Put(role) => {
            if next
                .roles
                .find(Term::name(CLUSTER, &role.name))
                .any(|known| known.oid != role.oid && known.name == role.name)
            {
                return Err(CatalogError::DuplicateRole(role.name.clone()));
            }
            let before = next.roles.insert(role.oid, role.clone());
            // Databases know their owners by name.
            if let Some(before) = before.filter(|before| before.name != role.name) {
                let owned: Vec<Oid> = next
                    .databases
                    .values()
                    .filter(|database| database.owner == before.name)
                    .map(|d| d.oid)
                    .collect();
                owned.iter().for_each(|oid| {
                    next.databases.edit(oid, |database| database.owner.clone_from(&role.name))
                });
            }
        }
        RoleChange::Drop(oid) => drop_role(next, *oid)?,
        RoleChange::PutPrivileges(privileges) => {
            require_role(next, privileges.owner)?;
            next.privileges.insert(privileges.object, privileges.clone());
        }
        RoleChange::PutSettings(settings) => {
            let key = settings_key(settings.database, settings.role);
            if settings.values.is_empty() {
                next.login_settings.remove(&key);
            } else {
                next.login_settings.insert(key, settings.clone());
            }
        }
        RoleChange::PutDefaults(defaults) => {
            require_role(next, defaults.role)?;
            next.default_privileges.insert(defaults.oid, defaults.clone());
        }
        RoleChange::DropDefaults(oid) => {
            next.default_privileges.remove(oid);
        }
        RoleChange::PutPolicy(policy) => {
            next.policies.insert(policy.oid, policy.clone());
        }
        RoleChange::DropPolicy(oid) => {
            next.policies.remove(oid);
        }
    }
    Ok(())
}

fn require_role(next: &Contents, oid: Oid) -> Result<(), CatalogError> {
    if next.roles.contains_key(&oid) { Ok(()) } else { Err(CatalogError::MissingObject(oid)) }
}

/// Memberships and settings go with it.
fn drop_role(next: &mut Contents, oid: Oid) -> Result<(), CatalogError> {
    next.roles.remove(&oid).ok_or(CatalogError::MissingObject(oid))?;
    let groups: Vec<Oid> = next.roles.keys_of(Term::member(oid)).copied().collect();
    groups.iter().for_each(|group| {
        next.roles.edit(group, |group| group.members.retain(|member| member.role != oid))
    });
    next.login_settings.remove_all(Term::within(oid));
    Ok(())
}

/// Forgets the privileges, comments, policies, rules and default privileges of objects that have
/// gone since `start`.
pub(crate) fn forget_dropped(next: &mut Contents, start: &Contents) {
    let mut changed: Vec<Oid> = Vec::new();
    macro_rules! keys {
        ($($field:ident),*) => { $(changed.extend(next.$field.changed_keys(&start.$field));)* };
    }
    keys!(
        tables,
        indexes,
        sequences,
        views,
        schemas,
        routines,
        types,
        collations,
        extensions,
        text_search,
        operators,
        databases,
        subscriptions,
        publications,
        event_triggers,
        privileges
    );
    // An object may have been created and dropped since.
    changed.extend(
        next.policies.differences(&start.policies).filter_map(|policy| Some(policy.new?.table)),
    );
    changed.extend(
        next.default_privileges
            .differences(&start.default_privileges)
            .filter_map(|defaults| Some(defaults.new?.schema)),
    );
    changed
        .extend(next.rules.differences(&start.rules).filter_map(|rule| Some(rule.new?.relation)));
    changed.retain(|oid| *oid != Oid(0) && !is_there(next, *oid));
    for oid in changed {
        next.policies.remove_all(Term::table(oid));
        next.rules.remove_all(Term::table(oid));
        next.default_privileges.remove_all(Term::within(oid));
        if oid >= FIRST_USER_OID {
            next.privileges.remove(&oid);
            next.comments.remove_all(Term::within(oid));
        }
    }
}

fn is_there(contents: &Contents, oid: Oid) -> bool {
    contents.tables.contains_key(&oid)
        || contents.indexes.contains_key(&oid)
        || contents.sequences.contains_key(&oid)
        || contents.views.contains_key(&oid)
        || contents.schemas.contains_key(&oid)
        || contents.routines.contains_key(&oid)
        || contents.types.contains_key(&oid)
        || contents.collations.contains_key(&oid)
        || contents.extensions.contains_key(&oid)
        || contents.text_search.contains_key(&oid)
        || contents.operators.contains_key(&oid)
        || contents.databases.contains_key(&oid)
        || contents.subscriptions.contains_key(&oid)
        || contents.publications.contains_key(&oid)
        || contents.event_triggers.contains_key(&oid)
}

fn settings_key(database: Oid, role: Oid) -> String {
    format!("{database}.{role}")
}

impl CatalogState {
    /// A role by oid.
    pub fn role(&self, oid: Oid) -> Option<&Arc<Role>> {
        self.contents().roles.get(&oid)
    }

    /// A role by name.
    pub fn role_named(&self, name: &str) -> Option<&Arc<Role>> {
        self.contents().roles.find(Term::name(CLUSTER, name)).find(|role| role.name == name)
    }

    /// All roles, by oid.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<Role>> {
        self.contents().roles.values()
    }

    /// Whether no check concerns a role.
    pub fn is_superuser(&self, role: Oid) -> bool {
        self.role(role).is_some_and(|role| role.attributes.superuser)
    }

    /// The role itself and all that it is in, directly or not; `inheriting`: as far as it has their
    /// privileges.
    pub fn memberships(&self, member: Oid, inheriting: bool) -> Vec<Oid> {
        let inherits = |member: &Member| {
            member.inherit.unwrap_or_else(|| {
                self.role(member.role).is_none_or(|role| role.attributes.inherit)
            })
        };
        self.reachable_roles(member, |member| !inheriting || inherits(member))
    }

    /// A role and those that it is in through the memberships that `count`.
    fn reachable_roles(&self, member: Oid, count: impl Fn(&Member) -> bool) -> Vec<Oid> {
        let mut found = vec![member];
        let mut at = 0;
        while let Some(own) = found.get(at).copied() {
            at += 1;
            let groups = self.contents().roles.find(Term::member(own));
            let groups =
                groups.filter(|group| group.members.iter().any(|it| it.role == own && count(it)));
            let owns = self.database_owner() == own && count(&Member::new(own, BOOTSTRAP));
            for group in groups.map(|group| group.oid).chain(owns.then_some(DATABASE_OWNER)) {
                if !found.contains(&group) {
                    found.push(group);
                }
            }
        }
        found
    }

    /// Whether a role may become another one by SET ROLE, or give it an object.
    pub fn may_become(&self, member: Oid, role: Oid) -> bool {
        self.is_superuser(member)
            || self.reachable_roles(member, |member| !member.no_set).contains(&role)
    }

    /// Who owns the database.
    pub fn database_owner(&self) -> Oid {
        self.owner(self.own_database())
    }

    /// Whether a role is in another one, directly or not.
    pub fn is_member_of(&self, member: Oid, role: Oid) -> bool {
        member == role
            || self.is_superuser(member)
            || self.memberships(member, false).contains(&role)
    }

    /// Whether a role may say who is in another one.
    pub fn is_admin_of(&self, member: Oid, role: Oid) -> bool {
        if self.is_superuser(member) {
            return true;
        }
        let of = self.memberships(member, false);
        self.role(role).is_some_and(|role| {
            role.members.iter().any(|member| member.admin && of.contains(&member.role))
        })
    }

    /// What was said of an object's owner and privileges, if anything.
    pub fn privileges(&self, object: Oid) -> Option<&Arc<ObjectPrivileges>> {
        self.contents().privileges.get(&object)
    }

    /// All that was said.
    pub fn all_privileges(&self) -> impl Iterator<Item = &Arc<ObjectPrivileges>> {
        self.contents().privileges.values()
    }

    /// Who owns an object.
    pub fn owner(&self, object: Oid) -> Oid {
        if let Some(database) = self.database(object) {
            return self.role_named(&database.owner).map_or(BOOTSTRAP, |role| role.oid);
        }
        match self.privileges(object) {
            Some(privileges) => privileges.owner,
            None if self.is_first_schema(object) => DATABASE_OWNER,
            None => BOOTSTRAP,
        }
    }

    /// Whether it is the schema that a database begins with.
    fn is_first_schema(&self, object: Oid) -> bool {
        let is_of_copy = |schema: &Arc<crate::objects::Schema>| {
            schema.name == "public" && schema.database != crate::objects::databases::POSTGRES
        };
        object == PUBLIC_SCHEMA || self.schema(object).is_some_and(is_of_copy)
    }

    /// An object's access list as the catalog shows it; `None` while nothing was said.
    pub fn said_acl(&self, object: Oid) -> Option<Acl> {
        match self.privileges(object) {
            Some(privileges) => privileges.acl.clone(),
            None if self.is_first_schema(object) => Some(of_public_schema()),
            None => None,
        }
    }

    /// An object's access list.
    pub fn acl(&self, class: ObjectClass, object: Oid) -> Acl {
        self.said_acl(object).unwrap_or_else(|| class.default_acl(self.owner(object)))
    }

    /// Settings that sessions begin with.
    pub fn login_settings(&self) -> impl Iterator<Item = &Arc<LoginSettings>> {
        self.contents().login_settings.values()
    }

    /// Those of a role in a database; 0 for any.
    pub fn login_settings_of(&self, database: Oid, role: Oid) -> Option<&Arc<LoginSettings>> {
        self.contents().login_settings.get(&settings_key(database, role))
    }

    /// What ALTER DEFAULT PRIVILEGES has said.
    pub fn default_privileges(&self) -> impl Iterator<Item = &Arc<DefaultPrivileges>> {
        self.contents().default_privileges.values()
    }

    /// The access list that a new object of a role starts with, as its privileges store it.
    pub fn acl_of_new(&self, class: ObjectClass, owner: Oid, schema: Oid) -> Option<Acl> {
        let said = |schema| {
            self.default_privileges()
                .find(|said| (said.role, said.schema, said.class) == (owner, schema, class))
        };
        let (everywhere, here) = (said(Oid(0)), said(schema).filter(|_| schema != Oid(0)));
        if everywhere.is_none() && here.is_none() {
            return None;
        }
        let born = class.default_acl(owner);
        let mut acl = everywhere.map_or_else(|| born.clone(), |said| said.acl.clone());
        for item in here.iter().flat_map(|said| &said.acl.0) {
            // In a schema only more can be given.
            acl = acl.granted(*item, owner, self).unwrap_or(acl);
        }
        let acl = acl.sorted();
        // One that gives nothing at all is none.
        (acl != born.sorted() && !acl.0.is_empty()).then_some(acl)
    }
}

fn of_public_schema() -> Acl {
    let item = |grantee, privileges| AclItem {
        grantee,
        grantor: DATABASE_OWNER,
        privileges,
        grantable: Privileges::NONE,
    };
    Acl(vec![
        item(DATABASE_OWNER, Privileges::USAGE.and(Privileges::CREATE)),
        item(crate::objects::privileges::PUBLIC, Privileges::USAGE),
    ])
}

impl Members for CatalogState {
    fn has_privileges_of(&self, member: Oid, role: Oid) -> bool {
        member == role
            || self.is_superuser(member)
            || self.memberships(member, true).contains(&role)
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Timestamp;

    use super::*;
    use crate::state::changes::Change;

    fn role(oid: u32, inherit: bool, members: &[u32]) -> Change {
        let members = members.iter().map(|member| Member::new(Oid(*member), BOOTSTRAP)).collect();
        let attributes = Attributes { inherit, ..Attributes::PLAIN };
        let role = Role {
            oid: Oid(oid),
            name: format!("r{oid}"),
            attributes,
            connection_limit: -1,
            password: None,
            valid_until: None,
            members,
        };
        RoleChange::Put(role).into()
    }

    #[test]
    fn privileges_pass_through_roles_that_inherit() {
        let changes = [role(1, true, &[2]), role(2, false, &[3]), role(3, true, &[])];
        let state = CatalogState::new().apply(&changes, Timestamp::MIN).unwrap();
        assert!(state.is_member_of(Oid(3), Oid(1)));
        assert!(
            state.has_privileges_of(Oid(3), Oid(2)) && !state.has_privileges_of(Oid(3), Oid(1))
        );
        let state = state.apply(&[RoleChange::Drop(Oid(2)).into()], Timestamp::MIN).unwrap();
        assert!(!state.is_member_of(Oid(3), Oid(1)));
    }

    #[test]
    fn privileges_are_dropped_with_their_object() {
        let schema = crate::objects::Schema {
            oid: Oid(16_400),
            name: "s".to_owned(),
            owner: None,
            database: crate::objects::databases::POSTGRES,
        };
        let privileges = ObjectPrivileges::of_owner(schema.oid, BOOTSTRAP);
        let state = CatalogState::new()
            .apply(
                &[Change::CreateSchema(schema), RoleChange::PutPrivileges(privileges).into()],
                Timestamp::MIN,
            )
            .unwrap();
        assert!(state.privileges(Oid(16_400)).is_some());
        let state = state.apply(&[Change::DropSchema(Oid(16_400))], Timestamp::MIN).unwrap();
        assert!(state.privileges(Oid(16_400)).is_none());
    }
}
