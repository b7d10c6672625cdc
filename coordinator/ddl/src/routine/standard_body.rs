//! A body that is written with RETURN or BEGIN ATOMIC means the objects that its names find when
//! the routine is created. It is stored as text, so these names get their schemas, and a caller's
//! search path cannot change what it reads, writes or calls.

use std::ops::ControlFlow;

use functions::resolve::function_exists;
use syntax::ast::visit::changing::{Node as _, Visitor, walk_expr, walk_query, walk_source};
use syntax::ast::{Expr, Ident, Kind, ObjectName, Query, Source, SourceKind, TypeName};
use syntax::parse::parse_statements;
use syntax::statement::Statement;

use crate::lookup::context::DdlContext;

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
