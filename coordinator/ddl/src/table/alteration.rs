//! The state of one ALTER TABLE: the tables that it has reached, and what their rows need once all
//! definitions have changed.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use catalog::objects::Table;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::Expr;
use syntax::table::action::TableAction;

use crate::change::table_locks::locked;
use crate::change::transaction::{refuse_in_use, refuse_pending};
use crate::table::only::{self, Propagated};

/// One ALTER TABLE while it runs.
pub(super) struct Alteration {
    /// The table that the statement names.
    pub(super) named: Oid,
    /// Whether the statement says ONLY.
    pub(super) only: bool,
    /// A statement that only renames a column may run beside deferred checks.
    only_renames: bool,
    /// Whether it changes no value, so that other tables than the named one may have deferred
    /// checks.
    only_constrains: bool,
    /// The tables that are locked and may change.
    pub(super) plans: BTreeMap<Oid, TablePlan>,
    /// The foreign keys to validate, each after its referencing table.
    pub(super) foreign_keys: BTreeSet<(Oid, Oid)>,
}

/// What the rows of one table need.
pub(super) struct TablePlan {
    /// The definition before the statement, which the stored rows have until they are rewritten.
    pub(super) before: Arc<Table>,
    /// The new values of columns, over the old row, by attnum.
    pub(super) values: BTreeMap<i16, Expr>,
    /// The generated columns to compute, by attnum.
    pub(super) computed: BTreeSet<i16>,
    /// Why the table must have no rows: the value of a new column violates its domain.
    pub(super) refusal: Option<Report>,
    /// The columns that must have no NULL, by attnum.
    pub(super) not_nulls: BTreeSet<i16>,
    /// The CHECK constraints to validate.
    pub(super) checks: BTreeSet<Oid>,
}

impl Alteration {
    /// Begins with the named table, which the caller has locked.
    pub(super) fn new(table: Arc<Table>, actions: &[TableAction], only: bool) -> Self {
        Self {
            named: table.oid,
            only,
            only_renames: matches!(actions, [TableAction::RenameColumn { .. }]),
            only_constrains: actions.iter().all(only_constrains),
            plans: BTreeMap::from([(table.oid, TablePlan::new(table))]),
            foreign_keys: BTreeSet::new(),
        }
    }

    /// The named table as it is now.
    pub(super) fn table(&self, session: &SessionState) -> Result<Arc<Table>, Report> {
        current(session, self.named)
    }

    /// Another table that the statement changes, locked, as it is now.
    pub(super) async fn open(
        &mut self,
        session: &mut SessionState,
        oid: Oid,
    ) -> Result<Arc<Table>, Report> {
        if self.plans.contains_key(&oid) {
            return current(session, oid);
        }
        let table = Box::pin(locked(session, oid)).await?;
        if session.state().is_of_other_session(&table, session.temporary_schema.as_deref()) {
            let message = "cannot alter temporary tables of other sessions";
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if self.only_constrains {
            refuse_in_use(session, &table, "ALTER TABLE")?;
        } else if !self.only_renames {
            refuse_pending(session, &table, "ALTER TABLE").await?;
        }
        self.plans.insert(oid, TablePlan::new(Arc::clone(&table)));
        Ok(table)
    }

    /// Opens a table and all that inherit from it, and returns those that are nearer first. The
    /// children of a table are listed once it is locked, so none is missed.
    pub(super) async fn open_tree(
        &mut self,
        session: &mut SessionState,
        root: Oid,
    ) -> Result<Vec<Arc<Table>>, Report> {
        let mut tables = vec![self.open(session, root).await?];
        let mut seen = HashSet::new();
        let mut at = 0;
        while let Some(parent) = tables.get(at).map(|table| table.oid) {
            for child in children(session, parent).into_iter().filter(|it| seen.insert(*it)) {
                tables.push(self.open(session, child).await?);
            }
            at += 1;
        }
        Ok(tables)
    }

    /// The tables that a change applies to: the named one, and without ONLY all that inherit from
    /// it.
    pub(super) async fn reach(
        &mut self,
        session: &mut SessionState,
        change: Propagated<'_>,
    ) -> Result<Vec<Arc<Table>>, Report> {
        self.check_only(session, change)?;
        if self.only {
            Ok(vec![self.table(session)?])
        } else {
            self.open_tree(session, self.named).await
        }
    }

    /// Refuses ONLY where a change must reach the children too.
    pub(super) fn check_only(
        &self,
        session: &SessionState,
        change: Propagated<'_>,
    ) -> Result<(), Report> {
        if self.only {
            only::check(&session.state(), &*self.table(session)?, change)
        } else {
            Ok(())
        }
    }

    /// Opens the partitions of the named table at all levels, whether or not it says ONLY.
    pub(super) async fn partitions(
        &mut self,
        session: &mut SessionState,
    ) -> Result<Vec<Arc<Table>>, Report> {
        if !self.table(session)?.is_declaratively_partitioned() {
            return Ok(Vec::new());
        }
        Ok(self.open_tree(session, self.named).await?.split_off(1))
    }

    /// The plan of a table that has been opened.
    pub(super) fn plan(&mut self, table: Oid) -> Result<&mut TablePlan, Report> {
        self.plans.get_mut(&table).ok_or_else(|| Report::internal("a table has not been opened"))
    }
}

impl TablePlan {
    fn new(before: Arc<Table>) -> Self {
        Self {
            before,
            values: BTreeMap::new(),
            computed: BTreeSet::new(),
            refusal: None,
            not_nulls: BTreeSet::new(),
            checks: BTreeSet::new(),
        }
    }

    /// The columns that get new values, by attnum.
    pub(super) fn changed(&self) -> impl Iterator<Item = i16> {
        self.values.keys().chain(&self.computed).copied()
    }

    /// The columns that get another type, by attnum. Other columns with new values are new.
    pub(super) fn retyped(&self) -> impl Iterator<Item = i16> {
        self.values.keys().copied().filter(|attnum| self.before.column(*attnum).is_some())
    }
}

/// A table as it is now.
pub(super) fn current(session: &SessionState, table: Oid) -> Result<Arc<Table>, Report> {
    let gone = || Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile");
    session.state().table(table).ok_or_else(gone)
}

/// The tables that inherit directly from one.
pub(super) fn children(session: &SessionState, table: Oid) -> Vec<Oid> {
    session.state().children(table).map(|child| child.oid).collect()
}

/// The error 42P16.
pub(super) fn invalid(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// A notice without a code of its own.
pub(super) fn notice(message: impl Into<String>) -> Report {
    Report::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

fn only_constrains(action: &TableAction) -> bool {
    matches!(
        action,
        TableAction::AddConstraint { .. }
            | TableAction::ValidateConstraint { .. }
            | TableAction::AlterConstraint { .. }
            | TableAction::Triggers { .. }
            | TableAction::SetNotNull { .. }
            | TableAction::AttachPartition { .. }
    )
}
