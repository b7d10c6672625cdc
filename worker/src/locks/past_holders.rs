//! What the committed holders of table locks have changed. PostgreSQL takes a table's lock before
//! it binds a statement and reads its rows, but a worker hears of the statement when its first row
//! arrives. A holder may have committed in between, and then the statement must begin again, as if
//! it had waited.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::{CatalogVersion, RelationId, Timestamp};
use parking_lot::Mutex;
use rpc::locks::LockMode;

/// The modes in which statements enter a table.
const ENTERING: [LockMode; 2] = [LockMode::RowShare, LockMode::RowExclusive];

/// The earliest snapshot and catalog version that show the work of a holder.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Work {
    pub(crate) rows: Timestamp,
    pub(crate) schema: CatalogVersion,
}

impl Work {
    fn is_missed_by(self, version: CatalogVersion, read_at: Option<Timestamp>) -> bool {
        version < self.schema || read_at.is_some_and(|at| at < self.rows)
    }
}

#[derive(Default, Debug)]
pub(crate) struct PastHolders {
    /// The newest work of those who have kept a mode from a table.
    tables: Mutex<HashMap<(RelationId, LockMode), Work>>,
    /// The newest work of all. A statement that sees it looks no further.
    rows: AtomicU64,
    schema: AtomicU64,
}

impl PastHolders {
    /// Notes the work of a holder, before its lock is released. Tables that no longer `exist` are
    /// forgotten whenever the map would grow.
    pub(crate) fn note(
        &self,
        (relation, held): (RelationId, LockMode),
        work: Work,
        exists: impl Fn(RelationId) -> bool,
    ) {
        let mut tables = self.tables.lock();
        if tables.capacity() < tables.len() + ENTERING.len() {
            tables.retain(|(relation, _), _| exists(*relation));
            let room = tables.len();
            tables.reserve(room);
        }
        for mode in ENTERING.into_iter().filter(|mode| held.conflicts().contains(*mode)) {
            let newest = tables.entry((relation, mode)).or_default();
            *newest =
                Work { rows: newest.rows.max(work.rows), schema: newest.schema.max(work.schema) };
            self.rows.fetch_max(work.rows.0, Ordering::SeqCst);
            self.schema.fetch_max(work.schema.0, Ordering::SeqCst);
        }
    }

    /// Whether a statement that was bound in `version`, and has read at `read_at`, has missed the
    /// work of a holder for whom it would have waited.
    pub(crate) fn is_missed(
        &self,
        wanted: (RelationId, LockMode),
        version: CatalogVersion,
        read_at: Option<Timestamp>,
    ) -> bool {
        let newest = Work {
            rows: Timestamp(self.rows.load(Ordering::SeqCst)),
            schema: CatalogVersion(self.schema.load(Ordering::SeqCst)),
        };
        newest.is_missed_by(version, read_at)
            && self.tables.lock().get(&wanted).is_some_and(|it| it.is_missed_by(version, read_at))
    }
}
