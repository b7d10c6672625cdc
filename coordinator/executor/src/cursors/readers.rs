//! Who has computed a cursor's rows, and who may go on with them unchecked.
//!
//! A session can take back any role or setting that it has chosen itself, so such a change gives
//! no reason for a check. The owner of a SECURITY DEFINER function, and the custom settings of a
//! function's SET clause, are not the caller's own.

use std::sync::Weak;

use common::ids::Oid;
use schema::settings::Settings;

use crate::session::SessionState;
use crate::session::definer::custom_clause;

/// See the module.
pub(super) struct Readers {
    /// The roles that are known to have the cursor's rows.
    roles: Vec<Oid>,
    /// Whether some rows were computed with the privileges of a function's owner.
    has_definer: bool,
    /// The call under whose SET clause the rows are known to be right, and the settings there.
    clause: Option<(Weak<()>, Settings)>,
}

impl Readers {
    /// The session as it is at the first FETCH.
    pub(super) fn first(session: &SessionState) -> Self {
        let roles = session.settings.roles();
        Self {
            roles: vec![roles.current().oid],
            has_definer: roles.has_definer(),
            clause: clause_of(session),
        }
    }

    /// Whether [`Self::admit`] holds for every later reader, as long as no rows are added.
    pub(super) fn admit_all(&self) -> bool {
        !self.has_definer && self.clause.is_none()
    }

    /// Whether the session may have the rows without a comparison.
    pub(super) fn admit(&self, session: &SessionState) -> bool {
        let role = session.settings.roles().current().oid;
        (!self.has_definer || self.roles.contains(&role))
            && self.clause.as_ref().is_none_or(|(call, settings)| {
                call.strong_count() > 0 || session.settings.has_custom_settings_of(settings)
            })
    }

    /// Notes that a comparison has found the session's rows to be the same.
    pub(super) fn add(&mut self, session: &SessionState) {
        let role = session.settings.roles().current().oid;
        if !self.roles.contains(&role) {
            self.roles.push(role);
        }
        self.clause = clause_of(session);
    }

    /// Notes that the session computes further rows, which no other role is known to have.
    pub(super) fn extend(&mut self, session: &SessionState) {
        let roles = session.settings.roles();
        let has_earlier_rows = !self.has_definer || self.roles.contains(&roles.current().oid);
        self.roles.clear();
        self.roles.extend(has_earlier_rows.then_some(roles.current().oid));
        self.has_definer |= roles.has_definer();
    }
}

fn clause_of(session: &SessionState) -> Option<(Weak<()>, Settings)> {
    custom_clause(session).map(|call| (call, session.settings.clone()))
}
