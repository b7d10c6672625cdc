//! UPDATE and DELETE: a query that gives the rows to change, each once.

use binder::schema::{RelationInfo, RelationKind};
use common::datum::Datum;
use common::types::Scalar;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, lit};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Assignment, Delete, Expr as Tree, FromItem, Kind, Node, Update};

use crate::bound::{BoundDelete, BoundReturning, BoundUpdate, RowCheckKind};
use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::{Plan, one_row};
use crate::context::relation::{Output, Relation};
use crate::context::scope::{RowIdentity, RuleRows, Scope, ScopeTable, Source};
use crate::dml::assignments::refuse_update;
use crate::dml::returning::Returns;
use crate::error::{CompileError, Result};
use crate::security::target_uses::{TargetUses, columns_named};
use crate::view::updatable::{ViewChange, ViewTarget};

/// What UPDATE and DELETE have in common.
struct Change<'t> {
    kind: ViewChange,
    target: &'t tree::Target,
    /// FROM or USING.
    others: &'t [FromItem],
    filter: Option<&'t Tree>,
    assignments: &'t [Assignment],
    uses: TargetUses,
}

/// The target, and FROM or USING beside it.
struct Target {
    info: std::sync::Arc<RelationInfo>,
    plan: Plan,
    /// The table's columns.
    own: Vec<TypedExpr>,
    /// The view through which it is changed.
    view: Option<ViewTarget>,
    /// The columns that the statement may name: the table's or the view's, and those of the others.
    scope: Scope,
    identity: RowIdentity,
    /// Whether policies concern these rows. They do not if a rule replaces the change.
    has_policies: bool,
}

impl Target {
    /// What the statement sees of its target.
    fn shape(&self) -> &RelationInfo {
        self.view.as_ref().map_or(&self.info, |view| &view.shape)
    }

    fn own_outputs(&self) -> impl Iterator<Item = Output> {
        let named = self.info.columns.iter().zip(&self.own);
        named.map(|(column, value)| Output {
            name: column.name.clone(),
            value: value.clone(),
            origin: None,
        })
    }

    fn returning(
        &self,
        compiler: &Compiler<'_>,
        returning: Option<BoundReturning>,
    ) -> Result<Option<BoundReturning>> {
        match (&self.view, returning) {
            (Some(view), Some(returning)) => view.returning(compiler, returning).map(Some),
            (_, returning) => Ok(returning),
        }
    }
}

impl Compiler<'_> {
    pub(crate) fn update(&self, update: &Update, ctes: Option<&Ctes<'_>>) -> Result<BoundUpdate> {
        let change = Change {
            kind: ViewChange::Update,
            target: &update.target,
            others: &update.from,
            filter: update.filter.as_ref(),
            assignments: &update.assignments,
            uses: TargetUses::of_update(update),
        };
        let (target, selects) = (self.change_target(&change, ctes, false)?, change.uses.selects());
        let mut plan = self.restricted(&target, change.filter, ctes)?;
        let (mut new, assigned) = self.new_row(&target, change.assignments, ctes)?;
        if target.has_policies {
            (plan, new) = self.beneath(target.view.as_ref(), || {
                self.checked_rows(plan, &target.info, new, 'w', selects)
            })?;
        }
        let mut outputs = outputs_of(&target.identity);
        outputs.extend(target.own_outputs());
        let named = target.info.columns.iter().zip(new);
        outputs.extend(named.map(|(column, value)| Output {
            name: column.name.clone(),
            value,
            origin: None,
        }));
        let (returning, source) = self.change_source(
            plan,
            outputs,
            &target.scope,
            target.shape(),
            (&update.returning, true),
            ctes,
        )?;
        let returning = target.returning(self, returning)?;
        let kinds = target.has_policies.then_some((RowCheckKind::Updated, selects));
        let checks = self.row_checks(&target.info, target.view.as_ref(), kinds)?;
        self.keep_rule_rows(&change, &target, ctes)?;
        Ok(BoundUpdate {
            target: target.info.oid,
            source: self.finished(source.plan),
            assigned,
            returning,
            checks,
        })
    }

    pub(crate) fn delete(&self, delete: &Delete, ctes: Option<&Ctes<'_>>) -> Result<BoundDelete> {
        let change = Change {
            kind: ViewChange::Delete,
            target: &delete.target,
            others: &delete.using,
            filter: delete.filter.as_ref(),
            assignments: &[],
            uses: TargetUses::of_delete(delete),
        };
        let target = self.change_target(&change, ctes, false)?;
        let plan = self.restricted(&target, change.filter, ctes)?;
        let mut outputs = outputs_of(&target.identity);
        outputs.extend(target.own_outputs());
        let (returning, source) = self.change_source(
            plan,
            outputs,
            &target.scope,
            target.shape(),
            (&delete.returning, false),
            ctes,
        )?;
        let returning = target.returning(self, returning)?;
        self.keep_rule_rows(&change, &target, ctes)?;
        Ok(BoundDelete { target: target.info.oid, source: self.finished(source.plan), returning })
    }

    /// The values of the table's columns after the assignments, and the indexes of those assigned.
    fn new_row(
        &self,
        target: &Target,
        assignments: &[Assignment],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Vec<TypedExpr>, Vec<usize>)> {
        let env = Environment::new(&target.scope, None, ctes, "UPDATE");
        let (mut new, mut assigned) = (target.own.clone(), Vec::new());
        for (at, value) in self.assignments(target.shape(), assignments, &env)? {
            let view = target.view.as_ref();
            let at = view.map_or(Ok(at), |view| view.position(at, ViewChange::Update))?;
            if view.is_some_and(|view| view.overridden.iter().any(|(own, _)| *own == at)) {
                refuse_update(&target.info.columns[at])?;
            }
            new[at] = TypedExpr::new(value, target.info.columns[at].ty);
            assigned.push(at);
        }
        target.view.iter().try_for_each(|view| view.refuse_twice(assigned.iter().copied()))?;
        Ok((new, assigned))
    }

    /// Compiles the rows of a change once more, if it has rules.
    fn keep_rule_rows(
        &self,
        change: &Change<'_>,
        own: &Target,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<()> {
        if !self.has_rules(own.info.oid, change.kind.access()) {
            return Ok(());
        }
        let target = self.change_target(change, ctes, true)?;
        let plan = self.restricted(&target, change.filter, ctes)?;
        let mut outputs: Vec<Output> = target.own_outputs().collect();
        if change.kind == ViewChange::Update {
            outputs.extend(outputs_of(&self.new_row(&target, change.assignments, ctes)?.0));
        }

        let names_target = |filter: &Tree| {
            matches!(filter.kind, Kind::CurrentOf(_))
                || !columns_named(&change.target.item, Node::Expr(filter)).is_empty()
        };
        let is_needed = change.filter.is_some_and(names_target)
            || target.view.as_ref().is_some_and(|view| !view.conditions.is_empty());
        let without_target = (!is_needed).then(|| self.other_rows(change, ctes)).transpose()?;
        self.rule_rows.replace(Some(RuleRows { plan, outputs: Some(outputs), without_target }));
        Ok(())
    }

    /// The rows of FROM or USING for a condition that does not name the target.
    fn other_rows(&self, change: &Change<'_>, ctes: Option<&Ctes<'_>>) -> Result<Plan> {
        let rows = match change.others {
            [] => Source { plan: one_row(), scope: Scope::default() },
            others => self.sources(others, None, ctes)?,
        };
        let Some(tree) = change.filter else { return Ok(rows.plan) };
        let env = Environment::new(&rows.scope, None, ctes, "WHERE").filtering();
        let holds = self.condition(tree, &env, "WHERE")?;
        self.filter(rows.plan, holds)
    }

    /// The rows that a change may write, or with `is_for_rules` those that its rules may read.
    fn change_target(
        &self,
        change: &Change<'_>,
        ctes: Option<&Ctes<'_>>,
        is_for_rules: bool,
    ) -> Result<Target> {
        let Change { kind, target: tree::Target { relation, item }, others, uses, .. } = change;
        let (info, view) = self.used_target(*relation, *kind, uses)?;
        let (mut plan, mut table, identity) = self.target_scan(&info)?;
        let commands: &[char] = match (*kind == ViewChange::Delete, is_for_rules, uses.selects()) {
            (true, true, _) => &['r'],
            (true, false, true) => &['d', 'r'],
            (true, false, false) => &['d'],
            (false, false, false) => &['w'],
            (false, ..) => &['w', 'r'],
        };
        let has_policies = is_for_rules || !self.is_replaced(info.oid, kind.access());
        if has_policies {
            plan = self.beneath(view.as_ref(), || self.secured(plan, &table, &info, commands))?;
        }
        let own: Vec<TypedExpr> = table.columns.iter().map(|column| column.value.clone()).collect();
        if let Some(view) = &view {
            table = view.scope_table(table, &own)?;
            plan = view.shown(self, plan, &own)?;
        }
        let mut target = Target {
            info,
            plan,
            own,
            view,
            scope: table.called(item).into(),
            identity,
            has_policies,
        };
        if !others.is_empty() {
            let source = self.sources(others, None, ctes)?;
            target.scope.tables.extend(source.scope.tables);
            target.plan = self.join_plan(target.plan, source.plan, JoinType::Inner, lit(true))?;
        }
        Ok(target)
    }

    /// The rows of a table that is written to: a scan, its columns, and the rows'
    /// keys and versions.
    pub(crate) fn target_scan(
        &self,
        info: &RelationInfo,
    ) -> Result<(Plan, ScopeTable, RowIdentity)> {
        let (plan, own) = self.scan(info)?;
        if info.kind == RelationKind::View {
            // Its rows have no keys.
            let key = resolve::literal(&Datum::Bytea(Default::default()), Scalar::Bytea.into());
            let table = resolve::literal(&Datum::Oid(info.oid.0), Scalar::Oid.into());
            return Ok((
                plan,
                own,
                [key, resolve::literal(&Datum::Int8(0), Scalar::Int8.into()), table],
            ));
        }

        let row = own.row.as_ref().ok_or_else(|| CompileError::unsupported("this target"))?;
        let identity = row.identity();
        Ok((plan, own, identity))
    }

    fn restricted(
        &self,
        target: &Target,
        condition: Option<&Tree>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Plan> {
        let plan = target.plan.clone();
        match condition {
            None => Ok(plan),
            Some(tree) => {
                if let Some(current) = self.current_of(tree, &target.info, &target.identity)? {
                    return self.filter(plan, current.expr);
                }
                let env = Environment::new(&target.scope, None, ctes, "WHERE").filtering();
                let holds = self.with_full_tids(self.condition(tree, &env, "WHERE")?, &[&plan]);
                self.filter(plan, holds)
            }
        }
    }

    /// The rows to change: identity and columns, then what RETURNING needs of the other tables;
    /// each target row once. Where functions must see the rows changed so far, no row may be held
    /// back, and the executor passes over the repeated ones.
    fn change_source(
        &self,
        plan: Plan,
        mut outputs: Vec<Output>,
        scope: &Scope,
        info: &RelationInfo,
        (returning, is_update): (&tree::Returning, bool),
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Option<BoundReturning>, Relation)> {
        let is_joined = scope.tables.len() > 1;
        let change = if is_update { Returns::Updated } else { Returns::Deleted };
        let (bound, given) = self.joined_returning(returning, scope, info, change, ctes)?;
        outputs.extend(given);
        let has_key =
            !matches!(outputs.first().map(|output| &output.value.expr), Some(Expr::Literal(..)));
        let mut relation = self.project(plan, outputs)?;
        if is_joined && has_key && !(self.calls_routines.get() && relation.plan.is_volatile()) {
            // The key, and the table.
            let row = [&relation.columns[0], &relation.columns[2]]
                .map(|column| column.value.expr.clone());
            let number = self.row_number(row.to_vec(), Vec::new())?;
            relation = self.with_window(relation, number)?;
            if let Some(number) = relation.columns.pop() {
                let first =
                    number
                        .value
                        .expr
                        .eq(resolve::literal(&Datum::Int8(1), Scalar::Int8.into()).expr);
                relation.plan = self.filter(relation.plan, first)?;
                relation = self.project(relation.plan, relation.columns)?;
            }
        }
        Ok((bound, relation))
    }
}

fn outputs_of(values: &[TypedExpr]) -> Vec<Output> {
    values
        .iter()
        .map(|value| Output { name: String::new(), value: value.clone(), origin: None })
        .collect()
}
