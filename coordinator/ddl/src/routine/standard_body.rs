//! A body that is written with RETURN or BEGIN ATOMIC means the objects that its names find when
//! the routine is created. So its statements are stored as trees, which calls run and dumps show,
//! and from which `dependency::body_dependents` knows what it uses.
//!
//! The text is kept too, with schemas for its names. It runs on nodes of earlier releases, and when
//! a temporary object of the trees is gone. It is bound again when a column gets another type.

use std::ops::ControlFlow;

use binder::Binder;
use catalog::objects::ViewQuery;
use catalog::objects::routines::Routine;
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve::function_exists;
use functions::routines::RoutineType;
use printer::Printer;
use schema::schema_view::{SchemaView, query_info};
use syntax::ast::visit::changing::{Node as _, Visitor, walk_expr, walk_query, walk_source};
use syntax::ast::{Expr, Ident, Kind, ObjectName, Query, Source, SourceKind, TypeName};
use syntax::parse::parse_statements;
use syntax::statement::Statement;
use tree::Changer;
use tree::stored::encode_query;

use crate::change::proposal::propose_now;
use crate::expression::stored_expression::{ImplicitNames, with_oids};
use crate::lookup::context::DdlContext;

/// Gives a routine that the transaction has just stored the trees of its body.
pub(super) async fn record(session: &SessionState, routine: &Routine) -> Result<(), Report> {
    // Version 0.1.0 would drop the trees.
    if !session.state().is_upgraded() {
        return Ok(());
    }
    let found = trees(routine.oid, &routine.body, &session.view(), &DdlContext::of(session));
    let Some(resolved) = found.filter(|all| !all.is_empty()) else { return Ok(()) };
    let body = for_any_path(session, routine, &resolved).unwrap_or_else(|| routine.body.clone());
    let change = Change::PutRoutine(Box::new(Routine { body, resolved, ..routine.clone() }));
    propose_now(session, &[change]).await
}

/// Another text with the same trees, for a body that needs a search path, as `nextval('own')` does.
fn for_any_path(session: &SessionState, routine: &Routine, resolved: &[Stored]) -> Option<String> {
    let (view, mut neutral) = (session.view(), DdlContext::of(session));
    neutral.settings = neutral.settings.for_definition();
    if trees(routine.oid, &routine.body, &view, &neutral).is_some() {
        return None;
    }
    // The schema of temporary objects has another name in each session.
    let body = printed(routine.oid, resolved, &view, &neutral.settings)
        .filter(|it| !it.contains("pg_temp"))?;
    (trees(routine.oid, &body, &view, &neutral)? == resolved).then_some(body)
}

/// The trees of a body as SQL.
pub(crate) fn printed(
    routine: Oid,
    resolved: &[Stored],
    view: &SchemaView,
    settings: &SessionSettings,
) -> Option<String> {
    let routine = settings.routines.by_oid(routine)?;
    let mut texts = Vec::new();
    for stored in resolved {
        let info = query_info(&ViewQuery { definition: stored.clone(), uses: Vec::new() });
        let query = binder::bind_view(&info, view, settings).ok()?.intact().ok()?;
        texts.push(Printer::new(view, settings, false).body_statement(&query, routine));
    }
    Some(texts.join("\n"))
}

/// The statements of a body of this routine; `None` if one of them cannot be bound.
pub(crate) fn trees(
    routine: Oid,
    body: &str,
    view: &SchemaView,
    context: &DdlContext,
) -> Option<Vec<Stored>> {
    let signature = context.settings.routines.by_oid(routine)?;
    let types = signature.parameters.iter().map(|parameter| match parameter.ty {
        RoutineType::Value(ty) => Some(ty),
        RoutineType::Polymorphic(_) => None,
    });
    let types = types.collect::<Option<Vec<_>>>()?;
    let mut all = Vec::new();
    for statement in parse_statements(body).ok()? {
        let query = match &*statement.tree {
            Statement::Query(query) => with_oids::<Query>(query, context).ok()?,
            Statement::Empty => continue,
            _ => return None,
        };
        let parameters = ParameterTypes::default();
        let binder = Binder::new(view, &context.settings, &parameters);
        let mut bound = binder.in_function(signature, &types).statement(&query).ok()?;
        ImplicitNames(context).query(&mut bound);
        all.push(encode_query(bound).ok()?);
    }
    Some(all)
}

/// The body with the schemas of user-defined relations, functions and types. A statement that names
/// none stays as it was written.
pub(super) fn qualified(body: &str, context: &DdlContext) -> String {
    // The check of the body reports what is wrong with it.
    let Ok(statements) = parse_statements(body) else { return body.to_owned() };
    let (mut texts, mut is_changed) = (Vec::new(), false);
    for statement in statements {
        let mut qualifier = Qualifier { context, ctes: Vec::new(), is_changed: false };
        let mut text = statement.text().to_owned();
        if let Statement::Query(query) = &*statement.tree {
            let mut query = Query::clone(query);
            let _ = query.accept(&mut qualifier);
            if qualifier.is_changed {
                (text, is_changed) = (query.to_string(), true);
            }
        }
        texts.push(text);
    }
    if is_changed { texts.join(";\n") } else { body.to_owned() }
}

struct Qualifier<'a> {
    context: &'a DdlContext,
    /// The names of the WITH queries around the node.
    ctes: Vec<String>,
    is_changed: bool,
}

impl Qualifier<'_> {
    /// Gives a bare name the schema that `find` returns for it. That of temporary objects has
    /// another name in each session.
    fn qualify(
        &mut self,
        name: &mut ObjectName,
        find: impl Fn(&DdlContext, &str) -> Option<String>,
    ) {
        let schema = name.single().and_then(|bare| find(self.context, &bare.name));
        let temporary = self.context.settings.temporary_schema.as_deref();
        if let Some(schema) = schema.filter(|schema| Some(schema.as_str()) != temporary) {
            name.0.insert(0, Ident::new(schema));
            self.is_changed = true;
        }
    }
}

impl Visitor for Qualifier<'_> {
    type Break = ();

    fn query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let known = self.ctes.len();
        let own = query.with.iter().flat_map(|with| &with.queries);
        self.ctes.extend(own.map(|cte| cte.alias.name.name.clone()));
        if let Some(target) = query.target_mut() {
            self.qualify(&mut target.relation.name, relation_schema);
        }
        let flow = walk_query(self, query);
        self.ctes.truncate(known);
        flow
    }

    fn source(&mut self, source: &mut Source) -> ControlFlow<()> {
        if let SourceKind::Relation(relation, _) = &mut source.kind
            && !self.ctes.iter().any(|cte| cte == relation.name.last())
        {
            self.qualify(&mut relation.name, relation_schema);
        }
        walk_source(self, source)
    }

    fn expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Kind::Call(call) = &mut expr.kind {
            self.qualify(&mut call.name, function_schema);
        }
        walk_expr(self, expr)
    }

    fn type_name(&mut self, ty: &mut TypeName) -> ControlFlow<()> {
        self.qualify(&mut ty.name, type_schema);
        ControlFlow::Continue(())
    }
}

fn relation_schema(context: &DdlContext, name: &str) -> Option<String> {
    let state = &context.state;
    let is_built_in =
        |schema: &str| schema::built_in::lookup::oid_of(state, schema, name).is_some();
    let has_it =
        |schema: &&str| state.relation_named(schema, name).is_some() || is_built_in(schema);
    let schema = context.settings.relation_schemas().find(has_it)?;
    (schema != "pg_catalog").then(|| schema.to_owned())
}

/// `None` also for a name with overloads in several schemas, among which the arguments decide.
fn function_schema(context: &DdlContext, name: &str) -> Option<String> {
    let has_it = |schema: &&String| {
        let schema = context.state.schema_named(schema);
        schema.is_some_and(|it| context.state.routines_named(it.oid, name).next().is_some())
    };
    let mut schemas = context.settings.search_path.iter().filter(has_it);
    let first = schemas.next()?;
    let is_built_in = function_exists(name, context.settings.types.extensions());
    (!is_built_in && schemas.all(|other| other == first)).then(|| first.clone())
}

fn type_schema(context: &DdlContext, name: &str) -> Option<String> {
    let types = &context.settings.types;
    let schemas: Vec<String> = context.settings.relation_schemas().map(str::to_owned).collect();
    Some(types.name_of(types.visible(&schemas, name)?.oid)?.0.to_owned())
}
