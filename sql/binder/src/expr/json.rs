//! The functions of SQL/JSON, as calls of those in `functions::library::json::standard`.

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{
    Call, Expr as Tree, JsonBehavior, JsonClauses, JsonFunction, JsonResult, JsonWrapper, Kind,
    ObjectName, Query, Select, Source, Special,
};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};
use crate::expr::type_name::{NamedType, named_type};

/// The function of SQL/JSON that a call means. One without the standard's syntax means a user's
/// function of the name, or PostgreSQL's older `json_object`.
pub(crate) fn meant(call: &Call, has_namesake: bool) -> Option<JsonFunction> {
    let function = call.json_function()?;
    let is_formatted = |it: &Tree| matches!(it.kind, Kind::Special(Special::FormatJson, _));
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

fn constant(value: Datum, ty: Scalar) -> TypedExpr {
    resolve::literal(&value, ty.into())
}

fn is_string(ty: SqlType) -> bool {
    !ty.is_array
        && matches!(
            ty.scalar,
            Scalar::Text | Scalar::Varchar | Scalar::Bpchar | Scalar::Name | Scalar::Unknown
        )
}

fn is_document(ty: SqlType) -> bool {
    !ty.is_array && matches!(ty.scalar, Scalar::Json | Scalar::Jsonb)
}

/// Whether a column of JSON_TABLE is a JSON_QUERY, and no JSON_VALUE.
pub(crate) fn takes_documents(result: &JsonResult, ty: SqlType) -> bool {
    result.is_formatted
        || result.wrapper.is_some()
        || result.omits_quotes.is_some()
        || is_document(ty)
        || ty.is_array
        || ty.scalar.is_row()
}

impl Binder<'_> {
    /// `JSON_ARRAY(query)` is an aggregate over the query's rows.
    fn json_array_of(
        &self,
        query: &Query,
        json: &JsonClauses,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if self.subquery(query, env)?.columns.len() != 1 {
            return Err(BindError::new(
                SqlState::SYNTAX_ERROR,
                "subquery must return only one column",
            ));
        }
        let rows = Source::query(query.clone()).with_columns("q", ["a"]);
        let all = Call {
            json: Some(Box::new(JsonClauses { query: None, ..json.clone() })),
            ..Call::new(ObjectName::new(["json_arrayagg"]), [Tree::column(["q", "a"])])
        };
        self.scalar_subquery(&Select::of([Tree::from(all)]).reading(rows).into(), env)
    }

    fn json_serialize(
        &self,
        document: &Tree,
        returned: Option<&NamedType>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if let Some(other) =
            returned.filter(|it| !is_string(it.ty) && it.ty != Scalar::Bytea.into())
        {
            let message =
                format!("cannot use type {} in RETURNING clause of JSON_SERIALIZE()", other.ty);
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Try returning a string type or bytea.")
                .into());
        }
        self.json_cast(self.document(document, env)?, Scalar::Text.into())
    }

    pub(super) fn json_call(
        &self,
        function: JsonFunction,
        call: &Call,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        use JsonFunction as F;
        let none = JsonClauses::default();
        let (json, values) =
            (call.json.as_deref().unwrap_or(&none), call.values().collect::<Vec<_>>());
        let returned =
            json.result.ty.as_ref().map(|ty| named_type(ty, &self.settings)).transpose()?;
        let is_aggregate = matches!(function, F::ObjectAggregate | F::ArrayAggregate);
        if !is_aggregate {
            super::call::refuse_aggregate_clauses(call.name.last(), call)?;
        }
        let value = match (function, values.as_slice(), &json.query) {
            (F::Array, _, Some(query)) => return self.json_array_of(query, json, env),
            (F::Object | F::Array, ..) => {
                self.json_constructor(function, &values, json, returned.as_ref(), env)?
            }
            (F::ObjectAggregate, [_, _], _) | (F::ArrayAggregate, [_], _) => {
                self.json_aggregate(function, call, json, returned.as_ref(), env)?
            }
            (F::Parse, [only], _) => {
                let document = self.json_cast(self.document(only, env)?, Scalar::Json.into())?;
                if json.has_unique_keys {
                    self.call_of_grammar("unique json", vec![document])?
                } else {
                    document
                }
            }
            (F::Scalar, [only], _) => self.call_of_grammar(
                "to_json",
                vec![resolve::settle_unknown(&self.cx(), self.expression(only, env)?)?],
            )?,
            (F::Serialize, [only], _) => self.json_serialize(only, returned.as_ref(), env)?,
            (F::Exists | F::Value | F::Query, [document, path], _) => {
                return self.json_query(function, [document, path], json, returned, env);
            }
            (F::Table, ..) => {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    "JSON_TABLE is allowed only in FROM",
                ));
            }
            _ => {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("wrong number of arguments for {}()", call.name.last().to_uppercase()),
                ));
            }
        };
        let Some(returned) = returned else { return Ok(value) };
        let value = match returned.ty == Scalar::Bytea.into() {
            true => self.call_of_grammar(
                "convert_to",
                vec![
                    self.json_cast(value, Scalar::Text.into())?,
                    resolve::unknown_literal("UTF8".into()),
                ],
            )?,
            false => resolve::cast(&self.cx(), value, returned.ty, CastContext::Assignment)?,
        };
        self.in_domain(value, &returned, false)
    }

    fn json_cast(&self, value: TypedExpr, ty: SqlType) -> Result<TypedExpr> {
        Ok(resolve::cast(&self.cx(), value, ty, CastContext::Explicit)?)
    }

    /// The text of a value that is to be read as JSON.
    fn json_text(&self, value: TypedExpr) -> Result<TypedExpr> {
        if value.ty == Scalar::Bytea.into() {
            return self.call_of_grammar(
                "convert_from",
                vec![value, resolve::unknown_literal("UTF8".into())],
            );
        }
        self.json_cast(value, Scalar::Text.into())
    }

    /// A value as `json`, unless it is `jsonb`.
    pub(super) fn document(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let value = self.expression(tree, env)?;
        if is_string(value.ty) || value.ty == Scalar::Bytea.into() {
            return self.json_cast(self.json_text(value)?, Scalar::Json.into());
        }
        if is_document(value.ty) { Ok(value) } else { self.json_cast(value, Scalar::Json.into()) }
    }

    /// `value IS JSON …`.
    pub(super) fn is_json(&self, arguments: &[Tree], env: &Environment<'_>) -> Result<TypedExpr> {
        let mut args = self.all(arguments, env)?;
        let ty = args[0].ty;
        if !is_string(ty) && !is_document(ty) && ty != Scalar::Bytea.into() {
            let message = format!("cannot use type {ty} in IS JSON predicate");
            return Err(BindError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        args[0] = self.json_text(args[0].clone())?;
        self.call_of_grammar(Special::IsJson.function(), args)
    }

    fn json_constructor(
        &self,
        function: JsonFunction,
        values: &[&Tree],
        json: &JsonClauses,
        returned: Option<&NamedType>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let flags = [json.skips_null.unwrap_or(!function.has_pairs()), json.has_unique_keys];
        let mut args = Vec::from(flags.map(|flag| constant(Datum::Bool(flag), Scalar::Bool)));
        for value in values {
            args.push(resolve::settle_unknown(&self.cx(), self.expression(value, env)?)?);
        }
        let (what, empty) = if function.has_pairs() { ("object", "{}") } else { ("array", "[]") };
        if values.is_empty() {
            let ty = if family(returned, &args) == "jsonb" { Scalar::Jsonb } else { Scalar::Json };
            return self.json_cast(resolve::unknown_literal(empty.into()), ty.into());
        }
        self.call_of_grammar(&format!("{} {what}", family(returned, &args)), args)
    }

    fn json_aggregate(
        &self,
        function: JsonFunction,
        call: &Call,
        json: &JsonClauses,
        returned: Option<&NamedType>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let inside = if call.over.is_some() {
            env.inside("window", true, false)
        } else {
            env.inside("aggregate", false, false)
        };
        let args = call
            .values()
            .map(|value| self.expression(value, &inside))
            .collect::<Result<Vec<_>>>()?;
        let parts = [
            (function.has_pairs(), "_object"),
            (true, "_agg"),
            (json.has_unique_keys, "_unique"),
            (json.skips_null.unwrap_or(!function.has_pairs()), "_strict"),
        ];
        let name = parts
            .iter()
            .filter(|(is_there, _)| *is_there)
            .fold(family(returned, &args).to_owned(), |name, (_, part)| name + part);
        self.function(
            &Call { name: ObjectName::new(["pg_catalog", &name]), json: None, ..call.clone() },
            env,
        )
    }

    /// JSON_EXISTS, JSON_VALUE and JSON_QUERY. `path_name` is the name of a column of JSON_TABLE.
    fn json_query(
        &self,
        function: JsonFunction,
        [document, path]: [&Tree; 2],
        json: &JsonClauses,
        returned: Option<NamedType>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (word, default) = match function {
            JsonFunction::Exists => ("exists", Scalar::Bool),
            JsonFunction::Value => ("value", Scalar::Text),
            _ => ("query", Scalar::Jsonb),
        };
        let (result, returned) =
            (&json.result, returned.unwrap_or_else(|| SqlType::from(default).into()));
        check_result(function, result)?;
        let fails = Some(JsonBehavior::Fixed("error"));
        let words = [
            (true, word),
            (result.wrapper == Some(JsonWrapper::Always), "wrap"),
            (result.wrapper == Some(JsonWrapper::Conditional), "wrap_many"),
            (result.omits_quotes == Some(true), "unquote"),
            (result.on_empty == fails, "fail_on_empty"),
            (result.on_error == fails, "fail_on_error"),
        ];
        let words: Vec<&str> =
            words.iter().filter(|(is_there, _)| *is_there).map(|(_, word)| *word).collect();
        let (ty, not_found) = (returned.ty.without_alias(), JsonBehavior::Fixed("false"));
        let on_error =
            result.on_error.as_ref().or((function == JsonFunction::Exists).then_some(&not_found));
        let column = json.path_name.as_ref().map(|name| name.name.clone()).unwrap_or_default();
        let args = vec![
            self.json_cast(self.document(document, env)?, Scalar::Jsonb.into())?,
            self.json_cast(self.expression(path, env)?, Scalar::Jsonpath.into())?,
            self.expression(&variables(json), env)?,
            constant(Datum::Text(words.join(" ")), Scalar::Text),
            constant(Datum::Text(column), Scalar::Text),
            constant(Datum::Int4(ty.typmod), Scalar::Int4),
            self.behavior(result.on_empty.as_ref(), ty, env)?,
            self.behavior(on_error, ty, env)?,
        ];
        let value = self.json_cast(self.call_of_grammar("json query", args)?, returned.ty)?;
        self.in_domain(value, &returned, false)
    }

    /// The result ON EMPTY or ON ERROR.
    fn behavior(
        &self,
        behavior: Option<&JsonBehavior>,
        ty: SqlType,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let value = match behavior {
            Some(JsonBehavior::Default(value)) => self.expression(value, env)?,
            Some(JsonBehavior::Fixed(word @ ("true" | "false"))) if ty.scalar == Scalar::Int4 => {
                constant(Datum::Bool(*word == "true"), Scalar::Bool)
            }
            Some(JsonBehavior::Fixed(word @ ("true" | "false"))) => {
                resolve::unknown_literal((*word).to_owned())
            }
            Some(JsonBehavior::Fixed("empty array")) if !ty.is_array => {
                resolve::unknown_literal("[]".into())
            }
            Some(JsonBehavior::Fixed("empty array" | "empty object")) => {
                resolve::unknown_literal("{}".into())
            }
            _ => resolve::literal(&Datum::Null, ty),
        };
        self.json_cast(self.json_cast(value, ty)?, ty.without_typmod())
    }
}

/// PASSING as one object.
pub(crate) fn variables(json: &JsonClauses) -> Tree {
    if json.passing.is_empty() {
        return Tree::string("{}").cast(syntax::ast::TypeName::built_in("jsonb"));
    }
    let pairs =
        json.passing.iter().flat_map(|(value, name)| [Tree::string(&name.name), value.clone()]);
    Tree::call("jsonb_build_object", pairs)
}

/// Whether a constructor works in `json` or in `jsonb`.
fn family(returned: Option<&NamedType>, args: &[TypedExpr]) -> &'static str {
    let is_binary = |ty: SqlType| ty.without_alias() == Scalar::Jsonb.into();
    let is_binary =
        returned.map_or_else(|| args.iter().any(|it| is_binary(it.ty)), |it| is_binary(it.ty));
    if is_binary { "jsonb" } else { "json" }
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
