//! How a statement reads an incremental materialized view.
//!
//! By default it reads the defining query, which is always right. Whoever knows better binds it
//! with [`syntax::variables::Names`] that have rows under one of the names below.

use common::ids::Oid;
use types::text::quoting::quote_ident;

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
pub(crate) fn corrected(view: &RelationInfo) -> String {
    let columns = view.columns.iter().map(|column| format!("s.{}", quote_ident(&column.name)));
    let (columns, stored) = (columns.collect::<Vec<_>>().join(", "), stored(view.oid));
    let [added, removed] = corrections(view.oid);
    format!(
        "SELECT {columns} FROM \"{stored}\" s WHERE NOT EXISTS (SELECT 1 FROM \"{removed}\" r \
         WHERE r.key = s.\"{KEY}\") UNION ALL SELECT * FROM \"{added}\""
    )
}
