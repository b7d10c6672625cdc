//! UPDATE and DELETE: a query that gives the rows to change, each once.

use binder::schema::{RelationInfo, RelationKind};
use common::datum::Datum;
use common::types::Scalar;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, lit};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Delete, Expr as Tree, FromItem, Update};

use crate::accesses::AccessKind;
use crate::bound::{BoundDelete, BoundReturning, BoundUpdate, RowCheckKind};
use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{RowIdentity, Scope, ScopeTable};
use crate::dml::returning::Returns;
use crate::error::{CompileError, Result};
use crate::view::updatable::{ViewChange, ViewTarget};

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
        let target = self.change_target(&update.target, &update.from, ctes, ViewChange::Update)?;
        let plan = self.restricted(&target, update.filter.as_ref(), ctes)?;
        let env = Environment::new(&target.scope, None, ctes, "UPDATE");
        let mut assigned = self.assignments(target.shape(), &update.assignments, &env)?;
        let positions: Vec<usize> = assigned.iter().map(|(at, _)| *at).collect();
        self.note_written(target.shape(), target.view.as_ref(), AccessKind::Update, &positions);
        if let Some(view) = &target.view {
            for (at, _) in &mut assigned {
                *at = view.position(*at, ViewChange::Update)?;
            }
            view.refuse_twice(assigned.iter().map(|(at, _)| *at))?;
        }

        let new = target.info.columns.iter().enumerate().map(|(at, column)| {
            match assigned.iter().find(|(position, _)| *position == at) {
                Some((_, value)) => TypedExpr::new(value.clone(), column.ty),
                None => target.own[at].clone(),
            }
        });
        let (plan, new) = self.beneath(target.view.as_ref(), || {
            self.checked_rows(plan, &target.info, new.collect(), 'w', true)
        })?;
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
        let assigned = assigned.into_iter().map(|(at, _)| at).collect();
        let returning = target.returning(self, returning)?;
        let checks =
            self.row_checks(&target.info, target.view.as_ref(), [RowCheckKind::Updated], true)?;
        Ok(BoundUpdate {
            target: target.info.oid,
            source: self.finished(source.plan),
            assigned,
            returning,
            checks,
        })
    }

    pub(crate) fn delete(&self, delete: &Delete, ctes: Option<&Ctes<'_>>) -> Result<BoundDelete> {
        let target = self.change_target(&delete.target, &delete.using, ctes, ViewChange::Delete)?;
        let plan = self.restricted(&target, delete.filter.as_ref(), ctes)?;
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
        Ok(BoundDelete { target: target.info.oid, source: self.finished(source.plan), returning })
    }

    fn change_target(
        &self,
        tree::Target { relation, item }: &tree::Target,
        others: &[FromItem],
        ctes: Option<&Ctes<'_>>,
        change: ViewChange,
    ) -> Result<Target> {
        let (info, view) = self.written(*relation, change)?;
        let (mut plan, mut table, identity) = self.target_scan(&info)?;
        let commands = if change == ViewChange::Delete { ['d', 'r'] } else { ['w', 'r'] };
        plan = self.beneath(view.as_ref(), || self.secured(plan, &table, &info, &commands))?;
        let own: Vec<TypedExpr> = table.columns.iter().map(|column| column.value.clone()).collect();
        if let Some(view) = &view {
            table = view.scope_table(table, &own)?;
            plan = view.shown(self, plan, &own)?;
        }
        let mut target =
            Target { info, plan, own, view, scope: table.called(item).into(), identity };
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

fn outputs_of(identity: &RowIdentity) -> Vec<Output> {
    identity
        .iter()
        .map(|value| Output { name: String::new(), value: value.clone(), origin: None })
        .collect()
}
