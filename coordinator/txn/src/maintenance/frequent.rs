//! The statements that a coordinator runs often. Those that look for rows by the same columns count
//! as one, whatever their constants are.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::Oid;
use parking_lot::Mutex;
use rpc::coordinator_api::{Shape, StatementInfo};

/// A statement is frequent from this call on.
const FREQUENT: u64 = 5;
/// Statements that are kept; beyond them the rarer half goes.
const STATEMENTS_MAX: usize = 1_000;
/// Characters of a text that are kept.
const TEXT_MAX: usize = 1_024;

/// The calls of one statement.
pub type Calls = Arc<CallTotals>;

/// See [`StatementInfo`].
#[derive(Debug, Default)]
pub struct CallTotals {
    pub count: AtomicU64,
    pub rows_read: AtomicU64,
    pub rows_returned: AtomicU64,
}

/// By database, role and shape.
type Key = (Oid, Oid, Shape);

/// Each with the first text that had its shape.
#[derive(Debug, Default)]
pub struct FrequentStatements(Mutex<HashMap<Key, (String, Calls)>>);

impl FrequentStatements {
    /// Where the calls of a statement are counted from now on.
    pub fn enter(&self, (database, role): (Oid, Oid), text: &str, shape: Shape) -> Calls {
        let mut all = self.0.lock();
        if all.len() >= STATEMENTS_MAX {
            let mut ranked: Vec<_> = all.drain().collect();
            ranked.sort_by_cached_key(|(_, (_, calls))| calls.count.load(Ordering::Relaxed));
            all.extend(ranked.split_off(STATEMENTS_MAX / 2));
        }
        Arc::clone(
            &all.entry((database, role, shape))
                .or_insert_with(|| (text.chars().take(TEXT_MAX).collect(), Calls::default()))
                .1,
        )
    }

    pub(crate) fn all(&self) -> Vec<StatementInfo> {
        let info =
            |((database, role, shape), (text, calls)): (&Key, &(String, Calls))| StatementInfo {
                database: *database,
                role: *role,
                text: text.clone(),
                calls: calls.count.load(Ordering::Relaxed),
                rows_read: calls.rows_read.load(Ordering::Relaxed),
                rows_returned: calls.rows_returned.load(Ordering::Relaxed),
                shape: shape.clone(),
            };
        self.0.lock().iter().map(info).collect()
    }

    /// The frequent ones among these and those of other coordinators, the most frequent first.
    pub(super) fn merged_with(
        &self,
        others: impl Iterator<Item = StatementInfo>,
    ) -> Vec<StatementInfo> {
        let mut merged: HashMap<Key, StatementInfo> = HashMap::new();
        for info in others.chain(self.all()) {
            merged
                .entry((info.database, info.role, info.shape.clone()))
                .and_modify(|known| {
                    known.calls += info.calls;
                    known.rows_read += info.rows_read;
                    known.rows_returned += info.rows_returned;
                })
                .or_insert(info);
        }
        let mut all: Vec<StatementInfo> =
            merged.into_values().filter(|info| info.calls >= FREQUENT).collect();
        all.sort_by(|left, right| {
            right.calls.cmp(&left.calls).then_with(|| left.text.cmp(&right.text))
        });
        all
    }
}
