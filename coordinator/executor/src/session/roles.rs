//! SET ROLE and SET SESSION AUTHORIZATION: the role whose privileges a session's statements have.

use catalog::objects::privileges::Members;
use common::error::Report;
use common::ids::Oid;
use schema::session_roles::SessionRoles;

use crate::session::SessionState;

impl SessionState {
    /// The role whose privileges apply.
    pub fn role(&self) -> Oid {
        self.settings.roles().current().oid
    }

    /// Whether no check concerns the session now.
    pub fn is_superuser(&self) -> bool {
        self.state().is_superuser(self.role())
    }

    /// Roles may have got other names and attributes since the last statement.
    pub fn renew_roles(&mut self) {
        if let Some(renewed) = self.settings.roles().renewed(&self.coordinator.cache.peek()) {
            self.settings.set_roles(renewed);
        }
    }

    /// SET ROLE; `None`: NONE.
    pub fn set_role(&mut self, local: bool, name: Option<&str>) -> Result<(), Report> {
        self.set_roles(local, "role", name.or(Some("none")))
    }

    /// SET SESSION AUTHORIZATION; `None`: DEFAULT.
    pub fn set_session_authorization(
        &mut self,
        local: bool,
        name: Option<&str>,
    ) -> Result<(), Report> {
        self.set_roles(local, "session_authorization", name)
    }

    fn set_roles(&mut self, local: bool, name: &str, value: Option<&str>) -> Result<(), Report> {
        let roles = self.settings.roles().with(&self.state(), name, value)?;
        self.change_settings(local, |settings| {
            settings.set_roles(roles.clone());
            Ok(())
        })
    }

    /// Sets `role` or `session_authorization` as settings are; `None` for any other.
    pub fn set_roles_by_name(
        &mut self,
        local: bool,
        name: &str,
        value: Option<&str>,
    ) -> Option<Result<(), Report>> {
        SessionRoles::is_setting(name).then(|| self.set_roles(local, name, value))
    }

    /// Whether the current role has the privileges of another one.
    pub fn has_privileges_of(&self, role: Oid) -> bool {
        self.state().has_privileges_of(self.role(), role)
    }
}
