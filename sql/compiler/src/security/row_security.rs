//! Row security: the policies of a table become conditions on the rows that are read, and on those
//! that are written.
//!
//! A new row is checked where its values become final: in the statement's plan, or by the executor
//! if the table has BEFORE row triggers. In a plan the values become columns first, so that a
//! volatile one is stored as it was checked.

use std::sync::Arc;

use binder::schema::{RelationInfo, RelationKind, RowPolicy, RowSecurity, ViewInfo};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::{Expr, lit};
use functions::collation::Derivation;
use functions::effects::has_part;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use logical::nested::Nested;

use crate::bound::{ConflictAction, OnConflict};
use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{ScopeColumn, ScopeTable, attnums};
use crate::dml::merge::case;
use crate::error::{CompileError, Result};
use crate::security::privileges::unrecorded;
use crate::view::updatable::{ViewTarget, row_values};

/// What a condition is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// To leave rows out.
    Filter,
    /// To refuse rows, which are called so; `true`: by the condition on rows that are there.
    Check(&'static str, bool),
}

impl Compiler<'_> {
    /// The policies that count for a table now.
    fn row_security(&self, info: &RelationInfo) -> Result<Option<Arc<RowSecurity>>> {
        if info.kind != RelationKind::Table {
            return Ok(None);
        }
        Ok(self.view.row_security(info.oid, self.through(), &self.settings)?)
    }

    /// Whether policies count for a table.
    pub(crate) fn is_secured(&self, info: &RelationInfo) -> Result<bool> {
        Ok(self.row_security(info)?.is_some())
    }

    /// Does something with a table that is changed through a view: the view's owner does it.
    pub(crate) fn beneath<T>(
        &self,
        view: Option<&ViewTarget>,
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let Some(level) = ViewTarget::levels(view).first() else { return run() };
        self.owners.borrow_mut().push(level.through);
        let done = run();
        self.owners.borrow_mut().pop();
        done
    }

    /// The rows of an INSERT, which must fulfil the policies; `None` where there are none.
    pub(crate) fn checked_insert(
        &self,
        source: &Plan,
        info: &RelationInfo,
        reads: bool,
    ) -> Result<Option<Plan>> {
        if !self.is_secured(info)? {
            return Ok(None);
        }
        let columns = source.names().into_iter().map(Expr::Column);
        let values: Vec<TypedExpr> = columns
            .zip(&info.columns)
            .map(|(value, column)| TypedExpr::new(value, column.ty))
            .collect();
        let (plan, values) = self.checked_rows(source.clone(), info, values, 'a', reads)?;
        let outputs = values.into_iter().zip(&info.columns);
        let outputs = outputs
            .map(|(value, column)| Output { name: column.name.clone(), value, origin: None })
            .collect();
        Ok(Some(self.project(plan, outputs)?.plan))
    }

    /// ON CONFLICT DO UPDATE, with what the policies say of the row that is there and of what
    /// becomes of it.
    pub(crate) fn checked_conflict(
        &self,
        conflict: OnConflict,
        info: &RelationInfo,
    ) -> Result<OnConflict> {
        let ConflictAction::Update { assignments, filter: given, .. } = &conflict.action else {
            return Ok(conflict);
        };
        if !self.is_secured(info)? {
            return Ok(conflict);
        }
        let old = row_values("t", info);
        let mut demands = self.demands(info, &old, 'w', Purpose::Check("new", true))?;
        let visible = self.demands(info, &old, 'r', Purpose::Check("new", true))?;
        // Whether WHERE holds for a hidden row would tell of its values, however it is computed.
        let reads_old = |part: &Expr| {
            Nested::of(part).is_some()
                || part.try_as_col().is_some_and(|column| {
                    column.relation.as_ref().is_none_or(|row| row.table() != "excluded")
                })
        };
        let guard = match given {
            Some(given) if !has_part(given, reads_old) => {
                demands.extend(visible);
                lit(true)
            }
            _ => demanded(lit(true), visible),
        };
        let filter = Some(demanded(given.clone().unwrap_or_else(|| lit(true)), demands));
        Ok(OnConflict {
            action: self.conflict_update(info, assignments.clone(), Some(guard), filter)?,
            ..conflict
        })
    }

    /// The row that DO UPDATE makes of `t.<i>`, which must fulfil the policies.
    pub(crate) fn checked_upsert(
        &self,
        rows: Plan,
        info: &RelationInfo,
        assigned: &[(usize, Expr)],
    ) -> Result<(Plan, Vec<TypedExpr>)> {
        let mut new = row_values("t", info);
        for (at, value) in assigned {
            new[*at].expr = value.clone();
        }
        let (rows, new) = self.new_columns(rows, info, new)?;
        let holds = self.checked_new(info, lit(true), &new, &['w', 'r'])?;
        Ok((self.filter(rows, holds)?, new))
    }

    /// The condition of a clause of MERGE, with what the policies say of the row that it changes.
    pub(crate) fn checked_old(
        &self,
        info: &RelationInfo,
        condition: Expr,
        old: &[TypedExpr],
        command: char,
    ) -> Result<Expr> {
        Ok(demanded(condition, self.demands(info, old, command, Purpose::Check("target", true))?))
    }

    /// Records the accesses of the policies for changes. As in PostgreSQL, a MERGE needs the
    /// privileges of all of them, whichever actions it has.
    pub(crate) fn note_merge_policies(&self, info: &RelationInfo) -> Result<()> {
        let row = row_values("t", info);
        let all = [('w', true), ('w', false), ('d', true), ('a', false)];
        for (command, is_old) in all {
            self.on_trial(|| self.demands(info, &row, command, Purpose::Check("new", is_old)))?;
        }
        Ok(())
    }

    /// The values of a new row as columns of a plan, if policies are going to look at them.
    pub(crate) fn new_columns(
        &self,
        plan: Plan,
        info: &RelationInfo,
        values: Vec<TypedExpr>,
    ) -> Result<(Plan, Vec<TypedExpr>)> {
        if !self.is_secured(info)? {
            return Ok((plan, values));
        }
        let named = values.into_iter().zip(&info.columns);
        let outputs =
            named.map(|(value, column)| Output { name: column.name.clone(), value, origin: None });
        let (plan, outputs) = self.put_beside(plan, outputs.collect())?;
        Ok((plan, outputs.into_iter().map(|output| output.value).collect()))
    }

    /// A condition, with what the policies of some commands say of [`Self::new_columns`] where it
    /// holds.
    pub(crate) fn checked_new(
        &self,
        info: &RelationInfo,
        condition: Expr,
        new: &[TypedExpr],
        commands: &[char],
    ) -> Result<Expr> {
        if self.row_security(info)?.is_none_or(|security| security.has_before_triggers) {
            return Ok(condition);
        }
        let mut demands = Vec::new();
        for command in commands {
            demands.extend(self.demands(info, new, *command, Purpose::Check("new", false))?);
        }
        Ok(demanded(condition, demands))
    }

    /// The rows of a scan that commands may see.
    pub(crate) fn secured(
        &self,
        plan: Plan,
        table: &ScopeTable,
        info: &RelationInfo,
        commands: &[char],
    ) -> Result<Plan> {
        let Some(security) = self.row_security(info)? else { return Ok(plan) };
        let mut plan = plan;
        for command in commands {
            for (_, condition) in
                self.conditions(&security, table, info, *command, Purpose::Filter)?
            {
                plan = self.filter(plan, condition)?;
            }
        }
        Ok(plan.behind_barrier())
    }

    /// The values of new rows, of which the first demands what the policies say of them, so that
    /// nothing but what is written is looked at; `reads`: they must be seen too.
    pub(crate) fn checked_rows(
        &self,
        plan: Plan,
        info: &RelationInfo,
        values: Vec<TypedExpr>,
        command: char,
        reads: bool,
    ) -> Result<(Plan, Vec<TypedExpr>)> {
        if !self.is_secured(info)? {
            return Ok((plan, values));
        }
        let (plan, mut values) = self.new_columns(plan, info, values)?;
        let commands: Vec<char> = std::iter::once(command).chain(reads.then_some('r')).collect();
        let holds = self.checked_new(info, lit(true), &values, &commands)?;
        let Some(first) = values.first_mut() else {
            return Err(CompileError::unsupported("row-level security of a table without columns"));
        };
        let null = resolve::literal(&Datum::Null, first.ty).expr;
        first.expr = case(std::iter::once((holds, first.expr.clone())), null);
        Ok((plan, values))
    }

    /// What the policies demand of a new row `t.<i>` that BEFORE triggers may have changed; `None`
    /// where the plan checks it.
    pub(crate) fn demand_after_triggers(
        &self,
        info: &RelationInfo,
        command: char,
        reads: bool,
    ) -> Result<Option<Expr>> {
        if !self.row_security(info)?.is_some_and(|security| security.has_before_triggers) {
            return Ok(None);
        }
        let row = row_values("t", info);
        let (mut demands, purpose) = (Vec::new(), Purpose::Check("new", false));
        for command in std::iter::once(command).chain(reads.then_some('r')) {
            demands.extend(self.demands(info, &row, command, purpose)?);
        }
        Ok(Some(demanded(lit(true), demands)))
    }

    /// What the policies demand of a row, each of which fails unless it holds.
    fn demands(
        &self,
        info: &RelationInfo,
        values: &[TypedExpr],
        command: char,
        purpose: Purpose,
    ) -> Result<Vec<Expr>> {
        let Some(security) = self.row_security(info)? else { return Ok(Vec::new()) };
        let mut table = table_of(info, values);
        if matches!(purpose, Purpose::Check(_, false)) {
            self.generate(info, &mut table)?;
        }
        // Of rows to be seen nothing but USING counts.
        let checks = self.conditions(&security, &table, info, command, purpose)?;
        let (row, by) = match purpose {
            Purpose::Check(row, true) => (row, " (USING expression)"),
            Purpose::Check(row, false) => (row, ""),
            Purpose::Filter => ("new", ""),
        };
        let demand = |(policy, condition): (Option<String>, Expr)| {
            let policy = policy.map(|name| format!(" \"{name}\"")).unwrap_or_default();
            let message = format!(
                "{row} row violates row-level security policy{policy}{by} for table \"{}\"",
                info.name
            );
            functions::required_row(
                condition,
                resolve::literal(&Datum::Text(message), Scalar::Text.into()).expr,
            )
        };
        Ok(checks.into_iter().map(demand).collect())
    }

    /// Gives the columns of a new row that are generated the values that they will have.
    pub(crate) fn generate(&self, info: &RelationInfo, table: &mut ScopeTable) -> Result<()> {
        let given = table.clone();
        for (column, of) in table.columns.iter_mut().zip(&info.columns) {
            let Some(stored) = &of.generation else { continue };
            let value =
                self.stored(stored, given.clone(), Some(of.ty), "column generation expressions")?;
            column.value = resolve::assignment_cast(&self.cx(), value, of.ty, &of.name)?;
        }
        Ok(())
    }

    /// What must hold for a command, each with the name of the policy that alone demands it.
    fn conditions(
        &self,
        security: &RowSecurity,
        table: &ScopeTable,
        info: &RelationInfo,
        command: char,
        purpose: Purpose,
    ) -> Result<Vec<(Option<String>, Expr)>> {
        let said = |policy: &RowPolicy| match purpose {
            // Of rows that are to be seen USING alone speaks.
            Purpose::Check(_, false) if command != 'r' => {
                policy.check.clone().or_else(|| policy.using.clone())
            }
            _ => policy.using.clone(),
        };
        let of_command = security
            .policies
            .iter()
            .filter(|policy| policy.command == command || policy.command == '*');
        let (permissive, restrictive): (Vec<_>, Vec<_>) = of_command
            .filter_map(|policy| Some((policy, said(policy)?)))
            .partition(|(policy, _)| policy.is_permissive);
        let compiled = |stored: &Arc<ViewInfo>| self.policy_condition(stored, table, info, purpose);
        let any = permissive.iter().map(|(_, it)| compiled(it)).collect::<Result<Vec<_>>>()?;
        // Without a permissive one nothing is allowed.
        let Some(any) = any.into_iter().reduce(Expr::or) else {
            return Ok(vec![(None, lit(false))]);
        };
        let all =
            restrictive.iter().map(|(policy, it)| Ok((Some(policy.name.clone()), compiled(it)?)));
        std::iter::once(Ok((None, any))).chain(all).collect()
    }

    fn policy_condition(
        &self,
        stored: &Arc<ViewInfo>,
        table: &ScopeTable,
        info: &RelationInfo,
        purpose: Purpose,
    ) -> Result<Expr> {
        let wrong = || CompileError::unsupported("a policy of this form");
        let query = self.in_definition(|| self.binder().view(stored))?.intact()?;
        let select = query.as_select().ok_or_else(wrong)?;
        let condition = select.filter.as_ref().ok_or_else(wrong)?;
        let item = &select.from.first().ok_or_else(wrong)?.first.item;
        // A subquery may read the table itself, unless that takes a policy with a subquery again.
        if condition.has_query() && self.securing.borrow().contains(&info.oid) {
            let message =
                format!("infinite recursion detected in policy for relation \"{}\"", info.name);
            return Err(CompileError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        // What a policy reads of its own row is no business of the user's privileges.
        let scope = unrecorded(table.clone()).called(item).into();
        let env = Environment::new(&scope, None, None, "policy expressions");
        let env = if purpose == Purpose::Filter { env.filtering() } else { env };
        self.securing.borrow_mut().push(info.oid);
        let bound = self.in_definition(|| self.condition(condition, &env, "POLICY"));
        self.securing.borrow_mut().pop();
        bound
    }
}

/// A row of these values, under the table's name.
fn table_of(info: &RelationInfo, values: &[TypedExpr]) -> ScopeTable {
    let columns = info.columns.iter().zip(values).map(|(column, value)| ScopeColumn {
        name: column.name.clone(),
        arrow: column.ty.arrow(),
        value: value
            .clone()
            .collated(column.collation.map_or(Derivation::Default, Derivation::Implicit)),
        origin: None,
    });
    ScopeTable {
        attnums: attnums(info),
        name: info.name.clone(),
        columns: columns.collect(),
        ..ScopeTable::default()
    }
}

/// A condition that looks at the demands where it holds, one after the other.
fn demanded(condition: Expr, demands: Vec<Expr>) -> Expr {
    demands
        .into_iter()
        .fold(condition, |holds, demand| case(std::iter::once((holds, demand)), lit(false)))
}
