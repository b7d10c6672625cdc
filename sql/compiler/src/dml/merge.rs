//! MERGE: the source's rows beside the target's, for each the first WHEN clause that holds, and the
//! values that this one gives.
//!
//! The number of the clause becomes a column first, so that each clause's condition is computed
//! once, and only the chosen clause's values are computed.

use std::sync::Arc;

use binder::schema::{RelationInfo, RelationKind};
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::{Case, Expr, JoinType, lit};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::{MergeMatch, Overriding};
use tree::{Expr as Tree, ItemId, JoinCondition, Merge, MergeClause, TargetColumn};

use crate::accesses::AccessKind;
use crate::bound::{BoundMerge, BoundReturning, MergeAction, RowCheckKind};
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{RowIdentity, Scope, ScopeTable, Source};
use crate::context::{Compiler, system_columns};
use crate::dml::returning::Returns;
use crate::error::Result;
use crate::security::target_uses::TargetUses;
use crate::view::updatable::{ViewChange, ViewTarget};

/// What one WHEN clause does: its values are those of all visible columns.
struct Branch {
    action: MergeAction,
    condition: Expr,
    values: Option<Vec<Expr>>,
    /// The columns that its UPDATE assigns.
    assigned: Vec<usize>,
    /// The commands whose policies its new row must fulfil.
    commands: &'static [char],
}

/// What the expressions of the clauses may name.
struct Scopes {
    /// The target, and then the source.
    both: Scope,

    /// Whether a joined row has one of the source, and one of the target.
    has_source: Expr,
    has_target: Expr,
    /// RETURNING shows the new rows.
    is_returned: bool,
}

/// What a MERGE writes.
struct Written {
    /// A table, or a view with INSTEAD OF triggers.
    info: Arc<RelationInfo>,
    /// The view through which it is written.
    view: Option<ViewTarget>,
    /// The columns of `info` in the plan.
    old: Vec<TypedExpr>,
    /// Whether the statement reads them, so that the SELECT policies apply.
    selects: bool,
}

impl Written {
    /// What the statement sees of its target.
    fn shape(&self) -> &RelationInfo {
        self.view.as_ref().map_or(&self.info, |view| &view.shape)
    }
}

impl Compiler<'_> {
    pub(crate) fn merge(&self, merge: &Merge, ctes: Option<&Ctes<'_>>) -> Result<BoundMerge> {
        let (written, target, identity, mark) = self.merge_target(merge)?;
        let info = &written.info;
        let source = self.sources(&merge.source, None, ctes)?;

        let (plan, scopes) = self.merge_join(merge, source, target, &mark, ctes)?;
        let branches =
            merge.clauses.iter().map(|clause| self.branch(clause, &written, &scopes, ctes));
        let branches = branches.collect::<Result<Vec<_>>>()?;
        let chosen = branches
            .iter()
            .zip(1..)
            .map(|(branch, number)| (branch.condition.clone(), lit(number)));
        let (plan, chosen) =
            self.extend(plan, TypedExpr::new(case(chosen, lit(0)), Scalar::Int4))?;
        let when = |number: i32| chosen.expr.clone().eq(lit(number));
        let (plan, action, new) =
            self.beneath(written.view.as_ref(), || self.merged_row(plan, info, &branches, when))?;
        let output = |value: TypedExpr| Output { name: String::new(), value, origin: None };
        let [key, version, table] = identity;
        // The version as a number that SQL has: that of a row which this transaction has written
        // itself is the greatest, and becomes -1.
        let is_own = version.expr.clone().gt(lit(i64::MAX.cast_unsigned()));
        let number =
            datafusion::logical_expr::try_cast(version.expr, arrow::datatypes::DataType::Int64);
        let version = match info.kind {
            RelationKind::View => number,
            _ => case(std::iter::once((is_own, lit(-1_i64))), number),
        };
        let mut outputs =
            vec![output(key), output(TypedExpr::new(version, Scalar::Int8)), output(table)];
        outputs.extend(written.old.iter().cloned().map(output));
        outputs.push(output(action));
        outputs.extend(new.into_iter().map(output));
        let mut scope = scopes.both;
        scope.tables.push(action_name(&branches, when));
        let deletes = branches.iter().any(|branch| branch.action == MergeAction::Delete);
        let rows = Returns::Merged { deletes };
        let (returning, given) =
            self.joined_returning(&merge.returning, &scope, written.shape(), rows, ctes)?;
        outputs.extend(given);
        self.bound_merge(&written, self.project(plan, outputs)?.plan, branches, returning)
    }

    /// The action of the chosen clause, and the new row that it gives. Policies check that row when
    /// the action is computed.
    fn merged_row(
        &self,
        plan: Plan,
        info: &RelationInfo,
        branches: &[Branch],
        when: impl Fn(i32) -> Expr,
    ) -> Result<(Plan, TypedExpr, Vec<TypedExpr>)> {
        let mut new = Vec::with_capacity(info.columns.len());
        for (at, column) in info.columns.iter().enumerate() {
            let values = branches.iter().zip(1..).filter_map(|(branch, number)| {
                Some((when(number), branch.values.as_ref()?[at].clone()))
            });
            let null = resolve::literal(&Datum::Null, column.ty).expr;
            new.push(TypedExpr::new(case(values, null), column.ty));
        }
        let (plan, new) = self.new_columns(plan, info, new)?;
        let mut actions = Vec::with_capacity(branches.len());
        for (branch, number) in branches.iter().zip(1..) {
            let is_chosen = self.checked_new(info, when(number), &new, branch.commands)?;
            actions.push((is_chosen, lit(branch.action as i32)));
        }
        Ok((plan, TypedExpr::new(case(actions.into_iter(), lit(0)), Scalar::Int4), new))
    }

    /// The relation that the clauses change, and the view through which they do.
    fn merged_relation(&self, merge: &Merge) -> Result<(Arc<RelationInfo>, Option<ViewTarget>)> {
        let name = merge.target.relation;
        let named = self.relation(name)?;
        let refused = |detail: &str| {
            let message = format!("cannot execute MERGE on relation \"{}\"", named.name);
            Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail).into())
        };
        let mut changes: Vec<ViewChange> = merge
            .clauses
            .iter()
            .filter_map(|clause| match clause.action {
                tree::MergeAction::Insert { .. } => Some(ViewChange::Insert),
                tree::MergeAction::Update(_) => Some(ViewChange::Update),
                tree::MergeAction::Delete => Some(ViewChange::Delete),
                tree::MergeAction::Nothing => None,
            })
            .collect();
        let (info, view) = match changes.pop().filter(|_| named.kind == RelationKind::View) {
            Some(change) => self.written(name, change)?,
            None => (Arc::clone(&named), None),
        };
        for change in changes.into_iter().filter(|_| named.kind == RelationKind::View) {
            if self.written(name, change)?.0.oid != info.oid {
                return refused(
                    "A view needs INSTEAD OF triggers for all actions of MERGE, or for none.",
                );
            }
        }
        if [AccessKind::Insert, AccessKind::Update, AccessKind::Delete]
            .into_iter()
            .any(|change| self.has_rules(info.oid, change))
        {
            return refused("MERGE is not supported for relations with rules.");
        }
        Ok((info, view))
    }

    /// The target's rows, their identity, and a value that is NULL only where a join adds a row.
    fn merge_target(&self, merge: &Merge) -> Result<(Written, Source, RowIdentity, Expr)> {
        let (info, view) = self.merged_relation(merge)?;
        let uses = TargetUses::of_merge(merge);
        self.note_target(&info, ViewTarget::levels(view.as_ref()), &uses);
        let (mut plan, mut own, identity) =
            self.beneath(view.as_ref(), || self.target_scan(&info))?;
        self.beneath(view.as_ref(), || self.note_merge_policies(&info))?;
        if uses.selects() {
            plan = self.beneath(view.as_ref(), || self.secured(plan, &own, &info, &['r']))?;
        }
        let old: Vec<TypedExpr> = own.columns.iter().map(|column| column.value.clone()).collect();
        if let Some(view) = &view {
            own = view.scope_table(own, &old)?;
            plan = view.shown(self, plan, &old)?;
        }
        let (plan, mark) = match info.kind {
            RelationKind::View => self.extend(plan, TypedExpr::new(lit(true), Scalar::Bool))?,
            _ => (plan, identity[0].clone()),
        };
        let rows = Source { plan, scope: own.called(&merge.target.item).into() };
        Ok((Written { info, view, old, selects: uses.selects() }, rows, identity, mark.expr))
    }

    /// Joins the source and the target, keeping the rows without a partner that a clause is for.
    fn merge_join(
        &self,
        merge: &Merge,
        mut source: Source,
        target: Source,
        key: &Expr,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Plan, Scopes)> {
        let has = |when| merge.clauses.iter().any(|clause| clause.when == when);
        let kind = match (has(MergeMatch::NotMatched), has(MergeMatch::NotMatchedBySource)) {
            (false, false) => JoinType::Inner,
            (true, false) => JoinType::Left,
            (false, true) => JoinType::Right,
            (true, true) => JoinType::Full,
        };
        let mut has_source = lit(true);
        if has(MergeMatch::NotMatchedBySource) {
            let (plan, mark) = self.extend(source.plan, TypedExpr::new(lit(true), Scalar::Bool))?;
            (source.plan, has_source) = (plan, mark.expr.is_not_null());
        }
        let joined =
            self.join(source, target, kind, &JoinCondition::On(merge.on.clone()), None, ctes)?;
        // As in UPDATE, the target comes first.
        let mut both = joined.scope;
        both.tables.rotate_right(1);
        let scopes = Scopes {
            both,
            has_source,
            has_target: key.clone().is_not_null(),
            is_returned: !merge.returning.outputs.is_empty(),
        };
        Ok((joined.plan, scopes))
    }

    fn bound_merge(
        &self,
        Written { info, view, selects, .. }: &Written,
        source: Plan,
        branches: Vec<Branch>,
        returning: Option<BoundReturning>,
    ) -> Result<BoundMerge> {
        let actions: Vec<MergeAction> = branches.iter().map(|branch| branch.action).collect();
        let kinds = [
            (MergeAction::Insert, RowCheckKind::Inserted, *selects && returning.is_some()),
            (MergeAction::Update, RowCheckKind::Updated, *selects),
        ];
        let kinds = kinds.into_iter().filter(|(action, ..)| actions.contains(action));
        let checks =
            self.row_checks(info, view.as_ref(), kinds.map(|(_, kind, reads)| (kind, reads)))?;
        let returning = match (view, returning) {
            (Some(view), Some(list)) => Some(view.returning(self, list)?),
            (_, list) => list,
        };
        let assigned = branches.into_iter().flat_map(|branch| branch.assigned).collect();
        Ok(BoundMerge {
            target: info.oid,
            source: self.finished(source),
            actions,
            assigned,
            returning,
            checks,
        })
    }

    fn branch(
        &self,
        clause: &MergeClause,
        written: &Written,
        scopes: &Scopes,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Branch> {
        let (has_source, has_target) = (scopes.has_source.clone(), scopes.has_target.clone());
        let scope = &scopes.both;
        let is_matched = match clause.when {
            MergeMatch::Matched => has_target.and(has_source),
            MergeMatch::NotMatched => !has_target,
            MergeMatch::NotMatchedBySource => !has_source,
        };
        let condition = match &clause.condition {
            None => is_matched,
            Some(tree) => is_matched.and(self.condition(
                tree,
                &Environment::new(scope, None, ctes, "MERGE WHEN conditions"),
                "WHEN",
            )?),
        };
        let env = Environment::new(scope, None, ctes, "MERGE");
        let (Written { info, view, old, selects }, shape) = (written, written.shape());
        let mut positions = Vec::new();
        let (action, values) = match &clause.action {
            tree::MergeAction::Nothing => (MergeAction::Nothing, None),
            tree::MergeAction::Delete => (MergeAction::Delete, None),
            tree::MergeAction::Update(assignments) => {
                let assigned = self.assignments(shape, assignments, &env)?;
                let mut values: Vec<Expr> = old.iter().map(|value| value.expr.clone()).collect();
                for (at, value) in assigned {
                    let at =
                        view.as_ref().map_or(Ok(at), |it| it.position(at, ViewChange::Update))?;
                    values[at] = value;
                    positions.push(at);
                }
                view.iter().try_for_each(|view| view.refuse_twice(positions.iter().copied()))?;
                (MergeAction::Update, Some(values))
            }
            tree::MergeAction::Insert { columns, overriding, values } => (
                MergeAction::Insert,
                Some(self.inserted_values(columns, *overriding, values, written, &env)?),
            ),
        };

        let (changes, commands): (_, &'static [char]) = match action {
            MergeAction::Nothing => (None, &[]),
            MergeAction::Delete => (Some('d'), &[]),
            MergeAction::Update if *selects => (Some('w'), &['w', 'r']),
            MergeAction::Update => (Some('w'), &['w']),
            MergeAction::Insert if *selects && scopes.is_returned => (None, &['a', 'r']),
            MergeAction::Insert => (None, &['a']),
        };
        let condition = changes.into_iter().try_fold(condition, |condition, command| {
            self.beneath(view.as_ref(), || self.checked_old(info, condition, old, command))
        })?;
        Ok(Branch { action, condition, values, assigned: positions, commands })
    }

    /// The values of all visible columns for the INSERT action of a WHEN clause.
    fn inserted_values(
        &self,
        columns: &[TargetColumn],
        overriding: Option<Overriding>,
        row: &[Tree],
        written: &Written,
        env: &Environment<'_>,
    ) -> Result<Vec<Expr>> {
        let positions = self.insert_columns(written.shape(), written.view.as_ref(), columns)?;
        self.completed(&written.info, &positions, self.given_row(row, env)?, overriding)
    }
}

/// An item for RETURNING that has the value of `merge_action()`.
fn action_name(branches: &[Branch], when: impl Fn(i32) -> Expr) -> ScopeTable {
    let text = |text: &str| resolve::literal(&Datum::Text(text.into()), Scalar::Text.into()).expr;
    let names = branches.iter().zip(1..).map(|(branch, number)| {
        let name = match branch.action {
            MergeAction::Insert => "INSERT",
            MergeAction::Update => "UPDATE",
            MergeAction::Delete => "DELETE",
            MergeAction::Nothing => "",
        };
        (when(number), text(name))
    });
    let value = TypedExpr::new(case(names, text("")), Scalar::Text);
    let column = system_columns::named("merge_action", value);
    ScopeTable { id: ItemId::MERGE_ACTION, columns: vec![column], ..ScopeTable::default() }
}

/// CASE of conditions and their values.
pub(crate) fn case(branches: impl Iterator<Item = (Expr, Expr)>, otherwise: Expr) -> Expr {
    let when_then_expr: Vec<_> =
        branches.map(|(condition, value)| (Box::new(condition), Box::new(value))).collect();
    if when_then_expr.is_empty() {
        return otherwise;
    }
    Expr::Case(Case { expr: None, when_then_expr, else_expr: Some(Box::new(otherwise)) })
}
