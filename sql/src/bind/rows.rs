//! Rows as values: of FROM items, of constructors, and their columns.

use common::sqlstate::SqlState;
use common::types::Scalar;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{AccessExpr, Expr as Tree, FunctionArg, FunctionArgExpr, Ident, ObjectName, Values};

use super::Binder;
use super::environment::Environment;
use super::scope::{Scope, ScopeColumn, ScopeTable, folded};
use crate::error::{BindError, Result};
use crate::rewrites::ROW_STAR;
use crate::schema::ColumnInfo;
use crate::subscript_targets::Step;

impl Binder<'_> {
    /// The row of a FROM item, or the value of a function there that answers one.
    pub(crate) fn whole_row(&self, name: &str, env: &Environment<'_>) -> Result<Option<TypedExpr>> {
        if let Some(item) = env.scope.table(None, name)? {
            item.columns.iter().for_each(|column| self.note_read(column));
            return Ok(Some(row_of(item, |column| column.value.clone())));
        }
        let mut outer = env.outer;
        while let Some(enclosing) = outer {
            if let Some(item) = enclosing.scope.table(None, name)? {
                item.columns.iter().for_each(|column| self.note_read(column));
                let reference = |column: &ScopeColumn| {
                    let reference = super::outer_references::outer_reference(column, enclosing.scope);
                    TypedExpr { expr: reference, ..column.value.clone() }
                };
                return Ok(Some(row_of(item, reference)));
            }
            outer = enclosing.outer;
        }
        Ok(None)
    }

    /// The entries of `ROW(…)`, in which `t.*` stands for the columns of a FROM item.
    pub(crate) fn row_arguments(&self, args: &[FunctionArg], env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let mut entries = Vec::with_capacity(args.len());
        for arg in args {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => entries.extend(self.columns_of_item(name, env)?),
                FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) => entries.extend(self.entries(std::slice::from_ref(tree), env)?),
                other => entries.extend(self.function_arguments(std::slice::from_ref(other), env)?),
            }
        }
        Ok(entries)
    }

    /// `t.*` in a row.
    pub(crate) fn columns_of_item(&self, name: &ObjectName, env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let row = self.row_of_item(name, env)?;
        Ok(match resolve::row_fields(&row) {
            Some(fields) => fields.into_iter().map(|(_, value)| value).collect(),
            // The one value of a function's rows.
            None => vec![row],
        })
    }

    /// `t.*` as an argument.
    pub(crate) fn row_of_item(&self, name: &ObjectName, env: &Environment<'_>) -> Result<TypedExpr> {
        let parts = super::from_clause::name_parts(name)?;
        let table = parts.last().map_or("", String::as_str);
        match self.whole_row(table, env)? {
            Some(row) => Ok(row),
            None => self.or_variable(None, &parts)?.ok_or_else(|| super::select::missing_from(table)),
        }
    }

    /// A column of a table with a part of it replaced, to which `steps` lead; `value` is bound for the last. Subscripts are bound in `env`.
    pub(crate) fn with_part(
        &self,
        whole: TypedExpr,
        column: &ColumnInfo,
        steps: &[Step],
        env: &Environment<'_>,
        value: &mut dyn FnMut() -> Result<TypedExpr>,
    ) -> Result<TypedExpr> {
        match steps.split_first() {
            None => Ok(resolve::assignment_cast(&self.cx(), value()?, whole.ty, &column.name)?),
            Some((Step::Field(field), inner)) => self.with_field(whole, column, (field, inner), env, value),
            Some((Step::Elements(subscripts), inner)) => {
                let subscripts = subscripts.iter().map(|s| self.subscript(s, env)).collect::<Result<Vec<_>>>()?;
                let changed = if inner.is_empty() {
                    value()?
                } else {
                    let element = resolve::subscript(&self.cx(), whole.clone(), subscripts.clone())?;
                    self.with_part(element, column, inner, env, value)?
                };
                Ok(resolve::assign_subscript(&self.cx(), whole, subscripts, changed, &column.name)?)
            }
        }
    }

    fn with_field(
        &self,
        row: TypedExpr,
        column: &ColumnInfo,
        (field, inner): (&str, &[Step]),
        env: &Environment<'_>,
        value: &mut dyn FnMut() -> Result<TypedExpr>,
    ) -> Result<TypedExpr> {
        let refused = |code, what: String| {
            BindError::new(code, format!("cannot assign to field \"{field}\" of column \"{}\" because {what}", column.name))
        };
        let Some(definition) = row.ty.row_definition() else {
            let what = format!("its type {} is not a composite type", row.ty.plain_name());
            return Err(refused(SqlState::DATATYPE_MISMATCH, what));
        };
        let Some((_, attribute)) = definition.named(field) else {
            let what = format!("there is no such column in data type {}", row.ty.plain_name());
            return Err(refused(SqlState::UNDEFINED_COLUMN, what));
        };
        let changed = if inner.is_empty() {
            let cast = resolve::assignment_cast(&self.cx(), value()?, attribute.ty, field);
            cast.map_err(|error| field_mismatch(error, field))?
        } else {
            let part = resolve::row_field(&row, field).ok_or_else(|| BindError::unsupported("this assignment to a part of a column"))?;
            self.with_part(part, column, inner, env, value)?
        };
        resolve::with_row_field(row, field, changed).ok_or_else(|| BindError::unsupported("this assignment to a part of a column"))
    }
}

/// The words for a value that a column in a row cannot take.
fn field_mismatch(error: functions::error::FunctionError, field: &str) -> BindError {
    match error {
        functions::error::FunctionError::TypeMismatch { message, hint } => functions::error::FunctionError::TypeMismatch {
            message: message.replacen(&format!("column \"{field}\""), &format!("subfield \"{field}\""), 1),
            hint,
        }
        .into(),
        other => other.into(),
    }
}

/// The row of a FROM item whose columns are found by `value`.
fn row_of(item: &ScopeTable, value: impl Fn(&ScopeColumn) -> TypedExpr) -> TypedExpr {
    match item.columns.as_slice() {
        [only] if item.is_value => value(only),
        columns => {
            let fields = columns.iter().map(|column| (column.name.clone(), value(column))).collect();
            resolve::row_value(fields, item.row_type, item.optional)
        }
    }
}

/// `ROW(a, b)`, `(a, b)`.
pub(crate) fn constructor(values: Vec<TypedExpr>) -> TypedExpr {
    let fields = values.into_iter().enumerate().map(|(at, value)| (format!("f{}", at + 1), value)).collect();
    resolve::row_value(fields, None, false)
}

/// `(row).name`.
pub(crate) fn field(row: &TypedExpr, name: &str) -> Result<TypedExpr> {
    if let Some(value) = resolve::row_field(row, name) {
        return Ok(value);
    }
    Err(match row.ty.row_definition() {
        Some(definition) if !definition.is_anonymous() => {
            let message = format!("column \"{name}\" not found in data type {}", row.ty.plain_name());
            BindError::new(SqlState::UNDEFINED_COLUMN, message)
        }
        None if row.ty.scalar != Scalar::Record || row.ty.is_array => {
            let message = format!("column notation .{name} applied to type {}, which is not a composite type", row.ty.plain_name());
            BindError::new(SqlState::WRONG_OBJECT_TYPE, message)
        }
        _ => BindError::new(SqlState::UNDEFINED_COLUMN, format!("could not identify column \"{name}\" in record data type")),
    })
}

/// The columns of a value, for `(row).*`.
pub(crate) fn fields(row: &TypedExpr) -> Result<Vec<(String, TypedExpr)>> {
    resolve::row_fields(row).ok_or_else(|| {
        let message = match row.ty.scalar {
            Scalar::Record => "record type has not been registered".to_owned(),
            _ => format!("type {} is not composite", row.ty.plain_name()),
        };
        BindError::new(SqlState::WRONG_OBJECT_TYPE, message)
    })
}

impl Binder<'_> {
    /// Rows of VALUES in which `(variable).*` stands for its columns; `None` when there is no such thing.
    pub(crate) fn without_stars(&self, values: &Values) -> Result<Option<Values>> {
        let starred = |tree: &Tree| match tree {
            Tree::CompoundFieldAccess { root, access_chain } if access_chain.len() == 1 && is_star(access_chain) => match root.as_ref() {
                Tree::Nested(inner) => {
                    if let Tree::Identifier(ident) = inner.as_ref() {
                        Some(ident.clone())
                    } else {
                        None
                    }
                }
                Tree::Identifier(ident) => Some(ident.clone()),
                _ => None,
            },
            _ => None,
        };
        if !values.rows.iter().flat_map(|row| &row.content).any(|tree| starred(tree).is_some()) {
            return Ok(None);
        }
        let mut values = values.clone();
        for row in &mut values.rows {
            let mut content = Vec::with_capacity(row.content.len());
            for tree in std::mem::take(&mut row.content) {
                let Some(ident) = starred(&tree) else {
                    content.push(tree);
                    continue;
                };
                let found = self.or_variable(None, &[folded(&ident)])?.ok_or_else(|| super::select::missing_from(&ident.value))?;
                let columns = fields(&found)?
                    .into_iter()
                    .map(|(name, _)| Tree::CompoundIdentifier(vec![ident.clone(), Ident::with_quote('"', name)]));
                content.extend(columns);
            }
            row.content = content;
        }
        Ok(Some(values))
    }
}

/// The row of `(row).*`.
pub(crate) fn starred(tree: &Tree) -> Option<Tree> {
    let Tree::CompoundFieldAccess { root, access_chain } = tree else { return None };
    Some(match access_chain.split_last().filter(|_| is_star(access_chain))? {
        (_, []) => root.as_ref().clone(),
        (_, before) => Tree::CompoundFieldAccess { root: root.clone(), access_chain: before.to_vec() },
    })
}

/// Whether an access ends in `.*`.
pub(crate) fn is_star(chain: &[AccessExpr]) -> bool {
    matches!(chain.last(), Some(AccessExpr::Dot(Tree::Identifier(name))) if name.value == ROW_STAR)
}

/// Marks the items of one side of an outer join: their rows may be missing.
pub(crate) fn make_optional(scope: &mut Scope) {
    for table in &mut scope.tables {
        table.optional = true;
    }
}
