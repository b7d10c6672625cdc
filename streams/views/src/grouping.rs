//! Separates what a grouped query computes of each row from what it computes of each group.

use std::ops::ControlFlow;

use common::error::Report;
use functions::resolve::is_aggregate;
use syntax::ast::visit::changing::{Visitor, walk_expr};
use syntax::ast::{self, Call, Expr, GroupItem, Ident, JsonFunction, Select, visit};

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
    /// It is NULL for a row that does not count.
    pub(crate) argument: Expr,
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
        let items = &select.outputs;
        if select.group_by.is_empty()
            && select.having.is_none()
            && !items.iter().any(|it| has_aggregate(&it.value))
        {
            return Ok(None);
        }
        refuse([
            (items.iter().any(|it| it.value.is_star()), "* beside groups"),
            (
                select
                    .group_by
                    .iter()
                    .any(|it| !matches!(it, GroupItem::Value(_) | GroupItem::Empty)),
                "grouping sets",
            ),
        ])?;
        let named = |key: &Expr| match (key.as_number(), key.as_name()) {
            (Some(number), _) => items.get(number.parse::<usize>().ok()?.checked_sub(1)?),
            (_, Some(name)) if !is_column(name) => {
                items.iter().find(|it| it.alias.as_ref() == Some(name))
            }
            _ => None,
        };
        let keys =
            select.group_by.iter().flat_map(GroupItem::values).flat_map(|key| match &key.kind {
                ast::Kind::Row { entries, has_keyword: false } => entries.as_slice(),
                _ => std::slice::from_ref(key),
            });
        let keys: Vec<_> =
            keys.map(|key| named(key).map_or(key, |item| &item.value).clone()).collect();
        let mut grouping = Self { is_total: keys.is_empty(), keys, ..Self::default() };
        let mut split = |expr: &Expr| {
            let mut expr = expr.clone();
            let mut splitter =
                Splitter { grouping: &mut grouping, is_column: &is_column, adds_keys: true };
            splitter.expr(&mut expr).break_value().map_or(Ok(expr), Err)
        };
        let outputs = items.iter().map(|item| split(&item.value)).collect::<Result<_, _>>()?;
        let having = select.having.as_ref().map(split).transpose()?;
        Ok(Some(Self { outputs, having, ..grouping }))
    }
}

/// The name of a key or an aggregate. No column has it.
pub(crate) fn part(letter: char, number: usize) -> String {
    format!("\u{1}{letter}{number}")
}

fn position_in<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    all.iter().position(|known| *known == one).unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

fn aggregate_call(expr: &Expr) -> Option<&Call> {
    expr.as_call().filter(|call| {
        let of_json = matches!(
            call.json_function(),
            Some(JsonFunction::ObjectAggregate | JsonFunction::ArrayAggregate)
        );
        of_json || is_aggregate(call.name.last())
    })
}

fn has_aggregate(expr: &Expr) -> bool {
    visit::any(expr, |part| aggregate_call(part).is_some())
}

fn aggregate_of(call: &Call) -> Result<Aggregate, Report> {
    let name = call.name.last();
    let unknown = || refused(&format!("the aggregate {name}"));

    let kind = match (name, call.is_distinct) {
        ("count", false) => Kind::Count,
        ("count", true) => Kind::CountDistinct,
        ("sum", false) => Kind::Sum,
        ("avg", false) => Kind::Average,
        ("sum" | "avg", true) => return Err(refused(&format!("{name}(DISTINCT)"))),
        ("min" | "bool_and" | "every", _) => Kind::Least,
        ("max" | "bool_or", _) => Kind::Greatest,
        _ => return Err(unknown()),
    };
    let argument = match &call.arguments[..] {
        [only] => only.value.clone(),
        [] if call.is_star => true.into(),
        _ => return Err(unknown()),
    };
    let filtered = call.filter.clone().map(|it| Expr::when(it, argument.clone(), None));
    Ok(Aggregate { kind, argument: filtered.unwrap_or(argument) })
}

impl<F: Fn(&Ident) -> bool> Splitter<'_, F> {
    fn reads_rows(&self, expr: &Expr) -> bool {
        visit::any(expr, |part| match &part.kind {
            ast::Kind::Column(name) => name.single().is_none_or(self.is_column),
            _ => false,
        })
    }
}

impl<F: Fn(&Ident) -> bool> Visitor for Splitter<'_, F> {
    type Break = Report;

    fn expr(&mut self, expr: &mut Expr) -> ControlFlow<Report> {
        if let Some(call) = aggregate_call(expr) {
            let aggregate =
                aggregate_of(call).map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
            *expr =
                Expr::column([part('a', position_in(&mut self.grouping.aggregates, aggregate))]);
        } else if has_aggregate(expr) || !self.reads_rows(expr) {
        } else if let Some(at) = self.grouping.keys.iter().position(|key| key == expr) {
            *expr = Expr::column([part('k', at)]);
        } else if self.adds_keys {
            // What is left may spell a key differently. A part of that would split its groups.
            let mut replaced = expr.clone();
            Splitter { grouping: self.grouping, is_column: self.is_column, adds_keys: false }
                .expr(&mut replaced)?;
            if self.reads_rows(&replaced) {
                replaced =
                    Expr::column([part('k', position_in(&mut self.grouping.keys, expr.clone()))]);
            }
            *expr = replaced;
        }
        walk_expr(self, expr)
    }
}
