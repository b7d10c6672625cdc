//! Functions in FROM, and the columns that they give.

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve::{self, SetReturning};
use syntax::ast;
use tree::keywords::JsonFunction;
use tree::{Call, CastKind, ExpandedRow, Expr, FromCall, Function, SourceKind};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::call::{element_type, function_name};
use crate::expr::json::meant;
use crate::expr::type_name::sql_type;
use crate::scope::{Entry, Environment, aliased};
use crate::typing::{record_of, stand_in};

/// One value that a function gives for each row, and its name if the function has one for it.
type Given = (String, SqlType);

impl Binder<'_> {
    /// A function in FROM, or those of ROWS FROM.
    pub(super) fn function_item(
        &self,
        written: &[ast::FromCall],
        with_ordinality: bool,
        alias: Option<&ast::Alias>,
        env: &Environment<'_>,
    ) -> Result<(SourceKind, Entry)> {
        if let [only] = written
            && let Some(call) =
                only.call.as_call().filter(|it| meant(it, true) == Some(JsonFunction::Table))
        {
            let table = self.json_table(call, only.columns.is_empty() && !with_ordinality, env);
            let (kind, item) = table.map_err(|error| error.at(only.call.span))?;
            return Ok((kind, Entry::new(aliased(item, alias)?)));
        }
        let (mut calls, mut values, mut width) = (Vec::new(), Vec::new(), 0);
        for ast::FromCall { call: expr, columns } in written {
            let definition = |it: &ast::TypedColumn| {
                Ok((it.name.name.clone(), sql_type(&it.ty, self.settings)?))
            };
            let definitions = columns
                .iter()
                .map(definition)
                .collect::<Result<Vec<_>>>()
                .map_err(|error| error.at(expr.span))?;
            let (call, given) =
                self.call_in_from(expr, &definitions, env).map_err(|error| error.at(expr.span))?;
            // That of a function in the schema `partita` includes the schema.
            let name = expr
                .as_call()
                .and(call.as_call())
                .and_then(Call::built_in_name)
                .unwrap_or(syntax::output_name::of(expr));
            let rows = expanded_rows(&given, &mut width);
            values.extend(given.into_iter().map(|value| (name.to_owned(), value)));
            calls.push(FromCall {
                call: Expr { span: expr.span, focus: expr.focus, ..call },
                definitions,
                rows,
            });
        }
        let name = values.first().map_or("", |(function, _)| function);
        let only = if let [(_, (_, ty))] = *values { Some(ty) } else { None };
        let mut columns = Vec::new();
        for (function, (own, ty)) in &values {
            match ty.row_definition() {
                Some(row) => columns.extend(row.visible().map(|(_, it)| (&*it.name, it.ty))),
                None if own.is_empty() => {
                    columns.push((only.and(alias).map_or(function, |it| &it.name.name), *ty))
                }
                None => columns.push((own, *ty)),
            }
        }
        columns.extend(with_ordinality.then(|| ("ordinality", Scalar::Int8.into())));
        let mut entry = Entry::new(aliased(self.item(name, columns)?, alias)?);
        match only.filter(|_| !with_ordinality) {
            Some(SqlType { scalar: Scalar::Row(row), is_array: false, .. }) => {
                entry.row_type = Some(row).filter(|row| !row.definition().is_anonymous())
            }
            other => entry.is_value = other.is_some(),
        }
        Ok((SourceKind::Functions { calls, with_ordinality }, entry))
    }

    /// One function. Only `unnest(a, b)` gives several values.
    fn call_in_from(
        &self,
        expr: &ast::Expr,
        definitions: &[Given],
        env: &Environment<'_>,
    ) -> Result<(Expr, Vec<Given>)> {
        let one = |call: Expr, name: String| {
            let ty = call.ty;
            Ok((call, vec![(name, ty)]))
        };
        let Some(written) = expr.as_call() else {
            let mut value = self.expression(expr, env)?;
            self.settle(&mut value)?;
            return one(value, String::new());
        };
        let record = (!definitions.is_empty()).then(|| record_of(definitions.to_vec()));
        let (routines, mut call) = (self.routines(&written.name)?, self.arguments(written, env)?);
        if let Some((routine, ty)) = self.user_function(&routines, &written.name, &mut call)? {
            let ty = match record {
                _ if ty != Scalar::Record.into() => renamed_by(ty, definitions),
                Some(record) => record,
                None => {
                    return Err(definition_list("is required for functions returning \"record\""));
                }
            };
            let name = definitions.first().map(|(name, _)| name).or(routine.column.as_ref());
            return one(call.returning(ty), name.cloned().unwrap_or_default());
        }
        let name = &function_name(&written.name, self.settings)?;
        call.function = Function::BuiltIn(name.clone());
        if resolve::is_aggregate(name) {
            let message = "aggregate functions are not allowed in functions in FROM";
            return Err(BindError::new(SqlState::GROUPING_ERROR, message));
        }
        if let Some(record) = record.filter(|_| resolve::is_defined_record_set(name)) {
            self.probe(&mut call.arguments, |cx, it| {
                resolve::defined_record_set(cx, name, &it, definitions.to_vec())
            })?;
            return one(call.returning(record), String::new());
        }
        if let (Some(record), Some(base)) = (record, call.arguments.first_mut())
            && name.contains("_populate_record")
            && base.ty == Scalar::Record.into()
        {
            *base = base.take().cast(record, CastKind::Explicit);
        }
        if resolve::is_set_returning(name, self.cx().extensions()) {
            return self.set_in_from(name, call, record);
        }
        let value = self.built_in_call(name, call)?;
        one(Expr { ty: as_defined(value.ty, record)?, ..value }, String::new())
    }

    fn set_in_from(
        &self,
        name: &str,
        mut call: Call,
        record: Option<SqlType>,
    ) -> Result<(Expr, Vec<Given>)> {
        let sets = match &*call.arguments {
            arrays @ [_, _, ..] if name == "unnest" => {
                let set = |array| resolve::set_returning(&self.cx(), name, vec![stand_in(array)]);
                arrays.iter().map(set).collect::<Result<_, _>>()?
            }
            _ => vec![self.built_in_set(name, &mut call)?],
        };
        let given = |set: SetReturning| {
            if set.of_records && record.is_some() {
                return Err(definition_list("is redundant for a function with OUT parameters"));
            }
            let name = set.columns.first().map(|(name, _)| name.clone()).unwrap_or_default();
            Ok((name, as_defined(element_type(&set), record)?))
        };
        let given = sets.into_iter().map(given).collect::<Result<Vec<_>>>()?;
        Ok((call.returning(given[0].1), given))
    }
}

/// The values of named composite types. `width` counts the item's columns so far.
fn expanded_rows(given: &[Given], width: &mut usize) -> Vec<ExpandedRow> {
    let mut rows = Vec::new();
    for (_, ty) in given {
        let (row, first) = (ty.row_definition(), *width);
        *width += row.map_or(1, |row| row.visible().count());
        let fields = row
            .filter(|row| !row.is_anonymous())
            .map(|row| row.visible().map(|(at, _)| at).collect());
        rows.extend(fields.map(|fields| ExpandedRow { ty: *ty, first, fields }));
    }
    rows
}

/// A user-defined function that declares its columns takes only their names from a list.
fn renamed_by(ty: SqlType, definitions: &[Given]) -> SqlType {
    let Some(row) = ty.row_definition().filter(|_| !definitions.is_empty()) else { return ty };
    let mut names = definitions.iter().map(|(name, _)| name);
    record_of(row.visible().map(|(_, it)| (names.next().unwrap_or(&it.name).clone(), it.ty)))
}

/// The result of a built-in function, as a column definition list says, if there is one.
fn as_defined(ty: SqlType, record: Option<SqlType>) -> Result<SqlType> {
    let Some((record, wanted)) = record.zip(record.and_then(SqlType::row_definition)) else {
        return Ok(ty);
    };
    let (found, wanted) = match ty.row_definition() {
        None if ty == Scalar::Record.into() => return Ok(record),
        None => return Err(definition_list("is only allowed for functions returning \"record\"")),
        Some(row) if row.is_anonymous() => (&row.attributes, &wanted.attributes),
        Some(_) => {
            return Err(definition_list(
                "is redundant for a function returning a named composite type",
            ));
        }
    };
    let (count, expected) = (found.len(), wanted.len());
    let detail = if count != expected {
        let plural = if count == 1 { "" } else { "s" };
        format!("Returned row contains {count} attribute{plural}, but query expects {expected}.")
    } else if let Some(at) = (0..count).find(|at| found[*at].ty.oid() != wanted[*at].ty.oid()) {
        let (found, wanted) = (found[at].ty.plain_name(), wanted[at].ty.plain_name());
        format!("Returned type {found} at ordinal position {}, but query expects {wanted}.", at + 1)
    } else {
        return Ok(record);
    };
    let message = "function return row and query-specified return row do not match";
    Err(BindError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(&detail))
}

fn definition_list(fault: &str) -> BindError {
    BindError::syntax(format!("a column definition list {fault}"))
}
