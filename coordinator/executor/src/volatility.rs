//! Whether an expression or a statement can be compiled once, or depends on the time, the session
//! or a subquery.

use catalog::state::CatalogState;
use compiler::bound::Bound;
use datafusion::logical_expr::{Expr, Volatility};
use functions::effects::has_part;
use logical::nested::Nested;

/// Whether an expression depends on nothing but its columns and parameters.
pub(crate) fn is_immutable(expr: &Expr) -> bool {
    is_at_most(expr, Volatility::Immutable)
}

pub(crate) fn is_at_most(expr: &Expr, most: Volatility) -> bool {
    !has_part(expr, |part| match part {
        Expr::ScalarFunction(call) => {
            call.func.signature().volatility > most || Nested::of(part).is_some()
        }
        other => matches!(other, Expr::OuterReferenceColumn(..)),
    })
}

/// Whether a statement may have a constant such as `'now'`, also from a SQL function that was
/// inlined into it. That is read at binding, so the binding must not serve a later statement.
pub fn depends_on_moment(text: &str, bound: &Bound, state: &CatalogState) -> bool {
    names_a_moment(text) || inlines_a_moment(bound, state)
}

/// The same of its functions alone.
pub fn inlines_a_moment(bound: &Bound, state: &CatalogState) -> bool {
    let mut routines = bound.accesses.routines.iter().filter_map(|oid| state.routine(*oid));
    routines.any(|routine| routine.language == "sql" && names_a_moment(&routine.body))
}

/// Whether a text may hold such a constant.
pub fn names_a_moment(text: &str) -> bool {
    const MOMENTS: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];
    let text = text.to_ascii_lowercase();
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    MOMENTS.iter().any(|moment| {
        text.match_indices(moment).any(|(at, _)| {
            let after = &text[at + moment.len()..];
            // `now()` is a function.
            !text[..at].ends_with(is_part)
                && !after.starts_with(is_part)
                && !after.trim_start().starts_with('(')
        })
    })
}
