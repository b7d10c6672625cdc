//! The tree of the actions of ALTER TABLE.

use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ConstraintCharacteristics, DataType, Expr,
    ForValues, GeneratedAs, Ident, ObjectName,
};

use crate::sequence_options::SequenceOptions;
use crate::statement::partition_clause::{PartitionClause, SplitValue};
use crate::statement::role::RoleName;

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
    /// What the parser has a tree for: columns and constraints that come, go or get other names,
    /// defaults, NOT NULL.
    Plain(Box<AlterTableOperation>),
    /// `ALTER COLUMN … TYPE …`
    SetType {
        column: Ident,
        ty: DataType,
        collation: Option<ObjectName>,
        using: Option<Expr>,
    },
    /// `ALTER COLUMN … ADD GENERATED … AS IDENTITY`
    AddIdentity {
        column: Ident,
        generated_as: GeneratedAs,
        options: SequenceOptions,
    },
    /// `ALTER COLUMN … SET GENERATED …`, `SET` with an option of its sequence, `RESTART`
    AlterIdentity {
        column: Ident,
        generated_as: Option<GeneratedAs>,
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
    /// `ALTER CONSTRAINT … [NOT] DEFERRABLE INITIALLY …`
    AlterConstraint {
        name: Ident,
        characteristics: Option<ConstraintCharacteristics>,
    },
    Inherit {
        parent: ObjectName,
        inherits: bool,
    },
    /// `OF type`, and `NOT OF`.
    Of(Option<DataType>),
    /// An index gets one without a bound.
    AttachPartition {
        partition: ObjectName,
        bound: Option<Box<ForValues>>,
    },
    DetachPartition {
        partition: ObjectName,
        finalize: bool,
    },
    /// `SPLIT AT VALUES (…)`, and `MERGE AT VALUES (…)`.
    SplitOrMerge {
        splits: bool,
        bounds: Vec<Vec<SplitValue>>,
    },
    /// `PARTITION BY … [WITH (…)]`
    PartitionBy {
        clause: PartitionClause,
        options: Vec<(Ident, Option<Expr>)>,
    },
    Rename(Ident),
    SetSchema(Ident),
    OwnerTo(RoleName),
    Triggers {
        which: TriggerChoice,
        state: TriggerState,
    },
    /// `ENABLE | DISABLE RULE`
    Rule(Ident),
    /// `ENABLE | DISABLE | FORCE | NO FORCE ROW LEVEL SECURITY`
    RowSecurity {
        enables: Option<bool>,
        forces: Option<bool>,
    },
    /// `SET ( … )`; without a value, `RESET ( … )`.
    Options(Vec<(Ident, Option<Expr>)>),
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
    /// REPLICA IDENTITY with DEFAULT, FULL or NOTHING.
    ReplicaColumns(sqlparser::keywords::Keyword),
    Tablespace(Ident),
    AccessMethod(Ident),
    ClusterOn(Ident),
    ReplicaIdentity(Ident),
    Statistics(i64),
    Storage(Ident),
    Compression(Ident),
    /// `ALTER COLUMN … SET ( … )`; without values, `RESET ( … )`.
    ColumnOptions(Vec<(Ident, Option<Expr>)>),
}

impl TableAction {
    /// What PostgreSQL calls it.
    pub fn words(&self) -> &'static str {
        match self {
            Self::Plain(operation) => match operation.as_ref() {
                AlterTableOperation::AddColumn { .. } => "ADD COLUMN",
                AlterTableOperation::DropColumn { .. } => "DROP COLUMN",
                AlterTableOperation::AddConstraint { .. } => "ADD CONSTRAINT",
                AlterTableOperation::DropConstraint { .. } => "DROP CONSTRAINT",
                AlterTableOperation::ValidateConstraint { .. } => "VALIDATE CONSTRAINT",
                AlterTableOperation::AlterColumn { op, .. } => match op {
                    AlterColumnOperation::SetNotNull => "ALTER COLUMN ... SET NOT NULL",
                    AlterColumnOperation::DropNotNull => "ALTER COLUMN ... DROP NOT NULL",
                    _ => "ALTER COLUMN ... SET DEFAULT",
                },
                _ => "RENAME",
            },
            Self::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
            Self::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
            Self::AlterIdentity { .. } => "ALTER COLUMN ... SET",
            Self::DropIdentity { .. } => "ALTER COLUMN ... DROP IDENTITY",
            Self::DropExpression { .. } => "ALTER COLUMN ... DROP EXPRESSION",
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
            Self::Rename(_) => "RENAME",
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
            Self::Rule(_) => "ENABLE RULE",
            Self::RowSecurity { enables: Some(true), .. } => "ENABLE ROW SECURITY",
            Self::RowSecurity { enables: Some(false), .. } => "DISABLE ROW SECURITY",
            Self::RowSecurity { forces: Some(true), .. } => "FORCE ROW SECURITY",
            Self::RowSecurity { .. } => "NO FORCE ROW SECURITY",
            Self::Options(options) if options.iter().any(|(_, value)| value.is_none()) => "RESET",
            Self::Options(_) => "SET",
            Self::Storage { words, .. } | Self::ForeignOptions(words) => words,
        }
    }
}
