//! JSON_TABLE: one function finds the items of all paths for each row, and each column is a
//! JSON_VALUE, a JSON_QUERY or a JSON_EXISTS of the item of its path.

use common::datum::Datum;
use common::types::Scalar;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Expr as Tree, JsonBehavior, JsonClauses, JsonColumn};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::plan::one_row;
use crate::context::relation::{Output, Relation};
use crate::error::Result;

/// A path, the position of its parent, and its COLUMNS clause.
type Path<'t> = (&'t str, i32, &'t [JsonColumn]);

impl Compiler<'_> {
    pub(super) fn json_table(
        &self,
        document: &Tree,
        path: &str,
        json: &JsonClauses,
        env: &Environment<'_>,
    ) -> Result<Relation> {
        let (cx, mut paths) = (self.cx(), Vec::new());
        add_paths((path, 0, &json.columns), &mut paths);
        let checked = |(path, ..): &Path<'_>| {
            self.cast_to(
                self.cast_to(
                    resolve::unknown_literal((*path).to_owned()),
                    Scalar::Jsonpath.into(),
                )?,
                Scalar::Text.into(),
            )
        };
        let fails = json.result.on_error == Some(JsonBehavior::Fixed("error"));
        let arguments = vec![
            self.cast_to(self.document(self.expression(document, env)?)?, Scalar::Jsonb.into())?,
            resolve::array_constructor(&cx, paths.iter().map(checked).collect::<Result<_>>()?)?,
            self.variables(json, env)?,
            resolve::array_constructor(&cx, paths.iter().map(|path| number(path.1)).collect())?,
            resolve::literal(&Datum::Bool(fails), Scalar::Bool.into()),
        ];
        let (plan, rows) = self.unnest(
            one_row(),
            vec![resolve::set_returning(&cx, "json table", arguments)?],
            false,
        )?;
        let mut outputs = Vec::new();
        for ((.., columns), at) in paths.iter().zip(0..) {
            // The path's item, and its ordinality.
            let found = self.binary("->", rows[0].value.clone(), number(at))?;
            for column in *columns {
                let (name, value) = match column {
                    JsonColumn::Nested { .. } => continue,
                    JsonColumn::Ordinality(name) => (
                        name,
                        self.cast_to(
                            self.binary("->>", found.clone(), number(1))?,
                            Scalar::Int4.into(),
                        )?,
                    ),
                    JsonColumn::Value { name, function, path, result } => {
                        let path = path
                            .clone()
                            .unwrap_or_else(|| format!("$.{}", types::json::quote(name)));
                        let operands = [
                            self.binary("->", found.clone(), number(0))?,
                            resolve::unknown_literal(path),
                            self.variables(json, env)?,
                        ];
                        (name, self.json_query(*function, operands, result, name, env)?)
                    }
                };
                outputs.push(Output { name: name.clone(), value, origin: None });
            }
        }
        self.project(plan, outputs)
    }
}

/// Adds a path, and then its nested paths.
fn add_paths<'t>(own: Path<'t>, all: &mut Vec<Path<'t>>) {
    let at = i32::try_from(all.len()).unwrap_or(i32::MAX);
    all.push(own);
    for column in own.2 {
        if let JsonColumn::Nested { path, columns, .. } = column {
            add_paths((path, at, columns), all);
        }
    }
}

fn number(value: i32) -> TypedExpr {
    resolve::literal(&Datum::Int4(value), Scalar::Int4.into())
}
