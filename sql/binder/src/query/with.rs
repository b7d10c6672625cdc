//! WITH queries, with their SEARCH and CYCLE clauses. Each is bound once, however often it is read.

use std::collections::HashSet;
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use syntax::ast::{self, Ident};
use tree::keywords::SetOperator;
use tree::{Body, Column, Cte, Cycle, Item, Query, Search, SetOperation, Span, With};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::query::recursion::{in_order_of_need, named, names};
use crate::scope::{Environment, KnownCte, Place, renamed};
use crate::typing::record_of;

impl Binder<'_> {
    /// The WITH clause of a query, and the names that it brings into scope.
    pub(super) fn with(
        &self,
        query: &ast::Query,
        outer: &Environment<'_>,
        place: Place,
    ) -> Result<(Option<With>, Vec<KnownCte>)> {
        let Some(written) = &query.with else { return Ok((None, Vec::new())) };
        if written.is_recursive && matches!(query.body, ast::Body::Merge(_)) {
            return Err(BindError::syntax("WITH RECURSIVE is not supported for MERGE statement"));
        }
        check_queries(written, place)?;
        self.check_recursion(written)?;
        let (mut known, mut queries) = (Vec::new(), Vec::new());
        for own in in_order_of_need(written) {
            let env = &outer.with_ctes(&known);
            let cte = match &own.query.body {
                ast::Body::SetOperation { left, all, right, .. }
                    if written.is_recursive && names(right, &own.alias.name.name) =>
                {
                    self.recursive_cte(own, [left, right], *all, env)?
                }
                _ => self.plain_cte(own, self.query_at(&own.query, env, Place::Part)?)?,
            };
            let is_silent = cte.query.returning().is_some_and(|list| list.outputs.is_empty());
            known.push(KnownCte { item: Arc::clone(&cte.item), hidden: 0, is_silent });
            queries.push((std::ptr::from_ref(own), cte));
        }
        // Their addresses are in the order of the text.
        queries.sort_by_key(|(address, _)| *address);
        let queries = queries.into_iter().map(|(_, cte)| cte).collect();
        Ok((Some(With { is_recursive: written.is_recursive, queries }), known))
    }

    fn plain_cte(&self, written: &ast::Cte, query: Query) -> Result<Cte> {
        let item = renamed(self.item("", query.columns())?, &written.alias, "WITH query");
        let item = Arc::new(item.map_err(|error| error.at(written.alias.name.span))?);
        Ok(Cte {
            item,
            is_materialized: written.is_materialized,
            is_recursive: false,
            query,
            search: None,
            cycle: None,
        })
    }

    /// Its first term decides its columns.
    fn recursive_cte(
        &self,
        written: &ast::Cte,
        [start, step]: [&ast::Query; 2],
        all: bool,
        outer: &Environment<'_>,
    ) -> Result<Cte> {
        let (with, inner) = self.with(&written.query, outer, Place::Subquery)?;
        let env = &outer.with_ctes(&inner);
        let mut cte = self.plain_cte(written, self.query_at(start, env, Place::Subquery)?)?;
        let types: Vec<SqlType> = cte.item.columns.iter().map(|column| column.ty).collect();
        if written.added_columns() > 0 {
            check_step(step, &cte.item.name)?;
            self.search_and_cycle(written, &mut cte, env)?;
        }
        let itself = [KnownCte {
            item: Arc::clone(&cte.item),
            hidden: cte.added_columns(),
            is_silent: false,
        }];
        let (operator, mut right) =
            (SetOperator::Union, self.query_at(step, &env.with_ctes(&itself), Place::Operand)?);
        let overall = self.common_columns(&types, operator, &right)?;
        if let Some(at) = (0..types.len()).find(|at| types[*at] != overall[*at]) {
            let (name, first, overall) = (&cte.item.name, types[at], overall[at]);
            let message = format!(
                "recursive query \"{name}\" column {} has type {first} in non-recursive term but \
                 type {overall} overall",
                at + 1
            );
            let report = Report::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Cast the output of the non-recursive term to the correct type.");
            return Err(cte.query.column_span(at).locate(report).into());
        }
        self.decide_columns(&mut right, &overall)?;
        let others = vec![SetOperation { operator, all, right }];
        let body = Body::SetOperations { first: Box::new(cte.query), others, types };
        Ok(Cte { is_recursive: true, query: Query { with, ..body.into() }, ..cte })
    }

    /// Adds these clauses with their columns. The rows visited so far are arrays of records.
    fn search_and_cycle(
        &self,
        written: &ast::Cte,
        cte: &mut Cte,
        env: &Environment<'_>,
    ) -> Result<()> {
        let (own, mut added) = (&cte.item.columns, Vec::new());
        let row = |first: Option<SqlType>, columns: &[usize]| {
            let depth = first.map(|ty| (Search::DEPTH.to_owned(), ty));
            let named = columns.iter().map(|at| (own[*at].name.clone(), own[*at].ty));
            record_of(depth.into_iter().chain(named))
        };
        if let Some(ast::Search { is_depth_first, columns, sequence, span }) = &written.search {
            let columns = positions("search", columns, own, *span)?;
            let ty = if *is_depth_first {
                SqlType::array_of(row(None, &columns))
            } else {
                row(Some(Scalar::Int8.into()), &columns)
            };
            added.push((sequence, "search sequence", ty));
            cte.search = Some(Search { is_depth_first: *is_depth_first, columns });
        }
        if let Some(cycle) = &written.cycle {
            let columns = positions("cycle", &cycle.columns, own, cycle.span)?;
            let (mut found, mut otherwise) =
                (self.expression(&cycle.found, env)?, self.expression(&cycle.otherwise, env)?);
            added.push((
                &cycle.mark,
                "cycle mark",
                self.unify([&mut found, &mut otherwise], "CYCLE")?,
            ));
            added.push((&cycle.path, "cycle path", SqlType::array_of(row(None, &columns))));
            cte.cycle = Some(Box::new(Cycle { columns, found, otherwise }));
        }
        let mut columns: Vec<_> = own.iter().map(|column| (&column.name, column.ty)).collect();
        for (Ident { name, span }, what, ty) in added {
            if columns.iter().any(|(known, _)| *known == name) {
                let message =
                    format!("{what} column name \"{name}\" already used in WITH query column list");
                return Err(BindError::syntax(message).at(*span));
            }
            columns.push((name, ty));
        }
        cte.item =
            Arc::new(Item { aliases: cte.item.aliases, ..self.item(&cte.item.name, columns)? });
        Ok(())
    }
}

fn check_queries(with: &ast::With, place: Place) -> Result<()> {
    let mut seen = HashSet::new();
    for cte in &with.queries {
        let Ident { name, span } = &cte.alias.name;
        let error = if !seen.insert(name) {
            let message = format!("WITH query name \"{name}\" specified more than once");
            BindError::new(SqlState::DUPLICATE_ALIAS, message)
        } else if cte.added_columns() > 0 && !(with.is_recursive && names(&cte.query, name)) {
            BindError::syntax("WITH query is not recursive")
        } else if cte.query.is_dml() && place != Place::Statement {
            let message =
                "WITH clause containing a data-modifying statement must be at the top level";
            BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        } else {
            continue;
        };
        return Err(error.at(*span));
    }
    Ok(())
}

/// Whether a WITH query is among some joins. A dump has these in parentheses.
fn reads_directly(item: &ast::FromItem, name: &str) -> bool {
    item.sources().any(|source| match &source.kind {
        ast::SourceKind::Joined(inner) if source.alias.is_none() => {
            stack::guarded(|| reads_directly(inner, name))
        }
        _ => named(source, name).is_some(),
    })
}

/// With SEARCH or CYCLE, the recursive term is a SELECT that reads the query directly.
fn check_step(step: &ast::Query, name: &str) -> Result<()> {
    let message = "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
    let select = step.as_select().ok_or_else(|| BindError::syntax(message))?;
    if select.from.iter().any(|item| reads_directly(item, name)) {
        return Ok(());
    }
    let message = format!(
        "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{name}\" must be \
         at the top level of its right-hand SELECT"
    );
    Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// Where the columns of a clause are among the query's own.
fn positions(clause: &str, names: &[Ident], own: &[Column], span: Span) -> Result<Vec<usize>> {
    let position = |Ident { name, .. }: &Ident| {
        own.iter().position(|column| column.name == *name).ok_or_else(|| {
            let message = format!("{clause} column \"{name}\" not in WITH query column list");
            BindError::syntax(message).at(span)
        })
    };
    names.iter().map(position).collect()
}
