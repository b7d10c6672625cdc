//! The functions of SQL/JSON.

use tree::keywords::{JsonFunction, JsonWrapper};
use tree::{Expr, JsonBehavior, JsonClauses, JsonColumn, JsonResult};
use types::text::quoting::quote_ident;

use crate::names::quoted;
use crate::writer::{Level, Naming, Printer, QUERY_INDENT, clause, listed, only_if};

impl Printer<'_> {
    /// `order` is the ORDER BY of an aggregate.
    pub(crate) fn json_call(
        &self,
        function: JsonFunction,
        arguments: &[Expr],
        order: &str,
        clauses: &JsonClauses,
        level: Level<'_>,
    ) -> String {
        let values: Vec<_> = arguments.iter().map(|it| self.json_operand(it, level)).collect();
        let values = values.chunks(1 + usize::from(function.has_pairs())).map(|it| it.join(" : "));
        format!(
            "{}({}{order}{})",
            function.name(),
            listed(values),
            self.json_clauses(clauses, level)
        )
    }

    pub(crate) fn json_table(
        &self,
        document: &Expr,
        path: &str,
        clauses: &JsonClauses,
        level: Level<'_>,
    ) -> String {
        format!(
            "json_table({}, {}{})",
            self.json_operand(document, level),
            quoted(path),
            self.json_clauses(clauses, level)
        )
    }

    fn json_operand(&self, value: &Expr, level: Level<'_>) -> String {
        self.operand(self.expression(value, level))
    }

    fn json_clauses(&self, json: &JsonClauses, level: Level<'_>) -> String {
        let (naming, result) = (Naming { names: &[], is_visible: false }, &json.result);
        let passed = |(value, name): &(Expr, String)| {
            format!("{} AS {}", self.json_operand(value, level), quote_ident(name))
        };
        [
            &*listed(
                json.query.iter().map(|it| self.query(it, naming, level.indented(QUERY_INDENT))),
            ),
            json.skips_null
                .map_or("", |skips| if skips { " ABSENT ON NULL" } else { " NULL ON NULL" }),
            only_if(json.has_unique_keys, " WITH UNIQUE KEYS"),
            &clause(" AS ", json.path_name.as_deref().map(quote_ident)),
            &clause(" PASSING ", json.passing.iter().map(passed)),
            &self.json_columns(&json.columns, level),
            &clause(" RETURNING ", result.ty.map(|ty| self.type_name(ty))),
            &self.after_type(result, None, level),
        ]
        .concat()
    }

    fn json_columns(&self, columns: &[JsonColumn], level: Level<'_>) -> String {
        let column = |column: &JsonColumn| match column {
            JsonColumn::Ordinality(name) => quote_ident(name) + " FOR ORDINALITY",
            JsonColumn::Value { name, function, path, result } => {
                let (ty, exists) = (
                    clause(" ", result.ty.map(|ty| self.type_name(ty))),
                    only_if(*function == JsonFunction::Exists, " EXISTS"),
                );
                format!(
                    "{}{ty}{exists}{}",
                    quote_ident(name),
                    self.after_type(result, path.as_deref(), level)
                )
            }
            JsonColumn::Nested { path, name, columns } => {
                let name = clause(" AS ", name.as_deref().map(quote_ident));
                format!("NESTED PATH {}{name}{}", quoted(path), self.json_columns(columns, level))
            }
        };
        clause(" COLUMNS (", columns.iter().map(column)) + only_if(!columns.is_empty(), ")")
    }

    fn after_type(&self, result: &JsonResult, path: Option<&str>, level: Level<'_>) -> String {
        let behavior = |behavior: &Option<JsonBehavior>, event| match behavior {
            Some(JsonBehavior::Fixed(words)) => format!(" {} ON {event}", words.to_uppercase()),
            Some(JsonBehavior::Default(it)) => {
                format!(" DEFAULT {} ON {event}", self.json_operand(it, level))
            }
            None => String::new(),
        };
        [
            only_if(result.is_formatted, " FORMAT JSON"),
            &clause(" PATH ", path.map(quoted)),
            result.wrapper.map_or("", JsonWrapper::clause),
            result
                .omits_quotes
                .map_or("", |omits| if omits { " OMIT QUOTES" } else { " KEEP QUOTES" }),
            &behavior(&result.on_empty, "EMPTY"),
            &behavior(&result.on_error, "ERROR"),
        ]
        .concat()
    }
}
