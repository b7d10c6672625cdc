//! `partita.postgres_version`, and the settings that follow from it.

use common::error::Report;
use common::version::PostgresVersion;

use super::Settings;
use super::registry::Definition;
use super::values::invalid;

pub(super) const SETTING: &str = "partita.postgres_version";

/// The settings that PostgreSQL 18 does not have.
const REMOVED: [&str; 2] = ["lc_collate", "lc_ctype"];

pub(super) fn parse(value: &str) -> Result<PostgresVersion, Report> {
    PostgresVersion::named(value)
        .ok_or_else(|| invalid(SETTING, value).with_hint("Available values: 15, 18."))
}

impl Settings {
    /// The release of PostgreSQL that the session sees.
    pub fn version(&self) -> PostgresVersion {
        self.version
    }

    /// Chooses it, at login.
    pub fn set_version(&mut self, version: PostgresVersion) {
        self.version = version;
        self.set_fixed(SETTING, version.major().to_owned());
        self.set_fixed("server_version", version.server_version().to_owned());
        self.set_fixed("server_version_num", version.number().to_string());
        self.refresh_binding_key();
    }

    /// Whether that release has a setting.
    pub(super) fn has(&self, setting: &Definition) -> bool {
        self.version == PostgresVersion::V15 || !REMOVED.contains(&setting.name)
    }
}
