//! The cursors of a session: DECLARE makes them, FETCH and MOVE walk them, CLOSE or the end of
//! their transaction ends them.
//!
//! A cursor reads a query's rows as they are asked for ([`scroll::ScrollRows`]). It belongs to its
//! block, and to the savepoint after which it was declared; one WITH HOLD has all its rows read
//! when the block commits, and stays until the session ends. Portals of the protocol become cursors
//! when a statement names them. WHERE CURRENT OF finds a cursor's row by its key, which it follows
//! through the transaction's own changes ([`MovedRows`]), but not through those of others
//! (`lost_rows`).

mod digest;
mod lazy_parts;
pub(crate) mod lost_rows;
pub mod paced;
pub mod pinned;
mod readers;
pub(crate) mod relocking;
mod reopening;
pub(crate) mod scroll;
mod spool;
pub mod statements;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::UInt32Type;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{Oid, RelationId};
use common::sqlstate::SqlState;
use compiler::accesses::AccessKind;
use compiler::bound::{BoundStatement, OutputColumn};
use parking_lot::Mutex;
use schema::write_set::WriteSet;
use txn::snapshots::Snapshot;
use txn::transaction::moved_rows::MovedRows;

use crate::prepared::Prepared;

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
    /// The relations that its query names.
    pub relations: Vec<Oid>,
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
    /// The first step of [`MovedRows`] that its snapshot does not see.
    first_move: usize,
    relations: Vec<Oid>,
    pub is_binary: bool,
    pub formats: Vec<i16>,
    pub is_holdable: bool,
    pub is_scrollable: bool,
    pub created_micros: i64,
    pub rows: tokio::sync::Mutex<ScrollRows>,
    /// An error has ended it.
    failed: AtomicBool,
    /// How often it has moved.
    moves: AtomicU64,
    /// The row where it stands, as far as its keys are known.
    current: Mutex<Option<(RecordBatch, usize)>>,
    /// The key and the table of the last of its rows that another transaction was found to have
    /// deleted.
    deleted: Mutex<Option<(Vec<u8>, Oid)>>,
}

impl Cursor {
    fn new(parts: CursorParts, first_move: usize) -> Self {
        Self {
            name: parts.name,
            statement: parts.statement,
            columns: parts.columns,
            keys: parts.keys,
            state: parts.state,
            first_move,
            relations: parts.relations,
            is_binary: parts.is_binary,
            formats: parts.formats,
            is_holdable: parts.is_holdable,
            is_scrollable: parts.rows.scroll() != Scroll::Never,
            created_micros: parts.created_micros,
            rows: tokio::sync::Mutex::new(parts.rows),
            failed: AtomicBool::new(false),
            moves: AtomicU64::new(0),
            current: Mutex::default(),
            deleted: Mutex::default(),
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
        self.moves.fetch_add(1, Ordering::Relaxed);
        if !self.keys.is_empty() {
            *self.current.lock() = current;
        }
    }

    /// A number that every FETCH and MOVE changes.
    pub(crate) fn moves(&self) -> u64 {
        self.moves.load(Ordering::Relaxed)
    }

    /// Whether it may have keys of the rows in a key space.
    fn has_keys_of(&self, storage: RelationId) -> bool {
        let table = self.state.table_of_storage(storage).filter(|table| table.storage == storage);
        table.is_some_and(|table| self.keys.contains(&table.oid) || !table.parents.is_empty())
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
    /// Its snapshot, if WHERE CURRENT OF can name its rows and it does not lock them.
    snapshot: Option<Arc<Snapshot>>,
}

/// The cursors of a session by name.
#[derive(Default)]
pub struct Cursors {
    by_name: Mutex<HashMap<String, Entry>>,
    moved: Arc<MovedRows>,
    /// The statements that are running and may run others, the innermost last.
    running: Mutex<Vec<RunningStatement>>,
}

struct RunningStatement {
    prepared: Arc<Prepared>,
    /// Whether it has written all its rows, so that only its checks and AFTER triggers are left.
    has_written: bool,
}

/// A statement whose tables are in use like those of a cursor, until this is dropped.
pub struct InUse(Arc<Cursors>);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.running.lock().pop();
    }
}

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
        let mut cursors = self.by_name.lock();
        if cursors.len() >= CURSORS_MAX {
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many open cursors"));
        }
        if cursors.contains_key(&parts.name) {
            return Err(duplicate(&parts.name));
        }
        let name = parts.name.clone();
        let cursor = Arc::new(Cursor::new(parts, self.moved.steps()));
        cursors.insert(name, Entry { cursor, level: Some(level), snapshot: None });
        Ok(())
    }

    /// Keeps the versions from a cursor's snapshot on, until it is closed or its block ends.
    fn keep_snapshot(&self, name: &str, snapshot: Option<Arc<Snapshot>>) {
        if let Some(entry) = self.by_name.lock().get_mut(name) {
            entry.snapshot = snapshot;
        }
    }

    /// Makes a cursor end with a rollback to any of so many savepoints.
    fn give_to_level(&self, name: &str, level: usize) {
        if let Some(entry) = self.by_name.lock().get_mut(name) {
            entry.level = entry.level.map(|own| own.max(level));
        }
    }

    /// The cursor of that name.
    pub fn get(&self, name: &str) -> Option<Arc<Cursor>> {
        self.by_name.lock().get(name).map(|entry| Arc::clone(&entry.cursor))
    }

    /// Ends a cursor; answers whether there was one.
    pub fn close(&self, name: &str) -> bool {
        self.by_name.lock().remove(name).is_some()
    }

    /// Ends all of them.
    pub fn close_all(&self) {
        self.by_name.lock().clear();
    }

    /// All cursors, by name.
    pub fn all(&self) -> Vec<Arc<Cursor>> {
        let mut all: Vec<_> =
            self.by_name.lock().values().map(|entry| Arc::clone(&entry.cursor)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Notes a query or a DML statement whose functions or triggers could change the definition of
    /// a table under it.
    pub fn use_tables(self: &Arc<Self>, statement: &Arc<Prepared>) -> Option<InUse> {
        let is_utility = matches!(
            statement.bound.statement,
            BoundStatement::Utility(_) | BoundStatement::Call(_)
        );
        ((statement.bound.calls_routines || statement.has_triggers) && !is_utility).then(|| {
            let prepared = Arc::clone(statement);
            self.running.lock().push(RunningStatement { prepared, has_written: false });
            InUse(Arc::clone(self))
        })
    }

    /// Notes whether the innermost statement has written all its rows. It may run again.
    pub(crate) fn note_progress(&self, statement: &Arc<Prepared>, has_written: bool) {
        let mut running = self.running.lock();
        if let Some(last) = running.last_mut().filter(|it| Arc::ptr_eq(&it.prepared, statement)) {
            last.has_written = has_written;
        }
    }

    /// Whether a cursor of the open block, or a statement that is running, names a relation or
    /// may still write it through a table above it.
    pub fn is_in_use(&self, relation: Oid) -> bool {
        let reads = |it: &Entry| it.level.is_some() && it.cursor.relations.contains(&relation);
        let names = |RunningStatement { prepared: statement, has_written }: &RunningStatement| {
            let state = statement.view.state();
            statement.bound.accesses.relations.iter().any(|used| {
                // An INSERT reaches partitions, but not the children of plain inheritance.
                let writes_below = match used.kind {
                    AccessKind::Insert => {
                        let table = state.table(used.relation);
                        table.is_some_and(|it| it.is_declaratively_partitioned())
                    }
                    AccessKind::Update | AccessKind::Delete => true,
                    AccessKind::Select => false,
                };
                let is_below =
                    || state.descendants(used.relation).iter().any(|it| it.oid == relation);
                used.relation == relation || writes_below && !has_written && is_below()
            })
        };
        self.by_name.lock().values().any(reads) || self.running.lock().iter().any(names)
    }

    /// Whether WHERE CURRENT OF may name a row of a table through one of its ancestors.
    pub fn is_updatable_above(&self, table: Oid) -> bool {
        let reaches = |it: &Entry| {
            let mut below = it.cursor.keys.iter().flat_map(|key| it.cursor.state.descendants(*key));
            it.level.is_some() && below.any(|it| it.oid == table)
        };
        self.by_name.lock().values().any(reaches)
    }

    /// Logs the rows of open cursors that these writes delete or move; returns the log if it has
    /// looked for any.
    pub(crate) fn note_writes(&self, writes: &WriteSet) -> Option<&Arc<MovedRows>> {
        let cursors = self.by_name.lock();
        let updatable =
            || cursors.values().filter(|it| it.level.is_some() && !it.cursor.keys.is_empty());
        updatable().next()?;
        self.moved
            .add(writes.left_keys(|storage| updatable().any(|it| it.cursor.has_keys_of(storage))));
        Some(&self.moved)
    }

    /// The present key of the row of a table where a cursor stands, and the table that the row is
    /// in. The key of a row that has been deleted is empty.
    pub fn row_key(
        &self,
        now: &CatalogState,
        name: &str,
        relation: Oid,
        relation_name: &str,
    ) -> Result<(Vec<u8>, Oid), Report> {
        let cursor = self.get(name).ok_or_else(|| missing(name))?;
        if self.by_name.lock().get(name).is_some_and(|entry| entry.level.is_none()) {
            let message = format!("cursor \"{name}\" is held from a previous transaction");
            return Err(Report::new(SqlState::INVALID_CURSOR_STATE, message));
        }
        let row = cursor.row_key(relation, relation_name)?;
        if cursor.deleted.lock().as_ref() == Some(&row) {
            return Ok((Vec::new(), row.1));
        }
        let (key, table) = row;
        let [before, after] =
            [&*cursor.state, now].map(|state| state.table(table).map(|table| table.storage));
        let storage = before
            .filter(|_| before == after)
            .ok_or_else(|| batch::access::table::repartitioned(relation_name))?;
        let key = self.moved.follow(storage, key.into(), cursor.first_move)?;
        Ok((key.unwrap_or_default().into(), table))
    }

    /// Before the block commits: reads what the cursors that outlive it have not read yet.
    pub(crate) async fn hold(&self) -> Result<(), Report> {
        let held: Vec<Arc<Cursor>> = self
            .by_name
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
        self.moved.truncate(0);
        self.by_name.lock().retain(|_, entry| {
            let stays = entry.level.is_none() || (committed && entry.cursor.is_holdable);
            entry.level = None;
            entry.snapshot = None;
            stays
        });
    }

    /// Rolls back to the savepoint at that index (from 0): later cursors are removed.
    pub(crate) fn roll_back_to(&self, savepoint: usize) {
        self.by_name.lock().retain(|_, entry| entry.level.is_none_or(|level| level <= savepoint));
    }

    /// Forgets the savepoints from that index on.
    pub(crate) fn release(&self, savepoint: usize) {
        for level in self.by_name.lock().values_mut().filter_map(|entry| entry.level.as_mut()) {
            *level = (*level).min(savepoint);
        }
    }
}
