//! `nextval` as a column kernel. A sequence's owner may be another node, so consecutive rows that
//! name the same sequence get their values with one request.

use common::columns::{array_from, cell};
use common::datum::Datum;
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

use super::catalog_information::ask_catalog;
use crate::definition::{Args, Call, Definition, columns};
use crate::error::{internal, raise, raise_row};

pub(super) fn nextval() -> Definition {
    columns("nextval(regclass) int8", next_values).volatile()
}

fn next_values(call: &Call<'_>, args: &ScalarFunctionArgs) -> Result<ColumnarValue> {
    let sequences = args.args[0].to_array(args.number_rows)?;
    let sequences = (0..args.number_rows)
        .map(|row| cell(&sequences, row, call.arg_types[0]).map_err(raise_row))
        .collect::<Result<Vec<_>>>()?;
    let mut values = Vec::with_capacity(sequences.len());
    for same in sequences.chunk_by(PartialEq::eq) {
        if same[0].is_null() {
            values.extend_from_slice(same);
            continue;
        }
        let asked = [same[0].clone(), Datum::Int8(same.len() as i64)];
        let Datum::Array(taken) = ask_catalog(&Args { values: &asked, call }).map_err(raise)?
        else {
            return Err(internal("a sequence returned no values".to_owned()));
        };
        values.extend(taken.iter().cloned());
    }
    Ok(ColumnarValue::Array(array_from(call.result, &values).map_err(raise_row)?))
}
