//! The select list: output columns, their names, and the expansion of `*`.

use common::sqlstate::SqlState;
use datafusion::logical_expr::Expr;
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, Expr as Tree, ObjectName};
use syntax::position::Span;

use crate::context::Binder;
use crate::context::environment::{Collected, Environment};
use crate::context::outer_references::outer_reference;
use crate::context::relation::Output;
use crate::context::scope::ScopeColumn;
use crate::error::{BindError, Result};
use crate::expr::rows::row_outputs;

impl Binder<'_> {
    /// The output columns of a select list.
    pub(crate) fn select_list(
        &self,
        items: &[ast::Output],
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            if let Some(columns) = self.expanded(&item.value, env)? {
                outputs.extend(columns);
                continue;
            }
            let output =
                self.output(&item.value, syntax::output_name::of_output(item).to_owned(), env)?;
            outputs.push(if item.alias.is_none() { named_by_subquery(output) } else { output });
        }
        Ok(outputs)
    }

    /// The columns of `*` or `t.*`.
    pub(crate) fn star(
        &self,
        name: &ObjectName,
        span: Span,
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let parts = name.parts();
        let refused = |message: String| Err(BindError::new(SqlState::SYNTAX_ERROR, message));
        let columns: Vec<&ScopeColumn> = match parts.as_slice() {
            [] if env.scope.tables.is_empty() => {
                return refused("SELECT * with no tables specified is not valid".to_owned());
            }
            [] => env.scope.star().collect(),
            [_, _, _, _, ..] => {
                return refused(format!(
                    "improper qualified name (too many dotted names): {}.*",
                    name.dotted()
                ));
            }
            [qualifiers @ .., table] => {
                let schema = qualifiers.last().map(String::as_str);
                let Some(found) = env.scope.table(schema, table)? else {
                    return self.outer_star(&parts, (schema, table), env);
                };
                found.columns.iter().collect()
            }
        };
        for column in &columns {
            self.note_location(&column.value.expr, span, env);
            self.note_read(column);
        }
        Ok(columns.into_iter().map(star_output).collect())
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
            collected.listed.borrow_mut().push((tree.clone(), value.clone()));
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
        let listed = env
            .collected
            .and_then(|all| all.listed.borrow().iter().find(|(item, _)| item == tree).cloned());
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
