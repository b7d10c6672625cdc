//! How a statement reads an incremental materialized view.
//!
//! By default it reads the defining query, which is always right. Whoever knows better binds it
//! with [`syntax::variables::Names`] that have rows under one of the names below.

use common::ids::Oid;
use syntax::ast::{Expr, ObjectName, Query, Select, Source};

use crate::schema::RelationInfo;

/// The system column with a stored row's key.
pub const KEY: &str = "\u{1}key";

/// With this name the view's stored rows are read as they are. In a built-in statement it names
/// those rows.
pub fn stored(view: Oid) -> String {
    format!("\u{1}stored {view}")
}

/// With these two names, the rows that the stored ones lack, and the keys of those that are too
/// many.
pub fn corrections(view: Oid) -> [String; 2] {
    ["added", "removed"].map(|kind| format!("\u{1}{kind} {view}"))
}

/// The view whose [`stored`] rows a name means.
pub(crate) fn of_stored(name: &str) -> Option<Oid> {
    name.strip_prefix("\u{1}stored ")?.parse().ok().map(Oid)
}

/// The stored rows with their corrections.
pub fn corrected(view: &RelationInfo) -> Query {
    let table = |name: &str| Source::table(ObjectName::new([name]));
    let [added, removed] = corrections(view.oid);
    let is_removed = Select::of([Expr::number(1)])
        .reading(table(&removed).named("r"))
        .filtered(Expr::column(["r", "key"]).binary("=", Expr::column(["s", KEY])));
    let kept = Select::of(view.columns.iter().map(|column| Expr::column(["s", &column.name])))
        .reading(table(&stored(view.oid)).named("s"))
        .filtered(!Expr::exists(is_removed));
    Query::from(kept).union(true, Select::of([Expr::star(None)]).reading(table(&added)))
}
