//! The tree of the actions of ALTER TABLE.

use crate::ast::{Expr, Ident, ObjectName, TypeName};
use crate::clause::object_kind::ObjectKind;
use crate::clause::role_name::RoleName;
use crate::clause::sequence::SequenceOptions;
use crate::table::constraint::{Attributes, Constraint};
use crate::table::create::ColumnDefinition;
use crate::table::partition_clause::{PartitionBound, PartitionClause};

/// An ALTER of a relation.
#[derive(Clone, PartialEq, Debug)]
pub struct AlterTable {
    /// What the statement calls the relation: ALTER TABLE may name any.
    pub kind: ObjectKind,
    pub name: ObjectName,
    pub if_exists: bool,
    /// Whether those that inherit from it are left alone.
    pub only: bool,
    pub actions: Vec<TableAction>,
}

/// Which triggers ENABLE or DISABLE TRIGGER is about.
#[derive(Clone, PartialEq, Debug)]
pub enum TriggerChoice {
    /// Those of foreign keys and deferrable keys too.
    All,
    User,
    Named(Ident),
}

/// What ENABLE or DISABLE makes of a trigger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriggerState {
    Disabled,
    Enabled,
    Replica,
    Always,
}

/// One action of an ALTER TABLE.
#[derive(Clone, PartialEq, Debug)]
pub enum TableAction {
    AddColumn {
        if_not_exists: bool,
        column: Box<ColumnDefinition>,
    },
    DropColumn {
        column: Ident,
        if_exists: bool,
        cascade: bool,
    },
    RenameColumn {
        column: Ident,
        to: Ident,
    },
    /// Without a value, DROP DEFAULT.
    SetDefault {
        column: Ident,
        value: Option<Expr>,
    },
    SetNotNull {
        column: Ident,
        is_not_null: bool,
    },
    AddConstraint(Box<Constraint>),
    DropConstraint {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    RenameConstraint {
        name: Ident,
        to: Ident,
    },
    ValidateConstraint(Ident),
    /// `ALTER COLUMN … TYPE …`
    SetType {
        column: Ident,
        ty: TypeName,
        collation: Option<ObjectName>,
        using: Option<Expr>,
    },
    /// `ALTER COLUMN … ADD GENERATED … AS IDENTITY`
    AddIdentity {
        column: Ident,
        is_always: bool,
        options: SequenceOptions,
    },
    /// `ALTER COLUMN … SET GENERATED …`, `SET` with an option of its sequence, `RESTART`
    AlterIdentity {
        column: Ident,
        is_always: Option<bool>,
        options: SequenceOptions,
    },
    DropIdentity {
        column: Ident,
        if_exists: bool,
    },
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    SetExpression {
        column: Ident,
        value: Expr,
    },
    /// `ALTER CONSTRAINT … [NOT] DEFERRABLE INITIALLY … [NOT] ENFORCED`
    AlterConstraint {
        name: Ident,
        attributes: Attributes,
    },
    Inherit {
        parent: ObjectName,
        inherits: bool,
    },
    /// `OF type`, and `NOT OF`.
    Of(Option<ObjectName>),
    /// An index gets one without a bound.
    AttachPartition {
        partition: ObjectName,
        bound: Option<PartitionBound>,
    },
    DetachPartition {
        partition: ObjectName,
        finalize: bool,
    },
    /// `SPLIT AT VALUES (…)`, and `MERGE AT VALUES (…)`.
    SplitOrMerge {
        splits: bool,
        bounds: Vec<Vec<Expr>>,
    },
    /// `PARTITION BY … [WITH (…)]`
    PartitionBy {
        clause: PartitionClause,
        options: Vec<ChangedOption>,
    },
    Rename(Ident),
    SetSchema(Ident),
    OwnerTo(RoleName),
    Triggers {
        which: TriggerChoice,
        state: TriggerState,
    },
    /// `ENABLE | DISABLE RULE`
    Rule {
        name: Ident,
        state: TriggerState,
    },
    /// `ENABLE | DISABLE | FORCE | NO FORCE ROW LEVEL SECURITY`
    RowSecurity {
        enables: Option<bool>,
        forces: Option<bool>,
    },
    /// `SET ( … )` or `RESET ( … )`.
    Options(Vec<ChangedOption>),
    /// How and where PostgreSQL is to store a table or a column: a hint that is recorded and has no
    /// effect.
    Storage {
        words: &'static str,
        column: Option<Ident>,
        hint: StorageHint,
    },
    /// What foreign tables alone have.
    ForeignOptions(&'static str),
}

/// What a [`TableAction::Storage`] says.
#[derive(Clone, PartialEq, Debug)]
pub enum StorageHint {
    Bare,
    Unlogged(bool),
    WithoutCluster,
    /// REPLICA IDENTITY with DEFAULT, FULL or NOTHING, by its letter in `pg_class`.
    ReplicaColumns(char),
    Tablespace(Ident),
    AccessMethod(Ident),
    ClusterOn(Ident),
    ReplicaIdentity(Ident),
    Statistics(i64),
    Storage(Ident),
    Compression(Ident),
    /// `ALTER COLUMN … SET ( … )` or `RESET ( … )`.
    ColumnOptions(Vec<ChangedOption>),
}

impl TableAction {
    /// What PostgreSQL calls it.
    pub fn words(&self) -> &'static str {
        match self {
            Self::AddColumn { .. } => "ADD COLUMN",
            Self::DropColumn { .. } => "DROP COLUMN",
            Self::AddConstraint(_) => "ADD CONSTRAINT",
            Self::DropConstraint { .. } => "DROP CONSTRAINT",
            Self::ValidateConstraint(_) => "VALIDATE CONSTRAINT",
            Self::SetNotNull { is_not_null: true, .. } => "ALTER COLUMN ... SET NOT NULL",
            Self::SetNotNull { .. } => "ALTER COLUMN ... DROP NOT NULL",
            Self::SetDefault { .. } => "ALTER COLUMN ... SET DEFAULT",
            Self::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
            Self::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
            Self::AlterIdentity { .. } => "ALTER COLUMN ... SET",
            Self::DropIdentity { .. } => "ALTER COLUMN ... DROP IDENTITY",
            Self::DropExpression { .. } => "ALTER COLUMN ... DROP EXPRESSION",
            Self::SetExpression { .. } => "ALTER COLUMN ... SET EXPRESSION",
            Self::AlterConstraint { .. } => "ALTER CONSTRAINT",
            Self::Inherit { inherits: true, .. } => "INHERIT",
            Self::Inherit { .. } => "NO INHERIT",
            Self::Of(Some(_)) => "OF",
            Self::Of(None) => "NOT OF",
            Self::AttachPartition { .. } => "ATTACH PARTITION",
            Self::DetachPartition { .. } => "DETACH PARTITION",
            Self::SplitOrMerge { splits: true, .. } => "SPLIT AT",
            Self::SplitOrMerge { .. } => "MERGE AT",
            Self::PartitionBy { .. } => "PARTITION BY",
            Self::Rename(_) | Self::RenameColumn { .. } | Self::RenameConstraint { .. } => "RENAME",
            Self::SetSchema(_) => "SET SCHEMA",
            Self::OwnerTo(_) => "OWNER TO",
            Self::Triggers { which, state } => match (which, state) {
                (TriggerChoice::All, TriggerState::Disabled) => "DISABLE TRIGGER ALL",
                (TriggerChoice::All, _) => "ENABLE TRIGGER ALL",
                (TriggerChoice::User, TriggerState::Disabled) => "DISABLE TRIGGER USER",
                (TriggerChoice::User, _) => "ENABLE TRIGGER USER",
                (_, TriggerState::Disabled) => "DISABLE TRIGGER",
                (_, TriggerState::Enabled) => "ENABLE TRIGGER",
                (_, TriggerState::Replica) => "ENABLE REPLICA TRIGGER",
                (_, TriggerState::Always) => "ENABLE ALWAYS TRIGGER",
            },
            Self::Rule { state: TriggerState::Disabled, .. } => "DISABLE RULE",
            Self::Rule { .. } => "ENABLE RULE",
            Self::RowSecurity { enables: Some(true), .. } => "ENABLE ROW SECURITY",
            Self::RowSecurity { enables: Some(false), .. } => "DISABLE ROW SECURITY",
            Self::RowSecurity { forces: Some(true), .. } => "FORCE ROW SECURITY",
            Self::RowSecurity { .. } => "NO FORCE ROW SECURITY",
            Self::Options(options) if options.iter().all(|(_, value)| value.is_none()) => "RESET",
            Self::Options(_) => "SET",
            Self::Storage { words, .. } | Self::ForeignOptions(words) => words,
        }
    }
}

/// A storage parameter and its new value, which is `None` in RESET.
pub type ChangedOption = (String, Option<String>);
