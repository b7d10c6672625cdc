//! The SEARCH and CYCLE clauses of recursive WITH queries. Both terms of the query get the columns
//! that the clauses add. The rows visited so far are collected in arrays of records.

use common::sqlstate::SqlState;
use syntax::ast::{
    Alias, Body, Cte, Expr, FromItem, Ident, Kind, Query, Select, Source, TypeName, With,
};
use syntax::position::Span;

use crate::context::ctes::{named, names};
use crate::error::{BindError, Result};

/// The aliases of the non-recursive and of the recursive term.
const START: &str = "l";
const STEP: &str = "r";

/// A column that a clause adds.
struct Added<'t> {
    name: &'t Ident,
    /// As messages call it.
    what: &'static str,
    start: Expr,
    /// Over the new row, and the added columns of the row that it was found from.
    step: Expr,
}

/// Refuses these clauses in a query that is not recursive.
pub(super) fn check(cte: &Cte, with: &With) -> Result<()> {
    let has_clause = cte.search.is_some() || cte.cycle.is_some();
    if has_clause && !(with.is_recursive && names(&cte.query, &cte.alias.name.name)) {
        return Err(invalid("WITH query is not recursive", cte.alias.name.span));
    }
    Ok(())
}

/// The names of all columns and the two terms, for a query whose own columns have these names.
pub(super) fn expanded(
    cte: &Cte,
    mut columns: Vec<String>,
    left: &Query,
    right: &Query,
) -> Result<(Alias, Query, Query)> {
    let name = &cte.alias.name;
    let mut step = right.clone();
    let Body::Select(select) = &mut step.body else {
        let message = "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
        return Err(invalid(message, Span::NONE));
    };
    let is_itself = |source: &&Source| named(source, &name.name).is_some();
    let Some(itself) =
        select.from.iter().flat_map(FromItem::sources).find(is_itself).and_then(Source::name)
    else {
        let message = format!(
            "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{}\" must be \
             at the top level of its right-hand SELECT",
            name.name
        );
        return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    let (own, itself, added) = (columns.len(), itself.name.clone(), added_columns(cte, &columns)?);
    for Added { name, what, .. } in &added {
        if columns.contains(&name.name) {
            let message = format!(
                "{what} column name \"{}\" already used in WITH query column list",
                name.name
            );
            return Err(invalid(message, name.span));
        }
        columns.push(name.name.clone());
        select.outputs.push(Expr::column([&itself, &name.name]).into());
    }
    let numbers = |count: usize| (0..count).map(|at| at.to_string());
    let term = |alias, query: Query, count, values: Vec<Expr>| {
        let outputs = (0..own).map(|at| column(alias, at)).chain(values);
        Select::of(outputs).reading(Source::query(query).with_columns(alias, numbers(count)))
    };
    let (starts, steps) = added.into_iter().map(|added| (added.start, added.step)).unzip();
    let (start, mut step) =
        (term(START, left.clone(), own, starts), term(STEP, step, columns.len(), steps));
    if let Some(cycle) = &cte.cycle {
        step = step.filtered(column(STEP, columns.len() - 2).binary("<>", cycle.found.clone()));
    }
    let alias =
        Alias { name: name.clone(), columns: columns.into_iter().map(Ident::new).collect() };
    Ok((alias, start.into(), step.into()))
}

fn added_columns<'t>(cte: &'t Cte, own: &[String]) -> Result<Vec<Added<'t>>> {
    let row = |alias, first: Option<Expr>, positions: &[usize]| {
        Expr::row(first.into_iter().chain(positions.iter().map(|at| column(alias, *at))))
    };
    let path = |name, what, at, positions: &[usize]| Added {
        name,
        what,
        start: Kind::Array(vec![row(START, None, positions)]).into(),
        step: Expr::call("array_append", [column(STEP, at), row(STEP, None, positions)]),
    };
    let mut added = Vec::new();
    if let Some(search) = &cte.search {
        let (positions, what) =
            (positions("search", &search.columns, own, search.span)?, "search sequence");
        added.push(if search.is_depth_first {
            path(&search.sequence, what, own.len(), &positions)
        } else {
            let zero = Expr::number(0).cast(TypeName::built_in("int8"));
            let deeper = column(STEP, own.len()).field("f1").binary("+", Expr::number(1));
            let (start, step) =
                (row(START, Some(zero), &positions), row(STEP, Some(deeper), &positions));
            Added { name: &search.sequence, what, start, step }
        });
    }
    if let Some(cycle) = &cte.cycle {
        let (positions, at) =
            (positions("cycle", &cycle.columns, own, cycle.span)?, own.len() + added.len() + 1);
        let is_seen = row(STEP, None, &positions).is_among(column(STEP, at));
        let step = Expr::when(is_seen, cycle.found.clone(), Some(cycle.otherwise.clone()));
        added.push(Added {
            name: &cycle.mark,
            what: "cycle mark",
            start: cycle.otherwise.clone(),
            step,
        });
        added.push(path(&cycle.path, "cycle path", at, &positions));
    }
    Ok(added)
}

/// Where the columns of a clause are among the query's own.
fn positions(clause: &str, names: &[Ident], own: &[String], at: Span) -> Result<Vec<usize>> {
    let position = |Ident { name, .. }: &Ident| {
        own.iter().position(|column| column == name).ok_or_else(|| {
            invalid(format!("{clause} column \"{name}\" not in WITH query column list"), at)
        })
    };
    names.iter().map(position).collect()
}

/// A column of a term. They are named by their positions, because their names may repeat.
fn column(alias: &str, at: usize) -> Expr {
    Expr::column([alias, &at.to_string()])
}

fn invalid(message: impl Into<String>, at: Span) -> BindError {
    BindError::new(SqlState::SYNTAX_ERROR, message).at(at)
}
