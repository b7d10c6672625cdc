//! Takes a view's query apart: inner joins of tables, a filter, and then outputs or groups.

use catalog::objects::{ViewQuery, ViewUse};
use common::error::Report;
use common::ids::Oid;
use syntax::ast::{
    Body, Expr, FromItem, Ident, JoinKind, Kind, Output, Query, Select, Source, SourceKind, visit,
};
use syntax::parse::parse_query;

use crate::grouping::Grouping;

/// A change of all of `n` inputs takes `2^n - 1` statements.
const INPUTS_MAX: usize = 5;

/// A query that can be maintained, as far as its syntax tells.
pub(crate) struct Definition {
    pub(crate) select: Select,
    /// The tables of FROM, in their order.
    pub(crate) inputs: Vec<Input>,
    pub(crate) shape: Shape,
}

/// One mention of a table.
pub(crate) struct Input {
    /// Its position in [`ViewQuery::uses`].
    pub(crate) used: usize,
    pub(crate) alias: String,
    /// As the query calls them.
    columns: Vec<String>,
}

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

impl Definition {
    pub(crate) fn of(query: &ViewQuery) -> Result<Self, Report> {
        let tree = parse_query(&query.text)?;
        let mut select = select_of(&tree)?.clone();
        let mut inputs = Vec::new();
        each_table(&mut select.from, &mut |table| {
            inputs.push(input_of(table, &query.uses)?);
            Ok(())
        })?;
        refuse([
            (inputs.is_empty(), "no table"),
            (inputs.len() > INPUTS_MAX, "more than five tables"),
            (select.distinct.as_ref().is_some_and(|on| !on.is_empty()), "DISTINCT ON"),
        ])?;
        let is_listed = |part: &Expr| {
            tree.as_select()
                .is_some_and(|it| it.outputs.iter().any(|it| std::ptr::eq(&it.value, part)))
        };
        if let Some(what) = visit::find(&tree, |it| obstacle(it, is_listed(it), &inputs)) {
            return Err(refused(what));
        }
        let is_column = |name: &Ident| inputs.iter().any(|input| input.has(name));
        let shape = match (Grouping::of(&select, is_column)?, &select.distinct) {
            (Some(_), Some(_)) => return Err(refused("DISTINCT over groups")),
            (Some(grouping), _) => Shape::Groups(Box::new(grouping)),
            (None, Some(_)) => Shape::Distinct,
            (None, _) => Shape::Rows,
        };
        Ok(Self { select, inputs, shape })
    }

    /// The first columns of the result. One that shows a column of a table as it is has that
    /// table's position in [`ViewQuery::uses`] and the column's name, unless FROM has it twice.
    pub(crate) fn shown_columns(&self) -> Vec<Option<(usize, String)>> {
        let shown = |expr: &Expr| {
            let Kind::Column(name) = &expr.kind else { return None };
            let (table, column) = match &name.0[..] {
                [column] => (None, column),
                [table, column] => (Some(table.name.clone()), column),
                _ => return None,
            };
            let is_named = |input: &Input| table.as_ref().is_none_or(|name| *name == input.alias);
            let mut inputs = self.inputs.iter().filter(|it| is_named(it) && it.has(column));
            let used = inputs.next().filter(|_| inputs.next().is_none())?.used;
            let mentions = self.inputs.iter().filter(|it| it.used == used).count();
            (mentions == 1).then(|| (used, column.name.clone()))
        };
        let mut columns = Vec::new();
        for Output { value, .. } in &self.select.outputs {
            match (&value.kind, &self.inputs[..]) {
                _ if !value.is_star() => columns.push(shown(value)),
                (Kind::Star(_), [only]) => {
                    columns.extend(only.columns.iter().map(|it| Some((only.used, it.clone()))))
                }
                _ => break,
            }
        }
        columns
    }

    /// FROM and WHERE, with a subquery in place of each input.
    pub(crate) fn joined(&self, subquery: impl Fn(usize) -> Select) -> Result<Select, Report> {
        let (mut from, mut numbers) = (self.select.from.clone(), 0..);
        each_table(&mut from, &mut |table| {
            let at = numbers.next().unwrap_or_default();
            *table = Source::query(subquery(at)).named(&self.inputs[at].alias);
            Ok(())
        })?;
        Ok(Select { from, filter: self.select.filter.clone(), ..Select::default() })
    }
}

impl Input {
    fn has(&self, column: &Ident) -> bool {
        self.columns.contains(&column.name)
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
        Body::SetOperation { operator, .. } => Err(refused(operator.keyword())),
        _ => Err(refused("no table")),
    }
}

fn each_table(
    from: &mut [FromItem],
    visit: &mut dyn FnMut(&mut Source) -> Result<(), Report>,
) -> Result<(), Report> {
    for FromItem { first, joins } in from {
        refuse([(joins.iter().any(|join| join.kind != JoinKind::Inner), "an outer join")])?;
        for table in [first].into_iter().chain(joins.iter_mut().map(|join| &mut join.right)) {
            match table {
                Source { kind: SourceKind::Joined(item), alias: None, .. } => {
                    each_table(std::slice::from_mut(item), visit)?
                }
                table => visit(table)?,
            }
        }
    }
    Ok(())
}

fn input_of(Source { kind, alias, .. }: &Source, uses: &[ViewUse]) -> Result<Input, Report> {
    let (relation, sample) = match kind {
        SourceKind::Relation(relation, sample) => (relation, sample),
        SourceKind::Subquery(_) => return Err(refused("a subquery")),
        SourceKind::Joined(_) => return Err(refused("an alias for a join")),
        SourceKind::Functions { .. } => return Err(refused("a function in FROM")),
    };
    refuse([
        (relation.is_only, "ONLY"),
        (sample.is_some(), "TABLESAMPLE"),
        (alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()), "column aliases in FROM"),
    ])?;
    let oid = Oid::of_reference(relation.name.last());
    let used = uses.iter().position(|used| Some(used.relation) == oid);
    let used = used.ok_or_else(|| refused("a relation that is no table"))?;
    Ok(Input {
        used,
        alias: alias.as_ref().map_or_else(|| uses[used].name.clone(), |it| it.name.name.clone()),
        columns: uses[used].columns.iter().map(|(_, name)| name.clone()).collect(),
    })
}

/// What an expression has that depends on more than the values of one joined row.
fn obstacle(expr: &Expr, is_listed: bool, inputs: &[Input]) -> Option<&'static str> {
    const WHOLE_ROW: &str = "a whole row or a system column as a value";
    Some(match &expr.kind {
        Kind::Subquery(_) | Kind::InQuery { .. } | Kind::Exists(_) | Kind::ArrayQuery(_) => {
            "a subquery"
        }
        Kind::Star(_) if !is_listed => WHOLE_ROW,
        Kind::Column(name) => match &name.0[..] {
            [name]
                if inputs.iter().any(|it| it.has(name))
                    || inputs.iter().all(|it| it.alias != name.name) =>
            {
                return None;
            }
            [table, column] if inputs.iter().any(|it| it.alias == table.name && it.has(column)) => {
                return None;
            }
            [_] | [_, _] => WHOLE_ROW,
            _ => "a column that is qualified by a schema",
        },
        Kind::Call(call) if call.over.is_some() => "a window function",
        Kind::SessionValue(..) => "a function that is not immutable",
        _ => return None,
    })
}
