//! Queries: each clause on a line of its own, the columns below each other.

use common::types::SqlType;
use common::version::PostgresVersion;
use syntax::ast::{
    self, Body, Cte, Cycle, Expr as Tree, GroupItem, Ident, Kind, Literal, LockPolicy, Query,
    Search, Select, SortItem, With,
};
use syntax::output_name;
use types::text::quoting::quote_ident;

use super::calls::direction_words;
use super::operators::unknown;
use super::rows::Output;
use super::terms::QUERY_INDENT;
use super::{Form, LINE, Level, Naming, QueryContext, Writer, Written};
use crate::context::ctes::{CteBody, Ctes};
use crate::context::environment::{Collected, Environment};
use crate::error::Result;

impl Writer<'_, '_> {
    /// A query whose lines begin that far from the left; its text begins with a space.
    pub(super) fn query(
        &self,
        query: &Query,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        base: usize,
    ) -> Result<String> {
        let own;
        let ctes = match &query.with {
            Some(with) => {
                own = Ctes::of_clause(with, around.ctes, around.level.map(|level| level.env));
                Some(&own)
            }
            None => around.ctes,
        };
        let around = QueryContext { level: around.level, ctes, taken: around.taken.clone() };
        if let Body::Select(select) = &query.body {
            return self.select(select, query, &around, naming, &[], base);
        }
        let bound = self.binder.query_body(query, around.level.map(|level| level.env), ctes)?;
        let types: Vec<SqlType> = bound.columns.iter().map(|column| column.value.ty).collect();
        let mut text = self.with(query.with.as_ref(), &around, &around.taken, base)?;
        text.push_str(&self.body(query, &around, naming, &types, base)?);
        if !query.order_by.is_empty() {
            let is_values = matches!(query.body, Body::Values(_));
            let position = |tree: &Tree| match &tree.kind {
                Kind::Literal(Literal::Number(number)) if is_values => {
                    Ok(format!("\"*VALUES*\".column{number}"))
                }
                Kind::Literal(Literal::Number(number)) => Ok(number.clone()),
                Kind::Column(name) if is_values => Ok(format!("\"*VALUES*\".{}", name.last())),
                Kind::Column(name) => {
                    let at = bound.columns.iter().position(|column| column.name == name.last());
                    at.map(|at| (at + 1).to_string()).ok_or_else(|| unknown(name.last()))
                }
                // No rename reaches the columns of VALUES.
                _ if is_values => Ok(tree.to_string()),
                _ => Err(unknown("ORDER BY")),
            };
            let item = |item: &SortItem| {
                Ok(format!("{}{}", position(&item.value)?, direction_words(item)?))
            };
            let items = query.order_by.iter().map(item).collect::<Result<Vec<_>>>()?;
            text.push_str(&format!("{}  ORDER BY {}", Self::line(base), items.join(", ")));
        }
        let scope = crate::context::scope::Scope::default();
        let env = Environment::new(&scope, around.level.map(|level| level.env), ctes, "LIMIT");
        let level = Level {
            is_bare: false,
            env: &env,
            items: Vec::new(),
            outer: around.level,
            taken: around.taken.clone(),
        };
        text.push_str(&self.limit(query, &level, base)?);
        Ok(text)
    }

    fn with(
        &self,
        with: Option<&With>,
        around: &QueryContext<'_>,
        taken: &[String],
        base: usize,
    ) -> Result<String> {
        let Some(with) = with else { return Ok(String::new()) };

        let (inner, mut queries) = (base + QUERY_INDENT, Vec::new());
        for cte in &with.queries {
            let columns: Vec<String> =
                cte.alias.columns.iter().map(|column| quote_ident(&column.name)).collect();
            let columns = if columns.is_empty() {
                String::new()
            } else {
                format!("({})", columns.join(", "))
            };
            let materialized = match cte.is_materialized {
                Some(true) => "MATERIALIZED ",
                Some(false) => "NOT MATERIALIZED ",
                None => "",
            };
            // Inside of itself, `*` leaves out the columns that its clauses add.
            let own = around.ctes.filter(|_| cte.added_columns() > 0).map(|ctes| {
                let body = CteBody::Query { tree: cte, recursive: true };
                let (name, alias) = (cte.alias.name.name.clone(), &cte.alias);
                ctes.with(crate::context::ctes::Cte {
                    name,
                    alias,
                    body,
                    hidden: cte.added_columns(),
                })
            });
            let ctes = own.as_ref().or(around.ctes);
            let inside = QueryContext { level: around.level, ctes, taken: taken.to_vec() };
            let body =
                self.query(&cte.query, &inside, &Naming { names: None, is_visible: true }, inner)?;
            let (name, line) = (quote_ident(&cte.alias.name.name), Self::line(inner));
            let clauses = self.search_and_cycle(cte)?;
            queries.push(format!("{name}{columns} AS {materialized}({line}{body}{line}){clauses}"));
        }
        let recursive = if with.is_recursive { "RECURSIVE " } else { "" };
        Ok(format!(" WITH {recursive}{}{}", queries.join(", "), Self::line(base)))
    }

    /// The SEARCH and CYCLE clauses of a WITH query.
    fn search_and_cycle(&self, cte: &Cte) -> Result<String> {
        let names =
            |names: &[Ident]| names.iter().map(Ident::to_string).collect::<Vec<_>>().join(", ");
        let mut text = String::new();
        if let Some(Search { is_depth_first, columns, sequence, .. }) = &cte.search {
            let order = if *is_depth_first { "DEPTH" } else { "BREADTH" };
            text.push_str(&format!(" SEARCH {order} FIRST BY {} SET {sequence}", names(columns)));
        }
        if let Some(Cycle { columns, mark, found, otherwise, path, .. }) = cte.cycle.as_deref() {
            // The grammar takes constants there, and no casts.
            let constant = |tree: &Tree| match &tree.kind {
                Kind::Cast(value, ty) => {
                    let ty = crate::expr::type_name::sql_type(ty, &self.binder.settings)?;
                    Ok::<_, crate::error::BindError>(format!("{} {value}", self.type_name(ty)))
                }
                _ => Ok(tree.to_string()),
            };
            text.push_str(&format!(" CYCLE {} SET {mark}", names(columns)));
            if (found, otherwise) != (&true.into(), &false.into()) {
                text.push_str(&format!(
                    " TO {} DEFAULT {}",
                    constant(found)?,
                    constant(otherwise)?
                ));
            }
            text.push_str(&format!(" USING {path}"));
        }
        Ok(text)
    }

    /// A query without the clauses around it; `types` are those of the columns.
    fn body(
        &self,
        query: &Query,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        let (operator, all, left, right) = match &query.body {
            Body::Select(select) => return self.select(select, query, around, naming, types, base),
            Body::Values(rows) => return self.values(rows, around, types, base),
            Body::SetOperation { operator, all, left, right } => (*operator, *all, left, right),
            _ => return Err(unknown(&query.to_string())),
        };
        let (line, inner) = (Self::line(base), base + QUERY_INDENT);
        let side = |side: &Query, naming: &Naming<'_>, base: usize| match side.is_bare() {
            true => self.body(side, around, naming, types, base),
            false => Ok(format!("({})", self.query(side, around, naming, base)?)),
        };
        let inside = |query: &Query, naming: &Naming<'_>| {
            side(query, naming, inner).map(|text| format!("({}{text}{line})", Self::line(inner)))
        };
        let operation = |side: &Query| match side.body {
            Body::SetOperation { operator, all, .. } if side.is_bare() => Some((operator, all)),
            _ => None,
        };
        let hidden = Naming { names: naming.names, is_visible: false };
        let words = format!("{}{}", operator.keyword(), if all { " ALL" } else { "" });
        let first = match operation(left).is_some_and(|own| own != (operator, all)) {
            true => format!("{} ", inside(left, naming)?),
            false => format!("{}{line}", side(left, naming, base)?),
        };
        Ok(match operation(right) {
            Some(_) => format!("{first}{words} {}", inside(right, &hidden)?),
            None => format!("{first}{words}{line}{}", side(right, &hidden, base)?),
        })
    }

    fn values(
        &self,
        values: &[Vec<Tree>],
        around: &QueryContext<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        let scope = crate::context::scope::Scope::default();
        let env =
            Environment::new(&scope, around.level.map(|level| level.env), around.ctes, "VALUES");
        let level = Level {
            is_bare: false,
            env: &env,
            items: Vec::new(),
            outer: around.level,
            taken: around.taken.clone(),
        };
        let mut rows = Vec::with_capacity(values.len());
        for row in values {
            let value =
                |(value, ty): (Written, &SqlType)| Ok(self.taken_as(value, Some(*ty))?.text);
            let values = self.spread(row, &level, base)?.into_iter().zip(types).map(value);
            rows.push(format!("({})", values.collect::<Result<Vec<_>>>()?.join(",")));
        }
        Ok(format!(" VALUES {}", rows.join(", ")))
    }

    fn select(
        &self,
        select: &Select,
        query: &Query,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        let outer = around.level.map(|level| level.env);
        let source = self.binder.sources(&select.from, outer, around.ctes)?;
        let named_windows = crate::expr::windows::named_windows(&select.windows)?;
        let collected = Collected::default();
        let env = Environment {
            collected: Some(&collected),
            aggregates_allowed: true,
            windows_allowed: true,
            sets_allowed: true,
            named_windows: &named_windows,
            ..Environment::new(&source.scope, outer, around.ctes, "SELECT")
        };
        let items = self.items(&select.from, &source.scope, around)?;
        let is_bare = self.settings.version == PostgresVersion::V18
            && base == 0
            && around.level.is_none()
            && items.len() == 1;
        let level =
            Level { is_bare, env: &env, items, outer: around.level, taken: around.taken.clone() };
        let outputs = self.outputs(&select.outputs, &level, types, base)?;
        let mut text = self.with(query.with.as_ref(), around, &level.names(), base)?;
        text.push_str(" SELECT");
        match select.distinct.as_deref() {
            Some([]) => text.push_str(" DISTINCT"),
            Some(trees) => {
                let key = |tree| self.sorted_by(tree, &outputs, &level, base);
                text.push_str(&format!(
                    " DISTINCT ON ({})",
                    trees.iter().map(key).collect::<Result<Vec<_>>>()?.join(", ")
                ));
            }
            _ => {}
        }
        text.push_str(&shown_columns(&outputs, naming, base));
        let line = Self::line(base);
        if !select.from.is_empty() {
            text.push_str(&format!(
                "{line}   FROM {}",
                self.items_of_from(&select.from, &level, around, base)?
            ));
        }
        let condition = |tree: &Tree| {
            self.decided(self.expression(tree, &level, base)?, common::types::Scalar::Bool.into())
        };
        if let Some(tree) = &select.filter {
            text.push_str(&format!("{line}  WHERE {}", condition(tree)?.text));
        }
        text.push_str(&self.group_by_clause(select, &outputs, &level, base)?);
        if let Some(tree) = &select.having {
            text.push_str(&format!("{line} HAVING {}", condition(tree)?.text));
        }
        text.push_str(&self.window_clause(select, &level, base)?);
        if !query.order_by.is_empty() {
            let key = |item: &SortItem| {
                Ok(format!(
                    "{}{}",
                    self.sorted_by(&item.value, &outputs, &level, base)?,
                    direction_words(item)?
                ))
            };
            let keys = query.order_by.iter().map(key).collect::<Result<Vec<_>>>()?;
            text.push_str(&format!("{line}  ORDER BY {}", keys.join(", ")));
        }
        text.push_str(&self.limit(query, &level, base)?);
        text.push_str(&locks(query, &level, &line));
        Ok(text)
    }

    /// The GROUP BY clause on its own line, or an empty string.
    fn group_by_clause(
        &self,
        select: &Select,
        outputs: &[Output],
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        if select.group_by.is_empty() {
            return Ok(String::new());
        }
        let groups = select
            .group_by
            .iter()
            .map(|tree| self.group(tree, outputs, level, base))
            .collect::<Result<Vec<_>>>()?;
        let distinct = if select.has_distinct_groups { "DISTINCT " } else { "" };
        Ok(format!("{}  GROUP BY {distinct}{}", Self::line(base), groups.join(", ")))
    }

    /// The WINDOW clause on its own line, or an empty string.
    fn window_clause(&self, select: &Select, level: &Level<'_>, base: usize) -> Result<String> {
        let windows = select
            .windows
            .iter()
            .map(|(name, window)| Ok(format!("{name} AS ({})", self.window(window, level, base)?)));
        let windows = windows.collect::<Result<Vec<_>>>()?;
        if windows.is_empty() {
            return Ok(String::new());
        }
        Ok(format!("{}  WINDOW {}", Self::line(base), windows.join(", ")))
    }

    /// The columns of a select list.
    fn outputs(
        &self,
        list: &[ast::Output],
        level: &Level<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<Vec<Output>> {
        let mut outputs: Vec<Output> = Vec::new();
        for item in list {
            if let Some(columns) = self.expanded(&item.value, level, base)? {
                outputs.extend(columns);
                continue;
            }
            let value = self.expression(&item.value, level, base)?;
            let value = match types.get(outputs.len()) {
                Some(ty) => self.decided(value, *ty)?,
                None => self.settled(value)?,
            };
            outputs.push(Output { value, name: output_name::of_output(item).to_owned() });
        }
        Ok(outputs)
    }

    /// An item of ORDER BY or DISTINCT ON: an output column by number or name, or an expression.
    fn sorted_by(
        &self,
        tree: &Tree,
        outputs: &[Output],
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let by_number = tree
            .as_number()
            .and_then(|number| outputs.get(number.parse::<usize>().ok()?.checked_sub(1)?));
        let by_name =
            || tree.as_name().and_then(|name| outputs.iter().find(|it| it.name == name.name));
        let key = match by_number.or_else(by_name) {
            Some(output) => self.key(&output.value),
            None => self.key(&self.settled(self.expression(tree, level, base)?)?),
        };
        // A bare name would mean the output column.
        let is_hidden = level.is_bare
            && outputs.iter().any(|it| quote_ident(&it.name) == key && it.value.text != key);
        Ok(if is_hidden { format!("{}.{key}", quote_ident(&level.items[0].name)) } else { key })
    }

    /// An item of GROUP BY.
    fn group(
        &self,
        item: &GroupItem,
        outputs: &[Output],
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let list = |trees: &[Tree]| {
            let keys = trees.iter().map(|tree| self.group_key(tree, outputs, level, base));
            let keys = keys.map(|key| {
                key.map(|(text, count)| if count == 1 { text } else { format!("({text})") })
            });
            keys.collect::<Result<Vec<_>>>().map(|keys| keys.join(", "))
        };
        let set = |item: &GroupItem| {
            let text = self.group(item, outputs, level, base)?;
            Ok(if matches!(item, GroupItem::Value(_)) { format!("({text})") } else { text })
        };
        Ok(match item {
            GroupItem::Value(tree) => self.group_key(tree, outputs, level, base)?.0,
            GroupItem::Empty => "()".to_owned(),
            GroupItem::Rollup(trees) => format!("ROLLUP({})", list(trees)?),
            GroupItem::Cube(trees) => format!("CUBE({})", list(trees)?),
            GroupItem::Sets(items) => format!(
                "GROUPING SETS ({})",
                items.iter().map(set).collect::<Result<Vec<_>>>()?.join(", ")
            ),
        })
    }

    /// A key or a list of keys, and their number.
    fn group_key(
        &self,
        tree: &Tree,
        outputs: &[Output],
        level: &Level<'_>,
        base: usize,
    ) -> Result<(String, usize)> {
        if let Kind::Row { entries, has_keyword: false } = &tree.kind {
            let keys = entries.iter().map(|tree| Ok(self.group_key(tree, outputs, level, base)?.0));
            return Ok((keys.collect::<Result<Vec<_>>>()?.join(", "), entries.len()));
        }
        let text = match tree.as_name().and_then(|it| level.env.scope.column(&it.name).ok()?) {
            Some(_) => self.expression(tree, level, base)?.text,
            None => self.sorted_by(tree, outputs, level, base)?,
        };
        Ok((text, 1))
    }

    fn limit(&self, query: &Query, level: &Level<'_>, base: usize) -> Result<String> {
        let line = Self::line(base);
        let count = |tree: &Tree| {
            let count = self.expression(tree, level, base)?;
            let is_query = count.form == Form::Subquery && self.pretty;
            Ok::<_, crate::error::BindError>(if is_query {
                format!("({})", count.text)
            } else {
                count.text
            })
        };
        let mut text = String::new();
        if let Some(tree) = &query.offset {
            text.push_str(&format!("{line} OFFSET {}", count(tree)?));
        }
        if let Some(tree) = &query.limit {
            text.push_str(&match query.with_ties {
                true => format!("{line} FETCH FIRST ({}) ROWS WITH TIES", count(tree)?),
                false if tree.is_null() => format!("{line} LIMIT ALL"),
                false => format!("{line} LIMIT {}", count(tree)?),
            });
        }
        Ok(text)
    }
}

/// The columns below each other, each with the name that it does not have by itself.
fn shown_columns(outputs: &[Output], naming: &Naming<'_>, base: usize) -> String {
    let shown = outputs.iter().enumerate().map(|(at, output)| {
        let name = naming.names.and_then(|names| names.get(at)).unwrap_or(&output.name);
        let own = match output.value.form {
            Form::Column => output
                .value
                .text
                .rsplit_once('.')
                .map_or(output.value.text.as_str(), |(_, own)| own)
                .to_owned(),
            _ if naming.is_visible => String::new(),
            _ => quote_ident("?column?"),
        };
        let shown = quote_ident(name);
        if own == shown {
            output.value.text.clone()
        } else {
            format!("{} AS {shown}", output.value.text)
        }
    });
    let mut text = String::new();
    for (at, column) in shown.enumerate() {
        match (at, column.starts_with(LINE)) {
            (0, _) => text.push(' '),
            (_, true) => text.push(','),
            (_, false) => text.push_str(&format!(",\n{:1$}", "", base + 4)),
        }
        text.push_str(&column);
    }
    text
}

/// FOR UPDATE and its relatives, each with its tables.
fn locks(query: &Query, level: &Level<'_>, line: &str) -> String {
    let mut text = String::new();
    for lock in &query.locks {
        let strength = lock.strength.clause();
        let policy = match lock.policy {
            LockPolicy::NoWait => " NOWAIT",
            LockPolicy::SkipLocked => " SKIP LOCKED",
            LockPolicy::Wait => "",
        };
        let tables = &level.env.scope.tables;
        // OF cannot name functions, joins and WITH queries.
        if lock.tables.is_empty()
            && (tables.is_empty() || tables.iter().any(|table| table.schema.is_none()))
        {
            text.push_str(&format!("{line} FOR {strength}{policy}"));
            continue;
        }
        for (item, table) in level.items.iter().zip(tables) {
            if lock.tables.is_empty() || lock.tables.iter().any(|name| name.last() == table.name) {
                text.push_str(&format!(
                    "{line} FOR {strength} OF {}{policy}",
                    quote_ident(&item.name)
                ));
            }
        }
    }
    text
}
