//! The collation of an ORDER BY item, in a query, an aggregate call or a window.

use common::collations::of_names;
use functions::collation::Derivation;
use functions::typed_expr::TypedExpr;
use tree::SortItem;

/// A value as an item sorts it: `USING ~<~` and `~>~` go by code points.
pub(crate) fn sorted_by(value: TypedExpr, item: &SortItem) -> TypedExpr {
    if item.by_code_points { value.collated(Derivation::Implicit(of_names())) } else { value }
}

/// Whether the aggregate's result depends on the order of its rows.
pub(crate) fn depends_on_order(name: &str) -> bool {
    matches!(
        name,
        "array_agg"
            | "string_agg"
            | "json_agg"
            | "jsonb_agg"
            | "json_object_agg"
            | "jsonb_object_agg"
    )
}
