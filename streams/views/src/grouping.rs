//! Separates what a grouped query computes of each row from what it computes of each group.

use std::ops::ControlFlow;

use common::error::Report;
use functions::resolve::is_aggregate;
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    GroupByExpr, Ident, Select, SelectItem, Value, VisitMut, VisitorMut, visit_expressions,
};
use syntax::ident::{ident_name, name_parts};

use crate::definition::{refuse, refused};

/// The parts of such a query.
#[derive(Default)]
pub(crate) struct Grouping {
    /// Those of GROUP BY, and expressions that these determine.
    pub(crate) keys: Vec<Expr>,
    pub(crate) aggregates: Vec<Aggregate>,
    /// Over the keys, `k0`…, and the aggregates, `a0`….
    pub(crate) outputs: Vec<Expr>,
    pub(crate) having: Option<Expr>,
    /// Without GROUP BY there is one group, also of no rows.
    pub(crate) is_total: bool,
}

#[derive(PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) kind: Kind,
    /// SQL text. It is NULL for a row that does not count.
    pub(crate) argument: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Count,
    CountDistinct,
    Sum,
    Average,
    Least,
    Greatest,
}

/// Replaces the largest parts of an expression that are aggregates or have none.
struct Splitter<'a, F> {
    grouping: &'a mut Grouping,
    is_column: &'a F,
    /// Whether a part that is no key may become one.
    adds_keys: bool,
}

impl Grouping {
    /// `None` for a query without groups.
    pub(crate) fn of(
        select: &Select,
        is_column: impl Fn(&Ident) -> bool,
    ) -> Result<Option<Self>, Report> {
        let GroupByExpr::Expressions(grouped, _) = &select.group_by else {
            return Err(refused("GROUP BY ALL"));
        };
        let items = select.projection.iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) => Some((expr, None)),
            SelectItem::ExprWithAlias { expr, alias } => Some((expr, Some(ident_name(alias)))),
            _ => None,
        });
        let items: Vec<_> = items.collect();
        if grouped.is_empty()
            && select.having.is_none()
            && !items.iter().any(|it| has_aggregate(it.0))
        {
            return Ok(None);
        }
        refuse([(items.len() < select.projection.len(), "* beside groups")])?;
        let named = |key: &Expr| match key {
            Expr::Value(value) if let Value::Number(number, _) = &value.value => {
                items.get(number.parse::<usize>().ok()?.checked_sub(1)?)
            }
            Expr::Identifier(name) if !is_column(name) => {
                items.iter().find(|(_, alias)| *alias == Some(ident_name(name)))
            }
            _ => None,
        };
        let keys = grouped.iter().flat_map(|key| match key {
            Expr::Tuple(keys) => keys.as_slice(),
            key => std::slice::from_ref(key),
        });
        let keys: Vec<_> = keys.map(|key| named(key).map_or(key, |item| item.0).clone()).collect();
        let mut grouping = Self { is_total: keys.is_empty(), keys, ..Self::default() };
        let mut split = |expr: &Expr| {
            let mut expr = expr.clone();
            let mut splitter =
                Splitter { grouping: &mut grouping, is_column: &is_column, adds_keys: true };
            expr.visit(&mut splitter).break_value().map_or(Ok(expr), Err)
        };
        let outputs = items.iter().map(|(expr, _)| split(expr)).collect::<Result<_, _>>()?;
        let having = select.having.as_ref().map(split).transpose()?;
        Ok(Some(Self { outputs, having, ..grouping }))
    }
}

/// The name of a key or an aggregate. No column has it.
pub(crate) fn part(letter: char, number: usize) -> Ident {
    Ident::with_quote('"', format!("\u{1}{letter}{number}"))
}

fn position_in<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    all.iter().position(|known| *known == one).unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

fn has(expr: &Expr, is_it: impl Fn(&Expr) -> bool) -> bool {
    visit_expressions(expr, |part| {
        if is_it(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .is_break()
}

fn aggregate_name(expr: &Expr) -> Option<(String, &Function)> {
    let Expr::Function(call) = expr else { return None };
    Some((name_parts(&call.name).ok()?.pop().filter(|name| is_aggregate(name))?, call))
}

fn has_aggregate(expr: &Expr) -> bool {
    has(expr, |part| aggregate_name(part).is_some())
}

fn aggregate_of(name: &str, call: &Function) -> Result<Aggregate, Report> {
    let unknown = || refused(&format!("the aggregate {name}"));
    let FunctionArguments::List(list) = &call.args else { return Err(unknown()) };
    let kind = match (name, list.duplicate_treatment == Some(DuplicateTreatment::Distinct)) {
        ("count", false) => Kind::Count,
        ("count", true) => Kind::CountDistinct,
        ("sum", false) => Kind::Sum,
        ("avg", false) => Kind::Average,
        ("sum" | "avg", true) => return Err(refused(&format!("{name}(DISTINCT)"))),
        ("min" | "bool_and" | "every", _) => Kind::Least,
        ("max" | "bool_or", _) => Kind::Greatest,
        _ => return Err(unknown()),
    };
    let argument = match &list.args[..] {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] => argument.to_string(),
        [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => "true".to_owned(),
        _ => return Err(unknown()),
    };
    let filtered = call.filter.as_ref().map(|it| format!("CASE WHEN {it} THEN {argument} END"));
    Ok(Aggregate { kind, argument: filtered.unwrap_or(argument) })
}

impl<F: Fn(&Ident) -> bool> Splitter<'_, F> {
    fn reads_rows(&self, expr: &Expr) -> bool {
        has(expr, |part| match part {
            Expr::Identifier(name) => (self.is_column)(name),
            part => matches!(part, Expr::CompoundIdentifier(_)),
        })
    }
}

impl<F: Fn(&Ident) -> bool> VisitorMut for Splitter<'_, F> {
    type Break = Report;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Report> {
        if let Some((name, call)) = aggregate_name(expr) {
            let aggregate =
                aggregate_of(&name, call).map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
            *expr =
                Expr::Identifier(part('a', position_in(&mut self.grouping.aggregates, aggregate)));
        } else if has_aggregate(expr) || !self.reads_rows(expr) {
        } else if let Some(at) = self.grouping.keys.iter().position(|key| key == expr) {
            *expr = Expr::Identifier(part('k', at));
        } else if self.adds_keys {
            // What is left may spell a key differently. A part of that would split its groups.
            let mut replaced = expr.clone();
            replaced.visit(&mut Splitter {
                grouping: self.grouping,
                is_column: self.is_column,
                adds_keys: false,
            })?;
            if self.reads_rows(&replaced) {
                replaced =
                    Expr::Identifier(part('k', position_in(&mut self.grouping.keys, expr.clone())));
            }
            *expr = replaced;
        }
        ControlFlow::Continue(())
    }
}
