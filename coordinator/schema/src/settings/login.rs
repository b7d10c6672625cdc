//! The settings that a role's sessions in a database begin with.

use std::sync::Arc;

use catalog::state::CatalogState;
use common::ids::Oid;

use super::Settings;
use super::registry::definition;
use crate::session_roles::SessionRoles;

/// The settings that a job does not take from a role or a database: they would stop it, or change
/// what its transactions read and write. The same holds for the timeouts.
const OF_JOB: [&str; 13] = [
    "application_name",
    "client_encoding",
    "default_transaction_deferrable",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "partita.index_freshness",
    "partita.read_staleness",
    "partita.replace_rows",
    "partita.run_as_owner",
    "session_replication_role",
    "transaction_deferrable",
    "transaction_isolation",
    "transaction_read_only",
];

impl Settings {
    /// Takes what the cluster and a database decide for their sessions.
    pub fn enter_database(&mut self, state: &CatalogState, database: Oid) {
        self.set_version(state.cluster_settings().postgres_version);
        if let Some(database) = state.database(database) {
            self.set_fixed("lc_collate", database.collate.clone());
            self.set_fixed("lc_ctype", database.ctype.clone());
        }
    }

    /// Gives a job what a client of a role would begin with, before it runs that role's code. What
    /// the job has set itself stays, except for the search path.
    pub fn begin_as(&mut self, state: &CatalogState, role: Oid, database: Oid) {
        // A default was valid when it became one.
        let _ = self.restore_default("search_path");
        // What is stored for the superuser for whom the job acts does not concern that client.
        for (name, _) in stored_settings(state, self.roles.session().oid, database) {
            let name = Self::canonical_name(&name);
            let is_gone =
                !self.is_of_job(&name) && Arc::make_mut(&mut self.defaults).remove(&name).is_some();
            if is_gone && definition(&name).is_some() {
                let _ = self.restore_default(&name);
            }
        }
        self.enter_database(state, database);
        for (name, value) in stored_settings(state, role, database) {
            let name = Self::canonical_name(&name);
            if !self.is_of_job(&name) {
                // A client also goes on without one that has become invalid, and its login logs it.
                let _ = self.set_default(&name, &value);
            }
        }
    }

    /// Whether a job keeps its value of the setting with this canonical name.
    fn is_of_job(&mut self, name: &str) -> bool {
        OF_JOB.contains(&name)
            || SessionRoles::is_setting(name)
            || self.timeouts.named(name).is_some()
            || self.values.contains_key(name)
    }
}

/// What ALTER ROLE … SET and ALTER DATABASE … SET have stored: for all, for the database, for the
/// role, and for both.
pub fn stored_settings(state: &CatalogState, role: Oid, database: Oid) -> Vec<(String, String)> {
    let of = |database, role| {
        state
            .login_settings_of(database, role)
            .map(|stored| stored.values.clone())
            .unwrap_or_default()
    };
    let of_database =
        state.database(database).map(|database| database.settings.clone()).unwrap_or_default();
    [of(Oid(0), Oid(0)), of_database, of(database, Oid(0)), of(Oid(0), role), of(database, role)]
        .concat()
}
