//! Bound statements: the output of the compiler.

use std::sync::LazyLock;

use common::collations::Collation;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use logical::LogicalQuery;
use syntax::statement::Statement;
use syntax::statement::cursor::Movement;
use tree::Query;
use tree::keywords::{LockPolicy, RowLockStrength};

use crate::accesses::AccessKind;
use crate::error::Result;

/// How EXPLAIN writes the plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExplainFormat {
    #[default]
    Text,
    Json,
    Yaml,
    Xml,
}

/// A column of a result, as RowDescription reports it.
#[derive(Clone, PartialEq, Debug)]
pub struct OutputColumn {
    pub name: String,
    pub ty: SqlType,
    /// The table column that it comes from unchanged: (relation, attnum).
    pub origin: Option<(Oid, i16)>,
    /// The collation, if it is another than the database's.
    pub collation: Option<Collation>,
    /// It is made of texts whose collations contradict each other.
    pub has_two_collations: bool,
}

/// A query: the plan's output columns are `columns`, in order (the plan's own names are opaque).
/// Parameters are placeholders `$n`.
#[derive(Clone, Debug)]
pub struct BoundQuery {
    pub plan: LogicalQuery,
    pub columns: Vec<OutputColumn>,
}

/// Expressions over the rows that a change wrote: RETURNING. The input schema is that of
/// [`BoundInsert`], [`BoundUpdate`], [`BoundDelete`].
#[derive(Clone, Debug)]
pub struct BoundReturning {
    pub expressions: Vec<Expr>,
    pub columns: Vec<OutputColumn>,
    /// Types of the `from.<i>` columns, which stand at the end of the source's rows; of an INSERT
    /// into a partitioned table the oid of the row's partition.
    pub from_types: Vec<SqlType>,
    /// It reads the row before and after the change: the columns `old.<i>` and `new.<i>`, and then
    /// `present.0` and `present.1`, which are NULL where there is no such row.
    pub has_versions: bool,
    /// With a subquery among the expressions: the list as a plan over the rows named
    /// [`WRITTEN_ROWS`], which are the columns `t.<i>`, `from.<i>` and those of the versions.
    pub plan: Option<LogicalQuery>,
}

impl BoundReturning {
    /// The qualifiers that its expressions use, each with the types of its columns.
    pub fn inputs<'a>(&'a self, own: &'a [SqlType]) -> Vec<(&'static str, &'a [SqlType])> {
        static PRESENT: LazyLock<[SqlType; 2]> = LazyLock::new(|| [Scalar::Bool.into(); 2]);
        let mut inputs = vec![("t", own), ("from", self.from_types.as_slice())];
        if self.has_versions {
            inputs.extend([("old", own), ("new", own), ("present", PRESENT.as_slice())]);
        }
        inputs
    }
}

/// The given rows that plans of RETURNING and ON CONFLICT read.
pub const WRITTEN_ROWS: &str = "written";

/// What ON CONFLICT does.
#[derive(Clone, Debug)]
pub enum ConflictAction {
    Nothing,
    Update {
        /// (index in the table's visible columns, new value). Column names in the expressions:
        /// `t.<i>` the existing row's i-th visible column, `excluded.<i>` the proposed one's.
        assignments: Vec<(usize, Expr)>,
        filter: Option<Expr>,
        /// With a subquery among them: a plan over the rows named [`WRITTEN_ROWS`], the columns
        /// `t.<i>` and then `excluded.<i>`. It gives the assigned values, and then whether the
        /// filter holds.
        plan: Option<Box<LogicalQuery>>,
    },
}

/// ON CONFLICT.
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// The unique key that it names, by oid; `None`: any.
    pub arbiter: Option<Oid>,
    pub action: ConflictAction,
}

/// INSERT: the source gives the table's visible columns, all of them, in order, with defaults
/// filled in and assignment casts applied. RETURNING and checks see columns named `t.<i>`.
#[derive(Clone, Debug)]
pub struct BoundInsert {
    pub target: Oid,
    pub source: LogicalQuery,
    /// Of a VALUES list or DEFAULT VALUES, if it can be computed without a plan.
    pub first_row: Option<FirstRow>,
    /// The columns whose values come unchanged from a table's column of the same domain.
    pub copied: Vec<String>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Option<BoundReturning>,
    pub checks: Vec<RowCheck>,
}

/// The first row that an INSERT lists.
#[derive(Clone, Debug)]
pub struct FirstRow {
    /// One for each visible column.
    pub values: Vec<Expr>,
    pub is_only: bool,
}

/// What a row must fulfil once its BEFORE triggers have run.
#[derive(Clone, Debug)]
pub struct RowCheck {
    pub kind: RowCheckKind,
    /// Over the table's columns, `t.<i>`.
    pub condition: Expr,
    /// The same over one row named [`WRITTEN_ROWS`]: it gives TRUE if the condition holds.
    pub plan: LogicalQuery,
    /// The indexes of the columns that it reads.
    pub columns: Vec<usize>,
}

/// Where a [`RowCheck`] comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowCheckKind {
    /// The policies for inserted rows. The condition raises their error itself.
    Inserted,
    /// The same for updated rows.
    Updated,
    /// The CHECK OPTION of the view of this name.
    View(String),
}

/// How many columns identify a table row: its key, its version, and the oid of its
/// table, which may be one that inherits from the table named.
pub const ROW_IDENTITY: usize = 3;

/// UPDATE: the source gives, for each row to change (each target row once at most): the row's
/// identity ([`ROW_IDENTITY`]), the old visible columns, the new visible columns (all of them,
/// cast), then the columns of FROM items that RETURNING names. RETURNING sees `t.<i>` (new values)
/// and `from.<i>`.
#[derive(Clone, Debug)]
pub struct BoundUpdate {
    pub target: Oid,
    pub source: LogicalQuery,
    /// The indexes of the visible columns that are assigned.
    pub assigned: Vec<usize>,
    pub returning: Option<BoundReturning>,
    pub checks: Vec<RowCheck>,
}

/// DELETE: the source gives the row's identity ([`ROW_IDENTITY`]), the old visible columns, then
/// the columns of USING items that RETURNING names. RETURNING sees `t.<i>` (old values) and
/// `from.<i>`.
#[derive(Clone, Debug)]
pub struct BoundDelete {
    pub target: Oid,
    pub source: LogicalQuery,
    pub returning: Option<BoundReturning>,
}

/// MERGE: the source gives the identity ([`ROW_IDENTITY`]) of the target's row (NULL without one),
/// its old visible columns, what is to be done ([`MergeAction`]), and the new visible columns of an
/// update or an insertion, and then what RETURNING sees as `from.<i>`: the source's columns, the
/// name of the action, and the row's table if the target has descendants.
#[derive(Clone, Debug)]
pub struct BoundMerge {
    pub target: Oid,
    pub source: LogicalQuery,
    /// Of its WHEN clauses.
    pub actions: Vec<MergeAction>,
    /// The indexes of the visible columns that any of them assigns.
    pub assigned: Vec<usize>,
    pub returning: Option<BoundReturning>,
    pub checks: Vec<RowCheck>,
}

/// What MERGE does with a row; the numbers stand in its plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MergeAction {
    Nothing = 0,
    Update = 1,
    Delete = 2,
    Insert = 3,
}

impl MergeAction {
    /// The action of a number.
    pub fn of(number: i32) -> Self {
        match number {
            1 => Self::Update,
            2 => Self::Delete,
            3 => Self::Insert,
            _ => Self::Nothing,
        }
    }
}

/// A statement that changes rows in its WITH list, or that reads a query of its WITH list more than
/// once and must compute it once.
#[derive(Clone, Debug)]
pub struct BoundParts {
    /// The WITH queries that are carried out before, in order.
    pub parts: Vec<BoundPart>,
    /// What the statement answers.
    pub main: Box<BoundStatement>,
}

/// What rules have made of an INSERT, an UPDATE or a DELETE.
#[derive(Clone, Debug)]
pub struct BoundRules {
    /// The table or view that has the rules.
    pub relation: Oid,
    pub change: AccessKind,
    /// They run in order, and each sees what those before it have done.
    pub steps: Vec<BoundStatement>,
    /// The step whose count is in the command tag.
    pub counted: Option<usize>,
    /// The step whose RETURNING list is the result.
    pub returned: Option<usize>,
}

/// A WITH query that is carried out by itself, once.
#[derive(Clone, Debug)]
pub struct BoundPart {
    /// The given rows that stand for what it returns, and their types.
    pub rows: String,
    pub types: Vec<SqlType>,
    pub statement: BoundStatement,
    /// Nothing reads its rows: it runs after the main statement.
    pub is_unread: bool,
}

/// One table whose rows a query locks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BoundRowLock {
    pub relation: Oid,
    pub strength: RowLockStrength,
    pub policy: LockPolicy,
}

/// A query that locks the rows that it gives. The plan gives them in order, without LIMIT: first
/// the result's columns, then the row's identity ([`ROW_IDENTITY`]) for each of the locks; a row
/// that cannot be locked, or no longer matches, does not count for the limit.
#[derive(Clone, Debug)]
pub struct BoundLocking {
    pub plan: LogicalQuery,
    /// The types of the result's columns.
    pub types: Vec<SqlType>,
    pub locks: Vec<BoundRowLock>,
    pub limit: Option<RowCount>,
    pub offset: Option<RowCount>,
    /// Of one that depends on the rows of an outer query or of a part of the statement: the outer
    /// references. It is not carried out beforehand, but called with their values like a function,
    /// whose oid is its number.
    pub called_with: Option<Vec<Expr>>,
    pub origin: std::sync::Arc<LockingOrigin>,
}

/// Where a locking query is written. A WITH query is bound again for each reference, but must lock
/// once: a second run could find other rows free.
#[derive(PartialEq, Debug)]
pub struct LockingOrigin {
    /// The views in whose definitions it stands.
    pub(crate) views: Vec<Option<Oid>>,
    /// Where it begins in its text.
    pub(crate) offset: usize,
    pub(crate) query: Query,
}

impl BoundLocking {
    /// Its plan, and those of its counts.
    pub fn plans(&mut self) -> impl Iterator<Item = &mut LogicalQuery> {
        let counts =
            self.limit.iter_mut().chain(&mut self.offset).filter_map(|count| match count {
                RowCount::Value(_) => None,
                RowCount::Query(plan) => Some(plan),
            });
        counts.chain([&mut self.plan])
    }
}

/// LIMIT or OFFSET of a locking query: a bigint, known before the first row is locked.
#[derive(Clone, Debug)]
pub enum RowCount {
    /// Of constants and parameters.
    Value(Expr),
    /// With subqueries or users' functions: a plan of one row and one column.
    Query(LogicalQuery),
}

impl BoundStatement {
    /// The RETURNING list of a change.
    pub fn returning(&self) -> Option<&BoundReturning> {
        match self {
            Self::Insert(insert) => insert.returning.as_ref(),
            Self::Update(update) => update.returning.as_ref(),
            Self::Delete(delete) => delete.returning.as_ref(),
            Self::Merge(merge) => merge.returning.as_ref(),
            Self::Rules(rules) => rules.steps[rules.returned?].returning(),
            _ => None,
        }
    }

    /// The same, to be changed.
    pub(crate) fn returning_mut(&mut self) -> Option<&mut BoundReturning> {
        match self {
            Self::Insert(insert) => insert.returning.as_mut(),
            Self::Update(update) => update.returning.as_mut(),
            Self::Delete(delete) => delete.returning.as_mut(),
            Self::Merge(merge) => merge.returning.as_mut(),
            _ => None,
        }
    }

    /// Does something with each plan in it.
    pub fn for_each_plan<E>(
        &mut self,
        act: &mut impl FnMut(&mut LogicalQuery) -> Result<(), E>,
    ) -> Result<(), E> {
        let checks: &mut [RowCheck] = match self {
            Self::Insert(insert) => &mut insert.checks,
            Self::Update(update) => &mut update.checks,
            Self::Merge(merge) => &mut merge.checks,
            _ => &mut [],
        };
        checks.iter_mut().try_for_each(|check| act(&mut check.plan))?;
        if let Some(plan) = self.returning_mut().and_then(|returning| returning.plan.as_mut()) {
            act(plan)?;
        }
        match self {
            Self::Query { query, .. } => act(&mut query.plan),
            Self::Insert(insert) => {
                let conflict = insert.on_conflict.as_mut().map(|conflict| &mut conflict.action);
                if let Some(ConflictAction::Update { plan: Some(plan), .. }) = conflict {
                    act(plan)?;
                }
                act(&mut insert.source)
            }
            Self::Update(update) => act(&mut update.source),
            Self::Delete(delete) => act(&mut delete.source),
            Self::Merge(merge) => act(&mut merge.source),
            Self::Parts(parts) => {
                parts.parts.iter_mut().try_for_each(|part| part.statement.for_each_plan(act))?;
                parts.main.for_each_plan(act)
            }
            Self::Rules(rules) => {
                rules.steps.iter_mut().try_for_each(|step| step.for_each_plan(act))
            }
            Self::Explain { statement, .. } => statement.for_each_plan(act),
            Self::Cursor(cursor) => match cursor.as_mut() {
                BoundCursor::Declare(declare) => declare.statement.for_each_plan(act),
                BoundCursor::Fetch { .. } | BoundCursor::Close(_) => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// The tables whose rows it may change, `Some(None)` for any; `None` for a statement that
    /// changes none.
    pub fn written_tables(&self) -> Option<Option<Vec<Oid>>> {
        match self {
            Self::Insert(insert) => Some(Some(vec![insert.target])),
            Self::Update(update) => Some(Some(vec![update.target])),
            Self::Delete(delete) => Some(Some(vec![delete.target])),
            Self::Merge(merge) => Some(Some(vec![merge.target])),
            Self::Parts(bound) => {
                written_by(bound.parts.iter().map(|part| &part.statement).chain([&*bound.main]))
            }
            Self::Rules(rules) => written_by(rules.steps.iter()).or(Some(Some(Vec::new()))),
            Self::Explain { analyze: true, statement, .. } => statement.written_tables(),
            Self::Utility(_) => Some(None),
            _ => None,
        }
    }
}

/// [`BoundStatement::written_tables`] of several statements together.
fn written_by<'a>(all: impl Iterator<Item = &'a BoundStatement>) -> Option<Option<Vec<Oid>>> {
    let written: Vec<Option<Vec<Oid>>> = all.filter_map(BoundStatement::written_tables).collect();
    (!written.is_empty())
        .then(|| written.into_iter().collect::<Option<Vec<_>>>().map(|tables| tables.concat()))
}

/// A statement, bound. Statements without expressions stay as the parser left them: whoever
/// executes them reads the tree.
#[derive(Clone, Debug)]
pub enum BoundStatement {
    Query {
        query: BoundQuery,
    },
    Insert(Box<BoundInsert>),
    Update(Box<BoundUpdate>),
    Delete(Box<BoundDelete>),
    Merge(Box<BoundMerge>),
    Parts(Box<BoundParts>),
    Rules(Box<BoundRules>),
    /// EXPLAIN of a statement.
    Explain {
        /// GENERIC_PLAN: the statement may have parameters without values.
        is_generic: bool,
        analyze: bool,
        verbose: bool,
        format: ExplainFormat,
        statement: Box<BoundStatement>,
    },
    /// DECLARE, FETCH, MOVE, CLOSE.
    Cursor(Box<BoundCursor>),
    /// CALL.
    Call(Box<BoundCall>),
    /// DDL, COPY, transaction control, SET, SHOW, …
    Utility(std::sync::Arc<Statement>),
    /// No statement at all.
    Empty,
}

/// CALL of a procedure.
#[derive(Clone, Debug)]
pub struct BoundCall {
    /// See [`functions::routines::as_call`].
    pub call: Expr,
    /// What it gives back: one row, if there is a column.
    pub columns: Vec<OutputColumn>,
}

/// A statement about cursors.
#[derive(Clone, Debug)]
pub enum BoundCursor {
    Declare(Box<BoundDeclare>),
    Fetch {
        name: String,
        movement: Movement,
        is_move: bool,
    },
    /// `None`: all of them.
    Close(Option<String>),
}

/// DECLARE.
#[derive(Clone, Debug)]
pub struct BoundDeclare {
    pub name: String,
    pub binary: bool,
    /// `None`: neither SCROLL nor NO SCROLL.
    pub scroll: Option<bool>,
    pub hold: bool,
    /// Whether it has a locking clause.
    pub locks_rows: bool,
    /// The tables whose rows' keys follow the columns of the query, and after each key the
    /// oid of the row's own table.
    pub keys: Vec<Oid>,
    /// A query, alone or with parts.
    pub statement: BoundStatement,
}

/// A bound statement with its parameters' types.
#[derive(Clone, Debug)]
pub struct Bound {
    pub statement: BoundStatement,
    /// Queries that lock rows, in the order in which they are carried out before the statement;
    /// scans of [`crate::given_rows::locked_rows`] stand for their rows, in the statement and in
    /// later ones of them.
    pub locking: Vec<BoundLocking>,
    pub parameters: Vec<SqlType>,
    /// What it reads and writes.
    pub accesses: crate::accesses::Accesses,
    /// Whether it calls user-defined functions: they may do anything in its transaction.
    pub calls_routines: bool,
    /// Whether it returns the `xmin` of rows that it writes, which must therefore be
    /// [stamped](common::row::stamp).
    pub stamps_rows: bool,
}
