//! Takes a view's query apart: inner joins of tables, a filter, and then outputs or groups.

use std::sync::Arc;

use catalog::objects::ViewUse;
use common::error::Report;
use syntax::ast;
use tree::keywords::JoinKind;
use tree::{
    Body, ColumnRef, Expr, FromItem, Function, Item, JoinCondition, Kind, Node, Query, Rows,
    Select, Source, SourceKind,
};

use crate::grouping::{Grouping, embedded};

/// A query that can be maintained, as far as its tree tells. Its expressions call the columns of
/// its inputs by [`column_name`].
pub(crate) struct Definition {
    /// For each table of FROM, its position among the relations that the view uses.
    pub(crate) inputs: Vec<usize>,
    /// WHERE, and the conditions of the joins.
    pub(crate) conditions: Vec<ast::Expr>,
    /// None if it has groups.
    pub(crate) outputs: Vec<ast::Expr>,
    pub(crate) shape: Shape,
    /// For each column of the result that shows one of a table as it is: that table's position
    /// and the attnum, unless FROM has the table twice.
    pub(crate) shown: Vec<Option<(usize, i16)>>,
}

/// A change of all of `n` inputs takes `2^n - 1` statements.
const INPUTS_MAX: usize = 5;

/// What becomes of the joined rows.
pub(crate) enum Shape {
    Rows,
    Distinct,
    Groups(Box<Grouping>),
}

/// The error of a definition that has something.
pub(crate) fn refused(what: &str) -> Report {
    Report::unsupported(format!("an incremental materialized view with {what}"))
        .with_hint("Leave out maintenance = async, and use REFRESH MATERIALIZED VIEW.")
}

/// Fails for the first thing that a definition has.
pub(crate) fn refuse<const N: usize>(things: [(bool, &str); N]) -> Result<(), Report> {
    things.into_iter().find(|(has, _)| *has).map_or(Ok(()), |(_, what)| Err(refused(what)))
}

/// The name of a column of an input.
pub(crate) fn column_name(input: usize, attnum: i16) -> String {
    format!("i{input}_{attnum}")
}

impl Definition {
    pub(crate) fn of(query: &Query, uses: &[ViewUse]) -> Result<Self, Report> {
        let (mut select, mut joins) = (select_of(query)?.clone(), Joins::default());
        select.from.iter().try_for_each(|item| joins.add(item, uses))?;
        refuse([
            (joins.inputs.is_empty(), "no table"),
            (joins.inputs.len() > INPUTS_MAX, "more than five tables"),
            (select.distinct.as_ref().is_some_and(|on| !on.is_empty()), "DISTINCT ON"),
        ])?;
        Node::Query(query)
            .walk(|_| true)
            .skip(1)
            .find_map(obstacle)
            .map_or(Ok(()), |it| Err(refused(it)))?;
        joins.conditions.extend(select.filter.take());
        let over_inputs = |value: &Expr| embedded(joins.unmerged(value), &joins.rows);
        let shape = match (
            Grouping::of(&select, &joins.rows, |it| joins.unmerged(it))?,
            &select.distinct,
        ) {
            (Some(_), Some(_)) => return Err(refused("DISTINCT over groups")),
            (Some(grouping), _) => Shape::Groups(Box::new(grouping)),
            (None, Some(_)) => Shape::Distinct,
            (None, _) => Shape::Rows,
        };
        let outputs = select.outputs.iter().filter(|_| !matches!(shape, Shape::Groups(_)));
        Ok(Self {
            conditions: joins.conditions.iter().map(over_inputs).collect::<Result<_, _>>()?,
            outputs: outputs.map(|it| over_inputs(&it.value)).collect::<Result<_, _>>()?,
            shown: select.outputs.iter().map(|it| joins.origin(&it.value)).collect(),
            inputs: joins.inputs,
            shape,
        })
    }
}

/// FROM as a list of tables and a list of conditions.
#[derive(Default)]
struct Joins {
    inputs: Vec<usize>,
    /// The item of each.
    rows: Vec<Arc<Item>>,
    conditions: Vec<Expr>,
    /// The columns of USING, with their values.
    merged: Vec<(ColumnRef, Expr)>,
}

impl Joins {
    fn add(&mut self, item: &FromItem, uses: &[ViewUse]) -> Result<(), Report> {
        refuse([(item.joins.iter().any(|join| join.kind != JoinKind::Inner), "an outer join")])?;
        item.sources().try_for_each(|source| self.add_source(source, uses))?;
        for join in &item.joins {
            match &join.condition {
                JoinCondition::Cross => {}
                JoinCondition::On(condition) => self.conditions.push(condition.clone()),
                JoinCondition::Using(item, columns) => {
                    for (at, column) in columns.iter().enumerate() {
                        self.conditions.push(column.condition.clone());
                        self.merged.push((item.reference(at), self.unmerged(&column.value)));
                    }
                }
            }
        }
        Ok(())
    }

    fn add_source(&mut self, source: &Source, uses: &[ViewUse]) -> Result<(), Report> {
        let (relation, sample) = match &source.kind {
            SourceKind::Relation(relation, sample) => (relation, sample),
            SourceKind::Joined(item, None) => return self.add(item, uses),
            SourceKind::Joined(..) => return Err(refused("an alias for a join")),
            SourceKind::Subquery(_) => return Err(refused("a subquery")),
            _ => return Err(refused("a function in FROM")),
        };
        refuse([(relation.rows == Rows::Only, "ONLY"), (sample.is_some(), "TABLESAMPLE")])?;
        let (mut row, used) =
            (Item::clone(&source.item), uses.iter().position(|it| it.relation == relation.oid));
        row.columns.iter_mut().for_each(|it| it.name = column_name(self.inputs.len(), it.number));
        self.inputs.push(used.ok_or_else(|| refused("a relation that is no table"))?);
        self.rows.push(row.into());
        Ok(())
    }

    /// The same value over the tables' own columns.
    fn unmerged(&self, value: &Expr) -> Expr {
        let mut value = value.clone();
        value.change_each(|part| {
            if let Some((_, own)) = self.merged.iter().find(|it| part.kind == Kind::Column(it.0)) {
                part.clone_from(own);
            }
        });
        value
    }

    /// See [`Definition::shown`].
    fn origin(&self, value: &Expr) -> Option<(usize, i16)> {
        let Kind::Column(column) = value.kind else { return None };
        let used = self.inputs[self.rows.iter().position(|row| row.id == column.item)?];
        (self.inputs.iter().filter(|it| **it == used).count() == 1).then_some((used, column.number))
    }
}

fn select_of(query: &Query) -> Result<&Select, Report> {
    refuse([
        (query.with.is_some(), "WITH"),
        (query.is_limited(), "LIMIT or OFFSET"),
        (!query.order_by.is_empty(), "ORDER BY"),
        (!query.locks.is_empty(), "a locking clause"),
    ])?;
    match &query.body {
        Body::Select(select) => Ok(select),
        Body::SetOperations { others, .. } if let Some(last) = others.last() => {
            Err(refused(last.operator.keyword()))
        }
        _ => Err(refused("no table")),
    }
}

/// What a node is, if it depends on more than the values of one joined row.
fn obstacle(node: Node<'_>) -> Option<&'static str> {
    let Node::Expr(value) = node else {
        return matches!(node, Node::Query(_)).then_some("a subquery");
    };
    Some(match &value.kind {
        Kind::WholeRow(_) | Kind::Column(ColumnRef { number: ..0, .. }) => {
            "a whole row or a system column as a value"
        }
        Kind::Aggregate(it) if it.over.is_some() => "a window function",
        Kind::Grouping(_) => "grouping sets",
        Kind::Call(it) if matches!(it.function, Function::Keyword(_)) => {
            "a function that is not immutable"
        }
        _ => return None,
    })
}
