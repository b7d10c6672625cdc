//! What binding and evaluation know of the session.
//!
//! [`SessionSettings`] travels with every plan: as an extension of DataFusion's `ConfigOptions`
//! (prefix `partita`), and as bytes in a fragment request. A kernel reads it from
//! `ScalarFunctionArgs::config_options` ([`settings_of`]).
//!
//! Functions that read the catalog (`'t'::regclass`, `pg_table_is_visible`) find a
//! [`CatalogLookup`] in the same way ([`CatalogExtension`], prefix `partita_catalog`); only a
//! coordinator has one.

use std::any::Any;
use std::cell::RefCell;
use std::sync::{Arc, LazyLock};

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::msgpack;
use common::types::{Scalar, SqlType};
use common::user_types::UserTypes;
use common::user_types::extensions::{Extension, Extensions};
use common::version::PostgresVersion;
use datafusion::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use serde::{Deserialize, Serialize};
use types::format_settings::{
    ByteaOutput, DateFormat, DateOrder, FormatSettings, IntervalStyle, TimeZone, XmlSettings,
};

use crate::error::FunctionError;
use crate::routines::Routines;
use crate::user_casts::UserCasts;

/// The session's settings that expressions read.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionSettings {
    pub format: FormatSettings,
    /// `current_user`.
    pub user: Arc<str>,
    /// The same by its oid; only a coordinator knows it.
    pub role: Oid,
    pub session_user: Arc<str>,
    pub database: Arc<str>,
    pub search_path: Arc<[String]>,
    /// The schemas that the current user may not look into.
    pub barred_schemas: Arc<[String]>,
    /// Whether policies leave out rows; otherwise they are an error.
    pub row_security: bool,
    /// The schema of the session's temporary objects, once it has one.
    pub temporary_schema: Option<Arc<str>>,
    /// Microseconds since 1970 UTC: now(), and statement_timestamp().
    pub transaction_micros: i64,
    pub statement_micros: i64,
    pub backend_pid: i32,
    /// How many functions of triggers run.
    pub trigger_depth: i32,
    /// `transform_null_equals`: whether `= NULL` means IS NULL.
    pub null_equals: bool,
    /// Whether `session_replication_role` is `replica`; only a coordinator knows it.
    pub is_replica: bool,
    /// `partita.replace_rows`, likewise.
    pub replaces_rows: bool,
    /// `partita.run_as_owner`, likewise: a function may run as another role than its statement.
    pub runs_as_owner: bool,
    /// `partita.postgres_version`, likewise.
    pub version: PostgresVersion,
    /// The `xmin` that the statement [stamps](common::row::stamp) its rows with; only a coordinator
    /// knows it.
    pub stamp: Option<u32>,
    /// What is bound into the calls of text search and of pg_trgm.
    pub search: SearchSettings,
    /// The types that users made; only a coordinator knows them.
    pub types: Arc<UserTypes>,
    /// Their functions, likewise.
    pub routines: Arc<Routines>,
    /// Labels of enums that the open transaction has added: nobody may use them before its end.
    pub new_labels: Arc<[Oid]>,
    /// Those of the session, where these are for reading a definition ([`Self::for_definition`]).
    pub around: Option<Arc<SessionSettings>>,
}

/// See [`SessionSettings::search`].
#[derive(Clone, Debug, PartialEq)]
pub struct SearchSettings {
    /// `default_text_search_config`; `None`: English.
    pub configuration: Option<Arc<str>>,
    /// `pg_trgm.similarity_threshold`, and the same for the similarity of words and their strict
    /// similarity.
    pub thresholds: [f64; 3],
}

impl Default for SearchSettings {
    fn default() -> Self {
        Self { configuration: None, thresholds: [0.3, 0.6, 0.5] }
    }
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self {
            format: FormatSettings::default(),
            user: "postgres".into(),
            role: Oid(10),
            session_user: "postgres".into(),
            database: "postgres".into(),
            search_path: Arc::from(["public".to_owned()]),
            barred_schemas: Arc::default(),
            row_security: true,
            temporary_schema: None,
            transaction_micros: 0,
            statement_micros: 0,
            backend_pid: 0,
            trigger_depth: 0,
            null_equals: false,
            is_replica: false,
            replaces_rows: false,
            runs_as_owner: false,
            version: PostgresVersion::default(),
            stamp: None,
            search: SearchSettings::default(),
            types: Arc::default(),
            routines: Arc::default(),
            new_labels: Arc::default(),
            around: None,
        }
    }
}

/// The settings as they travel: the time zone as text. [`XmlSettings`] other than the default
/// follow as a second value, which nodes before protocol 17 do not read.
#[derive(Serialize, Deserialize)]
struct WireSettings {
    date_format: DateFormat,
    date_order: DateOrder,
    interval_style: IntervalStyle,
    time_zone: String,
    extra_float_digits: i32,
    bytea_output: ByteaOutput,
    array_nulls: bool,
    format_transaction_micros: i64,
    user: String,
    session_user: String,
    database: String,
    search_path: Vec<String>,
    temporary_schema: Option<String>,
    transaction_micros: i64,
    statement_micros: i64,
    backend_pid: i32,
    /// Absent for 15, which is what nodes of protocol 13 can read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<PostgresVersion>,
}

/// The name by which every session knows the schema of its temporary objects.
pub const TEMPORARY_SCHEMA: &str = "pg_temp";

impl SessionSettings {
    /// Returns the schemas that the search path has before `pg_catalog`.
    pub fn before_pg_catalog(&self) -> &[String] {
        let path = &self.search_path;
        &path[..path.iter().position(|schema| schema == "pg_catalog").unwrap_or(0)]
    }

    /// Those for stored definitions, which mean the same in every session: a bare name is a
    /// built-in one, constants have the default formats, and no schema is barred.
    #[must_use]
    pub fn for_definition(&self) -> Self {
        if self.around.is_some() {
            return self.clone();
        }
        let format = FormatSettings {
            transaction_micros: self.format.transaction_micros,
            ..FormatSettings::default()
        };
        let (search_path, barred_schemas) = Default::default();
        Self {
            format,
            search_path,
            barred_schemas,
            around: Some(Arc::new(self.clone())),
            ..self.clone()
        }
    }

    /// What the texts of functions are read with, also of those that a definition calls.
    pub fn of_session(&self) -> &Self {
        self.around.as_deref().unwrap_or(self)
    }

    /// The schemas in which a bare name of a relation is looked up, in order. Temporary objects
    /// come first and `pg_catalog` next, unless the search path names them.
    pub fn relation_schemas(&self) -> impl Iterator<Item = &str> {
        let named = |schema: &str| self.search_path.iter().any(|s| s == schema);
        let temporary = self.temporary_schema.as_deref().filter(|_| !named(TEMPORARY_SCHEMA));
        let system = (!named("pg_catalog")).then_some("pg_catalog");
        temporary
            .into_iter()
            .chain(system)
            .chain(self.search_path.iter().map(|schema| self.schema_meant(schema)))
    }

    /// The schema that a name means: `pg_temp` is the session's own.
    pub fn schema_meant<'a>(&'a self, name: &'a str) -> &'a str {
        self.temporary_schema.as_deref().filter(|_| name == TEMPORARY_SCHEMA).unwrap_or(name)
    }

    /// Whether an extension's objects may be qualified by this schema. In a stored definition any
    /// schema will do, since extensions can move.
    pub fn is_schema_of(&self, schema: &str, extension: Extension) -> bool {
        self.types.schema_of(extension).is_some_and(|own| own == schema || self.around.is_some())
    }

    /// The settings for a fragment request.
    pub fn to_bytes(&self) -> Vec<u8> {
        let format = self.format;
        let wire = WireSettings {
            date_format: format.date_format,
            date_order: format.date_order,
            interval_style: format.interval_style,
            time_zone: match format.time_zone {
                TimeZone::Named(zone) => zone.name().to_owned(),
                TimeZone::Posix(zone) => zone.name().to_owned(),
                TimeZone::Fixed(seconds) => format!("@{seconds}"),
            },
            extra_float_digits: format.extra_float_digits,
            bytea_output: format.bytea_output,
            array_nulls: format.array_nulls,
            format_transaction_micros: format.transaction_micros,
            user: self.user.to_string(),
            session_user: self.session_user.to_string(),
            database: self.database.to_string(),
            search_path: self.search_path.to_vec(),
            temporary_schema: self.temporary_schema.as_deref().map(str::to_owned),
            transaction_micros: self.transaction_micros,
            statement_micros: self.statement_micros,
            backend_pid: self.backend_pid,
            version: Some(self.version).filter(|version| *version != PostgresVersion::V15),
        };
        let mut bytes = rmp_serde::to_vec(&wire).expect("plain data always serialises");
        if format.xml != XmlSettings::default() {
            bytes.extend(rmp_serde::to_vec(&format.xml).expect("plain data always serialises"));
        }
        bytes
    }

    /// Reads what [`Self::to_bytes`] wrote; `None` when it is something else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut reader = msgpack::Reader::new(bytes);
        let wire = WireSettings::deserialize(&mut reader).ok()?;
        let xml = if reader.is_at_end() {
            XmlSettings::default()
        } else {
            XmlSettings::deserialize(&mut reader).ok()?
        };
        let time_zone = match wire.time_zone.strip_prefix('@') {
            Some(seconds) => TimeZone::Fixed(seconds.parse().ok()?),
            None => types::datetime::zone::named(&wire.time_zone)
                .map(TimeZone::Named)
                .or_else(|| types::datetime::zone::posix(&wire.time_zone))?,
        };
        Some(Self {
            format: FormatSettings {
                date_format: wire.date_format,
                date_order: wire.date_order,
                interval_style: wire.interval_style,
                time_zone,
                extra_float_digits: wire.extra_float_digits,
                bytea_output: wire.bytea_output,
                array_nulls: wire.array_nulls,
                xml,
                transaction_micros: wire.format_transaction_micros,
            },
            user: wire.user.into(),
            role: Oid(0),
            session_user: wire.session_user.into(),
            database: wire.database.into(),
            search_path: wire.search_path.into(),
            barred_schemas: Arc::default(),
            row_security: true,
            temporary_schema: wire.temporary_schema.map(Into::into),
            transaction_micros: wire.transaction_micros,
            statement_micros: wire.statement_micros,
            backend_pid: wire.backend_pid,
            trigger_depth: 0,
            null_equals: false,
            is_replica: false,
            replaces_rows: false,
            runs_as_owner: false,
            version: wire.version.unwrap_or_default(),
            stamp: None,
            search: SearchSettings::default(),
            types: Arc::default(),
            routines: Arc::default(),
            new_labels: Arc::default(),
            around: None,
        })
    }
}

impl ExtensionOptions for SessionSettings {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _value: &str) -> DataFusionResult<()> {
        Err(DataFusionError::Configuration(format!(
            "{key} is set through the session, not by name"
        )))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}

impl ConfigExtension for SessionSettings {
    const PREFIX: &'static str = "partita";
}

/// The settings that a kernel runs under; the defaults where the configuration carries none.
pub fn settings_of(config: &ConfigOptions) -> &SessionSettings {
    static DEFAULTS: LazyLock<SessionSettings> = LazyLock::new(SessionSettings::default);
    config.extensions.get::<SessionSettings>().unwrap_or(&DEFAULTS)
}

/// The result of [`CatalogLookup::ask`].
pub type Asking<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Datum, Report>> + Send + 'a>>;

/// What functions may ask the catalog. The coordinator answers, from the state that the statement
/// sees.
pub trait CatalogLookup:
    types::system::object_names::ObjectNames + Any + std::fmt::Debug + Send + Sync
{
    /// Whether a bare name finds this relation, as `pg_table_is_visible` answers.
    fn is_visible(&self, kind: Scalar, oid: u32) -> Option<bool>;
    /// Any other function that reads the catalog, by name: `pg_get_indexdef`, `pg_relation_size`, …
    fn call(&self, name: &str, args: &[Datum]) -> Result<Datum, Report>;
    /// The settings with what the statement has changed so far.
    fn live_settings(&self) -> Result<Box<SessionSettings>, Report>;
    /// A function for which other nodes are asked, or waited for: advisory locks,
    /// `pg_blocking_pids`.
    ///
    /// With `async_trait` the compiler would take minutes to prove that the future is `Send`.
    fn ask<'a>(&'a self, name: &'a str, args: &'a [Datum]) -> Asking<'a>;
}

/// Carries a [`CatalogLookup`] in DataFusion's configuration.
#[derive(Debug, Clone)]
pub struct CatalogExtension(pub Arc<dyn CatalogLookup>);

impl ExtensionOptions for CatalogExtension {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _value: &str) -> DataFusionResult<()> {
        Err(DataFusionError::Configuration(format!("{key} cannot be set")))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}

impl ConfigExtension for CatalogExtension {
    const PREFIX: &'static str = "partita_catalog";
}

/// The catalog that a kernel may ask, where the configuration carries one.
pub fn catalog_of(config: &ConfigOptions) -> Option<Arc<dyn CatalogLookup>> {
    config.extensions.get::<CatalogExtension>().map(|extension| Arc::clone(&extension.0))
}

/// Where casts may be applied without being written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

/// The types of a statement's parameters, decided while it is bound.
#[derive(Debug, Default)]
pub struct ParameterTypes {
    types: RefCell<Vec<Option<SqlType>>>,
    /// Parameters (from 1) that occur where any type is taken and had none yet.
    left_open: RefCell<Vec<usize>>,
}

impl ParameterTypes {
    /// Starts with what the client declared; `None` and `unknown` leave it to the context.
    pub fn new(declared: Vec<Option<SqlType>>) -> Self {
        let decided = declared.into_iter().map(|ty| ty.filter(|ty| ty.scalar != Scalar::Unknown));
        Self { types: RefCell::new(decided.collect()), left_open: RefCell::default() }
    }

    /// The type of `$index` (from 1), if it is decided.
    pub fn get(&self, index: usize) -> Option<SqlType> {
        self.types.borrow().get(index.checked_sub(1)?).copied().flatten()
    }

    /// Notes that `$index` (from 1) exists and, when `ty` is given, decides its type. Answers the
    /// type that it has now.
    pub fn note(&self, index: usize, ty: Option<SqlType>) -> Option<SqlType> {
        let mut types = self.types.borrow_mut();
        if types.len() < index {
            types.resize(index, None);
        }
        let slot = index.checked_sub(1).and_then(|i| types.get_mut(i))?;
        if slot.is_none() {
            *slot = ty;
        }
        *slot
    }

    /// Notes that `$index` (from 1) occurs where any type is taken, and has none.
    pub(crate) fn leave_open(&self, index: usize) {
        self.note(index, None);
        self.left_open.borrow_mut().push(index);
    }

    /// All types; an error for a parameter that nothing has decided, or that was decided after it
    /// had been left open.
    pub fn decided(&self) -> Result<Vec<SqlType>, FunctionError> {
        let types = self.types.borrow();
        if let Some(index) =
            self.left_open.borrow().iter().find(|index| self.get(**index).is_some())
        {
            return Err(FunctionError::AmbiguousParameter(*index));
        }
        types
            .iter()
            .enumerate()
            .map(|(at, ty)| ty.ok_or(FunctionError::UndecidedParameter(at + 1)))
            .collect()
    }
}

/// What resolution may look at and write to.
#[derive(Debug)]
pub struct ExprContext<'a> {
    pub settings: &'a SessionSettings,
    pub parameters: &'a ParameterTypes,
}

impl<'a> ExprContext<'a> {
    /// The extensions whose names are visible.
    pub fn extensions(&self) -> Extensions {
        self.settings.types.extensions()
    }

    /// The casts that users made.
    pub(crate) fn casts(&self) -> &'a UserCasts {
        self.settings.routines.casts()
    }
}
