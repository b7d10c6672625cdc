//! FROM: each item on a line, joins below what they join.

use std::collections::HashSet;

use sqlparser::ast::{
    Expr as Tree, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments,
    JoinConstraint, JoinOperator, TableAlias, TableFactor, TableSampleKind, TableWithJoins,
};
use syntax::ident::{ident_name, is_only, name_parts};
use syntax::rewrite::USING_ALIAS;
use syntax::rewrite::from_items::ROWS_FROM;
use types::text::quoting::quote_ident;

use super::operators::unknown;
use super::terms::QUERY_INDENT;
use super::{Item, Level, Naming, QueryContext, Writer};
use crate::context::environment::Environment;
use crate::context::scope::Scope;
use crate::error::Result;
use crate::query::set_returning::FunctionItem;

impl Writer<'_, '_> {
    /// The items of FROM under names that no item around them has.
    pub(super) fn items(
        &self,
        from: &[TableWithJoins],
        scope: &Scope,
        around: &QueryContext<'_>,
    ) -> Result<Vec<Item>> {
        let mut factors = Vec::new();
        from.iter().for_each(|item| add_factors(item, &mut factors));
        let mut items: Vec<Item> = Vec::with_capacity(scope.tables.len());
        for (table, factor) in scope.tables.iter().zip(factors) {
            let mut name = table.name.clone();
            let mut columns: Vec<String> =
                table.columns.iter().map(|column| column.name.clone()).collect();
            // What has been renamed since has its present name, but for the columns of USING, which
            // both sides must name alike.
            if let Some(TableFactor::Table { name: relation, alias, args: None, .. }) = factor
                && !self.is_cte(relation, around)
                && let Ok(info) = self.binder.relation(relation)
            {
                if alias.is_none() {
                    name.clone_from(&info.name);
                }
                let renamed = alias.as_ref().map_or(0, |alias| alias.columns.len());
                for (column, shown) in table
                    .columns
                    .iter()
                    .zip(&mut columns)
                    .skip(renamed)
                    .filter(|(column, _)| !column.merged)
                {
                    let present = column.origin.and_then(|(_, attnum)| {
                        info.columns.iter().find(|known| known.attnum == attnum)
                    });
                    present.iter().for_each(|present| shown.clone_from(&present.name));
                }
            }
            let is_taken = |name: &String| {
                around.taken.contains(name) || items.iter().any(|item| item.name == *name)
            };
            let numbered = (1..).map(|number| format!("{name}_{number}"));
            let name = std::iter::once(name.clone())
                .chain(numbered)
                .find(|name| name.is_empty() || !is_taken(name))
                .unwrap_or(name);
            let is_renamed = make_unique(&mut columns);
            items.push(Item {
                name,
                columns: columns.iter().map(|column| quote_ident(column)).collect(),
                is_renamed,
            });
        }
        Ok(items)
    }

    fn is_cte(&self, name: &sqlparser::ast::ObjectName, around: &QueryContext<'_>) -> bool {
        let only =
            if let [part] = name.0.as_slice() { part.as_ident().map(ident_name) } else { None };
        only.is_some_and(|name| around.ctes.is_some_and(|ctes| ctes.find(&name).is_some()))
    }

    pub(super) fn items_of_from(
        &self,
        from: &[TableWithJoins],
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let mut at = 0;
        let items = from
            .iter()
            .map(|item| self.joined(item, &mut at, level, around, base))
            .collect::<Result<Vec<_>>>()?;
        Ok(items.join(&format!(",\n{:1$}", "", base + 4)))
    }

    /// An item with its joins; `at` counts the tables.
    fn joined(
        &self,
        item: &TableWithJoins,
        at: &mut usize,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let start = *at;
        let mut text = self.factor(&item.relation, at, level, around, base)?;
        for join in &item.joins {
            let middle = *at;
            let right = self.factor(&join.relation, at, level, around, base)?;
            let is_join = matches!(&join.relation, TableFactor::NestedJoin { alias: None, .. });
            let right = if is_join && self.pretty { format!("({right})") } else { right };
            let (kind, constraint) = kind_of(&join.join_operator)?;
            let (kind, condition) = match constraint {
                JoinConstraint::None => ("CROSS ", String::new()),
                JoinConstraint::On(condition) => {
                    let tables = Scope { tables: level.env.scope.tables[start..*at].to_vec() };
                    let env = Environment::new(
                        &tables,
                        level.env.outer,
                        level.env.ctes,
                        "JOIN conditions",
                    );
                    let here = Level {
                        env: &env,
                        items: level.items[start..*at].to_vec(),
                        outer: level.outer,
                        taken: level.names(),
                    };
                    let condition = self.decided(
                        self.expression(condition, &here, base)?,
                        common::types::Scalar::Bool.into(),
                    )?;
                    (
                        kind,
                        if self.pretty {
                            format!(" ON {}", condition.text)
                        } else {
                            format!(" ON ({})", condition.text)
                        },
                    )
                }
                JoinConstraint::Using(names) => {
                    let mut names = names
                        .iter()
                        .map(|name| Ok(name_parts(name)?.join(".")))
                        .collect::<Result<Vec<_>>>()?;
                    let alias = names.pop_if(|name| name.starts_with(USING_ALIAS));
                    if let Some(alias) = alias {
                        *at += 1;
                        let shown = quote_ident(alias.trim_start_matches(USING_ALIAS));
                        (kind, format!(" USING ({}) AS {shown}", quoted(&names)))
                    } else {
                        (kind, format!(" USING ({})", quoted(&names)))
                    }
                }
                JoinConstraint::Natural => {
                    match natural(&level.env.scope.tables[start..*at], middle - start) {
                        Some(using) => (kind, using),
                        None if kind.is_empty() => ("CROSS ", String::new()),
                        None => {
                            (kind, if self.pretty { " ON true" } else { " ON (true)" }.to_owned())
                        }
                    }
                }
            };
            text = format!("{text}{}     {kind}JOIN {right}{condition}", Self::line(base));
            if !self.pretty {
                text = format!("({text})");
            }
        }
        Ok(text)
    }

    fn factor(
        &self,
        factor: &TableFactor,
        at: &mut usize,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            let Some(alias) = alias else {
                return self.joined(table_with_joins, at, level, around, base);
            };
            let item = &level.items[*at];
            *at += 1;
            return self.aliased_join(table_with_joins, alias, item, level, around, base);
        }
        let item = &level.items[*at];
        *at += 1;
        match factor {
            TableFactor::Table { name, alias, args: None, sample, .. }
                if !crate::query::set_returning::is_bare(name) =>
            {
                let (shown, own, columns) = match self.is_cte(name, around) {
                    true => name_parts(name)?
                        .pop()
                        .map(|name| (quote_ident(&name), name, Vec::new()))
                        .unwrap_or_default(),
                    false => {
                        let info = self.binder.relation(name)?;
                        let columns: Vec<String> =
                            info.columns.iter().map(|column| quote_ident(&column.name)).collect();
                        let only = if is_only(name) { "ONLY " } else { "" };
                        let is_hidden =
                            around.ctes.is_some_and(|ctes| ctes.find(&info.name).is_some());
                        let shown = match is_hidden {
                            true => {
                                format!("{}.{}", quote_ident(&info.schema), quote_ident(&info.name))
                            }
                            false => self.relation_name(&info.schema, &info.name),
                        };
                        (format!("{only}{shown}"), info.name.clone(), columns)
                    }
                };
                let mut text = shown;
                let is_aliased = match self.is_cte(name, around) {
                    true => !column_aliases(alias.as_ref(), item).is_empty(),
                    false => !columns.starts_with(&item.columns),
                };
                if alias.is_some() || item.name != own || is_aliased {
                    text.push_str(&format!(" {}", quote_ident(&item.name)));
                }
                if is_aliased {
                    text.push_str(&format!("({})", item.columns.join(", ")));
                }
                if let Some(sample) = sample {
                    text.push_str(&self.sample(sample, level, base)?);
                }
                Ok(text)
            }
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let outer = if *lateral { Some(level) } else { around.level };
                let inside = QueryContext { level: outer, ctes: around.ctes, taken: level.names() };
                let text = self.query(
                    subquery,
                    &inside,
                    &Naming { names: None, is_visible: true },
                    base + QUERY_INDENT,
                )?;
                let columns = column_aliases(alias.as_ref(), item);
                Ok(format!(
                    "{}({text}) {}{columns}",
                    if *lateral { "LATERAL " } else { "" },
                    quote_ident(&item.name)
                ))
            }
            other => self.function_item(other, item, level, base),
        }
    }

    /// A parenthesised join with an alias, which makes it the single FROM item `item`.
    fn aliased_join(
        &self,
        table_with_joins: &TableWithJoins,
        alias: &TableAlias,
        item: &Item,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let inner = self
            .binder
            .sources(std::slice::from_ref(table_with_joins), level.env.outer, around.ctes)?
            .scope;
        let items = self.items(std::slice::from_ref(table_with_joins), &inner, around)?;
        // The join's columns keep the names that they had when the definition was made.
        let mut names = items
            .iter()
            .zip(&inner.tables)
            .flat_map(|(item, table)| item.columns.iter().zip(&table.columns));
        let is_renamed = names.any(|(shown, column)| *shown != quote_ident(&column.name));
        let env = Environment::new(&inner, level.env.outer, level.env.ctes, "FROM");
        let here = Level { env: &env, items, outer: level.outer, taken: level.taken.clone() };
        let text = self.joined(table_with_joins, &mut 0, &here, around, base)?;
        let item = &Item { is_renamed: is_renamed || item.is_renamed, ..item.clone() };
        let text = if self.pretty { format!("({text})") } else { text };
        Ok(format!("{text} {}{}", quote_ident(&item.name), column_aliases(Some(alias), item)))
    }

    fn sample(&self, sample: &TableSampleKind, level: &Level<'_>, base: usize) -> Result<String> {
        let sample = crate::query::table_sample::written(sample)?;
        let text = |tree: &Tree| Ok(self.expression(tree, level, base)?.text);
        let arguments =
            sample.arguments.into_iter().map(text).collect::<Result<Vec<_>>>()?.join(", ");
        let seed = sample.seed.map(text).transpose()?.map(|seed| format!(" REPEATABLE ({seed})"));
        Ok(format!(" TABLESAMPLE {} ({arguments}){}", sample.method, seed.unwrap_or_default()))
    }

    fn function_item(
        &self,
        factor: &TableFactor,
        item: &Item,
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let call = FunctionItem::of(factor).ok_or_else(|| unknown(&factor.to_string()))?;
        let (ordinality, name) =
            (if call.with_ordinality { " WITH ORDINALITY" } else { "" }, quote_ident(&item.name));
        let (names, definitions) = (item.columns.join(", "), self.column_definitions(call.alias)?);
        let is_rows_from = name_parts(&call.name)?.first().is_some_and(|name| name == ROWS_FROM);
        let calls = match is_rows_from {
            true => call
                .args
                .iter()
                .map(|arg| self.of_rows_from(arg, level, base))
                .collect::<Result<Vec<_>>>()?,
            false => vec![(
                self.call_in_from(
                    &call,
                    matches!(factor, TableFactor::Table { args: None, .. }),
                    level,
                    base,
                )?,
                None,
            )],
        };
        let calls = match (calls.as_slice(), definitions) {
            ([(only, None)], None) => only.clone(),
            ([(only, None)], Some(definitions)) if !call.with_ordinality => {
                return Ok(format!("{only} {name}({definitions})"));
            }
            (all, outer) => {
                let one = |(call, own): &(String, Option<String>)| match own
                    .as_ref()
                    .or(outer.as_ref())
                {
                    Some(definitions) => format!("{call} AS ({definitions})"),
                    None => call.clone(),
                };
                format!("ROWS FROM({})", all.iter().map(one).collect::<Vec<_>>().join(", "))
            }
        };
        Ok(format!("{calls}{ordinality} {name}({names})"))
    }

    /// One function of ROWS FROM, with its column definition list. One that has such a list is
    /// parsed as a query of it.
    fn of_rows_from(
        &self,
        arg: &FunctionArg,
        level: &Level<'_>,
        base: usize,
    ) -> Result<(String, Option<String>)> {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) = arg else {
            return Err(unknown(&arg.to_string()));
        };
        match tree {
            Tree::Subquery(query) => {
                let inner = query
                    .body
                    .as_select()
                    .and_then(|select| FunctionItem::of(&select.from.first()?.relation));
                let inner = inner.ok_or_else(|| unknown("ROWS FROM"))?;
                Ok((
                    self.call_in_from(&inner, false, level, base)?,
                    self.column_definitions(inner.alias)?,
                ))
            }
            Tree::Cast { expr, .. } => {
                let value = self.expression(tree, level, base)?;
                Ok((
                    format!(
                        "CAST({} AS {})",
                        self.expression(expr, level, base)?.text,
                        self.type_name(value.ty)
                    ),
                    None,
                ))
            }
            other => Ok((self.expression(other, level, base)?.text, None)),
        }
    }

    /// `is_bare`: a function without parentheses, such as CURRENT_DATE.
    fn call_in_from(
        &self,
        call: &FunctionItem<'_>,
        is_bare: bool,
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let list = FunctionArgumentList {
            duplicate_treatment: None,
            args: call.args.clone(),
            clauses: Vec::new(),
        };
        let function = Function {
            name: call.name.clone(),
            uses_odbc_syntax: false,
            parameters: FunctionArguments::None,
            args: if is_bare { FunctionArguments::None } else { FunctionArguments::List(list) },
            filter: None,
            null_treatment: None,
            over: None,
            within_group: Vec::new(),
        };
        Ok(self.expression(&Tree::Function(function), level, base)?.text)
    }

    /// `a integer, b text`, where an alias gives types.
    fn column_definitions(&self, alias: Option<&TableAlias>) -> Result<Option<String>> {
        let mut definitions = Vec::new();
        for column in alias.iter().flat_map(|alias| &alias.columns) {
            let Some(ty) = &column.data_type else { return Ok(None) };
            let named = crate::expr::type_name::named_type(ty, &self.binder.settings)?;
            definitions.push(format!(
                "{} {}",
                quote_ident(&ident_name(&column.name)),
                self.type_name(named.ty)
            ));
        }
        Ok((!definitions.is_empty()).then(|| definitions.join(", ")))
    }
}

/// `(a, b)` after the name of an item whose columns do not have their own names.
fn column_aliases(alias: Option<&TableAlias>, item: &Item) -> String {
    let is_needed = item.is_renamed || alias.is_some_and(|alias| !alias.columns.is_empty());
    if is_needed { format!("({})", item.columns.join(", ")) } else { String::new() }
}

/// Numbers the names that occur again; returns whether there were any.
fn make_unique(names: &mut [String]) -> bool {
    let mut seen = HashSet::with_capacity(names.len());
    let mut has_changed = false;
    for at in 0..names.len() {
        if !seen.insert(names[at].clone()) {
            let free = (1..)
                .map(|number| format!("{}_{number}", names[at]))
                .find(|name| !names.contains(name));
            names[at] = free.unwrap_or_default();
            has_changed = true;
        }
    }
    has_changed
}

fn quoted(names: &[String]) -> String {
    names.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ")
}

/// The columns that a NATURAL JOIN compares: those of the tables before `middle` that one after it
/// has too.
fn natural(tables: &[crate::context::scope::ScopeTable], middle: usize) -> Option<String> {
    let (left, right) = tables.split_at(middle);
    let mut names: Vec<String> = Vec::new();
    for column in left.iter().flat_map(|table| &table.columns) {
        let is_common =
            right.iter().flat_map(|table| &table.columns).any(|other| other.name == column.name);
        if is_common && !names.contains(&column.name) {
            names.push(column.name.clone());
        }
    }
    (!names.is_empty()).then(|| format!(" USING ({})", quoted(&names)))
}

/// What each table of the scope stands for, in order; `None` for the name of a join's columns.
fn add_factors<'t>(item: &'t TableWithJoins, factors: &mut Vec<Option<&'t TableFactor>>) {
    let joined =
        item.joins.iter().map(|join| (&join.relation, has_using_alias(&join.join_operator)));
    for (factor, has_alias) in std::iter::once((&item.relation, false)).chain(joined) {
        match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                add_factors(table_with_joins, factors)
            }
            other => factors.push(Some(other)),
        }
        factors.extend(has_alias.then_some(None));
    }
}

/// `USING (…) AS name`, which is an item of its own.
fn has_using_alias(join: &JoinOperator) -> bool {
    let is_alias = |name: &sqlparser::ast::ObjectName| {
        name_parts(name).is_ok_and(|parts| parts[0].starts_with(USING_ALIAS))
    };
    matches!(kind_of(join), Ok((_, JoinConstraint::Using(names)))
        if names.last().is_some_and(is_alias))
}

/// The words before JOIN, and the condition.
fn kind_of(join: &JoinOperator) -> Result<(&'static str, &JoinConstraint)> {
    Ok(match join {
        JoinOperator::Join(c) | JoinOperator::Inner(c) | JoinOperator::CrossJoin(c) => ("", c),
        JoinOperator::Left(c) | JoinOperator::LeftOuter(c) => ("LEFT ", c),
        JoinOperator::Right(c) | JoinOperator::RightOuter(c) => ("RIGHT ", c),
        JoinOperator::FullOuter(c) => ("FULL ", c),
        _ => return Err(unknown("JOIN")),
    })
}
