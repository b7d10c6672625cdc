//! The session's settings (PostgreSQL's GUCs): their names, defaults, checks and what they mean to
//! the rest.
//!
//! A setting is a row of [`registry`]. Those with a meaning here are parsed when they are set, so
//! that a wrong value fails with PostgreSQL's words at SET; those without one are kept and shown,
//! because drivers set them. A setting that concerns integrity or access has its effect, or refuses
//! the values that would need one.

pub mod auto_explain;
pub mod cluster;
mod derived;
pub mod login;
pub mod planning;
mod registry;
pub mod scope;
mod values;
mod version;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catalog::objects::ClusterSettings;
use catalog::objects::roles::FIRST_USER_OID;
use catalog::objects::triggers::Trigger;
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;
use common::user_types::UserTypes;
use common::version::PostgresVersion;
use functions::routines::Routines;

use compiler::accesses::Accesses;

use batch::freshness::IndexFreshness;
use functions::context::{SearchSettings, SessionSettings};
use types::format_settings::FormatSettings;
use types::text::encodings::Charset;

use self::auto_explain::AutoExplain;
pub use self::derived::split_identifiers;
use self::planning::Planning;
use self::registry::{Definition, Kind, REGISTRY, definition};
pub use self::values::parse_bool;
use self::values::{check, fixed, general, without_unit};
use crate::isolation::Modes;
use crate::session_roles::{Identity, SessionRoles};

/// A longer value of a built-in setting needs room for what is derived from it, such as the names
/// of a list: so much for each of its bytes.
const LONG_VALUE_BYTES: usize = 1 << 10;
const DERIVED_BYTES: usize = 128;

/// A session's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Shared, since each statement that reads the session has a copy.
    values: Arc<BTreeMap<String, String>>,
    /// What RESET goes back to: the client's startup parameters.
    defaults: Arc<BTreeMap<String, String>>,
    format: FormatSettings,
    freshness: FreshnessSetting,
    read_staleness: Option<Duration>,
    log_min_duration: Option<Duration>,
    auto_explain: AutoExplain,
    planning: Planning,
    /// Only in a copy that is made to be shown.
    cluster: Option<ClusterSettings>,
    search_path: Arc<[String]>,
    timeouts: Timeouts,
    default_modes: Modes,
    binding_key: Arc<str>,
    roles: SessionRoles,
    row_security: bool,
    null_equals: bool,
    search: SearchSettings,
    is_replica: bool,
    replaces_rows: bool,
    runs_as_owner: bool,
    is_sampled: bool,
    restricts_views: bool,
    exits_on_error: bool,
    client_encoding: Charset,
    keepalive: Keepalive,
    database: Arc<str>,
    revision: Revision,
    version: PostgresVersion,
}

/// Identifies a state of the settings: equal revisions have equal values, also across copies and
/// rollbacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision(u64);

impl Revision {
    fn next() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// `tcp_keepalives_*` and `tcp_user_timeout`; `None` means the operating system's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keepalive {
    pub idle: Option<Duration>,
    pub interval: Option<Duration>,
    pub count: Option<u32>,
    pub user_timeout: Option<Duration>,
}

/// The settings that bound waits; `None` means without a bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeouts {
    pub lock: Option<Duration>,
    /// How long a wait for a lock lasts before a deadlock is looked for; `None`: as long as by
    /// default.
    pub deadlock: Option<Duration>,
    pub statement: Option<Duration>,
    pub transaction: Option<Duration>,
    pub idle: Option<Duration>,
    pub idle_in_transaction: Option<Duration>,
}

impl Timeouts {
    /// The bound that a setting sets.
    fn named(&mut self, setting: &str) -> Option<&mut Option<Duration>> {
        Some(match setting {
            "deadlock_timeout" => &mut self.deadlock,
            "lock_timeout" => &mut self.lock,
            "statement_timeout" => &mut self.statement,
            "transaction_timeout" => &mut self.transaction,
            "idle_session_timeout" => &mut self.idle,
            "idle_in_transaction_session_timeout" => &mut self.idle_in_transaction,
            _ => return None,
        })
    }
}

/// `partita.index_freshness` as it was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreshnessSetting {
    Strong,
    Session,
    Within(Duration),
    Any,
}

/// A setting and what it may be.
#[derive(Clone, Debug)]
pub struct DescribedSetting {
    pub name: &'static str,
    pub value: String,
    /// What RESET goes back to.
    pub reset: String,
    pub default: String,
    /// What a number counts; nothing for most.
    pub unit: &'static str,
    pub category: &'static str,
    pub description: &'static str,
    /// pg_settings.vartype.
    pub kind: &'static str,
    /// The lowest and the highest value of a number.
    pub bounds: Option<(String, String)>,
    /// The values of an enum.
    pub words: Option<&'static [&'static str]>,
    /// Who may change it, and when: pg_settings.context.
    pub context: &'static str,
}

impl Settings {
    /// A new session's settings.
    pub fn new(user: &str, database: &str) -> Self {
        let mut settings = Self {
            values: Arc::default(),
            defaults: Arc::default(),
            format: FormatSettings::default(),
            freshness: FreshnessSetting::Strong,
            read_staleness: None,
            log_min_duration: None,
            auto_explain: AutoExplain::DEFAULT,
            planning: Planning::DEFAULT,
            cluster: None,
            search_path: Arc::from([]),
            timeouts: Timeouts::default(),
            default_modes: Modes::default(),
            binding_key: "".into(),
            roles: SessionRoles::of_login(Identity::bootstrap(user)),
            row_security: true,
            null_equals: false,
            search: SearchSettings::default(),
            is_replica: false,
            replaces_rows: false,
            runs_as_owner: false,
            is_sampled: true,
            restricts_views: false,
            exits_on_error: false,
            client_encoding: Charset::UTF8,
            keepalive: Keepalive::default(),
            database: database.into(),
            revision: Revision::next(),
            version: PostgresVersion::default(),
        };
        settings
            .refresh("search_path", "\"$user\", public")
            .expect("the default search path is valid");
        settings
    }

    /// The settings that expressions read.
    pub fn for_expressions(
        &self,
        backend_pid: i32,
        transaction_micros: i64,
        statement_micros: i64,
        (types, routines): (&Arc<UserTypes>, &Arc<Routines>),
    ) -> SessionSettings {
        SessionSettings {
            stamp: None,
            format: FormatSettings { transaction_micros, ..self.format },
            user: Arc::clone(&self.roles.current().name),
            role: self.roles.current().oid,
            session_user: Arc::clone(&self.roles.session().name),
            database: Arc::clone(&self.database),
            search_path: Arc::clone(&self.search_path),
            barred_schemas: Arc::default(),
            row_security: self.row_security,
            temporary_schema: None,
            transaction_micros,
            statement_micros,
            backend_pid,
            trigger_depth: 0,
            null_equals: self.null_equals,
            is_replica: self.is_replica,
            replaces_rows: self.replaces_rows,
            runs_as_owner: self.runs_as_owner(),
            version: self.version,
            search: self.search.clone(),
            types: Arc::clone(types),
            routines: Arc::clone(routines),
            new_labels: Arc::default(),
            around: None,
        }
    }

    /// How values are printed.
    pub fn format(&self) -> &FormatSettings {
        &self.format
    }

    /// The schemas that unqualified names are looked up in, in order.
    pub fn search_path(&self) -> &Arc<[String]> {
        &self.search_path
    }

    /// Which plans are logged.
    pub fn auto_explain(&self) -> &AutoExplain {
        &self.auto_explain
    }

    /// How plans are chosen.
    pub fn planning(&self) -> Planning {
        self.planning
    }

    /// What an asynchronous index must have seen; `last_commit` is the session's newest commit.
    pub fn index_freshness(&self, last_commit: common::ids::Timestamp) -> IndexFreshness {
        match self.freshness {
            FreshnessSetting::Strong => IndexFreshness::Strong,
            FreshnessSetting::Session => IndexFreshness::Session(last_commit),
            FreshnessSetting::Within(duration) => {
                IndexFreshness::Within(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
            }
            FreshnessSetting::Any => IndexFreshness::Any,
        }
    }

    /// How old the snapshot of a read-only statement may be; `None` if it must be fresh.
    pub fn read_staleness(&self) -> Option<Duration> {
        self.read_staleness
    }

    /// The same, showing these values for the settings of the cluster.
    #[must_use]
    pub fn with_cluster(self, cluster: ClusterSettings) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// A statement's text as the standard writes strings: without escapes, unless
    /// `standard_conforming_strings` is off.
    pub fn statement_text<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match self.values.get("standard_conforming_strings").map(String::as_str) {
            Some("off") => syntax::lexer::escape_strings::conforming(text),
            _ => Cow::Borrowed(text),
        }
    }

    /// The settings that bound waits.
    pub fn timeouts(&self) -> &Timeouts {
        &self.timeouts
    }

    /// How long a consumer of a replication slot may be silent.
    pub fn wal_sender_timeout(&self) -> Option<Duration> {
        let millis = values::parse_duration(&self.show("wal_sender_timeout").ok()?)?;
        (millis > 0).then(|| Duration::from_millis(millis))
    }

    /// The modes that a new transaction has.
    pub fn default_modes(&self) -> Modes {
        self.default_modes
    }

    /// A text that is the same for two sessions that bind every statement alike.
    pub fn binding_key(&self) -> &Arc<str> {
        &self.binding_key
    }

    /// The roles that determine the session's privileges.
    pub fn roles(&self) -> &SessionRoles {
        &self.roles
    }

    /// Changes the session's roles, and with them the schema that `$user` names.
    pub fn set_roles(&mut self, roles: SessionRoles) {
        let before = std::mem::replace(&mut self.roles, roles);
        if before.session() != self.roles.session() {
            self.revision = Revision::next();
        }
        if before.current() == self.roles.current() {
            return;
        }
        let path = self.show("search_path").unwrap_or_default();
        // It was valid when it was set.
        let _ = self.refresh("search_path", &path);
    }

    /// Whether policies leave out rows; otherwise they are an error.
    pub fn has_row_security(&self) -> bool {
        self.row_security
    }

    /// Whether `session_replication_role` is `replica`.
    pub fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// `partita.replace_rows`.
    pub fn replaces_rows(&self) -> bool {
        self.replaces_rows
    }

    /// `partita.run_as_owner`, which `partita.replace_rows` implies.
    pub fn runs_as_owner(&self) -> bool {
        self.runs_as_owner || self.replaces_rows
    }

    /// Lets triggers, rules and foreign keys act again, whoever the current role is.
    pub fn stop_replacing_rows(&mut self) {
        (self.runs_as_owner, self.replaces_rows) = (self.runs_as_owner(), false);
        Arc::make_mut(&mut self.values).insert("partita.replace_rows".into(), "off".into());
        self.revision = Revision::next();
        self.refresh_binding_key();
    }

    /// Whether a trigger fires in this session.
    pub fn activates(&self, trigger: &Trigger) -> bool {
        trigger.is_active(self.is_replica) && (!self.replaces_rows || trigger.is_of_key())
    }

    /// `partita.sample_transactions`.
    pub fn is_sampled(&self) -> bool {
        self.is_sampled
    }

    /// 55000 for a statement that uses a user-defined view although
    /// `restrict_nonsystem_relation_kind` forbids that.
    pub fn restricted_view(&self, state: &CatalogState, accesses: &Accesses) -> Option<Report> {
        let mut used = accesses
            .relations
            .iter()
            .filter(|access| self.restricts_views && access.relation >= FIRST_USER_OID);
        let view = used.find_map(|access| state.view(access.relation))?;
        Some(Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("access to non-system view \"{}\" is restricted", view.name),
        ))
    }

    /// Whether a function's SET clause has switched `transaction_read_only` on. SET and
    /// `set_config` change the transaction's modes instead.
    pub fn is_read_only_by_function(&self) -> bool {
        self.values.get("transaction_read_only").is_some_and(|value| value == "on")
    }

    /// Whether every error ends the session.
    pub fn exits_on_error(&self) -> bool {
        self.exits_on_error
    }

    /// The encoding of the texts that the client sends and receives.
    pub fn client_encoding(&self) -> Charset {
        self.client_encoding
    }

    /// How a client that has vanished is detected.
    pub fn keepalive(&self) -> Keepalive {
        self.keepalive
    }

    /// Changes whenever a built-in setting does.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Whether the current role and all that has been set are the same, custom settings too.
    pub fn is_like(&self, other: &Self) -> bool {
        self.roles.current() == other.roles.current() && self.values == other.values
    }

    /// Whether the current role and the custom settings are the same.
    pub fn has_identity_of(&self, other: &Self) -> bool {
        self.roles.current() == other.roles.current() && self.has_custom_settings_of(other)
    }

    /// Whether the custom settings are the same.
    pub fn has_custom_settings_of(&self, other: &Self) -> bool {
        let is_custom = |(name, _): &(&String, &String)| definition(name).is_none();
        self.values.iter().filter(is_custom).eq(other.values.iter().filter(is_custom))
    }

    /// Records the value of a setting that the server's configuration decides.
    pub fn set_fixed(&mut self, name: &'static str, value: String) {
        Arc::make_mut(&mut self.defaults).insert(name.to_owned(), value);
    }

    /// The database that the client asked for.
    pub fn database(&self) -> &str {
        &self.database
    }

    /// A setting's name as it is listed.
    pub fn canonical_name(name: &str) -> String {
        definition(name).map_or_else(|| name.to_ascii_lowercase(), |known| known.name.to_owned())
    }

    /// Who the session is, as SHOW prints it; `None` for other settings.
    fn shown_roles(&self, name: &str) -> Option<String> {
        Some(match name.to_ascii_lowercase().as_str() {
            "role" => self.roles.shown_role().to_owned(),
            "session_authorization" => self.roles.session().name.to_string(),
            "is_superuser" => {
                if self.roles.current().is_superuser { "on" } else { "off" }.to_owned()
            }
            _ => return None,
        })
    }

    /// The session's own `log_min_duration_statement`, if it has one.
    pub fn log_min_duration(&self) -> Option<Duration> {
        self.log_min_duration
    }

    /// The value that SHOW prints; 42704 for an unknown name.
    pub fn show(&self, name: &str) -> Result<String, Report> {
        if let Some(shown) = self.shown_roles(name) {
            return Ok(shown);
        }
        let known = definition(name).filter(|known| self.has(known));
        let key = known.map_or_else(|| name.to_ascii_lowercase(), |d| d.name.to_owned());
        if known.is_none() && !key.contains('.') {
            return Err(unknown(name));
        }
        let own = self.values.get(&key).or_else(|| self.defaults.get(&key)).cloned();
        if let Some(shown) = own.or_else(|| cluster::shown(self.cluster.as_ref()?, &key)) {
            return Ok(shown);
        }
        known.map(|d| d.default.clone()).ok_or_else(|| unknown(name))
    }

    /// (name, value, description) of all settings, in order.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, String, &'static str)> + '_ {
        REGISTRY
            .iter()
            .filter(|d| self.has(d))
            .map(|d| (d.name, self.show(d.name).unwrap_or_default(), d.description))
    }

    /// All settings as pg_settings lists them.
    pub fn described(&self) -> impl Iterator<Item = DescribedSetting> + '_ {
        REGISTRY.iter().filter(|d| self.has(d)).map(|d| {
            let plain = |shown: &str| without_unit(d, shown);
            let value = self.show(d.name).unwrap_or_default();
            DescribedSetting {
                name: d.name,
                value: plain(&value),
                reset: plain(if cluster::has(d.name) {
                    &value
                } else {
                    self.defaults.get(d.name).unwrap_or(&d.default)
                }),
                default: plain(&d.default),
                unit: d.unit,
                category: d.category,
                description: d.description,
                kind: d.type_name(),
                bounds: match d.kind {
                    Kind::Integer(low, high) => Some((low.to_string(), high.to_string())),
                    Kind::Real(low, high) => Some((general(low), general(high))),
                    _ => None,
                },
                words: if let Kind::Word(words) = &d.kind { Some(words) } else { None },
                context: d.context,
            }
        })
    }

    /// Name and value of everything that ParameterStatus reports at the start.
    pub fn reported(&self) -> impl Iterator<Item = (&'static str, String)> + '_ {
        let own = ["is_superuser", "session_authorization"].into_iter();
        own.chain(REGISTRY.iter().filter(|d| d.is_reported()).map(|d| d.name))
            .map(|name| (name, self.show(name).unwrap_or_default()))
    }

    /// The name to report, if a change of this setting is reported to the client.
    pub fn reported_name(name: &str) -> Option<&'static str> {
        definition(name).filter(|d| d.is_reported()).map(|d| d.name)
    }

    /// Sets a setting. Custom names (`a.b`) are kept as they are.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Report> {
        let Some(known) = definition(name) else {
            if name.contains('.') {
                Arc::make_mut(&mut self.values).insert(name.to_ascii_lowercase(), value.to_owned());
                return Ok(());
            }
            return Err(unknown(name));
        };
        self.check_privilege(known)?;
        if cluster::has(known.name) {
            return Err(
                fixed(known).with_hint("Use ALTER SYSTEM to change it for the whole cluster.")
            );
        }
        if known.is_fixed() {
            // Setting it to what it is does no harm, and drivers do.
            return if value.eq_ignore_ascii_case(&self.show(known.name)?) {
                Ok(())
            } else {
                Err(fixed(known))
            };
        }
        let _reserved = (value.len() > LONG_VALUE_BYTES)
            .then(|| types::size::reserve_memory(value.len().saturating_mul(DERIVED_BYTES)))
            .transpose()?;
        let value = check(known, &name.to_ascii_lowercase(), value, &self.format)?;
        self.refresh(known.name, &value)?;
        Arc::make_mut(&mut self.values).insert(known.name.to_owned(), value);
        Ok(())
    }

    /// Whether the current role has the privilege to change a setting.
    pub fn may_set(&self, name: &str) -> bool {
        definition(name).is_none_or(|known| self.check_privilege(known).is_ok())
    }

    fn check_privilege(&self, known: &Definition) -> Result<(), Report> {
        if known.context != "superuser" || self.roles.current().is_superuser {
            return Ok(());
        }
        Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set parameter \"{}\"", known.name),
        ))
    }

    /// Sets what RESET goes back to: the client's startup parameters.
    pub fn set_default(&mut self, name: &str, value: &str) -> Result<(), Report> {
        if name.eq_ignore_ascii_case(version::SETTING) {
            return version::parse(value).map(|version| self.set_version(version));
        }
        self.set(name, value)?;
        let key = definition(name).map_or_else(|| name.to_ascii_lowercase(), |d| d.name.to_owned());
        if let Some(value) = Arc::make_mut(&mut self.values).remove(&key) {
            Arc::make_mut(&mut self.defaults).insert(key, value);
        }
        Ok(())
    }

    /// Checks what ALTER ROLE or ALTER DATABASE is to store; `None` is RESET.
    pub fn check_stored(&self, name: &str, value: Option<&str>) -> Result<(), Report> {
        match value {
            Some(value) => self.clone().set_default(name, value),
            None if name.eq_ignore_ascii_case(version::SETTING) => Ok(()),
            None => self.clone().reset(name),
        }
    }

    /// Back to the default.
    pub fn reset(&mut self, name: &str) -> Result<(), Report> {
        definition(name).map_or(Ok(()), |known| self.check_privilege(known))?;
        self.restore_default(name)
    }

    fn restore_default(&mut self, name: &str) -> Result<(), Report> {
        let Some(known) = definition(name) else {
            let key = name.to_ascii_lowercase();
            if !name.contains('.') {
                return Err(unknown(name));
            }
            // The name stays known.
            Arc::make_mut(&mut self.values).remove(&key);
            self.know(&key);
            return Ok(());
        };
        if known.is_fixed() {
            return Err(fixed(known));
        }
        Arc::make_mut(&mut self.values).remove(known.name);
        let value = self.show(known.name)?;
        self.refresh(known.name, &value)?;
        if known.name == cluster::LOG_MIN_DURATION && !self.defaults.contains_key(known.name) {
            self.log_min_duration = None;
        }
        Ok(())
    }

    /// Back to what the settings were. Custom names that have come since stay known, and are empty.
    pub(crate) fn go_back(&mut self, before: Self) {
        let later = std::mem::replace(self, before);
        later.values.keys().for_each(|name| self.know(name));
    }

    /// A custom name is known from the first time on that it is set, for however long.
    pub fn know(&mut self, name: &str) {
        let name = name.to_ascii_lowercase();
        if name.contains('.') && definition(&name).is_none() && !self.defaults.contains_key(&name) {
            Arc::make_mut(&mut self.values).entry(name).or_default();
        }
    }

    /// Back to the defaults, all of them.
    pub fn reset_all(&mut self) {
        let names: Vec<String> = self.values.keys().cloned().collect();
        for name in names {
            // A default was valid when it became one.
            let _ = self.restore_default(&name);
        }
    }
}

fn unknown(name: &str) -> Report {
    Report::new(
        SqlState::UNDEFINED_OBJECT,
        format!("unrecognized configuration parameter \"{name}\""),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_sorted_and_its_defaults_are_valid() {
        assert!(
            REGISTRY
                .windows(2)
                .all(|w| w[0].name.to_ascii_lowercase() < w[1].name.to_ascii_lowercase())
        );
        let mut settings = Settings::new("u", "d");
        for d in REGISTRY.iter().filter(|d| !cluster::has(d.name)) {
            settings.set(d.name, &d.default).unwrap();
            assert_eq!(settings.show(d.name).unwrap(), d.default, "{}", d.name);
        }
    }

    #[test]
    fn reset_goes_back_to_the_startup_value() {
        let mut settings = Settings::new("u", "d");
        settings.set_default("TimeZone", "Europe/Berlin").unwrap();
        settings.set("timezone", "UTC").unwrap();
        settings.reset("timezone").unwrap();
        assert_eq!(settings.show("TIMEZONE").unwrap(), "Europe/Berlin");
        assert!(settings.set("nosuch", "1").is_err() && settings.set("a.b", "1").is_ok());
    }
}
