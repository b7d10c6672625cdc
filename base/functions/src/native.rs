//! The functions of DataFusion that plans contain, because they mean what PostgreSQL's do.
//!
//! A serialised plan names them. The lists also have what DataFusion's rules put in their place,
//! such as `last_value` for `first_value` over the reverse order.

use std::sync::Arc;

use datafusion::functions::core::get_field;
use datafusion::functions_aggregate::{bool_and_or, count, first_last, min_max, sum};
use datafusion::functions_window::{nth_value, row_number};
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};

/// Returns the scalar function of that name.
pub fn scalar(name: &str) -> Option<Arc<ScalarUDF>> {
    (name == "get_field").then(get_field)
}

/// Returns the aggregate of that name.
pub fn aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    match name {
        "bool_and" => Some(bool_and_or::bool_and_udaf()),
        "bool_or" => Some(bool_and_or::bool_or_udaf()),
        "count" => Some(count::count_udaf()),
        "first_value" => Some(first_last::first_value_udaf()),
        "last_value" => Some(first_last::last_value_udaf()),
        "max" => Some(min_max::max_udaf()),
        "min" => Some(min_max::min_udaf()),
        "sum" => Some(sum::sum_udaf()),
        _ => None,
    }
}

/// Returns the window function of that name.
pub(crate) fn window(name: &str) -> Option<Arc<WindowUDF>> {
    match name {
        "first_value" => Some(nth_value::first_value_udwf()),
        "last_value" => Some(nth_value::last_value_udwf()),
        "nth_value" => Some(nth_value::nth_value_udwf()),
        "row_number" => Some(row_number::row_number_udwf()),
        _ => None,
    }
}
