//! Roles, their members and settings, and the owner and privileges of an object.
//!
//! Owners and access control lists are stored apart from the objects, by oid
//! ([`ObjectPrivileges`]). An object without an entry belongs to [`BOOTSTRAP`] and has the default
//! privileges of its class.

use std::collections::BTreeMap;

use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::objects::policies::RowSecurity;
use crate::objects::privileges::{Acl, ObjectClass};

/// The superuser that is always there.
pub const BOOTSTRAP: Oid = Oid(10);

/// Who owns the database, as a role.
pub const DATABASE_OWNER: Oid = Oid(6171);

/// Its members read everything.
pub const READ_ALL_DATA: Oid = Oid(6181);

/// Its members read files of the server.
pub const READ_SERVER_FILES: Oid = Oid(4569);

/// Its members write files of the server.
pub const WRITE_SERVER_FILES: Oid = Oid(4570);

/// Its members write everything.
pub const WRITE_ALL_DATA: Oid = Oid(6182);

/// `pg_read_all_stats`: its members see what other sessions do.
pub const READ_ALL_STATS: Oid = Oid(3375);

/// `pg_signal_backend`: its members end other sessions.
pub const SIGNAL_BACKEND: Oid = Oid(4200);

/// `pg_checkpoint`
pub const CHECKPOINT: Oid = Oid(4544);
/// `pg_maintain`: its members have the privilege MAINTAIN on all tables.
pub const MAINTAIN: Oid = Oid(6337);

/// The first oid of an object that users made.
pub const FIRST_USER_OID: Oid = Oid(16_384);

/// A role: a user, a group, or both.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Role {
    pub oid: Oid,
    pub name: String,
    pub attributes: Attributes,
    /// Connections at once; -1 for any number.
    pub connection_limit: i32,
    /// A verifier; never the password itself.
    pub password: Option<String>,
    /// Until when the password counts, as a `timestamptz`.
    pub valid_until: Option<i64>,
    /// Who is in it.
    pub members: Vec<Member>,
}

/// What a role may do that no privilege on an object says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Attributes {
    pub superuser: bool,
    /// It has the privileges of the roles that it is in without SET ROLE.
    pub inherit: bool,
    pub create_role: bool,
    pub create_database: bool,
    pub login: bool,
    pub replication: bool,
    pub bypass_row_security: bool,
}

impl Attributes {
    /// Those of a role of which nothing was said.
    pub const PLAIN: Self = Self {
        superuser: false,
        inherit: true,
        create_role: false,
        create_database: false,
        login: false,
        replication: false,
        bypass_row_security: false,
    };
    pub(crate) const ALL: Self = Self {
        superuser: true,
        inherit: true,
        create_role: true,
        create_database: true,
        login: true,
        replication: true,
        bypass_row_security: true,
    };
}

/// A member of a role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub role: Oid,
    pub grantor: Oid,
    /// Whether it may let others in.
    pub admin: bool,
    /// Whether it has the role's privileges without SET ROLE; `None`: as its attribute says.
    #[serde(default)]
    pub inherit: Option<bool>,
    /// It may not become the role by SET ROLE.
    #[serde(default)]
    pub no_set: bool,
}

impl Member {
    /// One without options.
    pub fn new(role: Oid, grantor: Oid) -> Self {
        Self { role, grantor, admin: false, inherit: None, no_set: false }
    }
}

/// Who owns an object, and who else may use it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename = "Rights")]
pub struct ObjectPrivileges {
    pub object: Oid,
    pub owner: Oid,
    /// `None` while nothing was said: what the kind of object is born with.
    pub acl: Option<Acl>,
    /// Of columns of a relation, by attnum.
    pub columns: BTreeMap<i16, Acl>,
    /// Of a table.
    #[serde(default)]
    pub row_security: RowSecurity,
}

impl ObjectPrivileges {
    /// Those of an object of which nothing was said.
    pub fn of_owner(object: Oid, owner: Oid) -> Self {
        Self {
            object,
            owner,
            acl: None,
            columns: BTreeMap::new(),
            row_security: RowSecurity::default(),
        }
    }

    /// Whether a role is named in a list of it.
    pub fn names(&self, role: Oid) -> bool {
        self.acl.iter().chain(self.columns.values()).any(|acl| acl.names(role))
    }
}

/// Settings that sessions begin with.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LoginSettings {
    /// 0 for every database.
    pub database: Oid,
    /// 0 for every role.
    pub role: Oid,
    /// Name and value, in the order in which they were set.
    pub values: Vec<(String, String)>,
}

/// ALTER DEFAULT PRIVILEGES: what objects that a role makes are born with.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DefaultPrivileges {
    pub oid: Oid,
    pub role: Oid,
    /// 0 for every schema.
    pub schema: Oid,
    pub class: ObjectClass,
    pub acl: Acl,
    /// Whose objects it is about.
    #[serde(default)]
    pub database: Oid,
}
