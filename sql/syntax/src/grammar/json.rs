//! The arguments and clauses of the SQL/JSON functions, and IS JSON.

use tree::keywords::JSON_BEHAVIORS;

use crate::ast::{
    Argument, Call, Expr, JsonBehavior, JsonClauses, JsonColumn, JsonFunction, JsonResult,
    JsonWrapper, Kind, Special,
};
use crate::parser::{Level, Parsed, Parser};

impl Parser<'_> {
    /// What stands in the parentheses of a call by such a name. Without any of the standard's
    /// syntax, it is a plain list of arguments.
    pub(crate) fn json_arguments(&mut self, function: JsonFunction, call: &mut Call) -> Parsed<()> {
        let (mut json, mut has_pairs) = (JsonClauses::default(), false);
        if function == JsonFunction::Array && self.begins_query(0) {
            json.query = Some(Box::new(self.nested(Level::Expression, Self::query)?));
        } else if !self.is("returning") {
            while call.arguments.is_empty() || !call.is_variadic && self.take(",") {
                call.is_variadic = !has_pairs && self.take("variadic");
                let argument = self.argument()?;
                let is_first =
                    call.arguments.is_empty() && argument.name.is_none() && !call.is_variadic;
                has_pairs |= is_first && function.has_pairs() && (self.is(":") || self.is("value"));
                if has_pairs {
                    self.one_of(&[(":", ()), ("value", ())])?;
                    let value = self.expression()?;
                    let pair = [argument.value, self.formatted(value)?];
                    call.arguments.extend(pair.map(|value| Argument { name: None, value }));
                } else {
                    call.arguments
                        .push(Argument { value: self.formatted(argument.value)?, ..argument });
                }
            }
            call.order_by = self.order_by()?;
        }
        let is_plain = function.has_pairs() && !has_pairs && !call.arguments.is_empty()
            || call.is_variadic
            || call.arguments.iter().any(|it| it.name.is_some());
        if !is_plain {
            self.json_clauses(function, &mut json)?;
            call.json = (has_pairs || json != JsonClauses::default()).then(|| Box::new(json));
        }
        Ok(())
    }

    fn json_clauses(&mut self, function: JsonFunction, json: &mut JsonClauses) -> Parsed<()> {
        use JsonFunction::{Array, ArrayAggregate, Exists, Parse, Scalar, Table};
        if function.has_pairs() || matches!(function, Array | ArrayAggregate) {
            json.skips_null = self.choice(&[("absent on null", true), ("null on null", false)]);
        }
        json.has_unique_keys = (function.has_pairs() || function == Parse) && self.unique_keys();
        if function == Table {
            json.path_name = self.after("as", Self::name)?;
        }
        if function.has_path() && self.take("passing") {
            json.passing = self.list(|parser| {
                let value = parser.expression()?;
                let value = parser.formatted(value)?;
                parser.expect("as")?;
                Ok((value, parser.label()?))
            })?;
        }
        if function == Table && self.take("columns") {
            json.columns = self.enclosed_list(Self::json_column)?;
        }
        if !matches!(function, Parse | Scalar | Exists | Table) {
            json.result.ty = self.after("returning", Self::type_name)?;
            json.result.is_formatted = json.result.ty.is_some() && self.format_json()?;
        }
        if function == JsonFunction::Query {
            self.wrapper_and_quotes(&mut json.result)?;
        }
        if function.has_path() {
            self.behaviors(&mut json.result)?;
        }
        Ok(())
    }

    fn format_json(&mut self) -> Parsed<bool> {
        let is_there = self.take("format json");
        if is_there && self.take("encoding") {
            self.expect("utf8")?;
        }
        Ok(is_there)
    }

    /// A value with its FORMAT JSON, if that follows.
    fn formatted(&mut self, value: Expr) -> Parsed<Expr> {
        Ok(if self.format_json()? {
            self.node(value.span, Kind::Special(Special::FormatJson, vec![value]))
        } else {
            value
        })
    }

    fn unique_keys(&mut self) -> bool {
        let is_unique = self.choice(&[("with unique", true), ("without unique", false)]);
        is_unique.inspect(|_| _ = self.take("keys")) == Some(true)
    }

    fn wrapper_and_quotes(&mut self, result: &mut JsonResult) -> Parsed<()> {
        result.wrapper = self.choice(&[
            ("without", JsonWrapper::Never),
            ("with conditional", JsonWrapper::Conditional),
            ("with unconditional", JsonWrapper::Always),
            ("with", JsonWrapper::Always),
        ]);
        if result.wrapper.is_some() {
            self.take("array");
            self.expect("wrapper")?;
        }
        result.omits_quotes = self.choice(&[("omit quotes", true), ("keep quotes", false)]);
        if result.omits_quotes.is_some() {
            self.clause("on scalar string")?;
        }
        Ok(())
    }

    /// ON EMPTY and ON ERROR, in this order.
    fn behaviors(&mut self, result: &mut JsonResult) -> Parsed<()> {
        while result.on_error.is_none() {
            let behavior = match self.choice(&JSON_BEHAVIORS.map(|words| (words, words))) {
                Some(words) => JsonBehavior::Fixed(words),
                None if self.take("empty") => JsonBehavior::Fixed("empty array"),
                None if self.take("default") => JsonBehavior::Default(self.expression()?),
                None => break,
            };
            self.expect("on")?;
            if result.on_empty.is_none() && self.take("empty") {
                result.on_empty = Some(behavior);
            } else {
                self.expect("error")?;
                result.on_error = Some(behavior);
            }
        }
        Ok(())
    }

    fn json_column(&mut self) -> Parsed<JsonColumn> {
        if self.is("nested") && (self.is_string(1) || self.text(1) == "path" && self.is_string(2)) {
            self.advance();
            self.take("path");
            let (path, name) = (self.string()?, self.after("as", Self::name)?);
            self.expect("columns")?;
            let columns =
                self.nested(Level::Expression, |it| it.enclosed_list(Self::json_column))?;
            return Ok(JsonColumn::Nested { path, name, columns });
        }
        let name = self.name()?;
        if self.clause("for ordinality")? {
            return Ok(JsonColumn::Ordinality(name));
        }
        let mut result = JsonResult { ty: Some(self.type_name()?), ..JsonResult::default() };
        let is_exists = self.take("exists");
        result.is_formatted = !is_exists && self.format_json()?;
        let path = self.after("path", Self::string)?;
        if !is_exists {
            self.wrapper_and_quotes(&mut result)?;
        }
        self.behaviors(&mut result)?;
        Ok(JsonColumn::Value { name, is_exists, path, result: Box::new(result) })
    }

    /// What follows IS JSON, as the arguments of [`Special::IsJson`] after the value.
    pub(crate) fn json_test(&mut self) -> [Expr; 2] {
        let kind = self.choice(&["value", "scalar", "array", "object"].map(|kind| (kind, kind)));
        [Expr::string(kind.unwrap_or("value")), self.unique_keys().into()]
    }
}
