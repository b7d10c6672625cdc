//! Rules. A change is compiled first, to the plan of the rows that it would write. Each action of a
//! rule is then compiled as a statement with that plan in its FROM list, as `old` and `new`.
//!
//! So, as in PostgreSQL, an action runs once for all rows, and computes the plan again: a volatile
//! value such as a serial default differs between the action and the change itself. Of an UPDATE's
//! new values, it computes only those that it names.

use std::sync::Arc;

use binder::rules::RulePart;
use binder::schema::{CatalogView, ColumnInfo, RelationInfo, RuleAction, RuleInfo};
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use logical::LogicalQuery;
use syntax::ast;
use syntax::statement::Statement;
use tree::{ItemId, Kind, Node, Query};

use crate::accesses::AccessKind;
use crate::bound::{BoundReturning, BoundRules, BoundStatement, OutputColumn, ROW_IDENTITY};
use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::outer_references::substituted;
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{RuleRows, Scope, ScopeTable, Source, row_scope};
use crate::error::{CompileError, Result};

/// How deep rules nest, and how many actions they add to a statement. Rules whose actions have
/// rules multiply them.
const DEPTH_MAX: usize = 16;
const ACTIONS_MAX: usize = 10_000;

/// Binds and checks a part of a new rule for a change of a relation.
pub fn checked_action(
    (action, part): (ast::Query, RulePart),
    (relation, change): (Oid, AccessKind),
    view: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Query, Report> {
    let parameters = ParameterTypes::default();
    let compiler = Compiler {
        is_own: true,
        ignores_rules: true,
        ..Compiler::new(view, settings, &parameters, 0)
    };
    let info = compiler.relation_of(relation)?;
    let types: Vec<SqlType> = info.columns.iter().map(|column| column.ty).collect();
    let rows = changed_rows(&info, change, compiler.given_rows("changed", &types.repeat(2)), 0);
    let action = compiler.binder().rule_part(action, part, &info, change)?;
    let bound =
        compiler.in_rule((relation, change), &rows, || compiler.query_statement(&action))?;
    bound.returning().map_or(Ok(()), |list| check_returning(list, &info))?;
    Ok(action)
}

/// A change that is compiled, and the rules for it.
struct Rewriting {
    info: Arc<RelationInfo>,
    change: AccessKind,
    rows: RuleRows,
    bound: BoundRules,
}

impl Compiler<'_> {
    /// Whether rules apply to a change.
    pub(crate) fn has_rules(&self, relation: Oid, change: AccessKind) -> bool {
        !self.ignores_rules
            && !self.view.rules(relation, change, self.settings.is_replica).is_empty()
    }

    /// 0A000 for a change in a position where its rules cannot be applied.
    pub(crate) fn refuse_rules(&self, statement: &BoundStatement, position: &str) -> Result<()> {
        match change_of(statement).filter(|(relation, change)| self.has_rules(*relation, *change)) {
            Some(_) => Err(CompileError::unsupported(format!("a rule for {position}"))),
            None => Ok(()),
        }
    }

    /// Whether a rule takes the place of a change, so that its own plan never runs.
    pub(crate) fn is_replaced(&self, relation: Oid, change: AccessKind) -> bool {
        let rules = || self.view.rules(relation, change, self.settings.is_replica);
        self.has_rules(relation, change)
            && !self.settings.replaces_rows
            && rules().iter().any(|rule| rule.is_instead && rule.condition.is_none())
    }

    /// A statement with its rules applied.
    pub(crate) fn with_rules(&self, mut statement: BoundStatement) -> Result<BoundStatement> {
        let Some((relation, change)) = change_of(&statement) else { return Ok(statement) };
        if matches!(&statement, BoundStatement::Insert(insert) if insert.on_conflict.is_some())
            && [AccessKind::Insert, AccessKind::Update]
                .iter()
                .any(|it| self.has_rules(relation, *it))
        {
            let message = "INSERT with ON CONFLICT clause cannot be used with table that has INSERT or UPDATE rules";
            return Err(CompileError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if !self.has_rules(relation, change) || self.settings.replaces_rows {
            return Ok(statement);
        }
        let (info, rules) = (
            self.relation_of(relation)?,
            self.view.rules(relation, change, self.settings.is_replica),
        );
        if self.rules.borrow().iter().any(|rule| (rule.0, rule.1) == (relation, change)) {
            let message =
                format!("infinite recursion detected in rules for relation \"{}\"", info.name);
            return Err(CompileError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let returning = statement.returning().cloned();
        let Some(source) = plan_of(&mut statement) else { return Ok(statement) };
        let rows = self.rule_rows.take().ok_or_else(|| Report::internal("a rule has no rows"))?;
        let bound =
            BoundRules { relation, change, steps: Vec::new(), counted: None, returned: None };
        let mut all = Rewriting { info, change, rows, bound };
        for rule in &rules {
            self.add_actions(&mut all, rule, returning.as_ref())?;
        }
        let Rewriting { info, mut bound, .. } = all;
        *source = self.unclaimed(source, (&info, change), &rules)?;
        if returning.is_some() && bound.returned.is_none() && rules.iter().any(|it| it.is_instead) {
            return Err(no_returning(&info, change));
        }
        if !self.is_replaced(relation, change) {
            // The actions see new rows, and the rows that are about to change.
            let at = if change == AccessKind::Insert { 0 } else { bound.steps.len() };
            bound.steps.insert(at, statement);
            (bound.counted, bound.returned) = (Some(at), returning.map(|_| at));
        }
        Ok(BoundStatement::Rules(Box::new(bound)))
    }

    /// The rows of a change's own plan for which no rule with a condition acts instead.
    fn unclaimed(
        &self,
        source: &LogicalQuery,
        (info, change): (&Arc<RelationInfo>, AccessKind),
        rules: &[RuleInfo],
    ) -> Result<LogicalQuery> {
        let first = if change == AccessKind::Insert { 0 } else { ROW_IDENTITY };
        let rows = changed_rows(info, change, self.reopened(source), first);
        let width = rows.plan.columns.len();
        let rows = self.with_generated(rows, info)?;
        let mut rest = rows.plan.clone();
        for rule in rules.iter().filter(|rule| rule.is_instead) {
            if let Some((condition, _)) = self.rule_condition(rule, (info, change), &rows)? {
                rest = self.filter(rest, condition.is_not_true())?;
            }
        }
        rest.columns.truncate(width);
        Ok(self.finished(rest))
    }

    /// Gives the generated columns of `new` their values. A change's plan does not have these,
    /// because the executor computes them.
    fn with_generated(&self, mut rows: Source, info: &RelationInfo) -> Result<Source> {
        let Some(new) = rows.scope.tables.iter_mut().find(|table| table.id == ItemId::NEW) else {
            return Ok(rows);
        };
        let mut generated = new.clone();
        self.generate(info, &mut generated)?;
        for ((column, made), of) in new.columns.iter_mut().zip(generated.columns).zip(&info.columns)
        {
            if of.generation.is_some() {
                let (plan, value) = self.extend(rows.plan, made.value)?;
                rows.plan = plan;
                column.value.expr = value.expr;
            }
        }
        Ok(rows)
    }

    /// A stored condition or action of a rule.
    fn rule_tree(
        &self,
        stored: &Stored,
        rule: &RuleInfo,
        (info, change): (&Arc<RelationInfo>, AccessKind),
    ) -> Result<Query> {
        let bind = || self.binder().stored_action((stored, &rule.uses), info, change);
        let query = self.in_definition(bind)?.intact()?;
        // It is the relation's owner who reads `old` and `new`.
        let named = row_columns(&query, info);
        if !named.is_empty() {
            let mut accesses = self.accesses.borrow_mut();
            accesses.of(info.oid, Some(info.oid), AccessKind::Select).columns.extend(named);
        }
        Ok(query)
    }

    /// The condition of a rule over some rows, and whether it names them.
    fn rule_condition(
        &self,
        rule: &RuleInfo,
        (info, change): (&Arc<RelationInfo>, AccessKind),
        rows: &Source,
    ) -> Result<Option<(Expr, bool)>> {
        let Some(stored) = &rule.condition else { return Ok(None) };
        let query = self.rule_tree(stored, rule, (info, change))?;
        let compile = || {
            let tree = query.as_select().and_then(|select| select.filter.as_ref());
            let env = Environment::new(&rows.scope, None, None, "WHERE");
            tree.map(|tree| self.condition(tree, &env, "WHERE")).transpose()
        };
        let names_rows = !row_columns(&query, info).is_empty();
        Ok(self.in_rule((info.oid, change), rows, compile)?.map(|it| (it, names_rows)))
    }

    /// The rows that an action runs for: those of the change for which its rule's condition holds.
    fn rows_of_action(
        &self,
        of: &RuleRows,
        (rule, action): (&RuleInfo, &Query),
        (info, change): (&Arc<RelationInfo>, AccessKind),
    ) -> Result<Source> {
        let mut named = columns_of(action, info, &[ItemId::NEW]);
        if let Some(stored) = &rule.condition {
            let condition = self.rule_tree(stored, rule, (info, change))?;
            named.extend(columns_of(&condition, info, &[ItemId::NEW]));
        }
        let plan = match &of.outputs {
            Some(outputs) => self.project(of.plan.clone(), as_named(outputs, info, &named))?.plan,
            None => of.plan.clone(),
        };
        let rows = changed_rows(info, change, self.reopened(&self.finished(plan)), 0);
        let mut rows = self.with_generated(rows, info)?;
        let condition = self.rule_condition(rule, (info, change), &rows)?;
        let names_rows =
            !row_columns(action, info).is_empty() || matches!(condition, Some((_, true)));
        if let Some(plan) = of.without_target.clone().filter(|_| !names_rows) {
            // The item has no columns. It lets an action know that its target is joined.
            rows = Source { plan, scope: ScopeTable::default().into() };
        }
        if let Some((condition, _)) = condition {
            rows.plan = self.filter(rows.plan, condition)?;
        }
        Ok(rows)
    }

    /// Adds the steps of a rule.
    fn add_actions(
        &self,
        all: &mut Rewriting,
        rule: &RuleInfo,
        returning: Option<&BoundReturning>,
    ) -> Result<()> {
        let Rewriting { info, change, rows, bound } = all;
        for action in &rule.actions {
            self.count_action()?;
            let mut query = match action.clone() {
                RuleAction::Statement(stored) => {
                    self.rule_tree(&stored, rule, (&*info, *change))?
                }
                RuleAction::Notify { channel, payload } => {
                    bound.steps.push(BoundStatement::Utility(Arc::new(Statement::Notify {
                        channel,
                        payload,
                    })));
                    continue;
                }
            };
            if returning.is_none() || bound.returned.is_some() {
                query.clear_returning();
            }
            let compile = || self.query_statement(&query);
            let rows = self.rows_of_action(rows, (rule, &query), (&*info, *change))?;
            let mut step = self.in_rule((info.oid, *change), &rows, compile)?;
            if let Some(wanted) = returning.filter(|_| step.returning().is_some()) {
                self.return_through(&mut step, wanted, info)?;
                bound.returned = Some(bound.steps.len());
            }
            if rule.is_instead && kind_of(&step) == Some(*change) {
                bound.counted = Some(bound.steps.len());
            }
            bound.steps.push(step);
        }
        Ok(())
    }

    fn count_action(&self) -> Result<()> {
        self.rule_actions.set(self.rule_actions.get() + 1);
        if self.rules.borrow().len() >= DEPTH_MAX || self.rule_actions.get() > ACTIONS_MAX {
            return Err(CompileError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "too many rules apply to the statement",
            ));
        }
        Ok(())
    }

    /// Compiles a part of a rule, with the privileges of the relation's owner.
    fn in_rule<T>(
        &self,
        (relation, change): (Oid, AccessKind),
        rows: &Source,
        compile: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.rules.borrow_mut().push((relation, change, rows.clone()));
        self.owners.borrow_mut().push(Some(relation));
        let done = self.in_definition(compile);
        self.owners.borrow_mut().pop();
        self.rules.borrow_mut().pop();
        done
    }

    /// An action's RETURNING list is the relation's row. Replaces it with the change's own list
    /// over that row.
    fn return_through(
        &self,
        step: &mut BoundStatement,
        wanted: &BoundReturning,
        info: &RelationInfo,
    ) -> Result<()> {
        if let BoundStatement::Rules(rules) = step
            && let Some(at) = rules.returned
        {
            return self.return_through(&mut rules.steps[at], wanted, info);
        }
        if wanted.has_versions || !wanted.from_types.is_empty() {
            return Err(CompileError::unsupported(
                "RETURNING of more than the new row through a rule",
            ));
        }
        let Some(((target, _), list)) = change_of(step).zip(step.returning_mut()) else {
            return Ok(());
        };
        check_returning(list, info)?;
        let target = self.relation_of(target)?;
        let cast = |((value, given), column): ((&Expr, &OutputColumn), &ColumnInfo)| {
            resolve::assignment_cast(
                &self.cx(),
                TypedExpr::new(value.clone(), given.ty),
                column.ty,
                &column.name,
            )
        };
        let row = list
            .expressions
            .iter()
            .zip(&list.columns)
            .zip(&info.columns)
            .map(cast)
            .collect::<std::result::Result<Vec<_>, _>>()?;
        let beneath: Vec<TypedExpr> =
            row_scope("t", "", &target).columns().map(|it| it.value.clone()).collect();
        let values = wanted.expressions.iter().zip(&wanted.columns).map(|(value, column)| {
            Ok(TypedExpr::new(substituted(value.clone(), "t", &row, &beneath)?, column.ty))
        });
        let values = values.collect::<Result<Vec<_>>>()?;
        list.columns.clone_from(&wanted.columns);
        let own: Vec<SqlType> = target.columns.iter().map(|column| column.ty).collect();
        self.set_returned(list, values, &own)
    }
}

/// The relation that an INSERT, an UPDATE or a DELETE writes, and which of them it is.
fn change_of(statement: &BoundStatement) -> Option<(Oid, AccessKind)> {
    match statement {
        BoundStatement::Insert(insert) => Some((insert.target, AccessKind::Insert)),
        BoundStatement::Update(update) => Some((update.target, AccessKind::Update)),
        BoundStatement::Delete(delete) => Some((delete.target, AccessKind::Delete)),
        _ => None,
    }
}

/// The columns of `old` and `new` that a part of a rule names.
fn row_columns(query: &Query, info: &RelationInfo) -> Vec<i16> {
    columns_of(query, info, &[ItemId::OLD, ItemId::NEW])
}

/// The same for only some of these rows.
fn columns_of(query: &Query, info: &RelationInfo, rows: &[ItemId]) -> Vec<i16> {
    let is_row = |item: ItemId| rows.contains(&item);
    let named = Node::Query(query).expressions().flat_map(|part| match part.kind {
        Kind::Column(column) if is_row(column.item) => vec![column.number],
        Kind::WholeRow(item) if is_row(item) => info.columns.iter().map(|it| it.attnum).collect(),
        _ => Vec::new(),
    });
    named.collect()
}

/// [`RuleRows::outputs`] with the old value in place of each new one that is not named, so that its
/// functions do not run. A generated column may need any of them.
fn as_named(outputs: &[Output], info: &RelationInfo, named: &[i16]) -> Vec<Output> {
    let is_named = |column: &ColumnInfo| named.contains(&column.attnum);
    let needs_all = info.columns.iter().any(|it| it.generation.is_some() && is_named(it));
    let (old, new) = outputs.split_at(info.columns.len());
    let versions = old.iter().zip(new).zip(&info.columns);
    let new = versions.map(|((old, new), it)| if needs_all || is_named(it) { new } else { old });
    old.iter().chain(new).cloned().collect()
}

fn kind_of(step: &BoundStatement) -> Option<AccessKind> {
    match step {
        BoundStatement::Rules(rules) => Some(rules.change),
        BoundStatement::Parts(parts) => kind_of(&parts.main),
        other => change_of(other).map(|(_, change)| change),
    }
}

/// The plan of a change, which from now on is the only source of its rows.
fn plan_of(statement: &mut BoundStatement) -> Option<&mut LogicalQuery> {
    match statement {
        BoundStatement::Insert(insert) => {
            insert.first_row = None;
            Some(&mut insert.source)
        }
        BoundStatement::Update(update) => Some(&mut update.source),
        BoundStatement::Delete(delete) => Some(&mut delete.source),
        _ => None,
    }
}

fn no_returning(info: &RelationInfo, change: AccessKind) -> CompileError {
    let command = change.keyword();
    Report::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("cannot perform {command} RETURNING on relation \"{}\"", info.name),
    )
    .with_hint(format!(
        "You need an unconditional ON {command} DO INSTEAD rule with a RETURNING clause."
    ))
    .into()
}

/// 42P17 unless the RETURNING list of an action has the columns of the rule's relation.
fn check_returning(list: &BoundReturning, info: &RelationInfo) -> Result<()> {
    let other_type = list
        .columns
        .iter()
        .zip(&info.columns)
        .zip(1..)
        .find(|((given, own), _)| given.ty.oid() != own.ty.oid());
    let message = match other_type {
        Some(((_, own), number)) => format!(
            "RETURNING list's entry {number} has different type from column \"{}\"",
            own.name
        ),
        None if list.columns.len() > info.columns.len() => {
            "RETURNING list has too many entries".to_owned()
        }
        None if list.columns.len() < info.columns.len() => {
            "RETURNING list has too few entries".to_owned()
        }
        None => return Ok(()),
    };
    Err(CompileError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// `old` and `new`, as far as a change has them, over a plan's columns from `first` on.
fn changed_rows(info: &RelationInfo, change: AccessKind, plan: Plan, first: usize) -> Source {
    let mut fields = plan.names().into_iter().skip(first);
    let row = |(id, name): &(ItemId, &str)| {
        let mut table = row_scope("t", name, info).tables.remove(0);
        for (column, field) in table.columns.iter_mut().zip(&mut fields) {
            (column.value.expr, column.origin) = (Expr::Column(field), None);
        }
        ScopeTable { id: *id, system: Vec::new(), ..table }
    };
    Source {
        scope: Scope { tables: binder::rules::rows_of(change).iter().map(row).collect() },
        plan,
    }
}
