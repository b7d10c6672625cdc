//! Queries: each clause on a line of its own, the columns below each other.

use common::types::SqlType;
use sqlparser::ast::{
    CteAsMaterialized, Distinct, Expr as Tree, GroupByExpr, LimitClause, NamedWindowExpr, NonBlock,
    OrderBy, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator,
    SetQuantifier, Values, With,
};
use syntax::ident::ident_name;
use syntax::output_name;
use syntax::rewrite::NO_COLUMN;
use types::text::quoting::quote_ident;

use super::calls::direction_words;
use super::operators::unknown;
use super::rows::Output;
use super::terms::QUERY_INDENT;
use super::{Form, LINE, Level, Naming, QueryContext, Writer, Written};
use crate::context::ctes::Ctes;
use crate::context::environment::{Collected, Environment};
use crate::error::Result;
use crate::expr::unnested;
use crate::query::grouping::{nested_sets, without_distinct};
use crate::query::{constant, order_expressions, with_outer_clauses};

/// The clauses after a query's body.
#[derive(Clone, Copy)]
struct Clauses<'q> {
    with: Option<&'q With>,
    order: Option<&'q OrderBy>,
    query: Option<&'q Query>,
}

impl Writer<'_, '_> {
    /// A query whose lines begin that far from the left; its text begins with a space.
    pub(super) fn query(
        &self,
        query: &Query,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        base: usize,
    ) -> Result<String> {
        if let SetExpr::Query(inner) = query.body.as_ref() {
            return self.query(&with_outer_clauses(inner, query)?, around, naming, base);
        }
        let own;
        let ctes = match &query.with {
            Some(with) => {
                own = Ctes::of_clause(with, around.ctes, around.level.map(|level| level.env));
                Some(&own)
            }
            None => around.ctes,
        };
        let around = QueryContext { level: around.level, ctes, taken: around.taken.clone() };
        let clauses = Clauses {
            with: query.with.as_ref(),
            order: query.order_by.as_ref(),
            query: Some(query),
        };
        if let SetExpr::Select(select) = query.body.as_ref() {
            return self.select(select, clauses, &around, naming, &[], base);
        }
        let bound =
            self.binder.set_expression(&query.body, around.level.map(|level| level.env), ctes)?;
        let types: Vec<SqlType> = bound.columns.iter().map(|column| column.value.ty).collect();
        let mut text = self.with(clauses.with, &around, &around.taken, base)?;
        text.push_str(&self.set_expression(&query.body, &around, naming, &types, base)?);
        if let Some(order) = clauses.order {
            let position = |tree: &Tree| match (constant(unnested(tree)), unnested(tree)) {
                (Some(number), _) if matches!(query.body.as_ref(), SetExpr::Values(_)) => {
                    Ok(format!("\"*VALUES*\".column{number}"))
                }
                (Some(number), _) => Ok(number),
                (None, Tree::Identifier(ident)) => {
                    let name = ident_name(ident);
                    let at = bound
                        .columns
                        .iter()
                        .position(|column| column.name == name)
                        .ok_or_else(|| unknown(&name))?;
                    Ok(if matches!(query.body.as_ref(), SetExpr::Values(_)) {
                        format!("\"*VALUES*\".{name}")
                    } else {
                        (at + 1).to_string()
                    })
                }
                (None, Tree::CompoundIdentifier(parts))
                    if matches!(query.body.as_ref(), SetExpr::Values(_)) =>
                {
                    Ok(format!("\"*VALUES*\".{}", parts.last().map(ident_name).unwrap_or_default()))
                }
                // Of VALUES alone, whose columns no rename reaches.
                (None, other) if matches!(query.body.as_ref(), SetExpr::Values(_)) => {
                    Ok(other.to_string())
                }
                _ => Err(unknown("ORDER BY")),
            };
            let item = |item: &sqlparser::ast::OrderByExpr| {
                Ok(format!("{}{}", position(&item.expr)?, direction_words(item)?))
            };
            let items = order_expressions(order)?.iter().map(item).collect::<Result<Vec<_>>>()?;
            text.push_str(&format!("{}  ORDER BY {}", Self::line(base), items.join(", ")));
        }
        let scope = crate::context::scope::Scope::default();
        let env = Environment::new(&scope, around.level.map(|level| level.env), ctes, "LIMIT");
        let level = Level {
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
        let inside = QueryContext { level: around.level, ctes: around.ctes, taken: taken.to_vec() };
        let (inner, mut queries) = (base + QUERY_INDENT, Vec::new());
        for cte in &with.cte_tables {
            let columns: Vec<String> = cte
                .alias
                .columns
                .iter()
                .map(|column| quote_ident(&ident_name(&column.name)))
                .collect();
            let columns = if columns.is_empty() {
                String::new()
            } else {
                format!("({})", columns.join(", "))
            };
            let materialized = match cte.materialized {
                Some(CteAsMaterialized::Materialized) => "MATERIALIZED ",
                Some(CteAsMaterialized::NotMaterialized) => "NOT MATERIALIZED ",
                None => "",
            };
            let body =
                self.query(&cte.query, &inside, &Naming { names: None, is_visible: true }, inner)?;
            let (name, line) = (quote_ident(&ident_name(&cte.alias.name)), Self::line(inner));
            queries.push(format!("{name}{columns} AS {materialized}({line}{body}{line})"));
        }
        let recursive = if with.recursive { "RECURSIVE " } else { "" };
        Ok(format!(" WITH {recursive}{}{}", queries.join(", "), Self::line(base)))
    }

    /// Set operations and VALUES; `types` are those of the columns.
    fn set_expression(
        &self,
        body: &SetExpr,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        match body {
            SetExpr::Select(select) => self.select(
                select,
                Clauses { with: None, order: None, query: None },
                around,
                naming,
                types,
                base,
            ),
            SetExpr::Query(query) => {
                let is_plain = query.with.is_none()
                    && query.order_by.is_none()
                    && query.limit_clause.is_none()
                    && query.fetch.is_none();
                match is_plain {
                    true => self.set_expression(&query.body, around, naming, types, base),
                    false => Ok(format!("({})", self.query(query, around, naming, base)?)),
                }
            }
            SetExpr::Values(values) => self.values(values, around, types, base),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let line = Self::line(base);
                let inner = base + QUERY_INDENT;
                let inside = |side: &SetExpr, naming: &Naming<'_>| {
                    Ok::<_, crate::error::BindError>(format!(
                        "({}{}{line})",
                        Self::line(inner),
                        self.set_expression(side, around, naming, types, inner)?
                    ))
                };
                let hidden = Naming { names: naming.names, is_visible: false };
                let is_same = matches!(
                    plain(left),
                    SetExpr::SetOperation { op: other, set_quantifier: all, .. }
                        if other == op && is_all(*all) == is_all(*set_quantifier)
                );
                let is_operation =
                    |side: &SetExpr| matches!(plain(side), SetExpr::SetOperation { .. });
                let word = match op {
                    SetOperator::Union => "UNION",
                    SetOperator::Intersect => "INTERSECT",
                    _ => "EXCEPT",
                };
                let words =
                    if is_all(*set_quantifier) { format!("{word} ALL") } else { word.to_owned() };
                let first = match is_operation(left) && !is_same {
                    true => format!("{} ", inside(left, naming)?),
                    false => {
                        format!("{}{line}", self.set_expression(left, around, naming, types, base)?)
                    }
                };
                Ok(match is_operation(right) {
                    true => format!("{first}{words} {}", inside(right, &hidden)?),
                    false => format!(
                        "{first}{words}{line}{}",
                        self.set_expression(right, around, &hidden, types, base)?
                    ),
                })
            }
            other => Err(unknown(&other.to_string())),
        }
    }

    fn values(
        &self,
        values: &Values,
        around: &QueryContext<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        let scope = crate::context::scope::Scope::default();
        let env =
            Environment::new(&scope, around.level.map(|level| level.env), around.ctes, "VALUES");
        let level = Level {
            env: &env,
            items: Vec::new(),
            outer: around.level,
            taken: around.taken.clone(),
        };
        let mut rows = Vec::with_capacity(values.rows.len());
        for row in &values.rows {
            let value =
                |(value, ty): (Written, &SqlType)| Ok(self.taken_as(value, Some(*ty))?.text);
            let values = self.spread(&row.content, &level, base)?.into_iter().zip(types).map(value);
            rows.push(format!("({})", values.collect::<Result<Vec<_>>>()?.join(",")));
        }
        Ok(format!(" VALUES {}", rows.join(", ")))
    }

    fn select(
        &self,
        select: &Select,
        clauses: Clauses<'_>,
        around: &QueryContext<'_>,
        naming: &Naming<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<String> {
        let outer = around.level.map(|level| level.env);
        let source = self.binder.sources(&select.from, outer, around.ctes)?;
        let named_windows = self.binder.named_windows(&select.named_window)?;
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
        let level = Level { env: &env, items, outer: around.level, taken: around.taken.clone() };
        let outputs = self.outputs(&select.projection, &level, types, base)?;
        let mut text = self.with(clauses.with, around, &level.names(), base)?;
        text.push_str(" SELECT");
        match &select.distinct {
            Some(Distinct::Distinct) => text.push_str(" DISTINCT"),
            Some(Distinct::On(trees)) => {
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
        if let Some(tree) = &select.selection {
            text.push_str(&format!("{line}  WHERE {}", condition(tree)?.text));
        }
        text.push_str(&self.group_by_clause(select, &outputs, &level, base)?);
        if let Some(tree) = &select.having {
            text.push_str(&format!("{line} HAVING {}", condition(tree)?.text));
        }
        text.push_str(&self.window_clause(select, &level, base)?);
        if let Some(order) = clauses.order {
            let key = |item: &sqlparser::ast::OrderByExpr| {
                Ok(format!(
                    "{}{}",
                    self.sorted_by(&item.expr, &outputs, &level, base)?,
                    direction_words(item)?
                ))
            };
            let keys = order_expressions(order)?.iter().map(key).collect::<Result<Vec<_>>>()?;
            text.push_str(&format!("{line}  ORDER BY {}", keys.join(", ")));
        }
        if let Some(query) = clauses.query {
            text.push_str(&self.limit(query, &level, base)?);
            text.push_str(&locks(query, &level, &line));
        }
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
        let trees = match &select.group_by {
            GroupByExpr::Expressions(trees, _) if !trees.is_empty() => trees,
            _ => return Ok(String::new()),
        };
        let (is_distinct, trees) = without_distinct(trees);
        let groups = trees
            .iter()
            .map(|tree| self.group(tree, outputs, level, base))
            .collect::<Result<Vec<_>>>()?;
        let distinct = if is_distinct { "DISTINCT " } else { "" };
        Ok(format!("{}  GROUP BY {distinct}{}", Self::line(base), groups.join(", ")))
    }

    /// The WINDOW clause on its own line, or an empty string.
    fn window_clause(&self, select: &Select, level: &Level<'_>, base: usize) -> Result<String> {
        let windows = select.named_window.iter().map(|definition| {
            let NamedWindowExpr::WindowSpec(spec) = &definition.1 else {
                return Err(unknown("WINDOW"));
            };
            Ok(format!(
                "{} AS ({})",
                quote_ident(&ident_name(&definition.0)),
                self.window(spec, level, base)?
            ))
        });
        let windows = windows.collect::<Result<Vec<_>>>()?;
        if windows.is_empty() {
            return Ok(String::new());
        }
        Ok(format!("{}  WINDOW {}", Self::line(base), windows.join(", ")))
    }

    /// The columns of a select list.
    fn outputs(
        &self,
        list: &[SelectItem],
        level: &Level<'_>,
        types: &[SqlType],
        base: usize,
    ) -> Result<Vec<Output>> {
        let scope = level.env.scope;
        let column = Output::column;
        let mut outputs: Vec<Output> = Vec::new();
        for item in list {
            match item {
                SelectItem::Wildcard(_) => {
                    for (at, table) in scope.tables.iter().enumerate() {
                        outputs.extend(
                            table.joined.iter().map(|merged| column(level.merged(merged), merged)),
                        );
                        let own =
                            table.columns.iter().enumerate().filter(|(_, column)| !column.merged);
                        outputs.extend(
                            own.map(|(position, found)| column(level.at(at, position), found)),
                        );
                    }
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    options,
                ) => {
                    // What a CYCLE or SEARCH clause leaves out.
                    let excepted = options.opt_except.iter().flat_map(|e| {
                        std::iter::once(&e.first_element).chain(&e.additional_elements)
                    });
                    let excepted: Vec<String> = excepted.map(ident_name).collect();
                    outputs.extend(
                        self.columns_of(name, level, base)?
                            .into_iter()
                            .filter(|column| !excepted.contains(&column.name)),
                    );
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), _) => {
                    outputs.extend(self.fields_of(row, level, base)?);
                }
                SelectItem::UnnamedExpr(tree)
                    if let Some(columns) = self.expanded(unnested(tree), level, base)? =>
                {
                    outputs.extend(columns)
                }
                SelectItem::UnnamedExpr(Tree::Identifier(ident)) if ident.value == NO_COLUMN => {}
                SelectItem::UnnamedExpr(tree) | SelectItem::ExprWithAlias { expr: tree, .. } => {
                    let value = self.expression(tree, level, base)?;
                    let value = match types.get(outputs.len()) {
                        Some(ty) => self.decided(value, *ty)?,
                        None => self.settled(value)?,
                    };
                    let name = match item {
                        SelectItem::ExprWithAlias { alias, .. } => ident_name(alias),
                        _ => output_name::of(tree),
                    };
                    outputs.push(Output { value, name });
                }
                other => return Err(unknown(&other.to_string())),
            }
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
        let by_number = constant(unnested(tree))
            .and_then(|number| outputs.get(number.parse::<usize>().ok()?.checked_sub(1)?));
        let by_name = || match unnested(tree) {
            Tree::Identifier(ident) => {
                outputs.iter().find(|output| output.name == ident_name(ident))
            }
            _ => None,
        };
        match by_number.or_else(by_name) {
            Some(output) => Ok(self.key(&output.value)),
            None => Ok(self.key(&self.settled(self.expression(tree, level, base)?)?)),
        }
    }

    /// An item of GROUP BY.
    fn group(
        &self,
        tree: &Tree,
        outputs: &[Output],
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let one = |tree: &Tree| {
            let is_column = matches!(tree, Tree::Identifier(ident)
                if level.env.scope.column(&ident_name(ident)).ok().flatten().is_some());
            match is_column {
                true => Ok(self.expression(tree, level, base)?.text),
                false => self.sorted_by(tree, outputs, level, base),
            }
        };
        let all = |trees: &[Tree]| {
            Ok::<_, crate::error::BindError>(
                trees.iter().map(one).collect::<Result<Vec<_>>>()?.join(", "),
            )
        };
        let sets = |sets: &[Vec<Tree>], parenthesises_single: bool| {
            let set = |set: &Vec<Tree>| match nested_sets(set).filter(|_| parenthesises_single) {
                Some(nested) => self.group(&nested, outputs, level, base),
                None if set.len() == 1 && !parenthesises_single => all(set),
                None => Ok(format!("({})", all(set)?)),
            };
            Ok::<_, crate::error::BindError>(
                sets.iter().map(set).collect::<Result<Vec<_>>>()?.join(", "),
            )
        };
        Ok(match tree {
            Tree::Rollup(parts) => format!("ROLLUP({})", sets(parts, false)?),
            Tree::Cube(parts) => format!("CUBE({})", sets(parts, false)?),
            Tree::GroupingSets(parts) => format!("GROUPING SETS ({})", sets(parts, true)?),
            Tree::Tuple(parts) if parts.is_empty() => "()".to_owned(),
            Tree::Tuple(parts) => all(parts)?,
            tree => one(tree)?,
        })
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
        let (limit, offset) = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            _ => (None, None),
        };
        let mut text = offset
            .map(|tree| Ok::<_, crate::error::BindError>(format!("{line} OFFSET {}", count(tree)?)))
            .transpose()?
            .unwrap_or_default();
        let fetched = match &query.fetch {
            Some(fetch) => Some(count(syntax::embedded::quantity(fetch)?.as_ref())?),
            None => None,
        };
        match (limit, fetched) {
            (Some(tree), _) => text.push_str(&format!("{line} LIMIT {}", count(tree)?)),
            (None, Some(number)) if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties) => {
                text.push_str(&format!("{line} FETCH FIRST ({number}) ROWS WITH TIES"));
            }
            (None, Some(number)) => text.push_str(&format!("{line} LIMIT {number}")),
            (None, None) => {}
        }
        Ok(text)
    }
}

fn is_all(quantifier: SetQuantifier) -> bool {
    quantifier == SetQuantifier::All
}

/// What stands in parentheses that say nothing.
fn plain(body: &SetExpr) -> &SetExpr {
    match body {
        SetExpr::Query(query)
            if query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() =>
        {
            plain(&query.body)
        }
        other => other,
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
    for lock in query.locks.iter().map(syntax::rewrite::row_lock::read) {
        let strength = lock.strength.clause();
        let policy = match lock.nonblock {
            Some(NonBlock::Nowait) => " NOWAIT",
            Some(NonBlock::SkipLocked) => " SKIP LOCKED",
            None => "",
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
            if lock.tables.is_empty()
                || lock.tables.iter().any(|name| ident_name(name) == table.name)
            {
                text.push_str(&format!(
                    "{line} FOR {strength} OF {}{policy}",
                    quote_ident(&item.name)
                ));
            }
        }
    }
    text
}
