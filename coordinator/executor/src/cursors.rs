//! The cursors of a session: DECLARE makes them, FETCH and MOVE walk them, CLOSE or the end of
//! their transaction ends them.
//!
//! A cursor reads a query's rows as they are asked for ([`scroll::ScrollRows`]). It belongs to its
//! block, and to the savepoint after which it was declared; one WITH HOLD has all its rows read
//! when the block commits, and stays until the session ends. Portals of the protocol become cursors
//! when a statement names them.

pub(crate) mod scroll;
mod spool;
pub mod statements;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::UInt32Type;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::bound::OutputColumn;
use parking_lot::Mutex;

pub use scroll::{Scroll, ScrollRows};

/// Cursors that a session may have open.
const CURSORS_MAX: usize = 1_000;

/// A row's key, and the oid of its own table.
pub const KEY_COLUMNS: usize = 2;

/// What a cursor is made of.
pub struct CursorParts {
    pub name: String,
    /// The statement that made it.
    pub statement: Arc<str>,
    /// The columns that it shows. After them its rows have [`KEY_COLUMNS`] for each of `keys`.
    pub columns: Arc<[OutputColumn]>,
    pub keys: Vec<Oid>,
    pub is_binary: bool,
    /// The format codes in which the protocol sends its columns.
    pub formats: Vec<i16>,
    pub is_holdable: bool,
    pub created_micros: i64,
    pub state: Arc<CatalogState>,
    pub rows: ScrollRows,
}

/// A cursor.
pub struct Cursor {
    pub name: String,
    pub statement: Arc<str>,
    pub columns: Arc<[OutputColumn]>,
    pub keys: Vec<Oid>,
    /// The catalog by which those keys were made.
    state: Arc<CatalogState>,
    pub is_binary: bool,
    pub formats: Vec<i16>,
    pub is_holdable: bool,
    pub is_scrollable: bool,
    pub created_micros: i64,
    pub rows: tokio::sync::Mutex<ScrollRows>,
    /// An error has ended it.
    failed: AtomicBool,
    /// The row where it stands, as far as its keys are known.
    current: Mutex<Option<(RecordBatch, usize)>>,
}

impl Cursor {
    fn new(parts: CursorParts) -> Self {
        Self {
            name: parts.name,
            statement: parts.statement,
            columns: parts.columns,
            keys: parts.keys,
            state: parts.state,
            is_binary: parts.is_binary,
            formats: parts.formats,
            is_holdable: parts.is_holdable,
            is_scrollable: parts.rows.scroll() != Scroll::Never,
            created_micros: parts.created_micros,
            rows: tokio::sync::Mutex::new(parts.rows),
            failed: AtomicBool::new(false),
            current: Mutex::default(),
        }
    }

    /// After an error: it gives no more rows.
    pub(crate) fn fail(&self) {
        self.failed.store(true, Ordering::Relaxed);
    }

    /// 55000 after an error.
    pub fn check(&self) -> Result<(), Report> {
        match self.failed.load(Ordering::Relaxed) {
            true => Err(Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("portal \"{}\" cannot be run", self.name),
            )),
            false => Ok(()),
        }
    }

    /// Notes where the cursor stands now.
    pub(crate) fn set_current(&self, current: Option<(RecordBatch, usize)>) {
        if !self.keys.is_empty() {
            *self.current.lock() = current;
        }
    }

    /// The key of the current row of a table, and the table that it is in: the same, or one that
    /// inherits from it.
    fn row_key(&self, relation: Oid, relation_name: &str) -> Result<(Vec<u8>, Oid), Report> {
        let state = |message: String| Report::new(SqlState::INVALID_CURSOR_STATE, message);
        let not_simple = || {
            state(format!(
                "cursor \"{}\" is not a simply updatable scan of table \"{relation_name}\"",
                self.name
            ))
        };
        let named = self.keys.iter().position(|key| *key == relation);
        let current = self.current.lock();
        let Some((batch, row)) = current.as_ref() else {
            let not_there =
                || state(format!("cursor \"{}\" is not positioned on a row", self.name));
            return Err(if named.is_some() { not_there() } else { not_simple() });
        };
        let column = |position: usize, part: usize| {
            batch.columns().get(self.columns.len() + KEY_COLUMNS * position + part)
        };
        let table = |position: usize| {
            Some(Oid(column(position, 1)?.as_primitive_opt::<UInt32Type>()?.value(*row)))
        };
        let position = named
            .or_else(|| (0..self.keys.len()).find(|position| table(*position) == Some(relation)))
            .ok_or_else(not_simple)?;
        let keys = column(position, 0).and_then(|column| column.as_binary_opt::<i32>());
        let key =
            keys.filter(|keys| keys.is_valid(*row)).ok_or_else(not_simple)?.value(*row).to_vec();
        Ok((key, table(position).ok_or_else(not_simple)?))
    }
}

struct Entry {
    cursor: Arc<Cursor>,
    /// How many savepoints its block had when it was made; `None`: it has outlived its block.
    level: Option<usize>,
}

/// The cursors of a session by name.
#[derive(Default)]
pub struct Cursors(Mutex<HashMap<String, Entry>>);

/// 34000.
pub fn missing(name: &str) -> Report {
    Report::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

/// 42P03.
pub fn duplicate(name: &str) -> Report {
    Report::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists"))
}

impl Cursors {
    /// Opens a cursor in a block with so many savepoints.
    pub fn open(&self, parts: CursorParts, level: usize) -> Result<(), Report> {
        let mut cursors = self.0.lock();
        if cursors.len() >= CURSORS_MAX {
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many open cursors"));
        }
        if cursors.contains_key(&parts.name) {
            return Err(duplicate(&parts.name));
        }
        let name = parts.name.clone();
        cursors.insert(name, Entry { cursor: Arc::new(Cursor::new(parts)), level: Some(level) });
        Ok(())
    }

    /// The cursor of that name.
    pub fn get(&self, name: &str) -> Option<Arc<Cursor>> {
        self.0.lock().get(name).map(|entry| Arc::clone(&entry.cursor))
    }

    /// Ends a cursor; answers whether there was one.
    pub fn close(&self, name: &str) -> bool {
        self.0.lock().remove(name).is_some()
    }

    /// Ends all of them.
    pub fn close_all(&self) {
        self.0.lock().clear();
    }

    /// All cursors, by name.
    pub fn all(&self) -> Vec<Arc<Cursor>> {
        let mut all: Vec<_> =
            self.0.lock().values().map(|entry| Arc::clone(&entry.cursor)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// The key of the row of a table where a cursor stands, and the table that the row is in.
    pub fn row_key(
        &self,
        now: &CatalogState,
        name: &str,
        relation: Oid,
        relation_name: &str,
    ) -> Result<(Vec<u8>, Oid), Report> {
        let cursor = self.get(name).ok_or_else(|| missing(name))?;
        let (key, table) = cursor.row_key(relation, relation_name)?;
        let [before, after] =
            [&*cursor.state, now].map(|state| state.table(table).map(|table| table.storage));
        let is_repartitioned = before != after
            && after
                .and_then(|storage| now.partition_map(storage))
                .is_some_and(|map| map.origin.is_some());
        if is_repartitioned {
            Err(query::access::table::repartitioned(relation_name))
        } else {
            Ok((key, table))
        }
    }

    /// Before the block commits: reads what the cursors that outlive it have not read yet.
    pub(crate) async fn hold(&self) -> Result<(), Report> {
        let held: Vec<Arc<Cursor>> = self
            .0
            .lock()
            .values()
            .filter(|e| e.cursor.is_holdable && e.level.is_some())
            .map(|e| Arc::clone(&e.cursor))
            .collect();
        for cursor in held {
            cursor.rows.lock().await.read_all().await?;
        }
        Ok(())
    }

    /// The block has ended.
    pub fn end_block(&self, committed: bool) {
        self.0.lock().retain(|_, entry| {
            let stays = entry.level.is_none() || (committed && entry.cursor.is_holdable);
            entry.level = None;
            stays
        });
    }

    /// Rolls back to the savepoint at that index (from 0): later cursors are removed.
    pub(crate) fn roll_back_to(&self, savepoint: usize) {
        self.0.lock().retain(|_, entry| entry.level.is_none_or(|level| level <= savepoint));
    }

    /// Forgets the savepoints from that index on.
    pub(crate) fn release(&self, savepoint: usize) {
        for level in self.0.lock().values_mut().filter_map(|entry| entry.level.as_mut()) {
            *level = (*level).min(savepoint);
        }
    }
}
