//! CREATE, ALTER and DROP RULE. The compiler applies rules ([`compiler::rules`]).

use std::sync::Arc;

use binder::dependencies::changed_columns;
use binder::rules::RulePart;
use catalog::definitions::Defined;
use catalog::objects::ViewUse;
use catalog::objects::rules::{Rule, RuleAction, RuleEvent};
use catalog::objects::triggers::TriggerFiring;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::rules::checked_action;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::rules::change_of;
use syntax::ast::{Body, Expr, Ident, Kind, Output, Query, Select, TargetColumn, visit};
use syntax::statement::Statement;
use syntax::statement::rule::{self, CreateRule, RuleChange, RuleStatement};
use syntax::table::action::TriggerState;
use tree::stored::encode_query;

use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::change::table_locks::locked;
use crate::comment;
use crate::dependency::relation_dependents::rules_using;
use crate::expression::stored_expression::with_oids;
use crate::expression::stored_query::{add_uses, used};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::describe_rule;
use crate::trigger::firing_of;

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &RuleStatement,
) -> Result<StatementResult, Report> {
    let (RuleStatement { name, change, .. }, done) =
        (statement, StatementResult::Command(statement.tag().to_owned()));
    let context = DdlContext::of(session);
    let found = context.named(&statement.relation, CatalogState::relation_named)?;
    let rule = found
        .ok_or_else(|| context.missing(&statement.relation))
        .and_then(|relation| named(&context.state, relation, name));
    if let (RuleChange::Drop { if_exists: true }, Err(missing)) = (change, &rule) {
        session.notices.push(Report::new(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("{}, skipping", missing.message),
        ));
        return Ok(done);
    }
    let relation = found.ok_or_else(|| context.missing(&statement.relation))?;
    match context.state.table_ref(relation) {
        Some(table) if table.materialized.is_none() => drop(locked(session, relation).await?),
        None if context.state.view_ref(relation).is_some() => {}
        _ => {
            let message = format!("relation \"{}\" cannot have rules", statement.relation.last());
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    }
    let change = match change {
        RuleChange::Create(create) => {
            let oid = match rule {
                Ok(old) if create.or_replace => old.oid,
                Ok(_) => return Err(taken(name, statement)),
                Err(_) => Ids::take(session, 1).await?.oid()?,
            };
            Change::PutRule(Box::new(define(session, (oid, name), relation, create)?))
        }
        RuleChange::Rename(to) if named(&context.state, relation, to).is_ok() => {
            return Err(taken(to, statement));
        }
        RuleChange::Rename(to) => {
            Change::PutRule(Box::new(Rule { name: to.clone(), ..Rule::clone(&*rule?) }))
        }
        RuleChange::Drop { .. } => Change::DropRule(rule?.oid),
        RuleChange::Comment(text) => comment::change(rule?.oid, 0, text.as_deref()),
    };
    propose_now(session, &[change]).await.map(|()| done)
}

/// ENABLE RULE and DISABLE RULE.
pub(crate) async fn switch(
    session: &SessionState,
    table: Oid,
    name: &str,
    state: TriggerState,
) -> Result<(), Report> {
    let rule =
        Rule { firing: firing_of(state), ..Rule::clone(&*named(&session.state(), table, name)?) };
    propose_now(session, &[Change::PutRule(Box::new(rule))]).await
}

/// 0A000 for a new name of a column that an unconverted rule uses.
pub(crate) fn refuse_rename(
    context: &DdlContext,
    relation: Oid,
    attnum: i16,
) -> Result<(), Report> {
    let Some(rule) =
        rules_using(&context.state, relation, Some(attnum)).into_iter().find(|it| it.has_text())
    else {
        return Ok(());
    };
    Err(Report::unsupported("renaming a column that a rule uses")
        .with_hint(format!("Drop {} first, and create it again.", describe_rule(context, &rule))))
}

fn named(state: &CatalogState, relation: Oid, name: &str) -> Result<Arc<Rule>, Report> {
    state.rules_of(relation).into_iter().find(|rule| rule.name == name).cloned().ok_or_else(|| {
        let relation = schema::built_in::lookup::relation_name(state, relation).unwrap_or_default();
        Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("rule \"{name}\" for relation \"{relation}\" does not exist"),
        )
    })
}

fn taken(name: &str, statement: &RuleStatement) -> Report {
    let message =
        format!("rule \"{name}\" for relation \"{}\" already exists", statement.relation.last());
    Report::new(SqlState::DUPLICATE_OBJECT, message)
}

fn define(
    session: &SessionState,
    (oid, name): (Oid, &str),
    relation: Oid,
    create: &CreateRule,
) -> Result<Rule, Report> {
    let event = match create.event {
        rule::RuleEvent::Select => {
            return Err(Report::unsupported("a rule ON SELECT").with_hint("Use CREATE VIEW."));
        }
        rule::RuleEvent::Insert => RuleEvent::Insert,
        rule::RuleEvent::Update => RuleEvent::Update,
        rule::RuleEvent::Delete => RuleEvent::Delete,
    };
    let (context, view) = (DdlContext::of(session), session.view());
    let mut uses = vec![used(&context.state, relation, context.settings.version)];
    let mut returning = 0;
    let mut stored = |query: Query, part: RulePart| {
        let mut query = explicit(&context, query, &uses[0]);

        refuse_absent_row(&query, event)?;
        returning += usize::from(query.returning_mut().is_some_and(|list| !list.is_empty()));
        let tree = checked_action(
            (with_oids(&query, &context)?, part),
            (relation, change_of(event)),
            view.as_ref(),
            &context.settings,
        )?;
        add_uses(&mut uses, &tree, changed_columns(&tree, relation), &context);
        encode_query(tree)
    };
    let condition = create
        .condition
        .clone()
        .map(|it| stored(Select::default().filtered(it).into(), RulePart::Condition))
        .transpose()?;
    let action = |action: &Statement| match action.clone() {
        Statement::Notify { .. } if condition.is_some() => Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            "rules with WHERE conditions can only have SELECT, INSERT, UPDATE, or DELETE actions",
        )),
        Statement::Notify { channel, payload } => Ok(RuleAction::Notify { channel, payload }),
        Statement::Query(query) => stored(*query, RulePart::Action).map(RuleAction::Statement),
        _ => Err(Report::internal("the action of a rule is no query")),
    };
    let actions = create.actions.iter().map(action).collect::<Result<_, _>>()?;
    check_returning(create, returning)?;
    let firing = Some(TriggerFiring::Origin);
    Ok(Rule {
        oid,
        name: name.to_owned(),
        relation,
        event,
        is_instead: create.is_instead,
        condition,
        actions,
        uses,
        firing,
    })
}

/// An INSERT has no old row, and a DELETE no new one.
fn refuse_absent_row(query: &Query, event: RuleEvent) -> Result<(), Report> {
    let (command, row) = match event {
        RuleEvent::Insert => ("INSERT", "old"),
        RuleEvent::Delete => ("DELETE", "new"),
        RuleEvent::Update => return Ok(()),
    };
    if visit::any(
        query,
        |it| matches!(&it.kind, Kind::Column(name) if name.0.len() == 2 && name.0[0].name == row),
    ) {
        let message = format!("ON {command} rule cannot use {}", row.to_uppercase());
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(())
}

fn check_returning(create: &CreateRule, lists: usize) -> Result<(), Report> {
    let message = match lists {
        2.. => "cannot have multiple RETURNING lists in a rule",
        1 if create.condition.is_some() => "RETURNING lists are not supported in conditional rules",
        1 if !create.is_instead => "RETURNING lists are not supported in non-INSTEAD rules",
        _ => return Ok(()),
    };
    Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// An action in which each DEFAULT has its column: `old.*` and `new.*` are written out,
/// and an INSERT names its columns.
fn explicit(context: &DdlContext, mut query: Query, own: &ViewUse) -> Query {
    let expanded = |value: Expr| match &value.kind {
        Kind::Star(row)
            if row.single().is_some_and(|it| matches!(it.name.as_str(), "old" | "new")) =>
        {
            own.columns.iter().map(|(_, name)| Expr::column([row.last(), name])).collect()
        }
        _ => vec![value],
    };
    let Body::Insert(insert) = &mut query.body else { return query };
    let width = match insert.source.as_mut().map(|source| &mut source.body) {
        Some(Body::Values(rows)) => {
            rows.iter_mut().for_each(|row| *row = row.drain(..).flat_map(expanded).collect());
            rows.first().filter(|row| !row.iter().any(Expr::is_star)).map(Vec::len)
        }
        Some(Body::Select(select)) => {
            let outputs = select.outputs.drain(..).flat_map(|Output { value, alias }| {
                expanded(value).into_iter().map(move |value| Output { value, alias: alias.clone() })
            });
            select.outputs = outputs.collect();
            (!select.outputs.iter().any(|it| it.value.is_star())).then_some(select.outputs.len())
        }
        _ => None,
    };
    let target =
        context.named(&insert.target.relation.name, CatalogState::relation_named).ok().flatten();
    if let (Some(target), Some(width), true) = (target, width, insert.columns.is_empty()) {
        let columns =
            used(&context.state, target, context.settings.version).columns.into_iter().take(width);
        insert.columns = columns
            .map(|(_, name)| TargetColumn { name: Ident::new(name), steps: Vec::new() })
            .collect();
    }
    query
}
