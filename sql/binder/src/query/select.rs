//! One SELECT: its list, and the keys of ORDER BY, GROUP BY and DISTINCT ON.

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use syntax::ast;
use tree::{Body, Expr, GroupItem, Kind, Output, Query, Select};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::positions::at_beginning;
use crate::scope::{Environment, Place};

/// A select list.
#[derive(Default)]
pub(crate) struct List<'t> {
    pub(crate) outputs: Vec<Output>,
    /// How the output at a position is written, unless it comes from a `*`.
    written: Vec<(usize, &'t ast::Expr)>,
}

impl Binder<'_> {
    /// A SELECT, with the clauses of the query that it is the body of.
    pub(super) fn select(
        &self,
        written: &ast::Select,
        query: &ast::Query,
        outer: &Environment<'_>,
        place: Place,
    ) -> Result<Query> {
        if let Some((_, name)) = &written.into {
            return Err(BindError::syntax("SELECT ... INTO is not allowed here").at(name.span()));
        }
        let (from, scope) = self.sources(&written.from, outer)?;
        let windows = self.named_windows(&written.windows, &outer.with(&scope))?;
        let env = &outer.with(&scope).with_windows(&windows);
        let mut list = self.select_list(&written.outputs, env)?;
        let filter = self.filter(written.filter.as_ref(), env, "WHERE")?;
        let having = self.filter(written.having.as_ref(), env, "HAVING")?;
        let order = query
            .order_by
            .iter()
            .map(|it| self.sort_item(self.key(&it.value, "ORDER BY", &mut list, env)?, it));
        let order = order.collect::<Result<_>>()?;
        let on =
            written.distinct.iter().flatten().map(|it| self.key(it, "DISTINCT ON", &mut list, env));
        let distinct = written.distinct.is_some().then_some(on.collect::<Result<Vec<_>>>()?);
        let group_by = self.group_items(&written.group_by, &mut list, env)?;
        let (mut outputs, has_distinct_groups) = (list.outputs, written.has_distinct_groups);
        if place != Place::Operand || distinct.as_ref().is_some_and(Vec::is_empty) {
            outputs.iter_mut().try_for_each(|output| self.settle(&mut output.value))?;
        }
        let select = Select {
            distinct,
            outputs,
            from,
            filter,
            group_by,
            has_distinct_groups,
            having,
            windows,
        };
        self.limited(Body::Select(Box::new(select)), order, query, &outer.with(&scope))
    }

    pub(crate) fn select_list<'t>(
        &self,
        items: &'t [ast::Output],
        env: &Environment<'_>,
    ) -> Result<List<'t>> {
        let mut list = List::default();
        for item in items {
            if let Some(columns) = self.expanded(&item.value, env)? {
                list.outputs.extend(columns);
                continue;
            }
            let value = self.expression(&item.value, env)?;
            let name = match (&item.alias, &value.kind, syntax::output_name::of_output(item)) {
                // The text does not show the name of a subquery's column where that is a star.
                (None, Kind::Subquery(query), "?column?") => query.columns()[0].0.to_owned(),
                (.., name) => name.to_owned(),
            };
            list.written.push((list.outputs.len(), &item.value));
            list.outputs.push(Output { name, value });
        }
        Ok(list)
    }

    /// A key is an output column by its name or number, or else an expression over the rows.
    fn key(
        &self,
        expr: &ast::Expr,
        clause: &str,
        list: &mut List<'_>,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let at = match output_meant(expr, clause, &list.outputs)? {
            Some(at) => at,
            None => match list.repeated_by(expr) {
                Some(at) => at,
                None => {
                    let mut value = self.expression(expr, env)?;
                    return self.settle(&mut value).map(|()| value);
                }
            },
        };
        let value = &mut list.outputs[at].value;
        if clause == "ORDER BY" {
            self.settle(value)?;
        }
        Ok(Expr { kind: Kind::Output(at), ty: value.ty, span: expr.span, focus: expr.focus })
    }

    fn group_items(
        &self,
        items: &[ast::GroupItem],
        list: &mut List<'_>,
        env: &Environment<'_>,
    ) -> Result<Vec<GroupItem>> {
        let item = |item: &ast::GroupItem| {
            let mut keys = |expr: &ast::Expr| self.group_keys(expr, list, env);
            Ok(match item {
                ast::GroupItem::Empty => GroupItem::Keys(Vec::new()),
                ast::GroupItem::Value(expr) => GroupItem::Keys(keys(expr)?),
                ast::GroupItem::Rollup(all) => {
                    GroupItem::Rollup(all.iter().map(keys).collect::<Result<_>>()?)
                }
                ast::GroupItem::Cube(all) => {
                    GroupItem::Cube(all.iter().map(keys).collect::<Result<_>>()?)
                }
                ast::GroupItem::Sets(sets) => GroupItem::Sets(self.group_items(sets, list, env)?),
            })
        };
        items.iter().map(item).collect()
    }

    /// A key, or a list of them in parentheses.
    fn group_keys(
        &self,
        expr: &ast::Expr,
        list: &mut List<'_>,
        env: &Environment<'_>,
    ) -> Result<Vec<Expr>> {
        if let ast::Kind::Row { entries, has_keyword: false } = &expr.kind {
            let lists = entries.iter().map(|entry| self.group_keys(entry, list, env));
            return Ok(lists.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect());
        }
        match expr.as_name() {
            // A column of FROM comes before an output of its name.
            Some(name) if env.scope.column(&name.name)?.is_some() => self.all([expr], env),
            _ => Ok(vec![self.key(expr, "GROUP BY", list, env)?]),
        }
    }
}

impl List<'_> {
    /// The output that an expression repeats, if it has a subquery or an aggregate. Each occurrence
    /// of those is a value of its own, so they could not be matched later.
    fn repeated_by(&self, expr: &ast::Expr) -> Option<usize> {
        let (at, _) = self.written.iter().find(|(_, written)| *written == expr)?;
        let value = &self.outputs[*at].value;
        (value.has_query() || value.parts().any(|it| matches!(it.kind, Kind::Aggregate(_))))
            .then_some(*at)
    }
}

/// The output column that an item of a clause means by its number or its name; `None` for any
/// other expression.
pub(super) fn output_meant(
    tree: &ast::Expr,
    clause: &str,
    outputs: &[Output],
) -> Result<Option<usize>> {
    interrupt::check();
    let refused = |code, message: String| Err(at_beginning(tree, BindError::new(code, message)));
    if let ast::Kind::Literal(_) = tree.kind {
        return match tree
            .as_number()
            .unwrap_or_default()
            .parse::<i32>()
            .map(|number| (number, usize::try_from(number)))
        {
            Ok((_, Ok(position))) if (1..=outputs.len()).contains(&position) => {
                Ok(Some(position - 1))
            }
            Ok((number, _)) => refused(
                SqlState::INVALID_COLUMN_REFERENCE,
                format!("{clause} position {number} is not in select list"),
            ),
            Err(_) => refused(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}")),
        };
    }
    let Some(ident) = tree.as_name() else { return Ok(None) };
    let name = ident.name.clone();
    let first = outputs.iter().position(|output| output.name == name);
    if first.is_some_and(|at| {
        outputs.iter().any(|other| other.name == name && other.value != outputs[at].value)
    }) {
        return refused(SqlState::AMBIGUOUS_COLUMN, format!("{clause} \"{name}\" is ambiguous"));
    }
    Ok(first)
}
