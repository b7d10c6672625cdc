//! FROM: each item on a line, joins below what they join.

use std::collections::HashSet;

use syntax::ast::{
    Alias, Expr as Tree, FromCall, FromItem, Join, JoinCondition, JoinKind, Kind, ObjectName,
    Sample, Source, SourceKind, TypedColumn,
};
use types::text::quoting::quote_ident;

use super::terms::QUERY_INDENT;
use super::{Item, Level, Naming, QueryContext, Writer};
use crate::context::environment::Environment;
use crate::context::scope::Scope;
use crate::error::Result;

impl Writer<'_, '_> {
    /// The items of FROM under names that no item around them has.
    pub(super) fn items(
        &self,
        from: &[FromItem],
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
            if let Some(Source { kind: SourceKind::Relation(relation, _), alias, .. }) = factor
                && !self.is_cte(&relation.name, around)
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

    fn is_cte(&self, name: &ObjectName, around: &QueryContext<'_>) -> bool {
        name.single().zip(around.ctes).is_some_and(|(name, ctes)| ctes.find(&name.name).is_some())
    }

    pub(super) fn items_of_from(
        &self,
        from: &[FromItem],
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
        item: &FromItem,
        at: &mut usize,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let start = *at;
        let mut text = self.factor(&item.first, at, level, around, base)?;
        for join in &item.joins {
            let middle = *at;
            let right = self.factor(&join.right, at, level, around, base)?;
            let is_join =
                matches!(join.right, Source { kind: SourceKind::Joined(_), alias: None, .. });
            let right = if is_join && self.pretty { format!("({right})") } else { right };
            let kind = words_of(join.kind);
            let (kind, condition) = match &join.condition {
                JoinCondition::Cross => ("CROSS ", String::new()),
                JoinCondition::On(condition) => {
                    let tables = Scope { tables: level.env.scope.tables[start..*at].to_vec() };
                    let env = Environment::new(
                        &tables,
                        level.env.outer,
                        level.env.ctes,
                        "JOIN conditions",
                    );
                    let here = Level {
                        is_bare: false,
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
                JoinCondition::Using(names, alias) => {
                    let names: Vec<String> = names.iter().map(|name| name.name.clone()).collect();
                    *at += usize::from(alias.is_some());
                    let alias = alias.as_ref().map(|it| format!(" AS {it}")).unwrap_or_default();
                    (kind, format!(" USING ({}){alias}", quoted(&names)))
                }
                JoinCondition::Natural => {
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
        factor: &Source,
        at: &mut usize,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let alias = &factor.alias;
        if let (SourceKind::Joined(inner), None) = (&factor.kind, alias) {
            return self.joined(inner, at, level, around, base);
        }
        let item = &level.items[*at];
        *at += 1;
        match &factor.kind {
            SourceKind::Joined(inner) => {
                self.aliased_join(inner, alias.as_ref(), item, level, around, base)
            }
            SourceKind::Relation(relation, sample) => {
                let name = &relation.name;
                let (shown, own, columns) = match self.is_cte(name, around) {
                    true => (name.to_string(), name.last().to_owned(), Vec::new()),
                    false => {
                        let info = self.binder.relation(relation)?;
                        let columns: Vec<String> =
                            info.columns.iter().map(|column| quote_ident(&column.name)).collect();
                        let only = if relation.is_only { "ONLY " } else { "" };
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
            SourceKind::Subquery(subquery) => {
                let outer = if factor.is_lateral { Some(level) } else { around.level };
                let inside = QueryContext { level: outer, ctes: around.ctes, taken: level.names() };
                let text = self.query(
                    subquery,
                    &inside,
                    &Naming { names: None, is_visible: true },
                    base + QUERY_INDENT,
                )?;
                let name = if item.name.is_empty() {
                    String::new()
                } else {
                    format!(" {}", quote_ident(&item.name))
                };
                let columns = column_aliases(alias.as_ref(), item);
                Ok(format!(
                    "{}({text}){name}{columns}",
                    if factor.is_lateral { "LATERAL " } else { "" }
                ))
            }
            SourceKind::Functions { calls, with_ordinality, .. } => {
                self.function_item(calls, *with_ordinality, item, level, base)
            }
        }
    }

    /// A parenthesised join with an alias, which makes it the single FROM item `item`.
    fn aliased_join(
        &self,
        join: &FromItem,
        alias: Option<&Alias>,
        item: &Item,
        level: &Level<'_>,
        around: &QueryContext<'_>,
        base: usize,
    ) -> Result<String> {
        let inner =
            self.binder.sources(std::slice::from_ref(join), level.env.outer, around.ctes)?.scope;
        let items = self.items(std::slice::from_ref(join), &inner, around)?;
        // The join's columns keep the names that they had when the definition was made.
        let mut names = items
            .iter()
            .zip(&inner.tables)
            .flat_map(|(item, table)| item.columns.iter().zip(&table.columns));
        let is_renamed = names.any(|(shown, column)| *shown != quote_ident(&column.name));
        let env = Environment::new(&inner, level.env.outer, level.env.ctes, "FROM");
        let here = Level {
            is_bare: false,
            env: &env,
            items,
            outer: level.outer,
            taken: level.taken.clone(),
        };
        let text = self.joined(join, &mut 0, &here, around, base)?;
        let item = &Item { is_renamed: is_renamed || item.is_renamed, ..item.clone() };
        let text = if self.pretty { format!("({text})") } else { text };
        Ok(format!("{text} {}{}", quote_ident(&item.name), column_aliases(alias, item)))
    }

    fn sample(&self, sample: &Sample, level: &Level<'_>, base: usize) -> Result<String> {
        let text = |tree: &Tree| Ok(self.expression(tree, level, base)?.text);
        let arguments = sample.arguments.iter().map(text).collect::<Result<Vec<_>>>()?.join(", ");
        let seed =
            sample.seed.as_ref().map(text).transpose()?.map(|seed| format!(" REPEATABLE ({seed})"));
        Ok(format!(" TABLESAMPLE {} ({arguments}){}", sample.method, seed.unwrap_or_default()))
    }

    fn function_item(
        &self,
        calls: &[FromCall],
        with_ordinality: bool,
        item: &Item,
        level: &Level<'_>,
        base: usize,
    ) -> Result<String> {
        let written = |it: &FromCall| {
            Ok((self.call_in_from(&it.call, level, base)?, self.column_definitions(&it.columns)?))
        };
        let (calls, name) =
            (calls.iter().map(written).collect::<Result<Vec<_>>>()?, quote_ident(&item.name));
        let calls = match calls.as_slice() {
            [(only, None)] => only.clone(),
            [(only, Some(definitions))] if !with_ordinality => {
                return Ok(format!("{only} {name}({definitions})"));
            }
            all => {
                let one = |(call, definitions): &(String, Option<String>)| match definitions {
                    Some(definitions) => format!("{call} AS ({definitions})"),
                    None => call.clone(),
                };
                format!("ROWS FROM({})", all.iter().map(one).collect::<Vec<_>>().join(", "))
            }
        };
        let ordinality = if with_ordinality { " WITH ORDINALITY" } else { "" };
        Ok(format!("{calls}{ordinality} {name}({})", item.columns.join(", ")))
    }

    /// In FROM, a cast must look like a call.
    fn call_in_from(&self, tree: &Tree, level: &Level<'_>, base: usize) -> Result<String> {
        if tree.as_call().is_some_and(|call| call.json.is_some()) {
            return Ok(self.with_operands(tree, level, base)?.0);
        }
        let written = self.expression(tree, level, base)?;
        let Kind::Cast(value, _) = &tree.kind else { return Ok(written.text) };
        Ok(format!(
            "CAST({} AS {})",
            self.expression(value, level, base)?.text,
            self.type_name(written.ty)
        ))
    }

    /// `a integer, b text`, if there are any.
    fn column_definitions(&self, columns: &[TypedColumn]) -> Result<Option<String>> {
        let mut definitions = Vec::new();
        for TypedColumn { name, ty, .. } in columns {
            let named = crate::expr::type_name::named_type(ty, &self.binder.settings)?;
            definitions.push(format!("{name} {}", self.type_name(named.ty)));
        }
        Ok((!definitions.is_empty()).then(|| definitions.join(", ")))
    }
}

/// `(a, b)` after the name of an item whose columns do not have their own names.
fn column_aliases(alias: Option<&Alias>, item: &Item) -> String {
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
fn add_factors<'t>(item: &'t FromItem, factors: &mut Vec<Option<&'t Source>>) {
    // The alias of USING is an item of its own.
    let has_alias = |join: &Join| matches!(join.condition, JoinCondition::Using(_, Some(_)));
    let joined = item.joins.iter().map(|join| (&join.right, has_alias(join)));
    for (factor, has_alias) in std::iter::once((&item.first, false)).chain(joined) {
        match factor {
            Source { kind: SourceKind::Joined(inner), alias: None, .. } => {
                add_factors(inner, factors)
            }
            other => factors.push(Some(other)),
        }
        factors.extend(has_alias.then_some(None));
    }
}

/// The word before JOIN.
fn words_of(kind: JoinKind) -> &'static str {
    match kind {
        JoinKind::Inner => "",
        JoinKind::Left => "LEFT ",
        JoinKind::Right => "RIGHT ",
        JoinKind::Full => "FULL ",
    }
}
