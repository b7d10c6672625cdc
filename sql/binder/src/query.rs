//! Queries. This file binds VALUES, set operations, and the clauses around a body.
//!
//! | module | subject |
//! | --- | --- |
//! | `select` | one SELECT |
//! | `from_clause`, `function_items` | FROM with its joins; functions there |
//! | `with`, `recursion` | WITH queries; where they may name themselves |

mod from_clause;
mod function_items;
mod recursion;
mod select;
mod with;

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use syntax::ast::{self, Ident, ObjectName};
use tree::keywords::SetOperator;
use tree::{
    Body, Column, ColumnRef, Expr, Kind, LockClause, Node, Output, Query, SetOperation, SortItem,
    Span,
};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::query::select::output_meant;
use crate::scope::{Entry, Environment, Place, Scope};

impl Binder<'_> {
    pub(crate) fn subquery(&self, query: &ast::Query, env: &Environment<'_>) -> Result<Box<Query>> {
        self.query_at(query, env, Place::Subquery).map(Box::new)
    }

    pub(crate) fn query_at(
        &self,
        written: &ast::Query,
        outer: &Environment<'_>,
        place: Place,
    ) -> Result<Query> {
        interrupt::check();
        if written.is_dml() && !matches!(place, Place::Statement | Place::Part) {
            return Err(BindError::unsupported("a data-modifying statement inside a query"));
        }
        let (with, known) = self.with(written, outer, place)?;
        let env = &outer.with_ctes(&known);
        let query = match &written.body {
            ast::Body::Select(select) => self.select(select, written, env, place),
            ast::Body::Values(rows) => self.values(rows, written, env),
            ast::Body::SetOperation { .. } => self.set_operations(written, env),
            ast::Body::Insert(insert) => self.insert(insert, env).map(Query::from),
            ast::Body::Update(update) => self.update(update, env).map(Query::from),
            ast::Body::Delete(delete) => self.delete(delete, env).map(Query::from),
            ast::Body::Merge(merge) => self.merge(merge, env).map(Query::from),
        };
        Ok(Query { with, span: written.span, ..query? })
    }

    /// A body with its order, its limits and its locks.
    fn limited(
        &self,
        body: Body,
        order_by: Vec<SortItem>,
        written: &ast::Query,
        env: &Environment<'_>,
    ) -> Result<Query> {
        let count = |expr: &Option<Box<ast::Expr>>, clause| {
            let Some(expr) = expr else { return Ok(None) };
            let count = self.clause_argument(expr, env, Scalar::Int8, clause)?;
            if names_item_of(&count, env.scope) {
                let message = format!("argument of {clause} must not contain variables");
                return Err(
                    BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(expr.span)
                );
            }
            Ok(Some(Box::new(count)))
        };
        let (offset, limit) = (count(&written.offset, "OFFSET")?, count(&written.limit, "LIMIT")?);
        let lock = |it: &ast::LockClause| match body {
            Body::Select(_) => lock_clause(it, env.scope),
            // The compiler refuses it.
            _ => Ok(LockClause { strength: it.strength, tables: Vec::new(), policy: it.policy }),
        };
        let locks = written.locks.iter().map(lock).collect::<Result<_>>()?;
        Ok(Query { order_by, limit, with_ties: written.with_ties, offset, locks, ..body.into() })
    }

    fn values(
        &self,
        list: &[Vec<ast::Expr>],
        written: &ast::Query,
        env: &Environment<'_>,
    ) -> Result<Query> {
        let mut rows = list.iter().map(|row| self.entries(row, env)).collect::<Result<Vec<_>>>()?;
        let width = rows.first().map_or(0, Vec::len);
        rows.iter().try_for_each(|row| check_length(row, width))?;
        let column = |at: usize| {
            Ok((
                format!("column{}", at + 1),
                self.unify(rows.iter_mut().map(|row| &mut row[at]), "VALUES")?,
            ))
        };
        let item = Arc::new(self.item("*VALUES*", (0..width).map(column).collect::<Result<_>>()?)?);
        let outputs =
            |(at, it): (_, &Column)| Output { name: it.name.clone(), value: item.value(at) };
        let outputs: Vec<Output> = item.columns.iter().enumerate().map(outputs).collect();
        let scope = Scope::from(Entry::new(Arc::clone(&item)));
        let key = |key: &ast::SortItem| match output_meant(&key.value, "ORDER BY", &outputs)? {
            Some(at) => self.sort_item(item.value(at), key),
            None => self.sort_item(self.expression(&key.value, &env.with(&scope))?, key),
        };
        let order = written.order_by.iter().map(key).collect::<Result<_>>()?;
        self.limited(Body::Values(item, rows), order, written, env)
    }

    /// A chain of set operations, without recursion to its left.
    fn set_operations(&self, written: &ast::Query, env: &Environment<'_>) -> Result<Query> {
        let (mut first, mut chain) = (written, Vec::new());
        while let ast::Body::SetOperation { operator, all, left, right } = &first.body
            && (chain.is_empty() || first.is_bare())
        {
            chain.push((*operator, *all, right));
            first = left;
        }
        let mut first = Box::new(self.query_at(first, env, Place::Operand)?);
        let mut types: Vec<SqlType> = first.columns().iter().map(|(_, ty)| *ty).collect();
        let mut others = Vec::with_capacity(chain.len());
        for (operator, all, right) in chain.into_iter().rev() {
            let mut right = self.query_at(right, env, Place::Operand)?;
            types = self.common_columns(&types, operator, &right)?;
            self.decide_columns(&mut first, &types)?;
            self.decide_columns(&mut right, &types)?;
            others.push(SetOperation { operator, all, right });
        }
        let output = |(at, (name, _)): (usize, (&str, _))| Output {
            name: name.to_owned(),
            value: Expr::new(Kind::Output(at), types[at]),
        };
        let outputs: Vec<Output> = first.columns().into_iter().enumerate().map(output).collect();
        let key = |key: &ast::SortItem| match output_meant(&key.value, "ORDER BY", &outputs)? {
            Some(at) => self.sort_item(outputs[at].value.clone(), key),
            None => Err(invalid_set_order(&key.value).at(key.value.span)),
        };
        let order = written.order_by.iter().map(key).collect::<Result<_>>()?;
        self.limited(Body::SetOperations { first, others, types }, order, written, env)
    }

    /// The types of a set operation's columns.
    fn common_columns(
        &self,
        left: &[SqlType],
        operator: SetOperator,
        right: &Query,
    ) -> Result<Vec<SqlType>> {
        let (name, columns) = (operator.keyword(), right.columns());
        if left.len() != columns.len() {
            let message = format!("each {name} query must have the same number of columns");
            return Err(BindError::syntax(message).at(right.column_span(0)));
        }
        let common = |at: usize| {
            self.common_type([left[at], columns[at].1].map(|ty| (ty, right.column_span(at))), name)
        };
        (0..left.len()).map(common).collect()
    }

    /// Gives these types to the columns that an operand has left open.
    fn decide_columns(&self, query: &mut Query, types: &[SqlType]) -> Result<()> {
        for (value, ty) in open_columns(query).map(|(at, value)| (value, types[at])) {
            let span = value.span;
            self.decide(value, ty).map_err(|error| error.at(span))?;
        }
        Ok(())
    }
}

/// The columns of a [`Place::Operand`] that have no type yet, with their positions.
pub(crate) fn open_columns(query: &mut Query) -> impl Iterator<Item = (usize, &mut Expr)> {
    let outputs =
        if let Body::Select(select) = &mut query.body { &mut *select.outputs } else { &mut [] };
    outputs.iter_mut().map(|output| &mut output.value).enumerate().filter(|(_, it)| it.is_unknown())
}

/// 42601 unless a row of VALUES has as many values as the first.
pub(crate) fn check_length(row: &[Expr], width: usize) -> Result<()> {
    if row.len() == width {
        return Ok(());
    }
    let error = BindError::syntax("VALUES lists must all be the same length");
    Err(error.at(row.first().map_or(Span::NONE, |first| first.span)))
}

fn names_item_of(value: &Expr, scope: &Scope) -> bool {
    Node::Expr(value).expressions().any(|part| match part.kind {
        Kind::Column(ColumnRef { item, .. }) | Kind::WholeRow(item) => {
            scope.entries.iter().any(|entry| entry.item.id == item)
        }
        _ => false,
    })
}

fn lock_clause(written: &ast::LockClause, scope: &Scope) -> Result<LockClause> {
    let clause = written.strength.clause();
    let find = |table: &ObjectName| {
        let Some(Ident { name, span }) = table.single() else {
            let message = format!("FOR {clause} must specify unqualified relation names");
            return Err(BindError::syntax(message).at(table.span()));
        };
        let found = scope.entries.iter().find(|entry| entry.item.name == *name);
        found.map(|entry| entry.item.id).ok_or_else(|| {
            let message =
                format!("relation \"{name}\" in FOR {clause} clause not found in FROM clause");
            BindError::new(SqlState::UNDEFINED_TABLE, message).at(*span)
        })
    };
    let tables = written.tables.iter().map(find).collect::<Result<_>>()?;
    Ok(LockClause { strength: written.strength, tables, policy: written.policy })
}

/// The error for an item that names no output column of a set operation.
fn invalid_set_order(tree: &ast::Expr) -> BindError {
    match if let ast::Kind::Column(name) = &tree.kind { name.0.as_slice() } else { &[] } {
        [column] => {
            let message = format!("column \"{}\" does not exist", column.name);
            return BindError::new(SqlState::UNDEFINED_COLUMN, message);
        }
        [table, _] => return crate::scope::missing_from(&table.name),
        _ => {}
    }
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid UNION/INTERSECT/EXCEPT ORDER BY clause")
        .with_detail("Only result column names can be used, not expressions or functions.")
        .with_hint(
            "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
        )
        .into()
}
