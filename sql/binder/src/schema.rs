//! The binder's interface to the catalog.

use std::sync::Arc;

use common::collations::Collation;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{Oid, REFERENCE};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::version::PostgresVersion;
use functions::context::SessionSettings;

use crate::error::Result;

/// A kind of access to a relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessKind {
    Select,
    Insert,
    Update,
    Delete,
}

impl AccessKind {
    /// The statement that makes such an access.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// What gives a relation's rows to a plan. Only the compiler looks into it.
#[derive(Clone)]
pub struct Provider(pub Arc<dyn std::any::Any + Send + Sync>);

/// The names, types and numbers of the system columns. Only the server can name the last.
pub const SYSTEM_COLUMNS: [(&str, Scalar, i16); 7] = [
    (TABLE_OID, Scalar::Oid, -6),
    ("ctid", Scalar::Tid, -1),
    ("xmin", Scalar::Xid, -2),
    ("cmin", Scalar::Cid, -3),
    ("xmax", Scalar::Xid, -4),
    ("cmax", Scalar::Cid, -5),
    (crate::incremental::KEY, Scalar::Bytea, -7),
];

/// A column of a relation, as SQL sees it.
#[derive(Clone, Debug)]
pub struct ColumnInfo {
    pub name: String,
    pub ty: SqlType,
    pub not_null: bool,
    pub attnum: i16,
    /// The default; for an identity column, what asks its sequence.
    pub default: Option<Stored>,
    pub generated: Option<Generated>,
    /// What a stored column is computed by.
    pub generation: Option<Stored>,
    /// The collation, if it is another than the database's.
    pub collation: Option<Collation>,
}

/// How a column's value is made when none is given, or always.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Generated {
    /// From the row's other columns, when the row is written.
    Stored,
    IdentityAlways,
    IdentityByDefault,
}

/// What kind of relation a name stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RelationKind {
    Table,
    /// Rows come from somewhere else (pg_catalog, information_schema, partita); it cannot be
    /// written.
    SystemView,
    /// The single row that holds a sequence's state.
    Sequence,
    /// A query under a name.
    View,
    /// A table with the rows that a query had; its query is its [`RelationInfo::view`].
    MaterializedView,
}

/// A relation that a view reads: its name and its columns' names inside of the view.
#[derive(Clone, Debug)]
pub struct ViewUse {
    pub relation: Oid,
    pub name: String,
    pub columns: Vec<(i16, String)>,
}

/// What a view shows.
#[derive(Clone, Debug)]
pub struct ViewInfo {
    pub query: Stored,
    pub uses: Vec<ViewUse>,
    pub check_option: Option<CheckOption>,
    /// The changes that triggers carry out in its place.
    pub instead: InsteadOf,
    /// The changes that rules always replace, in a session that is not a replica.
    pub replaced: InsteadOf,
    /// Whether it may be read; a materialized view must have been filled.
    pub is_populated: bool,
    /// WITH (security_barrier): user-defined functions see no row that the view leaves out.
    pub is_barrier: bool,
    /// WITH (security_invoker): its query has the current role's privileges, not its owner's.
    pub is_invoker: bool,
    /// A materialized view that follows its tables: see [`crate::incremental`].
    pub is_incremental: bool,
}

impl ViewInfo {
    /// One without options.
    pub fn new(query: Stored, uses: Vec<ViewUse>) -> Self {
        Self {
            query,
            uses,
            check_option: None,
            instead: InsteadOf::default(),
            replaced: InsteadOf::default(),
            is_populated: true,
            is_barrier: false,
            is_invoker: false,
            is_incremental: false,
        }
    }
}

/// Which changes of a view its INSTEAD OF triggers or its rules carry out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InsteadOf {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
}

/// WITH CHECK OPTION: what rows that are written through a view must fulfil.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CheckOption {
    /// The view's own condition.
    Local,
    /// The conditions of the views beneath as well.
    Cascaded,
}

/// How a statement names what a materialized view's query gives now.
pub fn defining_query(view: Oid) -> String {
    format!("{REFERENCE}={view}")
}

/// A unique key of a table: what ON CONFLICT may name.
#[derive(Clone, Debug)]
pub struct UniqueKey {
    /// The constraint's or index's oid.
    pub oid: Oid,
    pub name: String,
    pub is_primary: bool,
    /// 0 for an expression.
    pub attnums: Vec<i16>,
    /// For each of `attnums`, the collation that the key names, or else that of the column.
    pub collations: Vec<Option<Collation>>,
    /// The expressions, in order.
    pub expressions: Vec<Stored>,
    /// The condition on the rows for which it holds.
    pub predicate: Option<Stored>,
}

/// A relation in the FROM clause or the target of a change.
#[derive(Clone)]
pub struct RelationInfo {
    pub oid: Oid,
    pub schema: String,
    pub name: String,
    pub kind: RelationKind,
    /// The visible columns, in order.
    pub columns: Vec<ColumnInfo>,
    pub unique_keys: Vec<UniqueKey>,

    /// Of a view, materialized or not.
    pub view: Option<Arc<ViewInfo>>,
    /// The provider of its rows and of those of the tables that inherit from it, which its name
    /// means then: as [`Self::source`], with [`TABLE_OID`] at the end.
    pub tree: Option<Provider>,
    /// Its rows are in partitions, which inherit from it.
    pub is_declaratively_partitioned: bool,
    /// The provider. Its schema has the visible columns under their names, in order; a table's has
    /// three more at the end: [`ROW_KEY`] (Binary: the row's encoded key), [`ROW_VERSION`] (UInt64:
    /// the commit timestamp that wrote it) and [`ROW_XMIN`] (UInt32); a system view's has
    /// [`TABLE_OID`] (UInt32).
    pub source: Provider,
}

impl RelationInfo {
    /// 42809 unless it is a table or a view.
    pub(crate) fn check_writable(&self) -> Result<(), Report> {
        let kind = match self.kind {
            RelationKind::Table | RelationKind::View => return Ok(()),
            RelationKind::MaterializedView => "materialized view",
            RelationKind::Sequence => "sequence",
            RelationKind::SystemView => "relation",
        };
        Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change {kind} \"{}\"", self.name),
        ))
    }
}

pub use common::row::{ROW_KEY, ROW_VERSION, ROW_XMIN, TABLE_OID};

/// The policies of a table that count for a role.
#[derive(Clone, Debug)]
pub struct RowSecurity {
    pub policies: Vec<RowPolicy>,
    /// Whether BEFORE row triggers, of the table or of a descendant, may change new rows.
    pub has_before_triggers: bool,
}

/// A policy.
#[derive(Clone, Debug)]
pub struct RowPolicy {
    pub name: String,
    /// `r`, `a`, `w`, `d`, or `*` for all.
    pub command: char,
    pub is_permissive: bool,
    /// The condition on rows that are there: that of a query of the table.
    pub using: Option<Arc<ViewInfo>>,
    /// The same on new rows.
    pub check: Option<Arc<ViewInfo>>,
}

/// A rule of a relation.
#[derive(Clone, Debug)]
pub struct RuleInfo {
    pub is_instead: bool,
    /// `SELECT WHERE condition`.
    pub condition: Option<Stored>,
    pub actions: Vec<RuleAction>,
    pub uses: Vec<ViewUse>,
}

/// What a rule does.
#[derive(Clone, Debug)]
pub enum RuleAction {
    Statement(Stored),
    Notify { channel: String, payload: String },
}

/// A catalog at one version.
pub trait CatalogView: Send + Sync {
    /// The relation of that name in that schema.
    fn relation(&self, schema: &str, name: &str) -> Option<Arc<RelationInfo>>;
    /// The relation of an oid.
    fn relation_of(&self, oid: Oid) -> Option<Arc<RelationInfo>> {
        self.relation_in_version(oid, PostgresVersion::V15)
    }

    /// A system relation with the columns that it has in a version; [`Self::relation`] has 15's.
    fn system_relation(
        &self,
        schema: &str,
        name: &str,
        _version: PostgresVersion,
    ) -> Option<Arc<RelationInfo>> {
        self.relation(schema, name)
    }
    /// [`Self::relation_of`], of a system relation with the columns that it has in a version.
    fn relation_in_version(&self, oid: Oid, version: PostgresVersion) -> Option<Arc<RelationInfo>> {
        let (schema, name) = self.relation_by_oid(oid)?;
        match version {
            PostgresVersion::V15 => self.relation(&schema, &name),
            PostgresVersion::V18 => self.system_relation(&schema, &name, version),
        }
    }

    /// The name of a user's schema.
    fn schema_name(&self, _schema: Oid) -> Option<String> {
        None
    }

    /// A built-in function or operator as a value of `regproc` or one of its relatives.
    fn built_in_text(&self, _kind: Scalar, _object: Oid) -> Option<String> {
        None
    }

    /// The rules that apply to a change of a relation, in order.
    fn rules(&self, _relation: Oid, _change: AccessKind, _is_replica: bool) -> Vec<RuleInfo> {
        Vec::new()
    }
    /// The policies of a table that count for the current user, or for the owner of the view
    /// through which it is read; `None` where none does. 42501 when they are not to be applied.
    fn row_security(
        &self,
        _table: Oid,
        _through: Option<Oid>,
        _settings: &SessionSettings,
    ) -> Result<Option<Arc<RowSecurity>>, Report> {
        Ok(None)
    }
    /// What reads a sample of a table's blocks, if that is possible. The `filters` of its scan are
    /// the percentage, as a `real`, and optionally the seed, as a `double precision`.
    fn sampled(&self, _table: &Provider) -> Option<Provider> {
        None
    }
    /// False for expressions that are bound by themselves, as those of a table's definition are.
    fn has_relations(&self) -> bool {
        true
    }
    /// Whether a schema of that name exists.
    fn schema_exists(&self, schema: &str) -> bool;
    /// The name of a relation (schema, name) by oid: for regclass and error messages.
    fn relation_by_oid(&self, oid: Oid) -> Option<(String, String)>;
    /// The oid of a relation or index of that name in that schema: for regclass.
    fn relation_oid(&self, schema: &str, name: &str) -> Option<Oid>;
}

/// A catalog without any relation: for expressions that stand for themselves.
pub struct NoCatalog;

impl CatalogView for NoCatalog {
    fn relation(&self, _schema: &str, _name: &str) -> Option<Arc<RelationInfo>> {
        None
    }

    fn has_relations(&self) -> bool {
        false
    }

    /// It is not known, so what is missing is the function.
    fn schema_exists(&self, _schema: &str) -> bool {
        true
    }

    fn relation_by_oid(&self, _oid: Oid) -> Option<(String, String)> {
        None
    }

    fn relation_oid(&self, _schema: &str, _name: &str) -> Option<Oid> {
        None
    }
}
