//! Set-returning SQL functions in FROM that are compiled like views, so that conditions, orders and
//! limits reach their tables.
//!
//! The body is compiled as a call would bind it: with the session's search path and the current
//! role's privileges and policies, also inside a view. It sees its arguments, and no other name of
//! the statement. If anything is wrong with it, the function is called, and reports that when it
//! runs.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use common::types::{Scalar, SqlType};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable};
use functions::context::CastContext;
use functions::effects::{has_part, has_subquery};
use functions::resolve;
use functions::routines::{Routine, RoutineType, as_call, has_call};
use functions::typed_expr::TypedExpr;
use syntax::ast;
use syntax::parse::{ParsedStatement, parse_statements};
use syntax::statement::Statement;
use tree::{Call, FromCall, Function};

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::placeholders::IN_FROM;
use crate::context::plan::one_row;
use crate::context::relation::{Output, Relation, name_columns};
use crate::context::scope::{Scope, Source};
use crate::error::Result;
use crate::expr::routines::{BoundRoutine, of_arguments};
use crate::expr::rows::row_outputs;
use crate::query::from_clause::as_item;
use crate::query::set_returning::FunctionItem;

/// Functions are called instead when they are nested deeper than this, or when the statement has
/// expanded so many queries.
const NESTING_MAX: usize = 16;
const EXPANSIONS_MAX: usize = 1_000;

/// The beginnings of constants that must not stay in a cached statement.
const MOMENTS: [&str; 4] = ["'now", "'today", "'tomorrow", "'yesterday"];

impl Compiler<'_> {
    /// A function in FROM by itself, and whether it was inlined.
    pub(super) fn function_source(
        &self,
        item: &FunctionItem<'_>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Source, bool)> {
        let scope = Scope::default();
        let inlined = self.inlined_set(item, &Environment::new(&scope, outer, ctes, IN_FROM));
        if let Some(source) = inlined {
            return Ok((source, true));
        }
        let base = Source { plan: one_row(), scope };
        let mut source = self.function_item(base, item, false, (outer, ctes))?;
        // The query around it may run again, but a call without outer references is made once.
        let may_repeat = outer.is_some()
            || !self.owners.borrow().is_empty()
            || ctes.is_some_and(Ctes::is_in_recursion);
        if may_repeat && !source.plan.is_correlated() && self.has_effects(&source.plan.relation) {
            source.plan = self.materialized(source.plan);
        }
        Ok((source, false))
    }

    fn inlined_set(&self, item: &FunctionItem<'_>, env: &Environment<'_>) -> Option<Source> {
        let has_room = self.inlining.len() < NESTING_MAX && self.expansions.get() < EXPANSIONS_MAX;
        if !self.inlines_sets || self.settings.runs_as_owner || !has_room || item.with_ordinality {
            return None;
        }
        let [FromCall { call: tree, definitions, .. }] = item.calls else { return None };
        let Call { function: Function::User(function), arguments, .. } = tree.as_call()? else {
            return None;
        };
        self.routine(function.oid).ok().filter(|routine| self.may_inline(routine))?;
        let (record, called_before) =
            ((!definitions.is_empty()).then_some(tree.ty), self.calls_routines.get());
        let given = self.on_trial(|| self.all(arguments, env)).ok()?;
        let call = self.routine_call(function, given, record).ok()?;
        let BoundRoutine { routine, value } = &call;
        let is_record = routine.result == RoutineType::Value(Scalar::Record.into());
        if is_record != record.is_some() {
            return None;
        }
        let (query, arguments) =
            (only_query(&routine.sql.as_ref()?.text)?, self.arguments_of(value)?);
        let calls = called_before || arguments.iter().any(|argument| has_call(&argument.expr));
        let inside = Compiler {
            inlines_sets: true,
            inlining: self.inlining.iter().copied().chain([routine.oid]).collect(),
            arguments,
            calls_routines: Cell::new(calls),
            live_readers: self.live_readers.clone(),
            missing_rows: self.missing_rows.clone(),
            next_id: self.next_id.clone(),
            depth: Rc::clone(&self.depth),
            slots: Rc::clone(&self.slots),
            ctids: Rc::clone(&self.ctids),
            copied: Rc::clone(&self.copied),
            expansions: Cell::new(self.expansions.get() + 1),
            accesses: self.accesses.clone(),
            securing: self.securing.clone(),
            ..Compiler::new(self.view, self.settings.of_session(), self.parameters, 0)
        };
        let source = inside.function_body(&query, &call, item);
        self.expansions.set(inside.expansions.get());
        let source = source.filter(|_| inside.locking.borrow().is_empty())?;
        self.calls_routines.set(inside.calls_routines.get());
        self.live_readers.set(inside.live_readers.get());
        self.missing_rows.set(inside.missing_rows.get());
        self.next_id.set(inside.next_id.get());
        self.accesses.replace(inside.accesses.take());
        Some(source)
    }

    /// Whether a call does nothing but run the function's body.
    fn may_inline(&self, routine: &Routine) -> bool {
        routine.returns_set
            && routine.sql.is_some()
            && !routine.is_volatile
            && !routine.is_strict
            && routine.result_domain.is_none()
            && routine.parameters.iter().all(|parameter| parameter.domain.is_none())
            && !self.inlining.contains(&routine.oid)
    }

    /// The arguments of a call, if they may be computed any number of times.
    fn arguments_of(&self, call: &TypedExpr) -> Option<Vec<TypedExpr>> {
        let routines = &self.settings.routines;
        let is_volatile = |part: &Expr| match as_call(part) {
            Some(call) => routines.by_oid(call.invocation.oid).is_none_or(|it| it.is_volatile),
            None => part.is_volatile_node(),
        };
        let call = as_call(&call.expr)?;
        let collation =
            of_arguments(routines.by_oid(call.invocation.oid)?, call.invocation.collation);
        let argument = |(expr, ty): (&Expr, &SqlType)| {
            // A polymorphic argument may be a decimal, which its type does not say.
            let has_form = expr.get_type(&DFSchema::empty()).is_ok_and(|form| form == ty.arrow());
            (has_form && !has_subquery(expr) && !has_part(expr, is_volatile))
                .then(|| TypedExpr::new(expr.clone(), *ty).collated(collation))
        };
        call.args.iter().zip(&call.invocation.types).map(argument).collect()
    }

    /// The body as a FROM item with the columns that the call would have.
    fn function_body(
        &self,
        query: &ast::Query,
        BoundRoutine { routine, value }: &BoundRoutine,
        item: &FunctionItem<'_>,
    ) -> Option<Source> {
        let mut declared = match value.ty.scalar {
            Scalar::Void | Scalar::Record => return None,
            Scalar::Row(_) if !value.ty.is_array => row_outputs(value).ok()?,
            _ => vec![Output { name: String::new(), value: value.clone(), origin: None }],
        };
        name_columns(&mut declared, item.item);
        let types: Vec<SqlType> = self.arguments.iter().map(|argument| argument.ty).collect();
        let mut body = match self.resolved_body(routine) {
            Some(query) => self.in_definition(|| self.query(&query, None, None)).ok()?,
            None => {
                let query = self.binder().in_function(routine, &types).statement(query).ok()?;
                self.query(&query, None, None).ok()?
            }
        };
        body.plan = self.with_effects(body.plan).ok()?;
        Some(as_item(self.as_declared(body, declared)?, item.item))
    }

    /// The body's columns with the declared names, types and collations.
    fn as_declared(&self, body: Relation, declared: Vec<Output>) -> Option<Relation> {
        // A single column that is a row stands for the whole result.
        let is_whole_row = matches!(&*body.columns, [only] if only.value.ty.scalar.is_row());
        if is_whole_row || body.columns.len() != declared.len() {
            return None;
        }
        let column = |(found, wanted): (Output, Output)| {
            let TypedExpr { ty, collation, .. } = wanted.value;
            // A call checks the conditions of a domain.
            if ty.alias.is_some() && ty.alias != found.value.ty.alias {
                return None;
            }
            let cast = resolve::cast(&self.cx(), found.value, ty, CastContext::Assignment).ok()?;
            Some(Output { name: wanted.name, value: TypedExpr { collation, ..cast }, origin: None })
        };
        let columns = body.columns.into_iter().zip(declared).map(column).collect::<Option<_>>()?;
        self.project(body.plan, columns).ok()
    }
}

/// The query that a function's body consists of.
fn only_query(body: &str) -> Option<Box<ast::Query>> {
    let lowercase = body.to_ascii_lowercase();
    if MOMENTS.iter().any(|moment| lowercase.contains(moment)) {
        return None;
    }
    let [statement] = <[ParsedStatement; 1]>::try_from(parse_statements(body).ok()?).ok()?;
    if let Statement::Query(query) = Arc::unwrap_or_clone(statement.tree) {
        Some(query)
    } else {
        None
    }
}
