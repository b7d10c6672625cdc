//! Lists of conditions as one expression. DataFusion's AND and OR have two operands, and much of
//! its code descends them without a guard, so a long list must not become one deep chain.

use datafusion::logical_expr::Expr;

/// A list is joined from left to right in groups of this length, and the groups likewise.
const GROUP_LENGTH: usize = 16;

/// The AND of all, in their order; `None` of none.
pub fn conjunction(all: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    joined(all.into_iter().collect(), Expr::and)
}

/// Likewise their OR.
pub fn disjunction(all: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    joined(all.into_iter().collect(), Expr::or)
}

fn joined(mut all: Vec<Expr>, both: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    while all.len() > GROUP_LENGTH {
        let mut rest = all.into_iter();
        all = std::iter::from_fn(|| rest.by_ref().take(GROUP_LENGTH).reduce(both)).collect();
    }
    all.into_iter().reduce(both)
}
