//! Rules. A change is bound first, to the plan of the rows that it would write. Each action of a
//! rule is then bound as a statement with that plan in its FROM list, as `old` and `new`.
//!
//! So, as in PostgreSQL, an action runs once for all rows, and computes the plan again: a volatile
//! value such as a serial default differs between the action and the change itself.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::visit::changing::{Node, Visitor, walk_query, walk_source};
use syntax::ast::{self, Alias, Body, FromItem, Ident, Kind, ObjectName, Query, Select};
use syntax::parse::parse_query;
use syntax::statement::Statement;

use crate::accesses::AccessKind;
use crate::bound::{BoundReturning, BoundRules, BoundStatement, OutputColumn, ROW_IDENTITY};
use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::outer_references::substituted;
use crate::context::relation::filter;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, Source, row_scope};
use crate::error::{BindError, Result};
use crate::pinning::pinned;
use crate::schema::{
    CatalogView, ColumnInfo, RelationInfo, RuleAction, RuleInfo, ViewInfo, ViewUse,
};

/// What the FROM list of an action calls the changed rows. No client can write this name.
const ROWS: &str = "\u{1}rule rows";

/// How deep rules nest, and how many actions they add to a statement. Rules whose actions have
/// rules multiply them.
const DEPTH_MAX: usize = 16;
const ACTIONS_MAX: usize = 10_000;

/// A rule that is being created.
pub struct RuleDefinition {
    pub relation: Oid,
    pub change: AccessKind,
    pub uses: Vec<ViewUse>,
}

impl RuleDefinition {
    /// Checks an action, whose relations are named by oid, and gives the text to store.
    pub fn pinned(
        &self,
        action: &Query,
        view: &dyn CatalogView,
        settings: &SessionSettings,
    ) -> std::result::Result<String, Report> {
        let plans = |action: &Query, settings: &SessionSettings| -> Result<Vec<LogicalPlan>> {
            let parameters = ParameterTypes::default();
            let binder = Binder { is_own: true, ..Binder::new(view, settings, &parameters, 0) };
            let info = binder.relation_of(self.relation)?;
            let types: Vec<SqlType> = info.columns.iter().map(|column| column.ty).collect();
            let rows = binder.changed_rows(
                &info,
                self.change,
                binder.given_rows(ROWS, &types.repeat(2))?,
                0,
            );
            let action = with_rows(action.clone())?;
            let mut bound = binder.in_rule(&info, self.change, &self.uses, &rows, || {
                binder.query_statement(&action)
            })?;
            bound.returning().map_or(Ok(()), |list| check_returning(list, &info))?;
            let mut plans = Vec::new();
            bound.for_each_plan(&mut |plan| {
                plans.push(plan.clone());
                Ok::<_, BindError>(())
            })?;
            Ok(plans)
        };
        plans(action, settings).map_err(|error| error.report())?;
        Ok(pinned(action, settings, |action, settings| plans(action, settings).ok())?.to_string())
    }
}

/// The tree of a rule's text. A relation that was renamed has its old name as an alias.
pub fn tree_of(
    text: &str,
    uses: &[ViewUse],
    view: &dyn CatalogView,
) -> std::result::Result<Query, Report> {
    let mut query = parse_query(text)?;
    let _ = query.accept(&mut OldNames { uses, view });
    Ok(query)
}

struct OldNames<'a> {
    uses: &'a [ViewUse],
    view: &'a dyn CatalogView,
}

impl OldNames<'_> {
    fn of(&self, name: &ObjectName) -> Option<Ident> {
        let oid = Oid::of_reference(name.last())?;
        let used = self.uses.iter().find(|used| used.relation == oid)?;
        (self.view.relation_by_oid(oid)?.1 != used.name).then(|| Ident::new(&used.name))
    }
}

impl Visitor for OldNames<'_> {
    type Break = ();

    fn query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(target) = query.target_mut().filter(|target| target.alias.is_none()) {
            target.alias = self.of(&target.relation.name);
        }
        walk_query(self, query)
    }

    fn source(&mut self, source: &mut ast::Source) -> ControlFlow<()> {
        if let (Some(name), None) = (source.relation(), &source.alias) {
            source.alias = self.of(name).map(|name| Alias { name, columns: Vec::new() });
        }
        walk_source(self, source)
    }
}

/// A change that is bound, and the rules for it.
struct Rewriting {
    info: Arc<RelationInfo>,
    change: AccessKind,
    rows: Source,
    bound: BoundRules,
}

impl Binder<'_> {
    /// Whether rules apply to a change. The server's own statements ignore them.
    pub(crate) fn has_rules(&self, relation: Oid, change: AccessKind) -> bool {
        !self.is_own && !self.view.rules(relation, change, self.settings.is_replica).is_empty()
    }

    /// 0A000 for a change in a position where its rules cannot be applied.
    pub(crate) fn refuse_rules(&self, statement: &BoundStatement, position: &str) -> Result<()> {
        match change_of(statement).filter(|(relation, change)| self.has_rules(*relation, *change)) {
            Some(_) => Err(BindError::unsupported(format!("a rule for {position}"))),
            None => Ok(()),
        }
    }

    /// The changed rows, if a name in the FROM list of an action stands for them.
    pub(crate) fn rows_of_rule(&self, name: &ObjectName) -> Option<Source> {
        self.rules.borrow().last().filter(|_| name.last() == ROWS).map(|rule| rule.2.clone())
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
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if !self.has_rules(relation, change) {
            return Ok(statement);
        }
        let (info, rules) = (
            self.relation_of(relation)?,
            self.view.rules(relation, change, self.settings.is_replica),
        );
        if self.rules.borrow().iter().any(|rule| (rule.0, rule.1) == (relation, change)) {
            let message =
                format!("infinite recursion detected in rules for relation \"{}\"", info.name);
            return Err(BindError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let returning = statement.returning().cloned();
        let Some(source) = source_of(&mut statement) else { return Ok(statement) };
        let first = if change == AccessKind::Insert { 0 } else { ROW_IDENTITY };
        let rows = self.changed_rows(&info, change, source.clone(), first);
        let bound = BoundRules { change, steps: Vec::new(), counted: None, returned: None };
        let mut all = Rewriting { info, change, rows, bound };
        for rule in &rules {
            if let Some(condition) =
                self.add_actions(&mut all, rule, returning.as_ref())?.filter(|_| rule.is_instead)
            {
                *source = filter(source.clone(), condition.is_not_true())?;
            }
        }
        let Rewriting { info, mut bound, .. } = all;
        if returning.is_some() && bound.returned.is_none() && rules.iter().any(|it| it.is_instead) {
            return Err(no_returning(&info, change));
        }
        if !rules.iter().any(|rule| rule.is_instead && rule.condition.is_none()) {
            // The actions see new rows, and the rows that are about to change.
            let at = if change == AccessKind::Insert { 0 } else { bound.steps.len() };
            bound.steps.insert(at, statement);
            (bound.counted, bound.returned) = (Some(at), returning.map(|_| at));
        }
        Ok(BoundStatement::Rules(Box::new(bound)))
    }

    /// Adds the steps of a rule, and gives its condition.
    fn add_actions(
        &self,
        all: &mut Rewriting,
        rule: &RuleInfo,
        returning: Option<&BoundReturning>,
    ) -> Result<Option<Expr>> {
        let Rewriting { info, change, rows, bound } = all;
        let mut rows = rows.clone();
        let mut condition = None;
        if let Some(text) = &rule.condition {
            let query = tree_of(text, &rule.uses, self.view)?;
            let tree = query.as_select().and_then(|select| select.filter.as_ref());
            let env = Environment::new(&rows.scope, None, None, "WHERE");
            let bind = || {
                self.in_definition(|| tree.map(|it| self.condition(it, &env, "WHERE")).transpose())
            };
            condition = self.in_rule(info, *change, &rule.uses, &rows, bind)?;
        }
        if let Some(condition) = &condition {
            rows.plan = filter(rows.plan, condition.clone())?;
        }
        for action in &rule.actions {
            self.count_action()?;
            let mut query = match action.clone() {
                RuleAction::Statement(text) => with_rows(tree_of(&text, &rule.uses, self.view)?)?,
                RuleAction::Notify { channel, payload } => {
                    bound.steps.push(BoundStatement::Utility(Arc::new(Statement::Notify {
                        channel,
                        payload,
                    })));
                    continue;
                }
            };
            if let Some(list) =
                query.returning_mut().filter(|_| returning.is_none() || bound.returned.is_some())
            {
                *list = ast::Returning::default();
            }
            let bind = || self.in_definition(|| self.query_statement(&query));
            let mut step = self.in_rule(info, *change, &rule.uses, &rows, bind)?;
            if let Some(wanted) = returning.filter(|_| step.returning().is_some()) {
                self.return_through(&mut step, wanted, info)?;
                bound.returned = Some(bound.steps.len());
            }
            if rule.is_instead && kind_of(&step) == Some(*change) {
                bound.counted = Some(bound.steps.len());
            }
            bound.steps.push(step);
        }
        Ok(condition)
    }

    fn count_action(&self) -> Result<()> {
        self.rule_actions.set(self.rule_actions.get() + 1);
        if self.rules.borrow().len() >= DEPTH_MAX || self.rule_actions.get() > ACTIONS_MAX {
            return Err(BindError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "too many rules apply to the statement",
            ));
        }
        Ok(())
    }

    /// Binds a part of a rule, with the privileges of the relation's owner.
    fn in_rule<T>(
        &self,
        info: &RelationInfo,
        change: AccessKind,
        uses: &[ViewUse],
        rows: &Source,
        bind: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.rules.borrow_mut().push((info.oid, change, rows.clone()));
        self.views.borrow_mut().push(Arc::new(ViewInfo::new(String::new(), uses.to_vec())));
        self.owners.borrow_mut().push(info.oid);
        let bound = bind();
        self.owners.borrow_mut().pop();
        self.views.borrow_mut().pop();
        self.rules.borrow_mut().pop();
        bound
    }

    fn relation_of(&self, oid: Oid) -> Result<Arc<RelationInfo>> {
        let found = self
            .view
            .relation_by_oid(oid)
            .and_then(|(schema, name)| self.view.relation(&schema, &name));
        found.ok_or_else(|| Report::internal("the relation of a rule has gone").into())
    }

    /// `old` and `new`, as far as a change has them, over a plan's columns from `first` on.
    fn changed_rows(
        &self,
        info: &RelationInfo,
        change: AccessKind,
        plan: LogicalPlan,
        first: usize,
    ) -> Source {
        let names: &[&str] = match change {
            AccessKind::Insert => &["new"],
            AccessKind::Update => &["old", "new"],
            AccessKind::Delete | AccessKind::Select => &["old"],
        };
        let mut fields = plan.schema().columns().into_iter().skip(first);
        let row = |name: &&str| {
            let shown = row_scope("t", name, info).tables.remove(0).columns.into_iter();
            let columns = shown.zip(&mut fields).map(|(column, field)| ScopeColumn {
                value: TypedExpr { expr: Expr::Column(field), ..column.value },
                origin: None,
                merged: true,
                ..column
            });
            ScopeTable {
                name: (*name).to_owned(),
                columns: columns.collect(),
                row_type: Some(self.row_type(info)),
                ..ScopeTable::default()
            }
        };
        let scope = Scope { tables: names.iter().map(row).collect() };
        Source { plan, scope }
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
            return Err(BindError::unsupported(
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

fn kind_of(step: &BoundStatement) -> Option<AccessKind> {
    match step {
        BoundStatement::Rules(rules) => Some(rules.change),
        BoundStatement::Parts(parts) => kind_of(&parts.main),
        other => change_of(other).map(|(_, change)| change),
    }
}

/// The plan of a change, which from now on is the only source of its rows.
fn source_of(statement: &mut BoundStatement) -> Option<&mut LogicalPlan> {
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

fn no_returning(info: &RelationInfo, change: AccessKind) -> BindError {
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
    Err(BindError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// An action with the changed rows in its FROM list.
fn with_rows(mut action: Query) -> Result<Query> {
    let rows = FromItem::from(ast::Source::table(ObjectName::new([ROWS])));
    match &mut action.body {
        Body::Select(select) => select.from.insert(0, rows),
        Body::Update(update) => update.from.insert(0, rows),
        Body::Delete(delete) => delete.using.insert(0, rows),
        Body::Insert(insert) => {
            let mut source =
                insert.source.take().map_or_else(|| Select::default().into(), |it| *it);
            if let Body::Values(values) = &source.body
                && let [row] = values.as_slice()
            {
                let mut is_given = row.iter().map(|value| value.kind != Kind::Default);
                insert.columns.retain(|_| is_given.next().unwrap_or(true));
                let given = row.iter().filter(|value| value.kind != Kind::Default).cloned();
                source.body = Body::Select(Box::new(Select::of(given)));
            }
            insert.source = Some(Box::new(with_rows(source)?));
        }
        Body::Values(_) => {
            return Err(BindError::unsupported("a rule whose action has several rows of VALUES"));
        }
        Body::SetOperation { .. } | Body::Merge(_) => {
            return Err(BindError::unsupported("a rule whose action is a set operation"));
        }
    }
    Ok(action)
}
