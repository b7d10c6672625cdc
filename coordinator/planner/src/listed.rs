//! The columns of VALUES that need not be computed cell by cell.

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use functions::evaluation::call_order::are_columns;

use crate::expression::{Expression, Kind};

/// What the cells of a column are.
#[derive(Debug)]
pub(crate) enum ListedColumn {
    Constants(ArrayRef),
    /// By their numbers.
    Parameters(Vec<usize>),
    /// One expression in all rows, as a default is.
    Repeated,
    Other,
}

impl ListedColumn {
    pub(crate) fn all_of(rows: &[Vec<Expression>], width: usize) -> Vec<Self> {
        let is_order_free = rows.iter().flatten().map(Expression::volatile_calls).sum::<usize>()
            <= rows.len()
            || rows.len() > 1 && are_columns(rows, |cell| &cell.source);
        (0..width).map(|at| Self::of(rows, at, is_order_free).unwrap_or(Self::Other)).collect()
    }

    /// `is_order_free`: the order of volatile calls is not visible.
    fn of(rows: &[Vec<Expression>], at: usize, is_order_free: bool) -> Option<Self> {
        let mut cells = rows.iter().map(|row| &row[at]);
        let first = cells.clone().next().filter(|_| rows.len() > 1)?;
        let is_plain = |cell: &Expression| {
            cell.as_constant().is_some_and(|value| !value.data_type().is_nested())
        };
        if cells.clone().all(is_plain) {
            // Each type of iterator would compile this large function once more.
            let constants: Vec<_> = cells.filter_map(Expression::as_constant).cloned().collect();
            return ScalarValue::iter_to_array(constants).ok().map(Self::Constants);
        }
        let parameter =
            |cell: &Expression| if let Kind::Parameter(at) = cell.kind { Some(at) } else { None };
        if let Some(numbers) = cells.clone().map(parameter).collect() {
            return Some(Self::Parameters(numbers));
        }
        let is_repeated = (is_order_free || !first.is_volatile())
            && cells.all(|cell| cell.slots.is_empty() && cell.source == first.source);
        is_repeated.then_some(Self::Repeated)
    }
}
