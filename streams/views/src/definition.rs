//! Takes a view's query apart: inner joins of tables, a filter, and then outputs or groups.

use std::ops::ControlFlow;

use catalog::objects::{ViewQuery, ViewUse};
use common::error::Report;
use common::ids::Oid;
use sqlparser::ast::{
    Distinct, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, JoinOperator, Select,
    SelectItem, SetExpr, Statement, TableFactor, TableWithJoins, visit_expressions,
};
use syntax::ident::{ident_name, name_parts};
use syntax::parse::{Syntax, parse_generated};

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
        let mut select = select_of(&query.text)?;
        let mut inputs = Vec::new();
        each_table(&mut select.from, &mut |table| {
            inputs.push(input_of(table, &query.uses)?);
            Ok(())
        })?;
        refuse([
            (inputs.is_empty(), "no table"),
            (inputs.len() > INPUTS_MAX, "more than five tables"),
            (matches!(select.distinct, Some(Distinct::On(_))), "DISTINCT ON"),
        ])?;
        if let ControlFlow::Break(what) = visit_expressions(&select, |it| check(it, &inputs)) {
            return Err(refused(what));
        }
        let is_column = |name: &Ident| inputs.iter().any(|input| input.has(name));
        let shape = match (Grouping::of(&select, is_column)?, &select.distinct) {
            (Some(_), Some(Distinct::Distinct)) => return Err(refused("DISTINCT over groups")),
            (Some(grouping), _) => Shape::Groups(Box::new(grouping)),
            (None, Some(Distinct::Distinct)) => Shape::Distinct,
            (None, _) => Shape::Rows,
        };
        Ok(Self { select, inputs, shape })
    }

    /// The first columns of the result. One that shows a column of a table as it is has that
    /// table's position in [`ViewQuery::uses`] and the column's name, unless FROM has it twice.
    pub(crate) fn shown_columns(&self) -> Vec<Option<(usize, String)>> {
        let shown = |expr: &Expr| {
            let (table, column) = match expr {
                Expr::Identifier(column) => (None, column),
                Expr::CompoundIdentifier(parts) if let [table, column] = &parts[..] => {
                    (Some(ident_name(table)), column)
                }
                _ => return None,
            };
            let is_named = |input: &Input| table.as_ref().is_none_or(|name| *name == input.alias);
            let mut inputs = self.inputs.iter().filter(|it| is_named(it) && it.has(column));
            let used = inputs.next().filter(|_| inputs.next().is_none())?.used;
            let mentions = self.inputs.iter().filter(|it| it.used == used).count();
            (mentions == 1).then(|| (used, ident_name(column)))
        };
        let mut columns = Vec::new();
        for item in &self.select.projection {
            match (item, &self.inputs[..]) {
                (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }, _) => {
                    columns.push(shown(expr));
                }
                (SelectItem::Wildcard(_), [only]) => {
                    columns.extend(only.columns.iter().map(|it| Some((only.used, it.clone()))));
                }
                _ => break,
            }
        }
        columns
    }

    /// FROM and WHERE, with a subquery in place of each input.
    pub(crate) fn joined(&self, subquery: impl Fn(usize) -> String) -> Result<String, Report> {
        let (mut from, mut numbers) = (self.select.from.clone(), 0..);
        each_table(&mut from, &mut |table| {
            let at = numbers.next().unwrap_or_default();
            let alias = Ident::with_quote('"', &self.inputs[at].alias);
            let mut select = select_of(&format!("SELECT 1 FROM ({}) AS {alias}", subquery(at)))?;
            *table = select.from.swap_remove(0).relation;
            Ok(())
        })?;
        let from = from.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        Ok(match &self.select.selection {
            Some(filter) => format!("FROM {from} WHERE {filter}"),
            None => format!("FROM {from}"),
        })
    }
}

impl Input {
    fn has(&self, column: &Ident) -> bool {
        self.columns.contains(&ident_name(column))
    }
}

fn select_of(text: &str) -> Result<Select, Report> {
    let parsed = parse_generated(text)?.into_iter().next().map(|parsed| parsed.syntax);
    let Some(Syntax::Statement(tree)) = parsed else { return Err(refused("no query")) };
    let Statement::Query(outer) = &*tree else { return Err(refused("no query")) };
    let mut query = outer;
    loop {
        refuse([
            (query.with.is_some(), "WITH"),
            (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT or OFFSET"),
            (query.order_by.is_some(), "ORDER BY"),
            (!query.locks.is_empty(), "a locking clause"),
        ])?;
        match &*query.body {
            SetExpr::Query(inner) => query = inner,
            SetExpr::Select(select) => return Ok(Select::clone(select)),
            SetExpr::SetOperation { op, .. } => return Err(refused(&op.to_string())),
            _ => return Err(refused("no table")),
        }
    }
}

fn each_table(
    from: &mut [TableWithJoins],
    visit: &mut dyn FnMut(&mut TableFactor) -> Result<(), Report>,
) -> Result<(), Report> {
    for TableWithJoins { relation, joins } in from {
        let is_inner = |operator: &JoinOperator| {
            matches!(
                operator,
                JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_)
            )
        };
        refuse([(!joins.iter().all(|join| is_inner(&join.join_operator)), "an outer join")])?;
        for table in [relation].into_iter().chain(joins.iter_mut().map(|join| &mut join.relation)) {
            match table {
                TableFactor::NestedJoin { table_with_joins, alias: None } => {
                    each_table(std::slice::from_mut(table_with_joins), visit)?
                }
                table => visit(table)?,
            }
        }
    }
    Ok(())
}

fn input_of(table: &TableFactor, uses: &[ViewUse]) -> Result<Input, Report> {
    let TableFactor::Table { name, alias, args: None, with_hints, sample, .. } = table else {
        return Err(refused(match table {
            TableFactor::Derived { .. } => "a subquery",
            TableFactor::NestedJoin { .. } => "an alias for a join",
            _ => "a function in FROM",
        }));
    };
    refuse([
        (!with_hints.is_empty(), "ONLY"),
        (sample.is_some(), "TABLESAMPLE"),
        (alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()), "column aliases in FROM"),
    ])?;
    let oid = name_parts(name)?.first().and_then(|name| Oid::of_reference(name));
    let used = uses.iter().position(|used| Some(used.relation) == oid);
    let used = used.ok_or_else(|| refused("a relation that is no table"))?;
    Ok(Input {
        used,
        alias: alias.as_ref().map_or_else(|| uses[used].name.clone(), |it| ident_name(&it.name)),
        columns: uses[used].columns.iter().map(|(_, name)| name.clone()).collect(),
    })
}

/// Breaks at what depends on more than the values of one joined row.
fn check(expr: &Expr, inputs: &[Input]) -> ControlFlow<&'static str> {
    const WHOLE_ROW: &str = "a whole row or a system column as a value";
    let is_whole = |argument: &FunctionArg| {
        matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_)))
    };
    ControlFlow::Break(match expr {
        Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => "a subquery",
        Expr::GroupingSets(_) | Expr::Cube(_) | Expr::Rollup(_) => "grouping sets",
        Expr::QualifiedWildcard(..) => WHOLE_ROW,
        Expr::Identifier(name)
            if !inputs.iter().any(|input| input.has(name))
                && inputs.iter().any(|input| input.alias == ident_name(name)) =>
        {
            WHOLE_ROW
        }
        Expr::CompoundIdentifier(parts) => match &parts[..] {
            [table, column]
                if inputs.iter().any(|it| it.alias == ident_name(table) && it.has(column)) =>
            {
                return ControlFlow::Continue(());
            }
            [_, _] => WHOLE_ROW,
            _ => "a column that is qualified by a schema",
        },
        Expr::Function(call) => match &call.args {
            _ if call.over.is_some() => "a window function",
            FunctionArguments::None => "a function that is not immutable",
            FunctionArguments::Subquery(_) => "a subquery",
            FunctionArguments::List(list) if list.args.iter().any(is_whole) => WHOLE_ROW,
            FunctionArguments::List(_) => return ControlFlow::Continue(()),
        },
        _ => return ControlFlow::Continue(()),
    })
}
