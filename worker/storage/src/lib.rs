//! One group's disk: the log, the MVCC memtables, the bases, checkpoints, merges and recovery.
//!
//! # The idea
//!
//! The log is the truth. A group's state changes only by [`Engine::append`]: frames go to the log,
//! one `fdatasync` makes all of them durable, and then they are applied, in order, to their shards'
//! memtables. A frame is atomic, even if it has records of several shards. A checkpoint writes a
//! frozen memtable as [table files](table_files), adds those to the shard's base together with the
//! applied log position, and then old segments go. Merges keep the number of files that a read
//! needs small. A read merges memtables over base.
//!
//! The engine of a replica is written by [`Engine::append_committed`] alone. All replicas of a
//! group append the same frames, so a log position means the same in each of them.
//!
//! # Keys and versions
//!
//! A version's position is relation, key, timestamp (newer versions first). Keys may be prefixes of
//! each other; memtable and base compare the parts one by one (see [`version`]), so keys are stored
//! as they are. A value says whether it is a row or a deletion, and whether it is *tagged*: written
//! by a transaction that had not committed when it was written. A tagged version's outcome stands
//! in the transaction table; its key's timestamp is the one of its writing, which is above every
//! version that its key had then (the writer holds the row's lock), so versions of one key are in
//! commit order.
//!
//! # What readers see
//!
//! At snapshot `at`, with own writes `own`: the newest version that is committed at or below `at`;
//! or a tagged version of the own transaction whose writing timestamp is at or below `own.up_to`
//! (so that a statement does not see what it writes itself, and a snapshot that is older than the
//! transaction's writes hides none of them). What [`Record::Undo`] has undone is no version at all.
//! A tagged version of another transaction: committed, at its commit timestamp; aborted or open,
//! skipped; prepared at or below `at`, the read answers [`ReadOutcome::Undecided`] and the caller
//! waits; prepared above `at`, skipped.
//!
//! # Columns
//!
//! [`View::scan`] lends rows. [`View::scan_columns`] gives whole Arrow columns where it can: of
//! blocks of the base, which it keeps in memory for the next scan (see [`column_cache`]), with
//! the memtables' rows merged in.
//!
//! # Damage and lack of space
//!
//! Every byte that is read from a file has passed a checksum, and the files vouch for each other's
//! identity and age (see `directory`). A full disk refuses new rows and nothing else, and the
//! engine resumes by itself (see `space` and `engine::reclaim`).
//!
//! # Map
//!
//! | modules | contents |
//! | --- | --- |
//! | [`engine`] | the entry point: appends, recovery, checkpoints, merges |
//! | [`view`] | reads and scans at a snapshot |
//! | `dead_ranges` | runs of deleted rows that scans remember and skip |
//! | [`record`], `codec`, `log` | log records, their encoding, and the segment files |
//! | `memtable`, `tree`, `transactions`, `version` | versions and transaction states in memory; the format of a version |
//! | `base`, `flush`, `shapes` | table files, their manifest in redb and their resident leaves; the flush of a memtable; what files know of a relation |
//! | [`ingestion`] | whole table files that come through the log |
//! | [`columns`], `column_cache` | rows as Arrow columns, and the bounded cache of them |
//! | `directory`, `checkpoint_file`, `sync_marker` | the directory's identity and the files `FORMAT`, `CHECKPOINT` and `SYNCED` |
//! | `snapshot` | a consistent copy of a running engine as a stream of chunks, and a new directory from one |
//! | `check`, `migration` | offline verification; upgrade from an older format |
//! | [`disk`], `space` | file access, with fault injection for tests; accounting of free space |
//!
//! All calls block (they are short, scans excepted); nothing here is async.

mod checkpoint_file;
pub mod columns;
pub mod disk;
pub mod engine;
pub mod error;
#[doc(hidden)]
pub mod fuzzing;
pub mod ingestion;
mod parallel;
pub mod record;
pub mod view;

mod base;
mod check;
mod codec;
mod column_cache;
mod dead_ranges;
mod directory;
mod flush;
mod log;
mod memtable;
mod migration;
mod shapes;
mod snapshot;
mod space;
mod stripes;
mod sync_marker;
mod transactions;
mod tree;
mod version;

pub use check::{check, check_conversion};
pub use codec::{body_bound, decode_body, encode_body};
pub use columns::{RowColumn, RowColumns, RowLayout};
pub use engine::{
    Engine, EngineOptions, EngineStats, Observer, RecoveredTransaction, ScrubPosition,
    UnfinishedFile,
};
pub use error::StorageError;
pub use ingestion::{BuiltFile, FileBuilder};
pub use record::{Attachment, Change, Frame, Record, TransactionState};
pub use snapshot::{Export, Import};
pub use table_files::{ColumnBounds, FileId, KeyPart, KeyParts, Shape, Width};
pub use transactions::UndecidedPrepares;
pub use view::{
    ColumnTest, ColumnVisitor, History, Piece, Progress, ReadOutcome, SampledRow, Sampling,
    ScanEnd, ScanRange, View, Visitor,
};
