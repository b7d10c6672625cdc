//! The direction and collation of an ORDER BY item, in a query, an aggregate call or a window.

use common::collations::of_names;
use common::error::Report;
use common::sqlstate::SqlState;
use functions::collation::Derivation;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Direction, SortItem};

use crate::error::Result;

/// Descending, and NULLs first: PostgreSQL's NULLs are larger than everything.
pub(crate) fn direction(item: &SortItem) -> Result<(bool, bool)> {
    let descending = match &item.direction {
        Direction::Ascending => false,
        Direction::Descending => true,
        Direction::Using(operator) => match operator.symbol.as_str() {
            "<" | "~<~" => false,
            ">" | "~>~" => true,
            symbol => {
                let message = format!("operator {symbol} is not a valid ordering operator");
                let hint = "Ordering operators must be \"<\" or \">\" members of btree operator \
                            families.";
                let report = Report::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint);
                return Err(operator.span.locate(report).into());
            }
        },
    };
    Ok((descending, item.nulls_first.unwrap_or(descending)))
}

/// A value as an item sorts it: `USING ~<~` and `~>~` go by code points.
pub(crate) fn sorted_by(value: TypedExpr, item: &SortItem) -> TypedExpr {
    let is_pattern_order =
        matches!(&item.direction, Direction::Using(by) if by.symbol.ends_with('~'));
    if is_pattern_order { value.collated(Derivation::Implicit(of_names())) } else { value }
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
