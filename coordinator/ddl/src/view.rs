//! CREATE and DROP VIEW, and what depends on a relation.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{View, ViewQuery, ViewUse};
use catalog::policies::Policy;
use catalog::roles::RoleChange;
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::{SessionState, temporary_tables};
use schema::built_in::lookup;
use schema::names::{folded, split_name};
use schema::schema_view::query_info;
use sql::alter_table_syntax::TableAction;
use sql::bound::BoundStatement;
use sql::inheritance_syntax::is_only;
use sql::pinning::{columns_used, pinned_view};
use sql::view_syntax::CHECK_OPTION;
use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, CreateView, Expr, Ident, ObjectName, Query, Statement, TableFactor, VisitMut, VisitorMut,
};
use types::quoting::quote_ident;

use crate::alter_relation::has_no;
use crate::definition::{default_text, refuse_pseudo_type};
use crate::{ATTEMPTS_MAX, DdlContext, Ids, foreign_key, hints, policies, propose, stored_expression, too_many_attempts};

pub(super) async fn create(session: &mut SessionState, prepared: &Prepared, create: &CreateView) -> Result<StatementResult, Report> {
    let temporary = crate::temporary::prepare_place(session, &create.name, create.temporary).await?;
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let columns = columns(session, prepared, create)?;
        let query = stored_query(session, &around, &create.query)?;
        // A view of something temporary is temporary too.
        let reads_temporary = query.uses.iter().any(|u| temporary_tables::is_own(session, u.relation));
        let (schema, name) = around.new_name(&create.name, temporary || reads_temporary)?;
        if reads_temporary && !temporary {
            session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("view \"{name}\" will be a temporary view")));
        }
        let existing = around.state.relation_named(&schema.name, &name);
        let oid = match existing {
            None => Ids::take(session, 1).await?.oid()?,
            Some(_) if !create.or_replace => {
                return Err(Report::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
            }
            Some(oid) => {
                let Some(old) = around.state.view(oid) else {
                    return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a view")));
                };
                check_replacement(&old, &columns)?;
                refuse_recursion(&around.state, &old, &query)?;
                oid
            }
        };
        let options = crate::create_table::parameters(&create.options)?;
        let (triggers, defaults) = around.state.view(oid).map(|old| (old.triggers.clone(), old.defaults.clone())).unwrap_or_default();
        let view = View { oid, schema: schema.oid, name, columns, query, options, updatable: Vec::new(), triggers, defaults };
        let updatable = updatable_columns(session, &view, &schema.name)?;
        let view = View { updatable, ..view };
        if propose(session, around.state.version(), &[Change::PutView(view)]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE VIEW".into()));
        }
    }
    Err(too_many_attempts())
}

/// ALTER VIEW, but for names.
pub(super) async fn alter(session: &mut SessionState, name: &ObjectName, action: &TableAction) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let found = around.view(name)?.ok_or_else(|| crate::missing_relation(name))?;
        let mut view = View::clone(&found);
        let place = |view: &View, column: &Ident| {
            let column = folded(column);
            let missing =
                || Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{}\" does not exist", view.name));
            view.columns.iter().position(|(name, _)| *name == column).ok_or_else(missing)
        };
        let set_default = |view: &mut View, column: &Ident, default: Option<&Expr>| {
            let at = place(view, column)?;
            view.defaults.resize(view.columns.len(), None);
            let (name, ty) = &view.columns[at];
            view.defaults[at] = default.map(|default| default_text(default, name, *ty, &around)).transpose()?;
            Ok::<_, Report>(())
        };
        let operation = if let TableAction::Plain(operation) = action { Some(operation.as_ref()) } else { None };
        match (operation, action) {
            (Some(AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::SetDefault { value } }), _) => {
                set_default(&mut view, column_name, Some(value))?;
            }
            (Some(AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::DropDefault }), _) => {
                set_default(&mut view, column_name, None)?;
            }
            (Some(AlterTableOperation::RenameColumn { old_column_name, new_column_name }), _) => {
                let at = place(&view, old_column_name)?;
                let to = folded(new_column_name);
                if place(&view, &Ident::with_quote('"', &to)).is_ok() {
                    let message = format!("column \"{to}\" of relation \"{}\" already exists", view.name);
                    return Err(Report::new(SqlState::DUPLICATE_COLUMN, message));
                }
                view.columns[at].0 = to;
            }
            (_, TableAction::Options(options)) => {
                for (name, value) in options {
                    let name = folded(name);
                    view.options.retain(|(known, _)| *known != name);
                    view.options.extend(value.as_ref().map(|value| (name, crate::create_table::option_value(value))));
                }
                let schema = around.state.schema(view.schema).map(|schema| schema.name.clone()).unwrap_or_default();
                view.updatable = updatable_columns(session, &view, &schema)?;
            }
            _ => return Err(has_no(action, &view.name, "views")),
        }
        if propose(session, around.state.version(), &[Change::PutView(view)]).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// Which columns can be updated; a view that new rows are checked for must be one that they can be written through.
fn updatable_columns(session: &SessionState, view: &View, schema: &str) -> Result<Vec<bool>, Report> {
    hints::check_view_options(&view.options)?;
    let named = view.options.iter().find(|(name, _)| name == CHECK_OPTION);
    if let Some((_, value)) = named.filter(|(_, value)| !matches!(value.as_str(), "local" | "cascaded")) {
        let message = format!("invalid value for enum option \"{CHECK_OPTION}\": {value}");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail("Valid values are \"local\" and \"cascaded\"."));
    }
    let info = schema::schema_view::view_info(view, schema);
    match sql::updatable_columns(&info, session.view().as_ref(), &session.expression_settings()) {
        Ok(columns) => Ok(columns),
        Err(error) if named.is_some() => {
            let message = "WITH CHECK OPTION is supported only on automatically updatable views";
            let why = error.report().detail.unwrap_or_default();
            Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(why))
        }
        Err(_) => Ok(Vec::new()),
    }
}

/// Names and types of the view's columns.
fn columns(session: &SessionState, prepared: &Prepared, create: &CreateView) -> Result<Vec<(String, SqlType)>, Report> {
    let parsed = prepared.statement.with_statement(Statement::Query(create.query.clone()));
    let bound = session.prepare(&parsed, Vec::new())?;
    let BoundStatement::Query { query, .. } = &bound.bound.statement else {
        return Err(Report::unsupported("a view of something that is no query"));
    };
    if !bound.bound.parameters.is_empty() {
        return Err(Report::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    if create.columns.len() > query.columns.len() {
        return Err(Report::new(SqlState::SYNTAX_ERROR, "CREATE VIEW specifies more column names than columns"));
    }
    let mut columns: Vec<(String, SqlType)> = Vec::with_capacity(query.columns.len());
    for (at, column) in query.columns.iter().enumerate() {
        let name = create.columns.get(at).map_or_else(|| column.name.clone(), |c| folded(&c.name));
        if columns.iter().any(|(other, _)| *other == name) {
            return Err(Report::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        refuse_pseudo_type(&name, column.ty)?;
        columns.push((name, column.ty));
    }
    Ok(columns)
}

/// A view keeps the columns that it has: others may read them.
fn check_replacement(old: &View, new: &[(String, SqlType)]) -> Result<(), Report> {
    let refused = |message: String| Report::new(SqlState::INVALID_TABLE_DEFINITION, message);
    if new.len() < old.columns.len() {
        return Err(refused("cannot drop columns from view".into()));
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(new) {
        if old_name != new_name {
            return Err(refused(format!("cannot change name of view column \"{old_name}\" to \"{new_name}\""))
                .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if old_type != new_type {
            let message = format!("cannot change data type of view column \"{old_name}\" from {old_type} to {new_type}");
            return Err(refused(message));
        }
    }
    Ok(())
}

fn refuse_recursion(state: &CatalogState, view: &View, query: &ViewQuery) -> Result<(), Report> {
    let above: Vec<Oid> = std::iter::once(view.oid).chain(dependents(state, view.oid).into_iter().map(|d| d.view.oid)).collect();
    if query.uses.iter().any(|u| above.contains(&u.relation)) {
        let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(())
}

/// The query in the form that the catalog keeps: its relations by oid, and nothing that depends on the settings of who reads it.
pub(super) fn stored_query(session: &SessionState, around: &DdlContext, query: &Query) -> Result<ViewQuery, Report> {
    let mut query = query.clone();
    stored_expression::with_oids(&mut query, around)?;
    let mut references = References { around, uses: Vec::new(), known: Vec::new(), of_parts: HashMap::new(), is_call: false };
    if let ControlFlow::Break(report) = query.visit(&mut references) {
        return Err(report);
    }
    let uses = references.uses;
    let info = query_info(&ViewQuery { text: String::new(), uses: uses.clone() });
    let query = pinned_view(&query, &info, session.view().as_ref(), &around.settings)?;
    Ok(with_needed_columns(session, ViewQuery { text: query.to_string(), uses }))
}

/// The query with exactly the columns that it depends on; as it is if it cannot be bound now.
fn with_needed_columns(session: &SessionState, mut query: ViewQuery) -> ViewQuery {
    if let Ok(needed) = columns_used(query_info(&query), session.view().as_ref(), &session.expression_settings()) {
        for used in &mut query.uses {
            used.needed =
                used.columns.iter().map(|(attnum, _)| *attnum).filter(|attnum| needed.contains(&(used.relation, *attnum))).collect();
        }
    }
    query
}

/// Whether a view or a policy depends on a column. The query is bound again, because earlier releases stored a guess from its text.
pub(super) fn needs_column(session: &SessionState, query: &ViewQuery, relation: Oid, attnum: i16) -> bool {
    let query = with_needed_columns(session, query.clone());
    query.uses.iter().any(|used| used.relation == relation && used.needed.contains(&attnum))
}

/// Puts oids in the place of relations' names, wherever these do not mean a query of WITH.
struct References<'a> {
    around: &'a DdlContext,
    uses: Vec<ViewUse>,
    /// For each query that is being visited, the innermost last: the names of the WITH queries that its parts see.
    known: Vec<Vec<String>>,
    /// What the queries of a WITH see, by their places in memory: those before them, and in WITH RECURSIVE all.
    of_parts: HashMap<*const Query, Vec<String>>,
    /// The name that comes next is that of a function in FROM, which a relation may have too.
    is_call: bool,
}

impl VisitorMut for References<'_> {
    type Break = Report;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Report> {
        let of_part = self.of_parts.remove(&std::ptr::from_ref(query));
        let mut known = of_part.or_else(|| self.known.last().cloned()).unwrap_or_default();
        if let Some(with) = &query.with {
            let all: Vec<String> = with.cte_tables.iter().map(|cte| folded(&cte.alias.name)).collect();
            for (at, cte) in with.cte_tables.iter().enumerate() {
                let before = if with.recursive { &all[..] } else { &all[..at] };
                self.of_parts.insert(std::ptr::from_ref(&*cte.query), [known.as_slice(), before].concat());
            }
            known.extend(all);
        }
        self.known.push(known);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Report> {
        self.known.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Report> {
        self.is_call = matches!(factor, TableFactor::Table { args: Some(_), .. });
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<Report> {
        if std::mem::take(&mut self.is_call) {
            return ControlFlow::Continue(());
        }
        let is_known = |name: &String| self.known.last().is_some_and(|known| known.contains(name));
        if let [only] = name.0.as_slice()
            && only.as_ident().is_some_and(|ident| is_known(&folded(ident)))
        {
            return ControlFlow::Continue(());
        }
        // ONLY stays before the name.
        let only = is_only(name).then(|| name.0.remove(0));
        match found_relation(self.around, name) {
            // `current_date`, say.
            Ok(None) => ControlFlow::Continue(()),
            Ok(Some(oid)) => {
                *name = ObjectName::from(vec![Ident::with_quote('"', oid.reference())]);
                name.0.splice(0..0, only);
                if !self.uses.iter().any(|u| u.relation == oid) {
                    self.uses.push(used(&self.around.state, oid));
                }
                ControlFlow::Continue(())
            }
            Err(report) => ControlFlow::Break(report),
        }
    }
}

fn found_relation(around: &DdlContext, name: &ObjectName) -> Result<Option<Oid>, Report> {
    let mut bare = name.clone();
    if bare.0.len() == 3 {
        // The database, which is this one.
        bare.0.remove(0);
    }
    let (schema, name) = split_name(&bare)?;
    let find = |schema: &str| around.state.relation_named(schema, &name).or_else(|| lookup::oid_of(&around.state, schema, &name));
    Ok(match schema {
        Some(schema) => find(around.settings.schema_meant(&schema)),
        None => around.settings.relation_schemas().find_map(find),
    })
}

/// A relation as it is now, with all columns needed.
fn used(state: &CatalogState, oid: Oid) -> ViewUse {
    let (name, columns) = if let Some(table) = state.table(oid) {
        (table.name.clone(), table.visible_columns().map(|c| (c.attnum, c.name.clone())).collect())
    } else if let Some(view) = state.view(oid) {
        (view.name.clone(), view.columns.iter().zip(1..).map(|((name, _), attnum)| (attnum, name.clone())).collect())
    } else {
        let named = lookup::name_of(state, oid).map(|(_, name)| name);
        let sequence = state.sequence(oid).map(|s| s.name.clone());
        (named.or(sequence).unwrap_or_default(), lookup::column_names(state, oid))
    };
    let columns: Vec<(i16, String)> = columns;
    let needed = columns.iter().map(|(attnum, _)| *attnum).collect();
    ViewUse { relation: oid, name, columns, needed }
}

/// A view that something depends on another relation through.
pub(super) struct Dependent {
    pub(super) view: Arc<View>,
    /// What it reads.
    pub(super) of: Oid,
}

/// The views that read a relation, directly or not: each is followed by those that read it, as PostgreSQL lists them.
pub(super) fn dependents(state: &CatalogState, relation: Oid) -> Vec<Dependent> {
    fn collect(state: &CatalogState, of: Oid, found: &mut Vec<Dependent>) {
        for view in state.views_of(of).into_iter().rev() {
            if !found.iter().any(|d| d.view.oid == view.oid) {
                collect(state, view.oid, found);
                found.push(Dependent { view, of });
            }
        }
    }
    // The newest first, each behind what reads it; the list is told from its end.
    let mut found = Vec::new();
    collect(state, relation, &mut found);
    found.reverse();
    found
}

/// `table t`, `view v`: a relation as messages name it.
pub(super) fn described(around: &DdlContext, oid: Oid) -> String {
    let state = &around.state;
    let (kind, schema, name) = if let Some(table) = state.table(oid) {
        (if table.materialized.is_some() { "materialized view" } else { "table" }, table.schema, table.name.clone())
    } else if let Some(view) = state.view(oid) {
        ("view", view.schema, view.name.clone())
    } else if let Some(sequence) = state.sequence(oid) {
        ("sequence", sequence.schema, sequence.name.clone())
    } else {
        return format!("relation {oid}");
    };
    let schema = state.schema(schema).map(|s| s.name.clone()).unwrap_or_default();
    if around.bare_relation(&name) == Some(oid) {
        format!("{kind} {}", quote_ident(&name))
    } else {
        format!("{kind} {}.{}", quote_ident(&schema), quote_ident(&name))
    }
}

/// The change that drops a view, be it materialized.
pub(super) fn dropped_change(state: &CatalogState, view: Oid) -> Change {
    if state.table(view).is_some() { Change::DropTable(view) } else { Change::DropView(view) }
}

/// Drops what depends on relations which go: the tables that inherit from them (`heirs`), the foreign keys to all of these, the views that read them. Refuses
/// when there is any of it and no CASCADE.
pub(super) fn drop_dependents(
    around: &DdlContext,
    session: &mut SessionState,
    (named, heirs): (&[Oid], &[Oid]),
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let gone = &[named, heirs].concat();
    let mut lines = Vec::new();
    for heir in heirs.iter().filter_map(|oid| around.state.table(*oid)) {
        let parent = heir.parents.iter().find(|parent| gone.contains(parent)).copied().unwrap_or(heir.oid);
        lines.push(format!("{} depends on {}", described(around, heir.oid), described(around, parent)));
    }
    let mut dropped: Vec<Arc<View>> = Vec::new();
    let mut keys = Vec::new();
    for table in gone.iter().filter_map(|oid| around.state.table(*oid)) {
        keys.extend(foreign_key::dependents(around, &table, &described(around, table.oid), |child, _| !gone.contains(&child.oid)));
    }
    lines.extend(keys.iter().map(|key| key.line(around)));
    for relation in gone {
        for dependent in dependents(&around.state, *relation) {
            if gone.contains(&dependent.view.oid) || dropped.iter().any(|v| v.oid == dependent.view.oid) {
                continue;
            }
            lines.push(format!("{} depends on {}", described(around, dependent.view.oid), described(around, dependent.of)));
            dropped.push(dependent.view);
        }
    }
    let mut reading: Vec<Arc<Policy>> = Vec::new();
    for relation in gone.iter().copied().chain(dropped.iter().map(|view| view.oid)) {
        for policy in policies::readers(&around.state, relation, None) {
            if !gone.contains(&policy.table) && !reading.iter().any(|known| known.oid == policy.oid) {
                lines.push(format!("{} depends on {}", policies::described(around, &policy), described(around, relation)));
                reading.push(policy);
            }
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    if !cascade {
        let what = match named {
            [only] => described(around, *only),
            _ => "desired object(s)".to_owned(),
        };
        return Err(Report::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {what} because other objects depend on {}", if named.len() == 1 { "it" } else { "them" }),
        )
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let heir_names = heirs.iter().map(|heir| described(around, *heir));
    let names = heir_names.chain(keys.iter().map(|key| key.described(around))).chain(dropped.iter().map(|v| described(around, v.oid)));
    let names = names.chain(reading.iter().map(|policy| policies::described(around, policy)));
    session.notices.push(crate::cascades_to(&names.collect::<Vec<_>>()));
    changes.extend(reading.iter().map(|policy| RoleChange::DropPolicy(policy.oid).into()));
    changes.extend(foreign_key::without(around, &keys)?);
    changes.extend(dropped.iter().map(|v| dropped_change(&around.state, v.oid)));
    changes.extend(heirs.iter().map(|heir| Change::DropTable(*heir)));
    Ok(())
}
