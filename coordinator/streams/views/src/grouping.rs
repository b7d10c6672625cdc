//! Separates what a grouped query computes of each row from what it computes of each group.

use std::sync::Arc;

use binder::row_item;
use common::error::Report;
use syntax::ast;
use tree::{Changer, ColumnRef, Expr, Function, GroupItem, Item, ItemId, Select};

use crate::definition::refused;

/// The items that a group's keys and aggregates are the columns of.
const KEYS: ItemId = ItemId(u32::MAX);
const AGGREGATES: ItemId = ItemId(u32::MAX - 1);

/// The parts of such a query.
#[derive(Default)]
pub(crate) struct Grouping {
    /// Those of GROUP BY, and expressions that these determine.
    pub(crate) keys: Vec<ast::Expr>,
    pub(crate) aggregates: Vec<Aggregate>,
    /// Over the keys, `k0`…, and the aggregates, `a0`….
    pub(crate) outputs: Vec<ast::Expr>,
    pub(crate) having: Option<ast::Expr>,
    /// Without GROUP BY there is one group, also of no rows.
    pub(crate) is_total: bool,
}

pub(crate) struct Aggregate {
    pub(crate) kind: Kind,
    /// It is NULL for a row that does not count.
    pub(crate) argument: ast::Expr,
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

fn position_in<T: PartialEq>(all: &mut Vec<T>, one: T) -> usize {
    all.iter().position(|known| *known == one).unwrap_or_else(|| {
        all.push(one);
        all.len() - 1
    })
}

/// A part of a view's query over some rows, as a part of a built-in statement.
pub(crate) fn embedded(value: Expr, rows: &[Arc<Item>]) -> Result<ast::Expr, Report> {
    Ok(ast::Expr::stored(&tree::stored::encode(value, rows)?))
}

impl Grouping {
    /// `None` for a query without groups. `over_rows` makes its expressions read only `rows`.
    pub(crate) fn of(
        select: &Select,
        rows: &[Arc<Item>],
        over_rows: impl Fn(&Expr) -> Expr,
    ) -> Result<Option<Self>, Report> {
        let values = select.outputs.iter().map(|it| &it.value).chain(&select.having);
        let mut values: Vec<Expr> = values.map(&over_rows).collect();
        if select.group_by.is_empty()
            && select.having.is_none()
            && !values.iter().any(has_aggregate)
        {
            return Ok(None);
        }
        let mut parts = Splitter { keys: Vec::new(), aggregates: Vec::new(), adds_keys: true };
        for item in &select.group_by {
            let GroupItem::Keys(keys) = item else { return Err(refused("grouping sets")) };
            let keys = keys.iter().inspect(|_| common::tasks::interrupt::check());
            parts.keys.extend(keys.map(|key| match key.kind {
                tree::Kind::Output(at) => values[at].clone(),
                _ => over_rows(key),
            }));
        }
        let is_total = parts.keys.is_empty();
        values.iter_mut().for_each(|value| parts.expr(value));
        let group = [(KEYS, 'k', &parts.keys), (AGGREGATES, 'a', &parts.aggregates)].map(
            |(id, letter, all)| {
                row_item(id, "", all.iter().enumerate().map(|(at, it)| (part(letter, at), it.ty)))
                    .into()
            },
        );
        let mut outputs =
            values.into_iter().map(|it| embedded(it, &group)).collect::<Result<Vec<_>, _>>()?;
        Ok(Some(Self {
            keys: parts.keys.into_iter().map(|it| embedded(it, rows)).collect::<Result<_, _>>()?,
            aggregates: parts
                .aggregates
                .into_iter()
                .map(|it| aggregate_of(it, rows))
                .collect::<Result<_, _>>()?,
            having: outputs.pop_if(|_| select.having.is_some()),
            outputs,
            is_total,
        }))
    }
}

/// The name of a key, an aggregate or a weight.
pub(crate) fn part(letter: char, number: usize) -> String {
    format!("{letter}{number}")
}

fn has_aggregate(value: &Expr) -> bool {
    value.parts().any(|part| matches!(part.kind, tree::Kind::Aggregate(_)))
}

fn reads_rows(value: &Expr) -> bool {
    value.parts().any(|part| matches!(part.kind, tree::Kind::Column(it) if it.item < AGGREGATES))
}

fn aggregate_of(value: Expr, rows: &[Arc<Item>]) -> Result<Aggregate, Report> {
    let tree::Kind::Aggregate(mut it) = value.kind else { return Err(refused("this aggregate")) };
    let name = match &it.call.function {
        Function::BuiltIn(name) => name,
        Function::Json(function, _) => function.name(),
        _ => return Err(refused("a user-defined function")),
    };
    let kind = match (name, it.is_distinct) {
        ("count", false) => Kind::Count,
        ("count", true) => Kind::CountDistinct,
        ("sum", false) => Kind::Sum,
        ("avg", false) => Kind::Average,
        ("sum" | "avg", true) => return Err(refused(&format!("{name}(DISTINCT)"))),
        ("min" | "bool_and" | "every", _) => Kind::Least,
        ("max" | "bool_or", _) => Kind::Greatest,
        _ => return Err(refused(&format!("the aggregate {name}"))),
    };
    let mut argument =
        it.call.arguments.pop().map_or(Ok(true.into()), |only| embedded(only, rows))?;
    if let Some(filter) = it.filter {
        argument = ast::Expr::when(embedded(filter, rows)?, argument, None);
    }
    Ok(Aggregate { kind, argument })
}

/// Replaces the largest parts of an expression that are aggregates or have none.
struct Splitter {
    keys: Vec<Expr>,
    aggregates: Vec<Expr>,
    /// Whether a part that is no key may become one.
    adds_keys: bool,
}

impl Changer for Splitter {
    fn expr(&mut self, expr: &mut Expr) {
        let column = |item, all: &mut Vec<Expr>, value: Expr| {
            tree::Kind::Column(ColumnRef { item, number: 1 + position_in(all, value) as i16 })
        };
        if matches!(expr.kind, tree::Kind::Aggregate(_)) {
            expr.kind = column(AGGREGATES, &mut self.aggregates, expr.clone());
        } else if reads_rows(expr) && self.keys.contains(expr) {
            expr.kind = column(KEYS, &mut self.keys, expr.clone());
        } else if self.adds_keys && !has_aggregate(expr) {
            // What is left may spell a key differently. A part of that would split its groups.
            let whole = expr.clone();
            self.adds_keys = false;
            expr.change_parts(self);
            self.adds_keys = true;
            if reads_rows(expr) {
                expr.kind = column(KEYS, &mut self.keys, whole);
            }
        } else {
            expr.change_parts(self);
        }
    }
}
