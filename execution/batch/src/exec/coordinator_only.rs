//! Which expressions only a coordinator can compute: those that read the catalog or the session, or
//! that a worker cannot decode.

use datafusion::common::tree_node::TreeNode;
use std::sync::Arc;

use datafusion::logical_expr::ScalarUDF;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::resolve::registry;

/// Begins the name of a function that stands for a constant, in a plan that is only shown.
pub(crate) const UNKNOWN_VALUE: char = '\u{2}';

/// Whether this node of an expression, apart from its children, needs the coordinator.
pub(crate) fn is_bound_to_coordinator(part: &Arc<dyn PhysicalExpr>) -> bool {
    part.downcast_ref().is_some_and(|call: &ScalarFunctionExpr| {
        !call.name().starts_with(UNKNOWN_VALUE) && needs_coordinator(call.fun())
    })
}

/// Whether no worker can call a function.
pub(crate) fn needs_coordinator(function: &ScalarUDF) -> bool {
    reads_session(function.name())
        || functions::effects::names_objects(function)
        || functions::evaluation::live_settings::is_live(function)
        // Workers of version 0.1.0 lack this comparison of volatile rows.
        || function.name().starts_with("any_all_rows(")
        || registry::scalar_udf(function.name()).is_none()
}

/// Whether an expression can be computed anywhere and any number of times, with the same result and
/// no effect.
pub(crate) fn is_repeatable(expr: &Arc<dyn PhysicalExpr>) -> bool {
    !expr
        .exists(|part| Ok(part.is_volatile_node() || is_bound_to_coordinator(part)))
        .unwrap_or(true)
}

/// Functions that ask the catalog or the session.
fn reads_session(name: &str) -> bool {
    [
        "pg_",
        "has_",
        "obj_description",
        "col_description",
        "current_schema",
        "current_setting",
        "set_config",
        "format_type",
        "nextval",
        "currval",
        "lastval",
        "setval",
        functions::CURSOR_ROW_KEY,
        functions::CURSOR_ROW_TABLE,
    ]
    .iter()
    .any(|part| name.contains(part))
}
