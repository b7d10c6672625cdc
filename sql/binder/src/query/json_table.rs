//! JSON_TABLE, as a query: one function finds the items of all paths for each row, and each column
//! is a JSON_VALUE, a JSON_QUERY or a JSON_EXISTS of the item of its path.

use common::sqlstate::SqlState;
use syntax::ast::{
    self, Alias, Call, Expr as Tree, FromCall, Ident, JsonBehavior, JsonClauses, JsonColumn,
    JsonFunction, JsonResult, Kind, ObjectName, Output, Select, SourceKind, TypeName,
};

use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::scope::Source;
use crate::error::{BindError, Result};
use crate::expr::json::{meant, takes_documents, variables};
use crate::expr::type_name::sql_type;
use crate::query::set_returning::FunctionItem;

/// The name of the function's rows. No column of a user has it, so it hides none.
const ROWS: &str = "\u{1}rows";

/// What the COLUMNS clauses say, with the paths in preorder.
#[derive(Default)]
struct Plan {
    paths: Vec<Tree>,
    parents: Vec<Tree>,
    outputs: Vec<Output>,
    names: Vec<String>,
}

impl Binder<'_> {
    /// The rows of an item of FROM, if it is a JSON_TABLE.
    pub(super) fn json_table(
        &self,
        item: &FunctionItem<'_>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Option<Source>> {
        let [FromCall { call: tree, columns }] = item.calls else { return Ok(None) };
        let Some(call) = tree.as_call().filter(|it| meant(it, true) == Some(JsonFunction::Table))
        else {
            return Ok(None);
        };
        let invalid =
            |message: &str| Err(BindError::new(SqlState::SYNTAX_ERROR, message).at(tree.span));
        let json = call
            .json
            .as_deref()
            .filter(|it| !it.columns.is_empty() && columns.is_empty() && !item.with_ordinality);
        let (Some(json), [document, path]) = (json, call.arguments.as_slice()) else {
            return invalid("JSON_TABLE takes a document, a path and COLUMNS");
        };
        let fails = match (&json.result.on_empty, &json.result.on_error) {
            (None, Some(JsonBehavior::Fixed("error"))) => true,
            (None, None | Some(JsonBehavior::Fixed("empty array"))) => false,
            _ => return invalid("invalid ON ERROR behavior"),
        };
        let Some(path) = path.value.as_string() else {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(
                BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(path.value.span)
            );
        };
        let mut plan = Plan::default();
        self.add_path(&mut plan, json, (path, json.path_name.as_ref()), 0, &json.columns)?;
        let document =
            Tree::from(Kind::Special(ast::Special::FormatJson, vec![document.value.clone()]));
        let arguments = [
            document.cast(TypeName::built_in("jsonb")),
            Kind::Array(plan.paths).into(),
            variables(json),
            Kind::Array(plan.parents).into(),
            fails.into(),
        ];
        let calls =
            vec![FromCall { call: Tree::call("json table", arguments), columns: Vec::new() }];
        let rows = ast::Source::from(SourceKind::Functions {
            calls,
            is_rows_from: false,
            with_ordinality: false,
        });
        let query = Select::of(plan.outputs).reading(rows.named(ROWS)).into();
        let own = Alias { name: Ident::new("json_table"), columns: Vec::new() };
        self.aliased(self.query(&query, outer, ctes)?, item.alias.unwrap_or(&own)).map(Some)
    }

    /// Adds a path with its columns, and then its nested paths.
    fn add_path(
        &self,
        plan: &mut Plan,
        json: &JsonClauses,
        (path, name): (&str, Option<&Ident>),
        parent: usize,
        columns: &[JsonColumn],
    ) -> Result<()> {
        let at = plan.paths.len();
        plan.paths.push(
            Tree::string(path)
                .cast(TypeName::built_in("jsonpath"))
                .cast(TypeName::built_in("text")),
        );
        plan.parents.push(Tree::number(parent));
        name.map_or(Ok(()), |name| plan.take_name(name))?;
        let found = Tree::column([ROWS]).binary("->", Tree::number(at));
        for column in columns {
            let (name, value) = match column {
                JsonColumn::Nested { .. } => continue,
                JsonColumn::Ordinality(name) => (
                    name,
                    found.clone().binary("->>", Tree::number(1)).cast(TypeName::built_in("int4")),
                ),
                JsonColumn::Value { name, is_exists, path, result } => {
                    let path = path
                        .clone()
                        .unwrap_or_else(|| format!("$.{}", types::json::quote(&name.name)));
                    let arguments =
                        [found.clone().binary("->", Tree::number(0)), Tree::string(path)];
                    let function = ObjectName::new([if *is_exists {
                        "json_exists"
                    } else {
                        self.column_function(result)?
                    }]);
                    let (passing, result) = (json.passing.clone(), JsonResult::clone(result));
                    let json = JsonClauses {
                        path_name: Some(name.clone()),
                        passing,
                        result,
                        ..JsonClauses::default()
                    };
                    (
                        name,
                        Call { json: Some(Box::new(json)), ..Call::new(function, arguments) }
                            .into(),
                    )
                }
            };
            plan.take_name(name)?;
            plan.outputs.push(value.named(&name.name));
        }
        columns.iter().try_for_each(|column| match column {
            JsonColumn::Nested { path, name, columns } => {
                self.add_path(plan, json, (path, name.as_ref()), at, columns)
            }
            _ => Ok(()),
        })
    }

    fn column_function(&self, result: &JsonResult) -> Result<&'static str> {
        let ty = result.ty.as_ref().map(|ty| sql_type(ty, &self.settings)).transpose()?;
        Ok(if ty.is_some_and(|ty| takes_documents(result, ty)) {
            "json_query"
        } else {
            "json_value"
        })
    }
}

impl Plan {
    fn take_name(&mut self, Ident { name, span }: &Ident) -> Result<()> {
        if self.names.contains(name) {
            let message = format!("duplicate JSON_TABLE column or path name: {name}");
            return Err(BindError::new(SqlState::DUPLICATE_ALIAS, message).at(*span));
        }
        self.names.push(name.clone());
        Ok(())
    }
}
