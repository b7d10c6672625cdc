//! Rows that are deleted some checkpoints after they were written. A flush or a merge that removes
//! a deletion too early brings its row back.

use std::collections::{BTreeMap, BTreeSet};

use super::user::{Done, User};

const ROWS: u32 = 60;
const PAUSE_MS_MAX: u64 = 1_500;
/// A few rows of this size fill a memtable.
const ROW_BYTES: usize = 3_000;
/// So many rows are there at first. They make the oldest run large, so that merges leave it out.
const FIRST: u32 = 200;

/// Whether each row is there, as far as its client knows.
pub(super) struct Rows(BTreeMap<u32, Option<bool>>);

pub(super) fn tables() -> [String; 2] {
    [
        "create table notes (id int primary key, v text)".to_owned(),
        format!("insert into notes select n, md5(n::text) from generate_series(1, {FIRST}) n"),
    ]
}

/// Adds rows, and deletes any of the earlier ones.
pub(super) async fn run(user: &User) -> Rows {
    let mut rows: BTreeMap<_, _> = (1..=FIRST).map(|id| (id, Some(true))).collect();
    let value = "x".repeat(ROW_BYTES);
    for id in FIRST + 1..=FIRST + ROWS {
        user.think(PAUSE_MS_MAX).await;
        let inserted = user.run_alone(&format!("insert into notes values ({id}, '{value}')")).await;
        rows.insert(id, inserted.effect());
        let old = 1 + user.random().below(id.into()) as u32;
        if rows[&old] == Some(true) {
            let deleted = user.run_alone(&format!("delete from notes where id = {old}")).await;
            rows.insert(old, deleted.effect().map(|is_deleted| !is_deleted));
        }
    }
    Rows(rows)
}

impl Rows {
    /// Fails if a row is not as its client has learned.
    pub(super) async fn check(&self, user: &User) -> Result<(), String> {
        let found = match user.run_alone("select id from notes").await {
            Done::Yes(table) => table,
            other => return Err(format!("the notes cannot be read: {other:?}")),
        };
        let found: BTreeSet<u32> = found.iter().filter_map(|it| it.first()?.parse().ok()).collect();
        match self.0.iter().find(|(id, is_there)| **is_there == Some(!found.contains(id))) {
            Some((id, Some(true))) => Err(format!("the note {id} is lost")),
            Some((id, _)) => Err(format!("the note {id} was deleted or refused, but is there")),
            None => Ok(()),
        }
    }
}
