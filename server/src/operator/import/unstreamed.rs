//! What no stream carries: the positions of sequences, and the rows of materialized views.

use std::collections::BTreeSet;

use types::text::quoting::quote_literal;

use super::side::Side;
use super::tables::RELATIONS;
use super::{Result, warn};

/// Gives the sequences of `to` the positions that they have at `from`.
pub(super) async fn copy_sequences(from: &Side, to: &Side) -> Result<()> {
    let mut sql = String::new();
    for name in in_both(from, to, "relkind = 'S'", "true").await? {
        let position = format!("SELECT last_value, is_called FROM {name}");
        for [last, is_called] in from.rows(&position).await? {
            let [name, last, is_called] = [&name, &last, &is_called].map(|it| quote_literal(it));
            sql += &format!("SELECT setval({name}, {last}, {is_called});");
        }
    }
    to.execute(&sql).await
}

/// The materialized views that have rows at `from` and exist at `to`, each after those that it
/// reads. `source` is one of the two.
pub(super) async fn views(source: &Side, from: &Side, to: &Side) -> Result<Vec<String>> {
    let wanted = in_both(from, to, "relkind = 'm'", "relispopulated").await?;
    // A view reads, directly or not, more relations than any view that it reads.
    let ordered = format!(
        "WITH RECURSIVE direct AS (
            SELECT ev_class AS reader, refobjid AS used FROM pg_rewrite r JOIN pg_depend
                ON classid = 'pg_rewrite'::regclass AND objid = r.oid
            WHERE refclassid = 'pg_class'::regclass AND refobjid <> ev_class AND ev_type = '1'),
        below AS (SELECT reader, used FROM direct
            UNION SELECT b.reader, d.used FROM below b JOIN direct d ON d.reader = b.used)
        SELECT name FROM {RELATIONS} LEFT JOIN below ON reader = c.oid WHERE relkind = 'm'
        GROUP BY c.oid, name ORDER BY count(used), c.oid"
    );
    Ok(source.lines(&ordered).await?.into_iter().filter(|it| wanted.contains(it)).collect())
}

/// Refreshes a view under the database's own settings, on which its rows may depend. They stay
/// until the transaction ends.
pub(super) async fn refresh(side: &Side, view: &str) -> Result<()> {
    let formats =
        ["DateStyle", "IntervalStyle", "extra_float_digits", "bytea_output", "lc_monetary"];
    let defaults = formats.map(|name| format!("SET LOCAL {name} TO DEFAULT;")).concat();
    side.run_user_code(&format!("{defaults} REFRESH MATERIALIZED VIEW {view}")).await
}

/// Reports a view that keeps the rows that it had, if any.
pub(super) fn warn_of(view: &str, refreshed: Result<()>) -> Result<()> {
    refreshed.or_else(|error| warn(&format!("{view} cannot be refreshed at {error}")))
}

/// The relations of a kind that meet a condition at `from` and exist at `to`. It names the others.
async fn in_both(from: &Side, to: &Side, kind: &str, wanted: &str) -> Result<BTreeSet<String>> {
    let present: BTreeSet<String> = to.relations(kind).await?.into_iter().collect();
    let all = from.relations(&format!("{kind} AND {wanted}")).await?;
    let (both, missing): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| present.contains(it));
    if !missing.is_empty() {
        warn(&format!(
            "Only {} has these, so they are left out: {}.",
            from.label,
            missing.join(", ")
        ))?;
    }
    Ok(both.into_iter().collect())
}
