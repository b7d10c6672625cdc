//! Sets of more than one column: their lists hold Arrow structs, whose fields are named by
//! position.
//!
//! The members of objects are pairs; `json_to_record` and its relatives answer the columns that the
//! query names in a column definition list: these travel as arguments, names as constants and types
//! as NULLs.

use std::sync::Arc;

use common::columns::{array_from, cell};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StructArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use types::error::ValueError;
use types::format_settings::FormatSettings;
use types::value::from_json;
use types::{json, size};

use crate::context::catalog_of;
use crate::definition::{Call, Definition, columns_typed, fail};
use crate::error::{Result, internal, raise, raise_row};

/// The functions over documents, with the types of the argument and of the values.
pub(crate) const EACH: &[(&str, Scalar, Scalar)] = &[
    ("json_each", Scalar::Json, Scalar::Json),
    ("jsonb_each", Scalar::Jsonb, Scalar::Jsonb),
    ("json_each_text", Scalar::Json, Scalar::Text),
    ("jsonb_each_text", Scalar::Jsonb, Scalar::Text),
];

/// The elements of an array with their numbers, which drivers ask of the columns of indexes and
/// constraints.
pub(crate) const NUMBERED: &str = "_pg_expandarray";
/// Options `name=value`, as the catalogs have them, split into their parts.
pub(crate) const OPTIONS: &str = "pg_options_to_table";

/// The items of access lists, split into their parts: whoever has the catalog knows the roles in
/// them.
pub(crate) const ACCESS_LISTS: &str = "aclexplode";
pub(crate) const ACCESS_COLUMNS: [(&str, Scalar); 4] = [
    ("grantor", Scalar::Oid),
    ("grantee", Scalar::Oid),
    ("privilege_type", Scalar::Text),
    ("is_grantable", Scalar::Bool),
];

/// The functions over documents whose columns the query defines, with the type of the argument.
pub(crate) const RECORDS: &[(&str, Scalar)] = &[
    ("json_to_record", Scalar::Json),
    ("jsonb_to_record", Scalar::Jsonb),
    ("json_to_recordset", Scalar::Json),
    ("jsonb_to_recordset", Scalar::Jsonb),
];

pub(crate) fn definitions() -> Vec<Definition> {
    let pairs = EACH.iter().map(|(name, argument, _)| {
        columns_typed(&key(name, *argument), each, |_| {
            list_of(&fields_of(&[DataType::Utf8, DataType::Utf8]))
        })
        .hidden()
    });
    let records = RECORDS.iter().map(|(name, _)| {
        columns_typed(&defined_key(name), defined_records, |args| {
            list_of(&fields_of_definitions(args))
        })
        .nullable()
        .stable()
        .hidden()
    });
    let numbered = columns_typed(&defined_key(NUMBERED), numbered, |args| {
        list_of(&fields_of(&[args.last().cloned().unwrap_or(DataType::Null), DataType::Int32]))
    })
    .nullable()
    .hidden();
    let options = columns_typed(&defined_key(OPTIONS), option_parts, |_| {
        list_of(&fields_of(&[DataType::Utf8, DataType::Utf8]))
    })
    .hidden();
    let access = columns_typed(&defined_key(ACCESS_LISTS), access_parts, |_| {
        list_of(&fields_of(&access_types()))
    })
    .stable()
    .hidden();
    pairs.chain(records).chain([numbered, options, access]).collect()
}

pub(crate) fn defined_key(name: &str) -> String {
    format!("records_of_{name}(variadic any) record[]")
}

pub(crate) fn key(name: &str, argument: Scalar) -> String {
    format!("records_of_{name}({}) record[]", argument.internal_name())
}

fn access_types() -> Vec<DataType> {
    ACCESS_COLUMNS.iter().map(|(_, ty)| SqlType::from(*ty).arrow()).collect()
}

fn access_parts(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let (arrays, constant) = documents(args)?;
    let ty = call.arg_types.first().copied().ok_or_else(|| internal("an array has a type"))?;
    let catalog = catalog_of(&args.config_options)
        .ok_or_else(|| internal("access lists are read where the catalog is"))?;
    let mut columns: Vec<Vec<Datum>> = vec![Vec::new(); ACCESS_COLUMNS.len()];
    let mut lengths = Vec::with_capacity(arrays.len());
    for row in 0..arrays.len() {
        let before = columns[0].len();
        let list = cell(&arrays, row, ty).map_err(raise_row)?;
        if let Datum::Array(_) = list
            && let Datum::Array(parts) = catalog
                .call(ACCESS_LISTS, &[list])
                .map_err(|report| DataFusionError::External(Box::new(report)))?
        {
            // One item's parts after the other's.
            for (at, part) in parts.iter().enumerate() {
                columns[at % ACCESS_COLUMNS.len()].push(part.clone());
            }
        }
        lengths.push(columns[0].len() - before);
    }
    let arrays_of = ACCESS_COLUMNS
        .iter()
        .zip(&columns)
        .map(|((_, ty), values)| array_from((*ty).into(), values).map_err(raise_row));
    let arrays_of = arrays_of.collect::<DataFusionResult<Vec<_>>>()?;
    answer(
        lists(fields_of(&access_types()), arrays_of, lengths, arrays.nulls().cloned())?,
        constant,
    )
}

fn option_parts(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let (arrays, constant) = documents(args)?;
    let ty = call.arg_types.first().copied().ok_or_else(|| internal("an array has a type"))?;
    let (mut names, mut values, mut lengths) =
        (Vec::new(), Vec::new(), Vec::with_capacity(arrays.len()));
    for row in 0..arrays.len() {
        let before = names.len();
        if let Datum::Array(options) = cell(&arrays, row, ty).map_err(raise_row)? {
            for option in options.iter() {
                let Datum::Text(option) = option else { continue };
                let (name, value) = option
                    .split_once('=')
                    .map_or((option.as_str(), None), |(name, value)| (name, Some(value)));
                names.push(name.to_owned());
                values.push(value.map(str::to_owned));
            }
        }
        lengths.push(names.len() - before);
    }
    let columns: Vec<ArrayRef> =
        vec![Arc::new(StringArray::from(names)), Arc::new(StringArray::from(values))];
    answer(
        lists(
            fields_of(&[DataType::Utf8, DataType::Utf8]),
            columns,
            lengths,
            arrays.nulls().cloned(),
        )?,
        constant,
    )
}

fn numbered(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let (arrays, constant) = documents(args)?;
    let ty = call.arg_types.first().copied().ok_or_else(|| internal("an array has a type"))?;
    let (mut elements, mut numbers, mut lengths) =
        (Vec::new(), Vec::new(), Vec::with_capacity(arrays.len()));
    for row in 0..arrays.len() {
        let before = numbers.len();
        if let Datum::Array(array) = cell(&arrays, row, ty).map_err(raise_row)? {
            elements.extend(array.iter().cloned());
            numbers.extend((1..).take(elements.len() - before).map(Datum::Int4));
        }
        lengths.push(numbers.len() - before);
    }
    let columns = [(ty.element(), &elements), (Scalar::Int4.into(), &numbers)];
    let columns = columns.into_iter().map(|(ty, values)| array_from(ty, values).map_err(raise_row));
    let columns = columns.collect::<DataFusionResult<Vec<_>>>()?;
    answer(
        lists(
            fields_of(&[ty.element().arrow(), DataType::Int32]),
            columns,
            lengths,
            arrays.nulls().cloned(),
        )?,
        constant,
    )
}

pub(crate) fn fields_of(types: &[DataType]) -> Fields {
    types.iter().enumerate().map(|(at, ty)| Field::new(at.to_string(), ty.clone(), true)).collect()
}

/// The fields that a definition list in the arguments declares: a document, then names and types by
/// turns.
fn fields_of_definitions(args: &[DataType]) -> Fields {
    let types: Vec<DataType> = args.iter().skip(2).step_by(2).cloned().collect();
    fields_of(&types)
}

pub(crate) fn list_of(fields: &Fields) -> DataType {
    DataType::List(Arc::new(Field::new("item", DataType::Struct(fields.clone()), true)))
}

/// Lists of records out of their columns and the lists' lengths.
pub(crate) fn lists(
    fields: Fields,
    columns: Vec<ArrayRef>,
    lengths: Vec<usize>,
    nulls: Option<NullBuffer>,
) -> DataFusionResult<ArrayRef> {
    lists_of(StructArray::try_new(fields, columns, None)?, lengths, nulls)
}

fn lists_of(
    records: StructArray,
    lengths: Vec<usize>,
    nulls: Option<NullBuffer>,
) -> DataFusionResult<ArrayRef> {
    let item = Arc::new(Field::new("item", records.data_type().clone(), true));
    let records = Arc::new(records);
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), records, nulls)?))
}

/// The documents of a call, and whether they are one constant.
fn documents(args: &ScalarFunctionArgs) -> DataFusionResult<(ArrayRef, bool)> {
    let argument =
        args.args.first().ok_or_else(|| internal("a set over a document has an argument"))?;
    let constant = matches!(argument, ColumnarValue::Scalar(_));
    Ok((argument.to_array(if constant { 1 } else { args.number_rows })?, constant))
}

pub(crate) fn answer(lists: ArrayRef, constant: bool) -> DataFusionResult<ColumnarValue> {
    Ok(if constant {
        ColumnarValue::Scalar(ScalarValue::try_from_array(&lists, 0)?)
    } else {
        ColumnarValue::Array(lists)
    })
}

/// The records that a definition list describes.
fn defined_records(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let function = call.name.trim_start_matches("records_of_");
    let (given, constant) = documents(args)?;
    let mut names = Vec::new();
    for name in args.args.iter().skip(1).step_by(2) {
        let ColumnarValue::Scalar(ScalarValue::Utf8(Some(name))) = name else {
            return Err(internal("a column's name is a constant"));
        };
        names.push(name.as_str());
    }
    let types: Vec<SqlType> = call.arg_types.iter().skip(2).step_by(2).copied().collect();
    let columns: Vec<(&str, SqlType)> = names.into_iter().zip(types.iter().copied()).collect();
    let mut values: Vec<Vec<Datum>> = vec![Vec::new(); columns.len()];
    let mut lengths = Vec::with_capacity(given.len());
    for document in given.as_string::<i32>() {
        let records =
            records(document, function, &columns, &call.settings.format).map_err(raise)?;
        lengths.push(records.len());
        for record in records {
            for (column, value) in values.iter_mut().zip(record) {
                column.push(value);
            }
        }
    }
    let arrays =
        types.iter().zip(&values).map(|(ty, column)| array_from(*ty, column).map_err(raise_row));
    let arrays = arrays.collect::<DataFusionResult<Vec<_>>>()?;
    let arrow: Vec<DataType> = arrays.iter().map(|array| array.data_type().clone()).collect();
    // The one record of a NULL document is NULL itself, so that no domain checks its columns.
    let nulls = given.nulls().filter(|_| !function.ends_with("set")).cloned();
    let records = StructArray::try_new(fields_of(&arrow), arrays, nulls)?;
    answer(lists_of(records, lengths, None)?, constant)
}

fn records(
    document: Option<&str>,
    function: &str,
    columns: &[(&str, SqlType)],
    format: &FormatSettings,
) -> Result<Vec<Vec<Datum>>, ValueError> {
    let nothing = vec![Datum::Null; columns.len()];
    let wrong = |message: String| fail(SqlState::INVALID_PARAMETER_VALUE, message);
    let is_set = function.ends_with("set");
    let Some(document) = document else {
        return Ok(if is_set { Vec::new() } else { vec![nothing] });
    };
    if !is_set {
        return match from_json::record_of(document, columns, format)? {
            Some(record) => Ok(vec![record]),
            None if json::type_of(document) == "array" => {
                wrong("cannot call populate_composite on an array".to_owned())
            }
            None => wrong("cannot call populate_composite on a scalar".to_owned()),
        };
    }
    let Some(elements) = json::elements(document)? else {
        return match json::type_of(document) {
            _ if function.starts_with("jsonb") => {
                wrong(format!("cannot call {function} on a non-array"))
            }
            "object" => wrong(format!("cannot call {function} on an object")),
            _ => wrong(format!("cannot call {function} on a scalar")),
        };
    };
    // Even an empty object has a value for each column.
    let _reserved = size::reserve_array(elements.len().saturating_mul(columns.len()), 0)?;
    let mut out = Vec::with_capacity(elements.len());
    for element in elements {
        match from_json::record_of(element, columns, format)? {
            Some(record) => out.push(record),
            None => return wrong(format!("argument of {function} must be an array of objects")),
        }
    }
    Ok(out)
}

/// The members of objects as pairs of texts.
fn each(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let function = call.name.trim_start_matches("records_of_");
    let as_text = function.ends_with("_text");
    let (documents, constant) = documents(args)?;
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    let mut lengths = Vec::with_capacity(documents.len());
    for document in documents.as_string::<i32>() {
        let before = keys.len();
        for (key, value) in document
            .map(|d| json::each(d, function))
            .transpose()
            .map_err(raise)?
            .unwrap_or_default()
        {
            keys.push(key);
            values.push(value_of(value, as_text).map_err(raise)?);
        }
        lengths.push(keys.len() - before);
    }
    let columns: Vec<ArrayRef> =
        vec![Arc::new(StringArray::from(keys)), Arc::new(StringArray::from(values))];
    let nulls = documents.nulls().cloned();
    answer(lists(fields_of(&[DataType::Utf8, DataType::Utf8]), columns, lengths, nulls)?, constant)
}

fn value_of(value: &str, as_text: bool) -> Result<Option<String>, ValueError> {
    if as_text { json::as_text(value) } else { Ok(Some(value.to_owned())) }
}
