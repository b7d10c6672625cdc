//! The select list: output columns, their names, and the expansion of `*`.

use common::sqlstate::SqlState;
use datafusion::logical_expr::Expr;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Expr as Tree, ObjectName, SelectItem, SelectItemQualifiedWildcardKind,
    WildcardAdditionalOptions,
};
use syntax::ident::ident_name;
use syntax::rewrite::NO_COLUMN;

use crate::context::Binder;
use crate::context::environment::{Collected, Environment};
use crate::context::outer_references::outer_reference;
use crate::context::relation::Output;
use crate::context::scope::ScopeColumn;
use crate::error::{BindError, Result};
use crate::expr::unnested;

impl Binder<'_> {
    /// The output columns of a select list.
    pub(crate) fn select_list(
        &self,
        items: &[SelectItem],
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::Wildcard(options) => {
                    let position = options.wildcard_token.0.span.start;
                    if env.scope.tables.is_empty() {
                        let error = BindError::new(
                            SqlState::SYNTAX_ERROR,
                            "SELECT * with no tables specified is not valid",
                        );
                        return Err(error.at(syntax::position::position_of(position, self.source)));
                    }
                    env.scope.star().for_each(|column| {
                        self.note_location(&column.value.expr, position, env);
                        self.note_read(column);
                    });
                    outputs.extend(env.scope.star().map(star_output));
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    options,
                ) => {
                    outputs.extend(self.qualified_star(name, options, env)?);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(tree), _) => {
                    outputs.extend(row_outputs(&self.expanded_row(tree, env)?)?);
                }
                SelectItem::UnnamedExpr(Tree::Identifier(ident)) if ident.value == NO_COLUMN => {}
                SelectItem::UnnamedExpr(tree)
                    if let Tree::QualifiedWildcard(name, _) = unnested(tree) =>
                {
                    let item = SelectItem::QualifiedWildcard(
                        SelectItemQualifiedWildcardKind::ObjectName(name.clone()),
                        Default::default(),
                    );
                    outputs.extend(self.select_list(&[item], env)?);
                }
                SelectItem::ExprWithAliases { .. } => {
                    return Err(BindError::unsupported("several names for one column"));
                }
                SelectItem::UnnamedExpr(tree) => match crate::expr::rows::starred(tree) {
                    Some(row) => outputs.extend(row_outputs(&self.expanded_row(&row, env)?)?),
                    None => outputs.push(named_by_subquery(self.output(
                        tree,
                        syntax::output_name::of(tree),
                        env,
                    )?)),
                },
                SelectItem::ExprWithAlias { expr, alias } => {
                    outputs.push(self.output(expr, ident_name(alias), env)?)
                }
            }
        }
        Ok(outputs)
    }

    /// The columns of `t.*`.
    fn qualified_star(
        &self,
        name: &ObjectName,
        options: &WildcardAdditionalOptions,
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let parts = syntax::ident::name_parts(name)?;
        let (schema, table) = match parts.as_slice() {
            [table] => (None, table),
            [schema, table] | [_, schema, table] => (Some(schema.as_str()), table),
            [_, _, _, _, ..] => {
                let message = format!(
                    "improper qualified name (too many dotted names): {}.*",
                    parts.join(".")
                );
                return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
            }
            [] => return Ok(Vec::new()),
        };
        let Some(found) = env.scope.table(schema, table)? else {
            return self.outer_star(&parts, (schema, table), env);
        };
        if let Some(ident) = name.0.first().and_then(|part| part.as_ident()) {
            found
                .columns
                .iter()
                .for_each(|column| self.note_location(&column.value.expr, ident.span.start, env));
        }
        // What a CYCLE or SEARCH clause leaves out.
        let excepted = options
            .opt_except
            .iter()
            .flat_map(|e| std::iter::once(&e.first_element).chain(&e.additional_elements));
        let excepted: Vec<String> = excepted.map(ident_name).collect();
        found.columns.iter().for_each(|column| self.note_read(column));
        let columns = found.columns.iter().filter(|column| !excepted.contains(&column.name));
        Ok(columns.map(star_output).collect())
    }

    /// The columns of `t.*` where `t` is no FROM item of this query.
    fn outer_star(
        &self,
        name: &[String],
        (schema, table): (Option<&str>, &str),
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let is_own_column = name.len() == 1 && env.scope.column(table)?.is_some();
        for around in
            std::iter::successors(env.outer, |level| level.outer).filter(|_| !is_own_column)
        {
            let Some(found) = around.scope.table(schema, table)? else { continue };
            let column = |column: &ScopeColumn| {
                self.note_read(column);
                let value = TypedExpr {
                    expr: outer_reference(column, around.scope),
                    ..column.value.clone()
                };
                Output { name: column.name.clone(), value, origin: None }
            };
            return Ok(found.columns.iter().map(column).collect());
        }
        let row = self.starred_value(name, env)?.ok_or_else(|| self.missing_item(table, env))?;
        row_outputs(&self.with_fields_read(row, None))
    }

    fn output(&self, tree: &Tree, name: String, env: &Environment<'_>) -> Result<Output> {
        let value = self.expression(tree, env)?;
        let is_unique = |all: &&Collected| {
            functions::effects::has_subquery(&value.expr)
                || all.aggregates.borrow().iter().any(Expr::is_volatile)
        };
        if let Some(collected) = env.collected.filter(is_unique) {
            collected.listed.borrow_mut().push((unnested(tree).clone(), value.clone()));
        }
        let origin = match &value.expr {
            Expr::Column(_) => env
                .scope
                .tables
                .iter()
                .flat_map(|t| &t.columns)
                .find(|c| c.value.expr == value.expr)
                .and_then(|c| c.origin),
            _ => None,
        };
        Ok(Output { name, value, origin })
    }

    /// An expression that may repeat an item of the select list.
    pub(crate) fn listed_or_new(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let listed = env.collected.and_then(|all| {
            all.listed.borrow().iter().find(|(item, _)| item == unnested(tree)).cloned()
        });
        listed.map_or_else(|| self.expression(tree, env), |(_, value)| Ok(value))
    }
}

/// The output column for one column of a `*`.
fn star_output(column: &ScopeColumn) -> Output {
    Output { name: column.name.clone(), value: column.value.clone(), origin: column.origin }
}

/// A subquery goes by its column's name, which the text does not show where that is a star.
fn named_by_subquery(output: Output) -> Output {
    let (Expr::ScalarSubquery(query), "?column?") = (&output.value.expr, &*output.name) else {
        return output;
    };
    match query
        .subquery
        .schema()
        .field(0)
        .name()
        .split_once(functions::typed_expr::PLAN_NAME_SEPARATOR)
    {
        Some((name, _)) if !name.is_empty() => Output { name: name.to_owned(), ..output },
        _ => output,
    }
}

/// The columns of a row as output columns.
pub(crate) fn row_outputs(row: &TypedExpr) -> Result<Vec<Output>> {
    Ok(crate::expr::rows::fields(row)?
        .into_iter()
        .map(|(name, value)| Output { name, value, origin: None })
        .collect())
}
