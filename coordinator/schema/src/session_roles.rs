//! A session's roles, which determine its privileges: the login role, the session user, and the
//! role chosen by SET ROLE.
//!
//! It is a part of the settings, so that it follows the transaction as they do
//! ([`crate::settings::scope`]), and of what statements are bound for: a statement is bound for one
//! role, and what that role may not do is found out then ([`crate::privileges`]).

use std::sync::Arc;

use catalog::objects::roles::{BOOTSTRAP, Role};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;

/// A role, as it was when the session took it on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    pub oid: Oid,
    pub name: Arc<str>,
    pub is_superuser: bool,
}

impl Identity {
    /// That of a role.
    pub fn of(role: &Role) -> Self {
        Self {
            oid: role.oid,
            name: role.name.as_str().into(),
            is_superuser: role.attributes.superuser,
        }
    }

    /// The superuser that is always there, by a name.
    pub fn bootstrap(name: &str) -> Self {
        Self { oid: BOOTSTRAP, name: name.into(), is_superuser: true }
    }
}

/// Who a session is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionRoles {
    /// Who has connected.
    login: Identity,
    /// `session_user`.
    session: Identity,
    /// SET ROLE.
    role: Option<Identity>,
    /// What RESET ROLE goes back to.
    default_role: Option<Identity>,
    /// The owner of the running function, if it runs with its owner's privileges.
    definer: Option<Identity>,
    /// Another role causes that code to run, and must find no trace of it afterwards.
    is_restricted: bool,
    /// The state of the catalog that the roles' names and attributes are of.
    as_of: CatalogVersion,
}

impl SessionRoles {
    /// Of a client that has just connected.
    pub fn of_login(login: Identity) -> Self {
        Self {
            session: login.clone(),
            login,
            role: None,
            default_role: None,
            definer: None,
            is_restricted: false,
            as_of: CatalogVersion(0),
        }
    }

    /// The same for a session that begins with the setting `role`.
    pub fn with_default_role(&self, state: &CatalogState, name: &str) -> Result<Self, Report> {
        let roles = self.with(state, "role", Some(name))?;
        Ok(Self { default_role: roles.role.clone(), ..roles })
    }

    /// The same with the roles as the catalog has them now; `None` while it is what it was. Whether
    /// the client is a superuser was decided when it came.
    pub fn renewed(&self, state: &CatalogState) -> Option<Self> {
        if self.as_of == state.version() {
            return None;
        }
        let now = |identity: &Identity| {
            state.role(identity.oid).map_or_else(|| identity.clone(), |role| Identity::of(role))
        };
        Some(Self {
            login: Identity { is_superuser: self.login.is_superuser, ..now(&self.login) },
            session: now(&self.session),
            role: self.role.as_ref().map(now),
            default_role: self.default_role.as_ref().map(now),
            definer: self.definer.as_ref().map(now),
            is_restricted: self.is_restricted,
            as_of: state.version(),
        })
    }

    /// Whether a setting determines the session's identity.
    pub fn is_setting(name: &str) -> bool {
        matches!(name, "role" | "session_authorization")
    }

    /// `session_user`.
    pub fn session(&self) -> &Identity {
        &self.session
    }

    /// `current_user`: the role whose privileges apply.
    pub fn current(&self) -> &Identity {
        self.definer.as_ref().or(self.role.as_ref()).unwrap_or(&self.session)
    }

    /// What SHOW role prints.
    pub fn shown_role(&self) -> &str {
        self.role.as_ref().map_or("none", |role| &role.name)
    }

    /// Whether the current role is the owner of a running function.
    pub fn has_definer(&self) -> bool {
        self.definer.is_some()
    }

    /// The same with the privileges of a function's owner.
    #[must_use]
    pub fn with_definer(&self, definer: Identity) -> Self {
        Self { definer: Some(definer), ..self.clone() }
    }

    /// The same with that owner as the session user too, as if it had logged in.
    #[must_use]
    pub fn with_user(&self, owner: Identity) -> Self {
        Self { session: owner.clone(), role: None, ..self.with_definer(owner) }
    }

    /// The same for code that may leave nothing behind.
    #[must_use]
    pub fn restricted(self) -> Self {
        Self { is_restricted: true, ..self }
    }

    /// 42501 for something that would outlast code whose execution another role causes.
    pub fn refuse_restricted(&self, what: &str) -> Result<(), Report> {
        if !self.is_restricted {
            return Ok(());
        }
        Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("cannot {what} within security-restricted operation"),
        ))
    }

    /// The session's roles after one of the identity settings ([`Self::is_setting`]) is set; `None`
    /// is the default.
    pub fn with(
        &self,
        state: &CatalogState,
        name: &str,
        value: Option<&str>,
    ) -> Result<Self, Report> {
        self.refuse_in_definer(name)?;
        let denied = |what: &str, role: &str| {
            Err(Report::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to set {what} \"{role}\""),
            ))
        };
        let named = |name: &str| {
            let missing = || {
                Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("role \"{name}\" does not exist"),
                )
            };
            state.role_named(name).map(|role| Identity::of(role)).ok_or_else(missing)
        };
        if name == "role" {
            let Some(value) = value else {
                return Ok(Self { role: self.default_role.clone(), ..self.clone() });
            };
            let role = (value != "none").then(|| named(value)).transpose()?;
            return match &role {
                Some(role) if !state.may_become(self.session.oid, role.oid) => {
                    denied("role", &role.name)
                }
                _ => Ok(Self { role, ..self.clone() }),
            };
        }
        let session = value.map_or_else(|| Ok(self.login.clone()), named)?;
        if session.oid != self.login.oid && !self.login.is_superuser {
            return denied("session authorization", &session.name);
        }
        Ok(Self {
            session,
            role: self.default_role.clone().filter(|_| value.is_none()),
            ..self.clone()
        })
    }

    fn refuse_in_definer(&self, setting: &str) -> Result<(), Report> {
        self.refuse_restricted(&format!("set parameter \"{setting}\""))?;
        if self.definer.is_none() {
            return Ok(());
        }
        let message =
            format!("cannot set parameter \"{setting}\" within security-definer function");
        Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }
}
