//! The direction and collation of an ORDER BY item, in a query, an aggregate call or a window.

use common::collations::of_names;
use common::error::Report;
use common::sqlstate::SqlState;
use functions::collation::Derivation;
use functions::typed_expr::TypedExpr;

use crate::error::Result;

/// Descending, and NULLs first: PostgreSQL's NULLs are larger than everything.
pub(crate) fn direction(item: &sqlparser::ast::OrderByExpr) -> Result<(bool, bool)> {
    let descending = match &item.options.sort {
        None | Some(sqlparser::ast::OrderBySort::Asc) => false,
        Some(sqlparser::ast::OrderBySort::Desc) => true,
        Some(sqlparser::ast::OrderBySort::Using(operator)) => {
            match operator.to_string().rsplit('.').next() {
                Some("<" | "~<~") => false,
                Some(">" | "~>~") => true,
                _ => {
                    let report = Report::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("operator {operator} is not a valid ordering operator"),
                    );
                    return Err(report
                        .with_hint(
                            "Ordering operators must be \"<\" or \">\" members of btree operator \
                             families.",
                        )
                        .into());
                }
            }
        }
    };
    Ok((descending, item.options.nulls_first.unwrap_or(descending)))
}

/// A value as an item sorts it: `USING ~<~` and `~>~` go by code points.
pub(crate) fn sorted_by(value: TypedExpr, item: &sqlparser::ast::OrderByExpr) -> TypedExpr {
    let is_pattern_order = matches!(&item.options.sort, Some(sqlparser::ast::OrderBySort::Using(by))
        if by.to_string().ends_with('~'));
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
