//! What an ORDER BY item sorts by, in a query, an aggregate call or a window, and whether two
//! values are the same key.

use common::collations::of_names;
use functions::collation::Derivation;
use functions::context::ExprContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::SortItem;

use crate::context::Compiler;

/// Gives the form by which values are sorted or grouped.
type KeyForm = fn(&ExprContext<'_>, TypedExpr) -> functions::error::Result<TypedExpr>;

impl Compiler<'_> {
    /// Whether two values are equal and have the same order.
    pub(crate) fn sort_alike(&self, one: &TypedExpr, other: &TypedExpr) -> bool {
        self.is_same_key(one, other, resolve::sort_key_expr)
    }

    /// Whether two values are equal and form the same groups.
    pub(crate) fn group_alike(&self, one: &TypedExpr, other: &TypedExpr) -> bool {
        self.is_same_key(one, other, resolve::group_key_expr)
    }

    /// Equal expressions are not enough: `s::citext` and `s COLLATE x` have that of `s`.
    fn is_same_key(&self, one: &TypedExpr, other: &TypedExpr, form: KeyForm) -> bool {
        let kind = |value: &TypedExpr| (value.ty.scalar, value.collation);
        let key = |value: &TypedExpr| form(&self.cx(), value.clone()).ok().map(|key| key.expr);
        one.expr == other.expr && (kind(one) == kind(other) || key(one) == key(other))
    }
}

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
