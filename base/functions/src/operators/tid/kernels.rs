//! The functions that compute and compare `tid` values.

use std::cmp::Ordering;
use std::sync::Arc;

use common::columns::cell;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::arrow::array::BooleanArray;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use types::error::ValueError;

use super::MATCHED;
use super::numbering::{self, SHORT_BYTES};
use crate::context::catalog_of;
use crate::definition::{Call, Definition, columns, from_report, row};
use crate::error::{raise, raise_row};

pub(super) const OF_ROW: &str = "pg_tid_of_row(variadic any) tid";
pub(super) const OF_CATALOG_ROW: &str = "pg_tid_of_catalog_row(variadic any) tid";
pub(super) const SHORTENED: &str = "pg_tid_shortened(tid) tid";
pub(super) const EQUAL: &str = "pg_tid_equal(tid,tid) bool";
pub(super) const LESS: &str = "pg_tid_less(tid,tid) bool";
pub(super) const LESS_OR_EQUAL: &str = "pg_tid_less_or_equal(tid,tid) bool";
pub(super) const AMONG: &str = "pg_tid_among(tid,tid[]) bool";

/// The first and last position that a row in block 0 can have in PostgreSQL.
const FIRST_PLACE: (u64, u64) = (0, 1);
const LAST_PLACE: (u64, u64) = (0, 291);

pub(crate) fn definitions() -> Vec<Definition> {
    let all = [
        row(OF_ROW, |a| tid(numbering::full(a.oid(1)?, a.bytes(0)?))),
        row(OF_CATALOG_ROW, |a| tid(numbering::full(0, format!("{:?}", a.values).as_bytes())))
            .nullable(),
        row(SHORTENED, |a| tid(short(a.bytes(0)?).to_vec())),
        row(EQUAL, |a| equal(a.call, a.bytes(0)?, a.bytes(1)?).map(Datum::Bool)),
        row(LESS, |a| less(a.call, a.bytes(0)?, a.bytes(1)?).map(Datum::Bool)),
        row(LESS_OR_EQUAL, |a| Ok(Datum::Bool(!less(a.call, a.bytes(1)?, a.bytes(0)?)?))),
        columns(AMONG, among).nullable(),
    ];
    all.map(Definition::hidden).into()
}

fn tid(bytes: Vec<u8>) -> Result<Datum, ValueError> {
    Ok(Datum::Bytea(bytes.into()))
}

fn bytes(value: &Datum) -> Option<&[u8]> {
    if let Datum::Bytea(bytes) = value { Some(&bytes[..]) } else { None }
}

fn short(tid: &[u8]) -> &[u8] {
    tid.get(..SHORT_BYTES).unwrap_or(tid)
}

fn is_full(tid: &[u8]) -> bool {
    tid.len() > SHORT_BYTES
}

/// Whether a value stands for one particular row of block 0, which nothing here corresponds to.
fn is_in_first_block(tid: &[u8]) -> bool {
    (FIRST_PLACE..=LAST_PLACE).contains(&numbering::place(tid))
}

fn equal(call: &Call<'_>, left: &[u8], right: &[u8]) -> Result<bool, ValueError> {
    let (row, other) = match (is_full(left), is_full(right)) {
        (true, false) => (left, right),
        (false, true) => (right, left),
        _ => return Ok(left == right),
    };
    if is_in_first_block(other) {
        return Err(no_position());
    }
    Ok(order_of_row(call, row, other)?.is_eq())
}

fn less(call: &Call<'_>, left: &[u8], right: &[u8]) -> Result<bool, ValueError> {
    let is_boundary = |tid| numbering::number(tid).is_none();
    let ends = [FIRST_PLACE, LAST_PLACE];
    let [first, last] = match (is_full(left), is_full(right)) {
        (true, false) if is_boundary(right) => ends.map(|end| end < numbering::place(right)),
        (false, true) if is_boundary(left) => ends.map(|end| numbering::place(left) < end),
        (true, false) => return Ok(order_of_row(call, left, right)?.is_lt()),
        (false, true) => return Ok(order_of_row(call, right, left)?.is_gt()),
        _ => return Ok(left < right),
    };
    if first == last { Ok(first) } else { Err(no_position()) }
}

/// Compares a full value with a short one, and records a match.
fn order_of_row(call: &Call<'_>, row: &[u8], other: &[u8]) -> Result<Ordering, ValueError> {
    let order = short(row).cmp(other);
    if order.is_eq()
        && let Some(statement) = catalog_of(call.config)
        && let Some((sought, key)) = row.split_at_checked(SHORT_BYTES + size_of::<u32>())
    {
        let parts = [sought, key].map(|part| Datum::Bytea(part.to_vec().into()));
        statement.call(MATCHED, &parts).map_err(from_report)?;
    }
    Ok(order)
}

fn no_position() -> ValueError {
    let message = "selecting rows by their position in a block is not supported";
    let hint = "Use a ctid that a query has returned, or a range of whole blocks.";
    from_report(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint))
}

/// The elements of an array, in order.
struct Elements<'a> {
    sorted: Vec<&'a [u8]>,
    has_null: bool,
    has_position: bool,
}

impl<'a> Elements<'a> {
    fn of(array: &'a [Datum]) -> Self {
        let mut sorted: Vec<&[u8]> = array.iter().filter_map(bytes).collect();
        sorted.sort_unstable();
        let has_position = sorted.iter().any(|element| is_in_first_block(element));
        Self { has_null: sorted.len() < array.len(), has_position, sorted }
    }

    fn contain(&self, call: &Call<'_>, value: &Datum) -> Result<Option<bool>, ValueError> {
        let Some(value) = bytes(value) else {
            return Ok((self.sorted.is_empty() && !self.has_null).then_some(false));
        };
        if self.has_position && is_full(value) {
            return Err(no_position());
        }
        let first = self.sorted.partition_point(|element| *element < short(value));
        for element in self.sorted[first..].iter().take_while(|next| short(next) == short(value)) {
            if equal(call, value, element)? {
                return Ok(Some(true));
            }
        }
        Ok((!self.has_null).then_some(false))
    }
}

fn among(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let values = args.args[0].to_array(args.number_rows)?;
    // A constant array is sorted once for all rows.
    let arrays = args.args[1].to_array(1)?;
    let rows_per_array = values.len() / arrays.len().max(1);
    let mut found = Vec::with_capacity(values.len());
    for at in 0..arrays.len() {
        let array = cell(&arrays, at, call.arg_types[1]).map_err(raise_row)?;
        let elements = if let Datum::Array(all) = &array { Some(Elements::of(all)) } else { None };
        for row in at * rows_per_array..(at + 1) * rows_per_array {
            let value = cell(&values, row, call.arg_types[0]).map_err(raise_row)?;
            found.push(match &elements {
                Some(elements) => elements.contain(call, &value).map_err(raise)?,
                None => None,
            });
        }
    }
    Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(found))))
}
