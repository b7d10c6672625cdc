//! The target of a write, computed once for each catalog version: the positions of columns in the
//! stored row, how the key is encoded, which constraints are checked, and which synchronous index
//! entries are written with a row.
//!
//! A *visible row* has one value for each column that `*` shows; a *stored row* has one for each
//! column that the table ever had, plus the hidden row id of a table without a primary key.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use bytes::Bytes;
use catalog::objects::triggers::Trigger;
use catalog::objects::{Column, Enforcement, Generated, Index, IndexScope, PartitionMap, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, ShownValue, SqlError, Violation};
use common::ids::{CatalogVersion, Oid};
use common::row;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, Volatility};
use functions::context::{CatalogExtension, SessionSettings};
use functions::domains::{Conditions, Guard, in_domain};
use functions::effects::has_part;
use functions::routines::{as_call, has_call};
use partition::bounds::Bounds;
use rpc::worker_api::LockMode;
use types::format_settings::FormatSettings;

use crate::arena::Arena;
use crate::capture::Captured;
use crate::foreign_keys::TableKeys;
use crate::mirror::Mirror;
use crate::not_null;
use crate::partition_routing::Membership;
use crate::sync_index::SyncIndex;
use crate::write_set::{Destination, WriteSet};

/// A CHECK constraint, ready to run over visible rows.
pub struct CompiledCheck {
    pub name: String,
    pub condition: RowExpression,
    /// What that was compiled from.
    pub bound: Expr,
}

/// What a type's domains want of its values, ready to run; `None`: nothing.
pub fn guard(
    ty: SqlType,
    domain: Option<Oid>,
    settings: &SessionSettings,
) -> Result<Option<Guard>, Report> {
    let conditions = compiler::domain_conditions(ty, domain, settings).map_err(|e| e.report())?;
    Ok(conditions.map(|conditions| Guard::new(Arc::new(conditions), settings)))
}

/// A stored expression of a type, ready to run over rows that have just these columns.
pub fn compile_over(
    stored: &Stored,
    ty: SqlType,
    columns: &[Column],
    settings: &SessionSettings,
) -> Result<RowExpression, Report> {
    let names: Vec<_> = columns.iter().map(Column::named).collect();
    let types: Vec<SqlType> = columns.iter().map(|column| column.ty).collect();
    let bound = compiler::bind_stored(stored, &names, ty, settings).map_err(|e| e.report())?;
    RowExpression::compile(&bound.expr, &[("t", &types)], &[], ty, settings)
}

/// What is wrong with a value for what a guard is for.
pub fn check_domain(guard: &Guard, value: &Datum) -> Result<(), Report> {
    guard.check(value).map_err(|error| batch::errors::report(&error))
}

/// What the domains of parameters' types want of their values.
pub fn check_parameters(
    types: &[SqlType],
    values: &[Datum],
    settings: impl FnOnce() -> SessionSettings,
) -> Result<(), Report> {
    let may_refuse = |ty: &SqlType| ty.alias.is_some() || ty.scalar.is_row();
    if !types.iter().any(may_refuse) {
        return Ok(());
    }
    let settings = settings();
    for (ty, value) in types.iter().zip(values).filter(|(ty, _)| may_refuse(ty)) {
        if let Some(guard) = guard(*ty, ty.alias_oid(), &settings)? {
            check_domain(&guard, value)?;
        }
    }
    Ok(())
}

/// A table that is written to, at one catalog version.
pub struct TargetTable {
    pub version: CatalogVersion,
    pub table: Arc<Table>,
    pub schema_name: String,
    pub map: Arc<PartitionMap>,
    pub bounds: Arc<Bounds>,
    /// For each visible column, its position in the stored row.
    pub visible: Arc<[usize]>,
    pub row_types: Arc<[SqlType]>,
    pub missing: Arc<[Datum]>,
    /// For each key column, its position in the stored row.
    pub key_positions: Vec<usize>,
    pub checks: Vec<CompiledCheck>,
    /// What domains want of visible columns.
    domains: Vec<(usize, Guard)>,
    /// The visible columns whose domain has a NOT VALID constraint.
    unvalidated: Vec<usize>,
    session_checks: SessionChecks,
    /// (position in the visible row, expression that computes its value)
    generated: Vec<(usize, RowExpression)>,
    pub sync_indexes: Vec<SyncIndex>,
    /// While its partitioning is changed online.
    pub mirror: Option<Mirror>,
    /// If it is published, or the change stream has its changes.
    pub captured: Option<Captured>,
    /// The positions in the stored row that [checked](is_checked) indexes read.
    checked: BTreeSet<usize>,
    /// The position of the hidden row id.
    pub row_id: Option<usize>,
    /// The constraint that the table's own key enforces.
    pub key_constraint: Option<Oid>,
    /// Columns of some unique key: who changes one of them locks the row against those who look at
    /// its keys.
    key_columns: BTreeSet<i16>,
    /// Which rows it may have, as a partition.
    membership: Membership,
    /// Triggers of a table from which it inherits read its changed rows.
    pub is_watched: bool,
    /// Its foreign keys and those to it, if there are any.
    pub foreign_keys: Option<TableKeys>,
    /// Its checks, generated columns or unique indexes call user-defined functions: see
    /// `functions::answers`.
    pub calls_routines: bool,
    pub unique_indexes: Vec<Arc<Index>>,
}

impl TargetTable {
    /// Compiles what writing to the table needs.
    pub fn new(
        state: &CatalogState,
        table: &Arc<Table>,
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let missing_map =
            || Report::internal(format!("table \"{}\" has no partition map", table.name));
        let map = state.partition_map(table.storage).ok_or_else(missing_map)?;
        let bounds = state.bounds(table.storage).ok_or_else(missing_map)?;
        let visible: Arc<[usize]> = table.visible_columns().map(|c| position(c.attnum)).collect();
        let names: Vec<_> = table.visible_columns().map(|c| c.named()).collect();
        let types: Vec<SqlType> = names.iter().map(|(_, ty, _)| *ty).collect();
        let reader = compiler::for_shared_definition(settings);
        let mut calls_routines = false;
        let mut compile = |stored: &Stored, ty: SqlType| {
            let bound =
                compiler::bind_stored(stored, &names, ty, &reader).map_err(|e| e.report())?;
            calls_routines |= has_call(&bound.expr);
            RowExpression::compile(&bound.expr, &[("t", &types)], &[], ty, settings)
                .map(|compiled| (compiled, bound.expr))
        };
        let mut checks = Vec::with_capacity(table.checks.len());
        for check in table.checks.iter().filter(|check| !check.not_enforced) {
            let (condition, bound) = compile(&check.expression, Scalar::Bool.into())?;
            checks.push(CompiledCheck { name: check.name.clone(), condition, bound });
        }
        // Programs name their constraints so that one guards another.
        checks.sort_by(|a, b| a.name.cmp(&b.name));
        let conditions = column_conditions(table, &reader)?;
        let domains: Vec<_> =
            conditions.iter().map(|(at, of)| (*at, Guard::new(Arc::clone(of), settings))).collect();
        let mut generated = Vec::new();
        for (at, column) in table
            .visible_columns()
            .enumerate()
            .filter(|(_, c)| c.generated == Some(Generated::Stored))
        {
            let Some(stored) = &column.default else { continue };
            generated.push((at, compile(stored, column.ty)?.0));
        }
        let key_constraint =
            table.uniques.iter().find(|u| u.enforced_by == Enforcement::TableKey).map(|u| u.oid);
        let unique_indexes: Vec<Arc<Index>> =
            state.indexes_of(table).filter(|index| index.unique).cloned().collect();
        calls_routines |= domains.iter().any(|(_, guard)| guard.calls_routines())
            || state.indexes_of(table).any(|index| index.has_entries() && index.calls_routines());
        Ok(Self {
            key_columns: key_columns(table, &unique_indexes),
            calls_routines,
            unique_indexes,
            version: state.version(),
            schema_name: state.schema(table.schema).map(|s| s.name.clone()).unwrap_or_default(),
            map,
            bounds,
            visible,
            row_types: table.row_types().into(),
            missing: table.missing_values().into(),
            key_positions: table.partitioning.key_columns.iter().map(|a| position(*a)).collect(),
            session_checks: SessionChecks::of(table, &checks, conditions),
            checks,
            membership: Membership::new(state, table),
            is_watched: watchers(state, table).next().is_some(),
            domains,
            unvalidated: unvalidated_columns(table, settings),
            generated,
            sync_indexes: SyncIndex::all_of(state, table, settings)?,
            mirror: Mirror::of(state, table, settings)?,
            captured: Captured::of(state, table),
            checked: checked_positions(state, table),
            row_id: table.columns.iter().position(|c| c.hidden && !c.dropped),
            key_constraint,
            foreign_keys: TableKeys::new(state, table, settings)?,
            table: Arc::clone(table),
        })
    }

    /// Of visible columns that an UPDATE assigns, by position, those that belong to a unique key.
    pub fn assigned_keys(
        &self,
        assigned: impl Iterator<Item = usize>,
    ) -> impl Iterator<Item = usize> {
        assigned.filter(|at| {
            let attnum = self
                .visible
                .get(*at)
                .and_then(|stored| self.table.columns.get(*stored))
                .map(|column| column.attnum);
            attnum.is_some_and(|attnum| self.key_columns.contains(&attnum))
        })
    }

    /// How an UPDATE locks rows when it changes the visible columns at these positions.
    pub fn lock_mode(&self, changed: impl Iterator<Item = usize>) -> LockMode {
        if self.assigned_keys(changed).next().is_some() {
            LockMode::ForUpdate
        } else {
            LockMode::ForNoKeyUpdate
        }
    }

    /// Whether two forms of a stored row have identical values in all unique keys.
    pub fn has_same_keys(&self, a: &[u8], b: &[u8]) -> Result<bool, Report> {
        let (a, b) = (self.decode(a)?, self.decode(b)?);
        Ok(self.key_columns.iter().copied().map(position).all(|at| a[at].is_identical(&b[at])))
    }

    /// Whether rows that come or go have index entries that their owner may refuse.
    pub fn has_checked_entries(&self) -> bool {
        !self.checked.is_empty()
    }

    /// Whether triggers must know of rows once they are written.
    pub fn fires_after_rows(&self) -> bool {
        let needs_rows = |trigger: &Trigger| trigger.is_row || trigger.has_transition_tables();
        self.is_watched
            || self
                .table
                .triggers
                .iter()
                .any(|trigger| needs_rows(trigger) && trigger.is_after() && trigger.is_enabled)
    }

    /// Whether two forms of a stored row may differ in index entries that their owner may refuse.
    pub fn changes_checked_entries(&self, old: &[Datum], new: &[Datum]) -> bool {
        self.checked.iter().any(|&at| old.get(at) != new.get(at))
    }

    /// Whether an UPDATE of these visible columns, or a DELETE, writes nothing but the row and its
    /// local index entries, and has only NOT NULL and [`Self::checks`] to satisfy.
    pub fn changes_only_row(&self, assigned: Option<&[usize]>) -> bool {
        let is_plain = self.captured.as_ref().is_none_or(Captured::is_idle)
            && self.mirror.is_none()
            && !self.calls_routines
            && !self.fires_after_rows();
        let Some(assigned) = assigned else { return is_plain && self.sync_indexes.is_empty() };
        let is_assigned = |at: usize| assigned.iter().any(|visible| self.visible[*visible] == at);
        is_plain
            && self.generated.is_empty()
            && !self.reads_session()
            && self.table.partition_bound.is_none()
            && self.assigned_keys(assigned.iter().copied()).next().is_none()
            && !self.domains.iter().any(|(at, _)| assigned.contains(at))
            && !self.sync_indexes.iter().flat_map(SyncIndex::positions).any(is_assigned)
    }

    /// Where the table's rows go.
    pub fn destination(&self) -> Destination<'_> {
        Destination {
            relation: self.table.storage,
            map: &self.map,
            bounds: &self.bounds,
            constraint: self.key_constraint,
        }
    }

    /// The types of a visible row.
    pub fn visible_types(&self) -> Vec<SqlType> {
        self.visible.iter().map(|&at| self.row_types[at]).collect()
    }

    /// The stored row of a visible one; `row_id` fills the hidden column.
    pub fn stored(&self, visible: Vec<Datum>, row_id: Option<i64>) -> Vec<Datum> {
        if visible.len() == self.row_types.len() {
            return visible;
        }
        let mut stored = vec![Datum::Null; self.row_types.len()];
        for (value, &at) in visible.into_iter().zip(self.visible.iter()) {
            stored[at] = value;
        }
        if let (Some(at), Some(id)) = (self.row_id, row_id) {
            stored[at] = Datum::Int8(id);
        }
        stored
    }

    /// The visible columns of a stored row.
    pub fn visible_of(&self, stored: &[Datum]) -> Vec<Datum> {
        self.visible.iter().map(|&at| stored[at].clone()).collect()
    }

    /// The same, borrowed unless a hidden column lies between the visible ones.
    pub fn visible_in<'a>(&self, stored: &'a [Datum]) -> Cow<'a, [Datum]> {
        if self.is_dense() {
            stored[..self.visible.len()].into()
        } else {
            self.visible_of(stored).into()
        }
    }

    /// Whether the visible columns are the first ones.
    fn is_dense(&self) -> bool {
        self.visible.last().is_none_or(|last| last + 1 == self.visible.len())
    }

    /// A stored row with new values of its visible columns.
    pub fn changed(&self, old: &[Datum], mut visible: Vec<Datum>) -> Vec<Datum> {
        if self.is_dense() {
            visible.extend_from_slice(&old[visible.len()..]);
            return visible;
        }
        let mut stored = old.to_vec();
        visible.into_iter().zip(self.visible.iter()).for_each(|(value, &at)| stored[at] = value);
        stored
    }

    /// The encoded key of a stored row.
    pub fn key(&self, stored: &[Datum]) -> Result<Bytes, Report> {
        self.key_in(&mut Arena::default(), stored)
    }

    /// The same for one of many.
    pub fn key_in(&self, arena: &mut Arena, stored: &[Datum]) -> Result<Bytes, Report> {
        let values: Cow<'_, [Datum]> = match &self.key_positions[..] {
            all @ [first, ..] if all.iter().copied().eq(*first..first + all.len()) => {
                stored[*first..][..all.len()].into()
            }
            all => all.iter().map(|&at| stored[at].clone()).collect(),
        };
        arena.make(|key| {
            key.reserve(32);
            self.table.partitioning.key.encode(&values, key).map_err(|e| e.report())
        })
    }

    /// The bytes of a stored row that is to be added to these writes.
    pub(crate) fn encode(&self, writes: &mut WriteSet, stored: &[Datum]) -> Result<Bytes, Report> {
        let size = |value: &Datum| match value {
            Datum::Text(text) => text.len() + 3,
            Datum::Bytea(bytes) => bytes.len() + 3,
            Datum::Uuid(_) | Datum::Interval(_) | Datum::Numeric(_) => 16,
            _ => 8,
        };
        writes.arena.make(|out| {
            out.reserve(8 + stored.iter().map(size).sum::<usize>());
            row::encode_row(&self.row_types, stored, out).map_err(|e| e.report())?;
            writes.stamp.inspect(|xmin| row::stamp(out, *xmin));
            Ok(())
        })
    }

    /// The values of a stored row's bytes.
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<Datum>, Report> {
        row::decode_row(&self.row_types, &self.missing, bytes).map_err(|e| e.report())
    }

    /// Fills in the columns that are made of a visible row's others.
    pub fn generate(&self, visible: &mut [Datum]) -> Result<(), Report> {
        for (at, expression) in &self.generated {
            visible[*at] = expression.evaluate(&[visible], &[])?;
        }
        Ok(())
    }

    /// Whether a column's value is made of the row's others.
    pub fn is_generated(&self, visible: usize) -> bool {
        self.generated.iter().any(|(at, _)| *at == visible)
    }

    /// What the domain of a visible column demands of a value.
    ///
    /// Those with user-defined functions, and those that read the session, are left to
    /// [`Self::check`].
    pub fn check_domain(&self, column: usize, value: &Datum) -> Result<(), Report> {
        self.domains
            .iter()
            .filter(|(at, guard)| *at == column && !(self.calls_routines && guard.calls_routines()))
            .filter(|(at, _)| self.session_checks.domain(*at).is_none())
            .try_for_each(|(_, guard)| check_domain(guard, value))
    }

    /// Whether a constraint reads the clock, the current role or a setting, so that [`Self::check`]
    /// needs the options of its statement.
    pub fn reads_session(&self) -> bool {
        !self.session_checks.is_empty()
    }

    /// Whether a CHECK constraint calls `current_setting`, so that the options need the catalog.
    pub fn looks_up_settings(&self) -> bool {
        self.session_checks.looks_up_settings
    }

    /// Whether a visible column's value has passed its domain in another session or before a NOT
    /// VALID constraint, and must not be judged again. A trigger may have replaced the value.
    fn is_copied(&self, at: usize, copied: &[String]) -> bool {
        (self.session_checks.domain(at).is_some() || self.unvalidated.contains(&at))
            && copied.contains(&self.table.columns[self.visible[at]].name)
            && !self.table.triggers.iter().any(|trigger| trigger.is_row && trigger.is_before)
    }

    /// What domains demand, NOT NULL and CHECK, over a visible row. `copied` is
    /// [`compiler::bound::BoundInsert::copied`].
    pub fn check(
        &self,
        visible: &[Datum],
        copied: &[String],
        format: &FormatSettings,
        options: StatementOptions<'_>,
    ) -> Result<(), Report> {
        for (at, guard) in self.domains.iter().filter(|(at, _)| !self.is_copied(*at, copied)) {
            self.session_checks.check_domain((*at, guard), &visible[*at], options)?;
        }
        self.check_constraints(visible, format, options)
    }

    /// The same for the new form of a stored row. A value that stays is not checked again, because
    /// it may be older than a NOT VALID constraint of its domain.
    pub fn check_update(
        &self,
        old: &[Datum],
        visible: &[Datum],
        format: &FormatSettings,
        options: StatementOptions<'_>,
    ) -> Result<(), Report> {
        for (at, guard) in &self.domains {
            if visible[*at] != old[self.visible[*at]] {
                self.session_checks.check_domain((*at, guard), &visible[*at], options)?;
            }
        }
        self.check_constraints(visible, format, options)
    }

    fn check_constraints(
        &self,
        visible: &[Datum],
        format: &FormatSettings,
        options: StatementOptions<'_>,
    ) -> Result<(), Report> {
        for (column, value) in self.table.visible_columns().zip(visible) {
            if value.is_null()
                && (column.not_null || not_null::unvalidated(&self.table, column).is_some())
            {
                let mut report = Report::new(
                    SqlState::NOT_NULL_VIOLATION,
                    format!(
                        "null value in column \"{}\" of relation \"{}\" violates not-null \
                         constraint",
                        column.name, self.table.name
                    ),
                )
                .with_violation(self.failing_row(visible, format));
                report.column = Some(column.name.clone());
                return Err(self.named(report, None));
            }
        }
        for check in &self.checks {
            if self.session_checks.evaluate(check, visible, options)? == Datum::Bool(false) {
                let report = Report::new(
                    SqlState::CHECK_VIOLATION,
                    format!(
                        "new row for relation \"{}\" violates check constraint \"{}\"",
                        self.table.name, check.name
                    ),
                )
                .with_violation(self.failing_row(visible, format));
                return Err(self.named(report, Some(&check.name)));
            }
        }
        if !self.is_home_of(visible)? {
            let message = format!(
                "new row for relation \"{}\" violates partition constraint",
                self.table.name
            );
            return Err(self.named(
                Report::new(SqlState::CHECK_VIOLATION, message)
                    .with_violation(self.failing_row(visible, format)),
                None,
            ));
        }
        Ok(())
    }

    /// Whether a visible row may be in this table: a partition has those within its bound alone.
    pub fn is_home_of(&self, visible: &[Datum]) -> Result<bool, Report> {
        self.membership.holds(visible)
    }

    /// A visible row as the detail of an error shows it.
    pub fn failing_row(&self, visible: &[Datum], format: &FormatSettings) -> Violation {
        /// PostgreSQL shows this many bytes of a value.
        const SHOWN_MAX: usize = 64;
        let shown = self.table.visible_columns().zip(visible).map(|(column, value)| {
            let mut text = match value {
                Datum::Null => "null".to_owned(),
                value => types::value::text_output::to_text(value, column.ty, format),
            };
            if let Some((end, _)) = text.char_indices().nth(SHOWN_MAX) {
                text.replace_range(end.., "...");
            }
            ShownValue { attnum: column.attnum, column: column.name.clone(), text }
        });
        Violation::FailingRow(shown.collect())
    }

    /// With the names of the table and a constraint of it.
    pub fn named(&self, mut report: Report, constraint: Option<&str>) -> Report {
        report.schema = Some(self.schema_name.clone());
        report.table = Some(self.table.name.clone());
        report.constraint = constraint.map(str::to_owned);
        report
    }
}

fn key_columns(table: &Table, unique_indexes: &[Arc<Index>]) -> BTreeSet<i16> {
    // Foreign keys cannot point to what is computed, or to some of the rows.
    let whole = unique_indexes.iter().filter(|index| index.computations().next().is_none());
    let of_indexes = whole.flat_map(|index| index.columns.iter().map(|column| &column.attnum));
    of_indexes
        .chain(table.keys().flat_map(|unique| &unique.columns))
        .chain(&table.partitioning.key_columns)
        .copied()
        .collect()
}

/// Whether an entry may be a duplicate, be too long, fail to compute, or have another owner.
fn is_checked(index: &Index) -> bool {
    index.unique
        || index.scope != IndexScope::Local
        || index.method.is_some()
        || index.computations().next().is_some()
        || index.key.columns.iter().any(|column| row::width_of(column.ty).is_none())
}

fn checked_positions(state: &CatalogState, table: &Table) -> BTreeSet<usize> {
    let indexes: Vec<_> = table
        .indexes
        .iter()
        .filter_map(|oid| state.index(*oid))
        .filter(|index| is_checked(index))
        .collect();
    if indexes.iter().any(|index| index.computations().next().is_some()) {
        return (0..table.columns.len()).collect();
    }
    let attnums = indexes.iter().flat_map(|index| {
        index.columns.iter().map(|column| column.attnum).chain(index.include.iter().copied())
    });
    attnums.map(position).collect()
}

/// What domains want of the visible columns, by their positions.
fn column_conditions(
    table: &Table,
    settings: &SessionSettings,
) -> Result<Vec<(usize, Arc<Conditions>)>, Report> {
    let mut all = Vec::new();
    for (at, column) in table.visible_columns().enumerate() {
        let conditions = compiler::domain_conditions(column.ty, column.domain, settings);
        all.extend(conditions.map_err(|error| error.report())?.map(|it| (at, Arc::new(it))));
    }
    Ok(all)
}

/// The positions of the visible columns whose domain has a NOT VALID constraint.
fn unvalidated_columns(table: &Table, settings: &SessionSettings) -> Vec<usize> {
    let is_unvalidated = |oid: Oid| {
        settings.types.by_either_oid(oid).is_some_and(|(ty, _)| {
            let chain = settings.types.domain_chain(ty.oid);
            chain
                .iter()
                .filter_map(|it| it.domain())
                .flat_map(|it| &it.checks)
                .any(|it| it.not_valid)
        })
    };
    let columns = table.visible_columns().enumerate();
    columns.filter(|(_, column)| column.domain.is_some_and(is_unvalidated)).map(|it| it.0).collect()
}

/// The options of a statement; `None` will do for a table without such constraints.
pub type StatementOptions<'a> = Option<&'a Arc<ConfigOptions>>;

/// The constraints of a table that read the clock, the current role or a setting.
///
/// A [`TargetTable`] is compiled with the settings of whichever session writes first, and is then
/// shared by all. So these constraints take the options of the statement that checks a row.
struct SessionChecks {
    /// The names of the CHECK constraints.
    checks: Vec<String>,
    looks_up_settings: bool,
    /// What domains want of visible columns.
    domains: Vec<(usize, Arc<Conditions>)>,
    /// Of the visible columns.
    types: Vec<SqlType>,
}

impl SessionChecks {
    fn of(
        table: &Table,
        checks: &[CompiledCheck],
        mut domains: Vec<(usize, Arc<Conditions>)>,
    ) -> Self {
        let types: Vec<SqlType> = table.visible_columns().map(|column| column.ty).collect();
        domains.retain(|(at, conditions)| {
            let null = functions::resolve::literal(&Datum::Null, types[*at]);
            reads_session(&in_domain(null, Arc::clone(conditions)).expr)
        });
        let is_lookup = |part: &Expr| {
            functions::described_call(part).is_some_and(|call| call.name == "current_setting")
        };
        let looks_up_settings = checks.iter().any(|check| has_part(&check.bound, is_lookup));
        let checks = checks.iter().filter(|check| reads_session(&check.bound));
        let checks = checks.map(|check| check.name.clone()).collect();
        Self { checks, looks_up_settings, domains, types }
    }

    fn is_empty(&self) -> bool {
        self.checks.is_empty() && self.domains.is_empty()
    }

    /// The conditions of a visible column's domain, if it is among these.
    fn domain(&self, column: usize) -> Option<&Arc<Conditions>> {
        self.domains.iter().find(|(at, _)| *at == column).map(|(_, conditions)| conditions)
    }

    /// Checks a value against the domain of a visible column, whose shared guard is given.
    fn check_domain(
        &self,
        (column, shared): (usize, &Guard),
        value: &Datum,
        options: StatementOptions<'_>,
    ) -> Result<(), Report> {
        let Some(conditions) = self.domain(column) else { return check_domain(shared, value) };
        check_domain(&Guard::new(Arc::clone(conditions), settings_in(options)?), value)
    }

    /// The value of any CHECK constraint of the table for a visible row.
    fn evaluate(
        &self,
        check: &CompiledCheck,
        visible: &[Datum],
        options: StatementOptions<'_>,
    ) -> Result<Datum, Report> {
        if check.condition.takes_session() || !self.checks.contains(&check.name) {
            return check.condition.evaluate_in(options, &[visible], &[]);
        }
        let (rows, ty) = ([("t", self.types.as_slice())], Scalar::Bool.into());
        let (bound, settings) = (&check.bound, settings_in(options)?);
        let compiled = match options.and_then(|it| it.extensions.get::<CatalogExtension>()) {
            Some(CatalogExtension(lookup)) => {
                RowExpression::compile_here(bound, &rows, &[], ty, settings, Arc::clone(lookup))
            }
            None => RowExpression::compile(bound, &rows, &[], ty, settings),
        };
        compiled?.evaluate(&[visible], &[])
    }
}

/// The session itself runs user-defined functions, so they do not count.
fn reads_session(condition: &Expr) -> bool {
    has_part(condition, |part: &Expr| match part {
        Expr::ScalarFunction(call) => {
            call.func.signature().volatility != Volatility::Immutable && as_call(part).is_none()
        }
        _ => false,
    })
}

fn settings_in(options: StatementOptions<'_>) -> Result<&SessionSettings, Report> {
    options
        .and_then(|options| options.extensions.get::<SessionSettings>())
        .ok_or_else(|| Report::internal("a constraint lacks the settings of its statement"))
}

/// A column's position in the stored row.
pub fn position(attnum: i16) -> usize {
    usize::try_from(attnum).unwrap_or(1).saturating_sub(1)
}

/// The tables from which one inherits, directly or not, whose triggers read changed rows as tables:
/// these have the rows of all.
pub fn watchers(state: &CatalogState, table: &Table) -> impl Iterator<Item = Arc<Table>> + use<> {
    let mut found: Vec<Arc<Table>> =
        table.parents.iter().filter_map(|parent| state.table(*parent)).collect();
    let mut at = 0;
    while let Some(parents) = found.get(at).map(|table| table.parents.clone()) {
        let new = |parent: &Oid| !found.iter().any(|known| known.oid == *parent);
        let above: Vec<Arc<Table>> = parents
            .iter()
            .filter(|parent| new(parent))
            .filter_map(|parent| state.table(*parent))
            .collect();
        found.extend(above);
        at += 1;
    }
    found.into_iter().filter(|table| table.triggers.iter().any(Trigger::has_transition_tables))
}
