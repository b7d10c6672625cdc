//! Resolves calls of set-returning functions, including those that return several columns.

use std::borrow::Cow;

use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extensions;
use common::version::PostgresVersion;

use crate::context::{CastContext, ExprContext};
use crate::definition::{Definition, parse_type};
use crate::error::{FunctionError, Result};
use crate::library::container::record_sets::{
    ACCESS_COLUMNS, ACCESS_LISTS, EACH, NUMBERED, OPTIONS, RECORDS, defined_key, key,
};
use crate::library::system::catalog_records;
use crate::library::system::view_functions::view_function;
use crate::literals::{literal, null};
use crate::resolve::coercion::coerce;
use crate::resolve::overloads::{Selection, apply, select};
use crate::resolve::registry::{self, call_hidden};
use crate::set_returning::{PREFIX, SetReturning, row_type};
use crate::typed_expr::{TypedExpr, type_list};

fn named(name: &str, extensions: Extensions) -> Cow<'static, [&'static Definition]> {
    registry::named(&format!("{PREFIX}{name}"), extensions)
}

/// Whether the name is a set-returning function's.
pub fn is_set_returning(name: &str, extensions: Extensions) -> bool {
    !named(name, extensions).is_empty() || is_record_set(name)
}

/// Resolves a call of a set-returning function.
pub fn set_returning(
    cx: &ExprContext<'_>,
    name: &str,
    args: Vec<TypedExpr>,
) -> Result<SetReturning> {
    if let Some(records) = record_set(cx, name, &args) {
        return records;
    }
    let types: Vec<SqlType> = args.iter().map(|a| a.ty).collect();
    let shown = format!("{name}({})", type_list(&args));
    match select(cx.casts(), &named(name, cx.extensions()), &types) {
        Selection::Found(candidate) => {
            let expr = apply(cx, &candidate, args, name)?;
            let named_columns = OUTPUTS.iter().find(|(known, _)| {
                *known == name && candidate.definition.key.ends_with(" record[]")
            });
            let ty = match (named_columns, view_function(name)) {
                (Some((_, columns)), _) => row_of(columns),
                (None, Some(function)) => {
                    let columns = function.columns.iter().map(|it| (it.name.to_owned(), it.ty));
                    Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into()
                }
                (None, None) => row_type(name, expr.ty),
            };
            Ok(SetReturning {
                expr,
                columns: vec![(column_name(name).to_owned(), ty)],
                of_records: false,
                as_row: None,
            })
        }
        Selection::Nothing => Err(FunctionError::UndefinedFunction(shown)),
        Selection::Ambiguous => Err(FunctionError::AmbiguousFunction(shown)),
    }
}

/// The columns of the functions that answer an array of rows.
const OUTPUTS: [(&str, &str); 5] = [
    ("each", "key text,value text"),
    (
        "ts_debug",
        "alias text,description text,token text,dictionaries regdictionary[],dictionary \
         regdictionary,lexemes text[]",
    ),
    ("ts_parse", "tokid int4,token text"),
    ("ts_token_type", "tokid int4,alias text,description text"),
    ("unnest", "lexeme text,positions int2[],weights text[]"),
];

fn row_of(columns: &str) -> SqlType {
    let columns = columns
        .split(',')
        .filter_map(|column| column.split_once(' '))
        .map(|(name, ty)| (name.to_owned(), parse_type(ty)));
    Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into()
}

/// The name of the only column, where it is not the function's.
fn column_name(name: &str) -> &'static str {
    match name {
        "jsonb_array_elements"
        | "json_array_elements"
        | "jsonb_array_elements_text"
        | "json_array_elements_text" => "value",
        "pg_partition_ancestors" => "relid",
        _ => "",
    }
}

/// Whether the function answers records.
fn is_record_set(name: &str) -> bool {
    EACH.iter().any(|(each, ..)| *each == name)
        || is_defined_record_set(name)
        || catalog_records::is_record(name)
        || matches!(name, NUMBERED | OPTIONS | ACCESS_LISTS)
}

/// Whether the function needs a column definition list.
pub fn is_defined_record_set(name: &str) -> bool {
    RECORDS.iter().any(|(record, _)| *record == name)
}

/// The call of a function that answers records; `None` for other names.
fn record_set(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
) -> Option<Result<SetReturning>> {
    if is_defined_record_set(name) {
        let message =
            "a column definition list is required for functions returning \"record\"".to_owned();
        return Some(Err(FunctionError::WrongUse { sqlstate: SqlState::SYNTAX_ERROR, message }));
    }
    match name {
        NUMBERED => return Some(numbered_call(name, args)),
        OPTIONS => {
            return Some(array_call(
                cx,
                name,
                args,
                Scalar::Text,
                &[("option_name", Scalar::Text), ("option_value", Scalar::Text)],
            ));
        }
        ACCESS_LISTS => return Some(array_call(cx, name, args, Scalar::Text, &ACCESS_COLUMNS)),
        _ => {}
    }
    if let Some(record) = catalog_record(cx, name, args) {
        return Some(record);
    }
    let (name, argument, value) = EACH.iter().find(|(each, ..)| *each == name)?;
    Some(each_call(cx, name, *argument, *value, args))
}

/// The call of a function with the columns that the query defines.
pub fn defined_record_set(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
    columns: Vec<(String, SqlType)>,
) -> Result<SetReturning> {
    let argument = RECORDS
        .iter()
        .find(|(record, _)| *record == name)
        .map_or(Scalar::Json, |(_, argument)| *argument);
    let document = only_document(cx, name, args, argument)?;
    let mut types = vec![document.ty];
    let mut all = vec![document.expr];
    for (column, ty) in &columns {
        types.extend([Scalar::Text.into(), *ty]);
        all.extend([
            literal(&Datum::Text(column.clone()), Scalar::Text.into()).expr,
            null(*ty).expr,
        ]);
    }
    let result = SqlType::array_of(Scalar::Record.into());
    Ok(SetReturning {
        expr: TypedExpr::new(call_hidden(&defined_key(name), types, result, all), result),
        columns,
        of_records: true,
        as_row: None,
    })
}

/// The document that such a function takes.
fn only_document(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
    argument: Scalar,
) -> Result<TypedExpr> {
    let undefined = || FunctionError::UndefinedFunction(format!("{name}({})", type_list(args)));
    let [document] = args else { return Err(undefined()) };
    let ty: SqlType = argument.into();
    if !document.is_unknown() && document.ty != ty {
        return Err(undefined());
    }
    coerce(cx, document.clone(), ty, CastContext::Implicit)
}

fn each_call(
    cx: &ExprContext<'_>,
    name: &str,
    argument: Scalar,
    value: Scalar,
    args: &[TypedExpr],
) -> Result<SetReturning> {
    let document = only_document(cx, name, args, argument)?;
    let result = SqlType::array_of(Scalar::Record.into());
    let expr = TypedExpr::new(
        call_hidden(&key(name, argument), vec![document.ty], result, vec![document.expr]),
        result,
    );
    let columns = vec![("key".into(), Scalar::Text.into()), ("value".into(), value.into())];
    Ok(SetReturning { expr, columns, of_records: true, as_row: None })
}

/// The call of `_pg_expandarray`. A NULL after the array gives the kernel the elements' type.
fn numbered_call(name: &str, args: &[TypedExpr]) -> Result<SetReturning> {
    let ([array], true) = (args, args.iter().all(|arg| arg.ty.is_array)) else {
        return Err(FunctionError::UndefinedFunction(format!("{name}({})", type_list(args))));
    };
    let (element, result) = (array.ty.element(), SqlType::array_of(Scalar::Record.into()));
    let call = call_hidden(
        &defined_key(name),
        vec![array.ty, element],
        result,
        vec![array.expr.clone(), null(element).expr],
    );
    let columns = vec![("x".to_owned(), element), ("n".to_owned(), Scalar::Int4.into())];
    Ok(SetReturning { expr: TypedExpr::new(call, result), columns, of_records: true, as_row: None })
}

/// The call of a function over an array of that type.
fn array_call(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
    element: Scalar,
    columns: &[(&str, Scalar)],
) -> Result<SetReturning> {
    let array = match args {
        [array] if array.ty.is_array && array.ty.element().without_typmod() == element.into() => {
            array
        }
        [open] if open.is_unknown() => {
            &coerce(cx, open.clone(), SqlType::array_of(element.into()), CastContext::Implicit)?
        }
        _ => return Err(FunctionError::UndefinedFunction(format!("{name}({})", type_list(args)))),
    };
    let result = SqlType::array_of(Scalar::Record.into());
    let expr = TypedExpr::new(
        call_hidden(&defined_key(name), vec![array.ty], result, vec![array.expr.clone()]),
        result,
    );
    let columns = columns.iter().map(|(name, ty)| ((*name).to_owned(), (*ty).into())).collect();
    Ok(SetReturning { expr, columns, of_records: true, as_row: None })
}

/// A call of a catalog function that returns records; `None` for other names.
fn catalog_record(
    cx: &ExprContext<'_>,
    name: &str,
    args: &[TypedExpr],
) -> Option<Result<SetReturning>> {
    let is_variadic =
        name == "pg_get_publication_tables" && cx.settings.version == PostgresVersion::V18;
    let record =
        catalog_records::named(if is_variadic { catalog_records::PUBLISHED_18 } else { name })?;
    let undefined = || FunctionError::UndefinedFunction(format!("{name}({})", type_list(args)));
    let (mut all, count) = (args.to_vec(), record.arguments.len());
    if (count - record.optional_flags()..count).contains(&all.len()) {
        all.resize(count, literal(&Datum::Bool(false), Scalar::Bool.into()));
    }
    if (is_variadic || record.decodes())
        && all.len() + 1 >= count
        && !all.last().is_some_and(|it| it.ty.is_array)
    {
        let options = match all.split_off(count - 1) {
            none if none.is_empty() => Ok(null(SqlType::array_of(Scalar::Text.into()))),
            options => crate::resolve::array_constructor(cx, options),
        };
        all.extend(options);
    }
    if all.len() != count {
        return Some(Err(undefined()));
    }
    let given = all.iter().zip(record.arguments);
    let given = given.map(|(value, ty)| {
        coerce(cx, value.clone(), ty.ty(), CastContext::Implicit).map_err(|_| undefined())
    });
    Some(given.collect::<Result<Vec<TypedExpr>>>().map(|given| {
        let result = SqlType::array_of(Scalar::Record.into());
        let (types, values) = given.into_iter().map(|value| (value.ty, value.expr)).unzip();
        let expr =
            TypedExpr::new(call_hidden(&defined_key(record.name), types, result, values), result);
        let columns =
            record.columns.iter().map(|(name, ty)| ((*name).to_owned(), ty.ty())).collect();
        SetReturning { expr, columns, of_records: true, as_row: None }
    }))
}
