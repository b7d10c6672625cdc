//! The functions of SQL/JSON, as calls of those in `functions::library::json::standard`.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::{JsonFunction, JsonWrapper, Special};
use tree::{Aggregate, JsonBehavior, JsonClauses, JsonResult};

use crate::context::environment::Environment;
use crate::context::{Compiler, text_literal};
use crate::error::{CompileError, Result};
use crate::expr::domain::domain_conditions;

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

/// Whether a path may call a method that gives a date or a time.
fn may_have_moments(path: &TypedExpr) -> bool {
    const METHODS: [&str; 6] =
        [".date(", ".datetime(", ".time(", ".time_tz(", ".timestamp(", ".timestamp_tz("];
    match resolve::constant(&path.expr, path.ty) {
        Some(Datum::Text(text)) => METHODS.iter().any(|method| text.contains(method)),
        known => known.is_none(),
    }
}

impl Compiler<'_> {
    fn json_serialize(&self, document: TypedExpr, returned: Option<SqlType>) -> Result<TypedExpr> {
        if let Some(other) = returned.filter(|it| !is_string(*it) && *it != Scalar::Bytea.into()) {
            let message =
                format!("cannot use type {other} in RETURNING clause of JSON_SERIALIZE()");
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Try returning a string type or bytea.")
                .into());
        }
        self.cast_to(self.document(document)?, Scalar::Text.into())
    }

    pub(super) fn json_call(
        &self,
        function: JsonFunction,
        json: &JsonClauses,
        mut args: Vec<TypedExpr>,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let value = match (function, &json.query) {
            (_, Some(query)) => {
                let name =
                    aggregate_name(function, json, query.columns().iter().map(|(_, ty)| *ty));
                let (rows, all) = self.over_rows(&name, self.subquery(query, env)?)?;
                self.aggregated(rows, all)?
            }
            (JsonFunction::Object | JsonFunction::Array, _) => {
                self.json_constructor(function, args, json)?
            }
            (JsonFunction::Parse, _) => {
                let document = self.cast_to(self.document(args.remove(0))?, Scalar::Json.into())?;
                if json.has_unique_keys {
                    self.call("unique json", vec![document])?
                } else {
                    document
                }
            }
            (JsonFunction::Scalar, _) => {
                self.call("to_json", vec![resolve::settle_unknown(&self.cx(), args.remove(0))?])?
            }
            (JsonFunction::Serialize, _) => self.json_serialize(args.remove(0), json.result.ty)?,
            _ => {
                let operands = [args.remove(0), args.remove(0), self.variables(json, env)?];
                return self.json_query(function, operands, &json.result, "", env);
            }
        };
        self.returned(value, json)
    }

    /// A result as the type of RETURNING.
    fn returned(&self, value: TypedExpr, json: &JsonClauses) -> Result<TypedExpr> {
        let Some(ty) = json.result.ty else { return Ok(value) };
        let value = match ty == Scalar::Bytea.into() {
            true => self.call(
                "convert_to",
                vec![
                    self.cast_to(value, Scalar::Text.into())?,
                    resolve::unknown_literal("UTF8".into()),
                ],
            )?,
            false => resolve::cast(&self.cx(), value, ty, CastContext::Assignment)?,
        };
        self.in_domain(value, ty)
    }

    /// PASSING as one object.
    pub(crate) fn variables(&self, json: &JsonClauses, env: &Environment<'_>) -> Result<TypedExpr> {
        if json.passing.is_empty() {
            return self.cast_to(resolve::unknown_literal("{}".into()), Scalar::Jsonb.into());
        }
        let mut pairs = Vec::new();
        for (value, name) in &json.passing {
            pairs.extend([text_literal(name), self.expression(value, env)?]);
        }
        self.call("jsonb_build_object", pairs)
    }

    /// The text of a value that is to be read as JSON.
    fn json_text(&self, value: TypedExpr) -> Result<TypedExpr> {
        if value.ty == Scalar::Bytea.into() {
            return self.call("convert_from", vec![value, resolve::unknown_literal("UTF8".into())]);
        }
        self.cast_to(value, Scalar::Text.into())
    }

    /// A value as `json`, unless it is `jsonb`.
    pub(crate) fn document(&self, value: TypedExpr) -> Result<TypedExpr> {
        if is_string(value.ty) || value.ty == Scalar::Bytea.into() {
            return self.cast_to(self.json_text(value)?, Scalar::Json.into());
        }
        if is_document(value.ty) { Ok(value) } else { self.cast_to(value, Scalar::Json.into()) }
    }

    /// `value IS JSON …`.
    pub(super) fn is_json(&self, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
        let ty = args[0].ty;
        if !is_string(ty) && !is_document(ty) && ty != Scalar::Bytea.into() {
            let message = format!("cannot use type {ty} in IS JSON predicate");
            return Err(CompileError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        args[0] = self.json_text(args[0].clone())?;
        self.call(Special::IsJson.function(), args)
    }

    fn json_constructor(
        &self,
        function: JsonFunction,
        values: Vec<TypedExpr>,
        json: &JsonClauses,
    ) -> Result<TypedExpr> {
        let (family, is_empty) = (family(json, values.iter().map(|it| it.ty)), values.is_empty());
        let flags = [json.skips_null.unwrap_or(!function.has_pairs()), json.has_unique_keys];
        let mut args = Vec::from(flags.map(|flag| constant(Datum::Bool(flag), Scalar::Bool)));
        for value in values {
            args.push(resolve::settle_unknown(&self.cx(), value)?);
        }
        let (what, empty) = if function.has_pairs() { ("object", "{}") } else { ("array", "[]") };
        if is_empty {
            let ty = if family == "jsonb" { Scalar::Jsonb } else { Scalar::Json };
            return self.cast_to(resolve::unknown_literal(empty.into()), ty.into());
        }
        self.call(&format!("{family} {what}"), args)
    }

    pub(super) fn json_aggregate(
        &self,
        function: JsonFunction,
        json: &JsonClauses,
        aggregate: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let name = aggregate_name(function, json, aggregate.call.arguments.iter().map(|it| it.ty));
        self.returned(self.built_in_aggregate(&name, aggregate, env)?, json)
    }

    /// JSON_EXISTS, JSON_VALUE and JSON_QUERY. `column` is the name of one of JSON_TABLE.
    pub(crate) fn json_query(
        &self,
        function: JsonFunction,
        [document, path, variables]: [TypedExpr; 3],
        result: &JsonResult,
        column: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (word, default) = match function {
            JsonFunction::Exists => ("exists", Scalar::Bool),
            JsonFunction::Value => ("value", Scalar::Text),
            _ => ("query", Scalar::Jsonb),
        };
        let returned = result.ty.unwrap_or(default.into());
        let fails = Some(JsonBehavior::Fixed("error"));
        let words = [
            (true, word),
            (result.wrapper == Some(JsonWrapper::Always), "wrap"),
            (result.wrapper == Some(JsonWrapper::Conditional), "wrap_many"),
            (result.omits_quotes == Some(true), "unquote"),
            (function == JsonFunction::Query && !is_document(returned), "spell_null"),
            (result.on_empty == fails, "fail_on_empty"),
            (result.on_error == fails, "fail_on_error"),
        ];
        let words: Vec<&str> =
            words.iter().filter(|(is_there, _)| *is_there).map(|(_, word)| *word).collect();
        let (ty, not_found) = (returned.without_alias(), JsonBehavior::Fixed("false"));
        let on_error =
            result.on_error.as_ref().or((function == JsonFunction::Exists).then_some(&not_found));
        let path = self.cast_to(path, Scalar::Jsonpath.into())?;
        let by_settings = !self.wants_immutable && may_have_moments(&path);
        let name = if by_settings { "json query by settings" } else { "json query" };
        let args = vec![
            self.cast_to(self.document(document)?, Scalar::Jsonb.into())?,
            path,
            variables,
            constant(Datum::Text(words.join(" ")), Scalar::Text),
            text_literal(column),
            constant(Datum::Int4(ty.typmod), Scalar::Int4),
            self.behavior(result.on_empty.as_ref(), ty, env)?,
            self.behavior(on_error, ty, env)?,
        ];
        let mut value = self.cast_to(self.call(name, args)?, returned)?;
        if result.on_error != fails
            && let Some(conditions) =
                domain_conditions(returned, returned.alias_oid(), &self.settings)?
        {
            let otherwise = self.cast_to(self.behavior(on_error, ty, env)?, returned)?;
            value = functions::domains::in_domain_or(value, otherwise, Arc::new(conditions));
        }
        self.in_domain(value, returned)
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
        self.cast_to(self.cast_to(value, ty)?, ty.without_typmod())
    }
}

/// Whether a constructor works in `json` or in `jsonb`.
fn family(json: &JsonClauses, mut types: impl Iterator<Item = SqlType>) -> &'static str {
    let is_binary = |ty: SqlType| ty == Scalar::Jsonb.into();
    if json.result.ty.map_or_else(|| types.any(is_binary), is_binary) { "jsonb" } else { "json" }
}

/// The built-in aggregate that does what the clauses say.
fn aggregate_name(
    function: JsonFunction,
    json: &JsonClauses,
    types: impl Iterator<Item = SqlType>,
) -> String {
    let parts = [
        (true, family(json, types)),
        (function.has_pairs(), "_object"),
        (true, "_agg"),
        (json.has_unique_keys, "_unique"),
        (json.skips_null.unwrap_or(!function.has_pairs()), "_strict"),
    ];
    parts.iter().filter(|(is_there, _)| *is_there).map(|(_, part)| *part).collect()
}
