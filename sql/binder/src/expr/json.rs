//! The functions of SQL/JSON, and JSON_TABLE.

use std::collections::HashSet;

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use syntax::ast::{self, Ident};
use tree::keywords::{JsonFunction, JsonWrapper, Special};
use tree::{
    Call, Expr, Function, Item, JsonBehavior, JsonClauses, JsonColumn, JsonResult, SourceKind,
};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::call::refuse_aggregate_clauses;
use crate::expr::type_name::sql_type;
use crate::scope::Environment;
use crate::typing::types_of;

/// The function of SQL/JSON that a call means. One without the standard's syntax means a user's
/// function of the name, or PostgreSQL's older `json_object`.
pub(crate) fn meant(call: &ast::Call, has_namesake: bool) -> Option<JsonFunction> {
    let function = call.json_function()?;
    let is_formatted =
        |it: &ast::Expr| matches!(it.kind, ast::Kind::Special(Special::FormatJson, _));
    if call.json.is_some() || call.values().any(is_formatted) {
        return Some(function);
    }
    let fits = match function {
        JsonFunction::Object => call.arguments.is_empty(),
        JsonFunction::ObjectAggregate | JsonFunction::Table => false,
        _ => call.arguments.iter().all(|it| it.name.is_none()),
    };
    (fits && !has_namesake && !call.is_star && !call.is_variadic && !call.is_distinct)
        .then_some(function)
}

/// A constructor works in `jsonb` if any of its values is of that type.
pub(super) fn json_type(types: impl IntoIterator<Item = SqlType>) -> Scalar {
    if types.into_iter().any(|ty| ty == Scalar::Jsonb.into()) {
        Scalar::Jsonb
    } else {
        Scalar::Json
    }
}

impl Binder<'_> {
    pub(super) fn json_call(
        &self,
        function: JsonFunction,
        written: &ast::Call,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        use JsonFunction as F;
        let is_aggregate = matches!(function, F::ObjectAggregate | F::ArrayAggregate);
        if !is_aggregate {
            refuse_aggregate_clauses(written.name.last(), written)?;
        }
        let arguments = self.all(written.values(), env)?;
        let clauses = written
            .json
            .as_ref()
            .map(|it| self.json_clauses(it, env))
            .transpose()?
            .unwrap_or_default();
        let of_query = clauses.query.iter().flat_map(|query| query.columns()).map(|(_, ty)| ty);
        let usual = match (function, arguments.len()) {
            (F::Object | F::Array, _) | (F::ObjectAggregate, 2) | (F::ArrayAggregate, 1) => {
                json_type(of_query.chain(types_of(&arguments)))
            }
            (F::Parse | F::Scalar, 1) => Scalar::Json,
            (F::Serialize, 1) | (F::Value, 2) => Scalar::Text,
            (F::Exists, 2) => Scalar::Bool,
            (F::Query, 2) => Scalar::Jsonb,
            (F::Table, _) => return Err(BindError::syntax("JSON_TABLE is allowed only in FROM")),
            _ => {
                let name = written.name.last().to_uppercase();
                return Err(BindError::syntax(format!("wrong number of arguments for {name}()")));
            }
        };
        if function.has_path() {
            check_result(function, &clauses.result)?;
        }
        let ty = clauses.result.ty.unwrap_or(usual.into());
        let call = Call::new(Function::Json(function, Box::new(clauses)), arguments);
        match is_aggregate {
            true => {
                self.with_clauses(written, call, self.sort_items(&written.order_by, env)?, ty, env)
            }
            false => Ok(call.returning(ty)),
        }
    }

    fn json_clauses(
        &self,
        written: &ast::JsonClauses,
        env: &Environment<'_>,
    ) -> Result<JsonClauses> {
        let passing = written
            .passing
            .iter()
            .map(|(value, name)| Ok((self.expression(value, env)?, name.name.clone())));
        let query =
            written.query.as_ref().map(|query| self.of_one_column(query, env)).transpose()?;
        let path_name = written.path_name.as_ref().map(|name| name.name.clone());
        Ok(JsonClauses {
            query: query.map(|(query, _)| query),
            skips_null: written.skips_null,
            has_unique_keys: written.has_unique_keys,
            passing: passing.collect::<Result<_>>()?,
            columns: self.json_columns(
                &written.columns,
                &mut path_name.iter().cloned().collect(),
                env,
            )?,
            path_name,
            result: self.json_result(&written.result, env)?,
        })
    }

    fn json_result(&self, written: &ast::JsonResult, env: &Environment<'_>) -> Result<JsonResult> {
        let ty = written.ty.as_ref().map(|ty| sql_type(ty, self.settings)).transpose()?;
        let behavior = |written: &ast::JsonBehavior| match written {
            ast::JsonBehavior::Fixed(words) => Ok::<_, BindError>(JsonBehavior::Fixed(words)),
            ast::JsonBehavior::Default(expr) => {
                let mut value = self.expression(expr, env)?;
                ty.map_or(Ok(()), |ty| self.decide(&mut value, ty.without_alias()))?;
                Ok(JsonBehavior::Default(value))
            }
        };
        Ok(JsonResult {
            ty,
            is_formatted: written.is_formatted,
            wrapper: written.wrapper,
            omits_quotes: written.omits_quotes,
            on_empty: written.on_empty.as_ref().map(behavior).transpose()?,
            on_error: written.on_error.as_ref().map(behavior).transpose()?,
        })
    }

    /// A COLUMNS clause. `taken` has the names of columns and paths so far.
    fn json_columns(
        &self,
        written: &[ast::JsonColumn],
        taken: &mut HashSet<String>,
        env: &Environment<'_>,
    ) -> Result<Vec<JsonColumn>> {
        let column = |written: &ast::JsonColumn| {
            Ok(match written {
                ast::JsonColumn::Ordinality(name) => {
                    JsonColumn::Ordinality(take_name(name, taken)?)
                }
                ast::JsonColumn::Value { name, is_exists, path, result } => {
                    let result = Box::new(self.json_result(result, env)?);
                    let function =
                        if *is_exists { JsonFunction::Exists } else { column_function(&result) };
                    check_result(function, &result)?;
                    JsonColumn::Value {
                        name: take_name(name, taken)?,
                        function,
                        path: path.clone(),
                        result,
                    }
                }
                ast::JsonColumn::Nested { path, name, columns } => JsonColumn::Nested {
                    path: path.clone(),
                    name: name.as_ref().map(|name| take_name(name, taken)).transpose()?,
                    columns: self.json_columns(columns, taken, env)?,
                },
            })
        };
        written.iter().map(column).collect()
    }

    /// JSON_TABLE. `is_alone`: it has no column definition list and no WITH ORDINALITY.
    pub(crate) fn json_table(
        &self,
        call: &ast::Call,
        is_alone: bool,
        env: &Environment<'_>,
    ) -> Result<(SourceKind, Item)> {
        let json = call.json.as_deref().filter(|it| is_alone && !it.columns.is_empty());
        let (Some(json), [document, path]) = (json, call.arguments.as_slice()) else {
            return Err(BindError::syntax("JSON_TABLE takes a document, a path and COLUMNS"));
        };
        if json.result.on_empty.is_some()
            || !matches!(
                json.result.on_error,
                None | Some(ast::JsonBehavior::Fixed("error" | "empty array"))
            )
        {
            return Err(BindError::syntax("invalid ON ERROR behavior"));
        }
        let Some(path) = path.value.as_string().map(str::to_owned) else {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(
                BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(path.value.span)
            );
        };
        let document = Box::new(self.expression(&document.value, env)?);
        let clauses = Box::new(self.json_clauses(json, env)?);
        let item = self.item("json_table", table_columns(&clauses.columns))?;
        Ok((SourceKind::JsonTable { document, path, clauses }, item))
    }
}

fn take_name(Ident { name, span }: &Ident, taken: &mut HashSet<String>) -> Result<String> {
    if taken.insert(name.clone()) {
        return Ok(name.clone());
    }
    let message = format!("duplicate JSON_TABLE column or path name: {name}");
    Err(BindError::new(SqlState::DUPLICATE_ALIAS, message).at(*span))
}

/// The columns of a path, and then those of its nested paths.
fn table_columns(columns: &[JsonColumn]) -> Vec<(&str, SqlType)> {
    let (mut own, mut nested) = (Vec::new(), Vec::new());
    for column in columns {
        match column {
            JsonColumn::Ordinality(name) => own.push((&**name, Scalar::Int4.into())),
            JsonColumn::Value { name, result, .. } => {
                own.push((name, result.ty.unwrap_or(Scalar::Text.into())))
            }
            JsonColumn::Nested { columns, .. } => nested.extend(table_columns(columns)),
        }
    }
    [own, nested].concat()
}

/// A column of JSON_TABLE is a JSON_QUERY if it takes documents, and otherwise a JSON_VALUE.
fn column_function(result: &JsonResult) -> JsonFunction {
    let is_structured = |ty: SqlType| {
        ty.is_array || ty.scalar.is_row() || matches!(ty.scalar, Scalar::Json | Scalar::Jsonb)
    };
    let has_clause =
        result.is_formatted || result.wrapper.is_some() || result.omits_quotes.is_some();
    if has_clause || result.ty.is_some_and(is_structured) {
        JsonFunction::Query
    } else {
        JsonFunction::Value
    }
}

/// Refuses the clauses that a function does not have.
fn check_result(function: JsonFunction, result: &JsonResult) -> Result<()> {
    let refused = |message: &str| Err(BindError::new(SqlState::SYNTAX_ERROR, message));
    if result.omits_quotes == Some(true)
        && result.wrapper.is_some_and(|it| it != JsonWrapper::Never)
    {
        return refused("SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used");
    }
    if function == JsonFunction::Value && result.is_formatted {
        return refused("cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()");
    }
    for (behavior, event) in [(&result.on_empty, "EMPTY"), (&result.on_error, "ERROR")] {
        let is_allowed = match (function, behavior) {
            (_, None) => true,
            (JsonFunction::Exists, Some(behavior)) => {
                event == "ERROR"
                    && matches!(
                        behavior,
                        JsonBehavior::Fixed("error" | "true" | "false" | "unknown")
                    )
            }
            (_, Some(JsonBehavior::Default(_) | JsonBehavior::Fixed("error" | "null"))) => true,
            (_, Some(JsonBehavior::Fixed(words))) => {
                function == JsonFunction::Query && words.starts_with("empty")
            }
        };
        if !is_allowed {
            let (allowed, name) = match function {
                JsonFunction::Exists => ("TRUE, FALSE, or UNKNOWN", "JSON_EXISTS"),
                JsonFunction::Query => {
                    ("NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression", "JSON_QUERY")
                }
                _ => ("NULL, or DEFAULT expression", "JSON_VALUE"),
            };
            let error =
                BindError::new(SqlState::SYNTAX_ERROR, format!("invalid ON {event} behavior"));
            return Err(error.with_detail(&format!(
                "Only ERROR, {allowed} is allowed in ON {event} for {name}()."
            )));
        }
    }
    Ok(())
}
