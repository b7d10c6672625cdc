//! INSERT and ON CONFLICT.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::user_types::extensions::Extensions;
use functions::resolve;
use syntax::ast::{self, Ident};
use tree::{Arbiter, Body, Expr, Insert, InsertedRows, Kind, OnConflict, Span, TargetColumn};

use super::Changed;
use crate::context::Binder;
use crate::dml::assignments::Destination;
use crate::error::{BindError, Result};
use crate::expr::collation::named_collation;
use crate::query::{check_length, open_columns};
use crate::relations::{relation_entry, relation_item};
use crate::schema::RelationInfo;
use crate::scope::{Environment, Place, Scope, Visible};

impl Binder<'_> {
    pub(crate) fn insert(&self, written: &ast::Insert, env: &Environment<'_>) -> Result<Body> {
        let Changed { target, info, entry } = self.target(&written.target)?;
        let source = written.source.as_deref();
        let (columns, rows) = match source.and_then(selected).as_ref().or(source) {
            None => (Vec::new(), InsertedRows::Values(vec![Vec::new()])),
            Some(query @ ast::Query { body: ast::Body::Values(rows), .. }) if query.is_bare() => {
                let (columns, rows) = self.inserted_values(&info, &written.columns, rows, env)?;
                (columns, InsertedRows::Values(rows))
            }
            Some(query) => {
                let destinations = self.destinations(&info, &written.columns, env)?;
                let mut query = self.query_at(query, env, Place::Operand)?;
                let columns =
                    targets(&destinations, &written.columns, query.columns().len(), |at| {
                        query.column_span(at)
                    })?;
                open_columns(&mut query)
                    .try_for_each(|(at, value)| self.assign(value, &destinations[at]))?;
                (columns, InsertedRows::Query(Box::new(query)))
            }
        };
        let scope = Scope::from(entry);
        let on_conflict = written
            .on_conflict
            .as_ref()
            .map(|it| self.on_conflict(it, &info, scope.clone(), env))
            .transpose()?;
        let returning = self.returning(&written.returning, &info, scope, env)?;
        Ok(Body::Insert(Box::new(Insert {
            target,
            columns,
            overriding: written.overriding,
            rows,
            on_conflict,
            returning,
        })))
    }

    /// A VALUES list, and the columns that it is for.
    pub(super) fn inserted_values(
        &self,
        info: &RelationInfo,
        named: &[ast::TargetColumn],
        written: &[Vec<ast::Expr>],
        env: &Environment<'_>,
    ) -> Result<(Vec<TargetColumn>, Vec<Vec<Expr>>)> {
        let destinations = self.destinations(info, named, env)?;
        let (mut columns, mut rows) = (Vec::new(), Vec::with_capacity(written.len()));
        for row in written {
            let mut row = self.given_row(row, env)?;
            if rows.is_empty() {
                columns = targets(&destinations, named, row.len(), |at| row[at].span)?;
            }
            check_length(&row, columns.len())?;
            row.iter_mut().zip(&destinations).try_for_each(|(value, to)| self.assign(value, to))?;
            rows.push(row);
        }
        Ok((columns, rows))
    }

    /// The named columns, or all.
    fn destinations<'r>(
        &self,
        info: &'r RelationInfo,
        named: &[ast::TargetColumn],
        env: &Environment<'_>,
    ) -> Result<Vec<Destination<'r>>> {
        if named.is_empty() {
            return Ok(info.columns.iter().map(|it| Destination::whole(it, Span::NONE)).collect());
        }
        let destination = |(at, column): (usize, &ast::TargetColumn)| {
            let ast::TargetColumn { name, steps } = column;
            let has_elements = steps.iter().any(|step| !matches!(step, ast::Step::Field(_)));
            let overlaps = |other: &[ast::Step]| {
                other.is_empty()
                    || !has_elements && (other.starts_with(steps) || steps.starts_with(other))
            };
            if named[..at].iter().any(|other| other.name == *name && overlaps(&other.steps)) {
                let message = format!("column \"{}\" specified more than once", name.name);
                return Err(BindError::new(SqlState::DUPLICATE_COLUMN, message).at(name.span));
            }
            self.destination(info, column, env)
        };
        named.iter().enumerate().map(destination).collect()
    }

    fn on_conflict(
        &self,
        written: &ast::OnConflict,
        info: &Arc<RelationInfo>,
        mut scope: Scope,
        outer: &Environment<'_>,
    ) -> Result<OnConflict> {
        let arbiter = written
            .arbiter
            .as_ref()
            .map(|it| self.arbiter(it, &Environment::root(&scope)))
            .transpose()?;
        let proposed =
            relation_entry(relation_item(self.new_id(), "excluded", info), Arc::clone(info));
        let excluded = Arc::clone(&proposed.item);
        if !written.assignments.is_empty() {
            if arbiter.is_none() {
                let message =
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(Report::new(SqlState::SYNTAX_ERROR, message)
                    .with_hint("For example, ON CONFLICT (column_name).")
                    .into());
            }
            scope.append(proposed.into())?;
        }
        let assignments = self.assignments(info, &written.assignments, &outer.with(&scope))?;
        let filter = self.filter(written.filter.as_ref(), &outer.with(&scope), "WHERE")?;
        Ok(OnConflict { arbiter, excluded, assignments, filter })
    }

    fn arbiter(&self, written: &ast::Arbiter, env: &Environment<'_>) -> Result<Arbiter> {
        let (elements, predicate) = match written {
            ast::Arbiter::Constraint(name) => return Ok(Arbiter::Constraint(name.name.clone())),
            ast::Arbiter::Inferred { elements, predicate, .. } => (elements, predicate.as_deref()),
        };
        let element = |element: &ast::IndexElement| {
            let ordering =
                [(element.is_descending, "ASC/DESC"), (element.nulls_first, "NULLS FIRST/LAST")];
            if let Some((_, what)) = ordering.iter().find(|(given, _)| given.is_some()) {
                let message = format!("{what} is not allowed in ON CONFLICT clause");
                return Err(BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            // A bare name is never a variable.
            let Some(Ident { name, .. }) = element.value.as_name() else {
                return self.expression(&element.value, env);
            };
            env.scope.listed(name)?.map(Visible::value).ok_or_else(|| {
                BindError::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" does not exist"),
                )
            })
        };
        let collated = |written: &ast::IndexElement| -> Result<Expr> {
            let value = element(written)?;
            let Some(name) = &written.collation else { return Ok(value) };
            let (ty, collation) = (value.ty, named_collation(name, self.settings)?);
            Ok(Expr::new(Kind::Collate(Box::new(value), collation), ty))
        };
        let elements = elements.iter().map(collated).collect::<Result<_>>()?;
        Ok(Arbiter::Inferred { elements, predicate: self.all(predicate, env)?.pop().map(Box::new) })
    }
}

/// The columns for rows of a width. `span` tells where a value is.
fn targets(
    all: &[Destination<'_>],
    named: &[ast::TargetColumn],
    width: usize,
    span: impl Fn(usize) -> Span,
) -> Result<Vec<TargetColumn>> {
    if width > all.len() {
        return Err(BindError::syntax("INSERT has more expressions than target columns")
            .at(span(all.len())));
    }
    if let Some(unused) = named.get(width) {
        return Err(BindError::syntax("INSERT has more target columns than expressions")
            .at(unused.name.span));
    }
    Ok(all[..width].iter().map(|it| it.target.clone()).collect())
}

/// `VALUES (a, b)` as `SELECT a, b`, if it calls a set-returning function.
fn selected(query: &ast::Query) -> Option<ast::Query> {
    let ast::Body::Values(rows) = &query.body else { return None };
    let [row] = rows.as_slice() else { return None };
    let is_set = |call: &ast::Call| resolve::is_set_returning(call.name.last(), Extensions::ALL);
    let makes_rows = row.iter().filter_map(ast::Expr::as_call).any(is_set)
        && row.iter().all(|tree| tree.kind != ast::Kind::Default);
    makes_rows.then(|| ast::Query {
        body: ast::Body::Select(Box::new(ast::Select::of(row.clone()))),
        ..query.clone()
    })
}
