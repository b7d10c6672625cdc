//! One check of a table: asks how much it has changed, and samples it again if that is enough.

use std::sync::Arc;
use std::time::Duration;

use rpc::statistics::Analyses;
use tokio::time::Instant;

use super::samples::{Placement, Size};
use super::store::{Source, Store};
use super::{TableStatistics, Tracked};

/// A table is sampled again when one row in so many has been written, added or removed.
const CHANGED_PART: u64 = 5;
const SUSPECTED_PART: u64 = 50;
/// Unless its rows double or halve, a table is being sampled for at most this part of the time.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// From so many rows on, their number is published without waiting for the sample.
pub(super) const SLOW_ROWS: u64 = 100_000;
/// How often a table that is being counted is asked for its size, and the pause after each time.
const COUNT_POLLS_MAX: usize = 6_000;
const COUNT_POLL_PAUSE: Duration = Duration::from_millis(100);
/// As in PostgreSQL, `autoanalyze_count` ignores tables with no more rows.
pub const AUTOANALYZE_ROWS: u64 = 50;

/// Why a table is checked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Urgency {
    /// It is sampled if a fifth has changed, and the pause after the last sample is over.
    #[default]
    Routine,
    /// An estimate was far off: a smaller change is enough.
    Suspected,
    /// Somebody waits to see the statistics: there is no pause.
    Shown,
    /// It is sampled in any case.
    Vacuum,
    /// The same, and it counts as an ANALYZE.
    Analyze,
}

/// What the checks of a table have found so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct History {
    /// [`Size::writes`] at the last check.
    writes: u64,
    /// The writes since the last sample, and the table's rows then.
    changes: u64,
    sampled_rows: Option<u64>,
    paused_until: Option<Instant>,
    /// Open transactions have written most of the rows, which cannot be sampled before they commit.
    pub(super) is_loading: bool,
}

impl History {
    /// Returns whether the table is still changing or due; `None` if it cannot be reached.
    pub(super) async fn check(
        &mut self,
        tracked: &Tracked,
        store: &Store,
        urgency: Urgency,
    ) -> Option<bool> {
        let (source, table) = (store.source.get()?, &tracked.table);
        let Some(placement) = Placement::of(&source.catalog.current(), table.storage) else {
            if self.sampled_rows.is_some() && source.catalog.current().table(table.oid).is_none() {
                store.forget(table.oid);
            }
            return None;
        };
        let size = counted_size(&placement, source, tracked).await?;
        // The sum falls when a partition gets a new leader, which hides an unknown number of
        // writes.
        let written = size.writes.checked_sub(self.writes).unwrap_or(size.rows);
        (self.writes, self.changes) = (size.writes, self.changes + written);
        let (rows, is_due) = (size.rows as f64, self.is_due(size.rows, urgency));
        let was_loading =
            std::mem::replace(&mut self.is_loading, 2 * size.uncommitted_rows > size.rows);
        let is_obsolete = (was_loading && !self.is_loading)
            || self.sampled_rows.is_none_or(|old| old.max(size.rows) > 2 * old.min(size.rows));
        let is_paused = urgency < Urgency::Shown && Some(Instant::now()) < self.paused_until;
        if !is_obsolete && (is_paused || !is_due) {
            if let Some(old) = tracked.current().filter(|old| old.rows != rows) {
                tracked.publish(old.with_rows(rows), false);
            }
            return Some(is_due || written > 0);
        }

        let _turn = source.samplings.acquire().await.ok()?;
        let (began, definition) = (Instant::now(), Arc::clone(table));
        let stored = placement.sample(source.directory.as_ref(), size).await?;
        let derive = move || TableStatistics::sampled(&definition, rows, &stored);
        let statistics = common::tasks::blocking(derive).await.ok()?;
        let bytes = statistics.bytes();
        tracked.publish(statistics, urgency == Urgency::Analyze);
        store.grow(bytes);
        (self.changes, self.sampled_rows) = (0, Some(size.rows));
        self.paused_until = Some(Instant::now() + (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX));
        let (now, none) = (Some(source.clock.unix_micros()), Analyses::default());
        if urgency == Urgency::Analyze {
            store.count_analysis(table.oid, Analyses { manual: 1, last_manual: now, ..none });
        } else if size.rows > AUTOANALYZE_ROWS {
            store.count_analysis(table.oid, Analyses { automatic: 1, last_automatic: now, ..none });
        }
        Some(true)
    }

    fn is_due(&self, rows: u64, urgency: Urgency) -> bool {
        let part = match urgency {
            Urgency::Routine | Urgency::Shown => CHANGED_PART,
            Urgency::Suspected => SUSPECTED_PART,
            Urgency::Vacuum | Urgency::Analyze => return true,
        };
        self.sampled_rows
            .is_none_or(|old| self.changes.max(old.abs_diff(rows)) >= (old / part).max(1))
    }
}

/// Waits until the workers have counted the table. Meanwhile the partitions that are
/// counted give a lower bound.
async fn counted_size(placement: &Placement, source: &Source, tracked: &Tracked) -> Option<Size> {
    for _ in 0..COUNT_POLLS_MAX {
        let size = placement.size(source.directory.as_ref()).await?;
        let rows = size.rows as f64;
        if size.rows >= SLOW_ROWS && tracked.current().is_none_or(|old| 2.0 * old.rows < rows) {
            tracked.publish(TableStatistics::counted(rows), false);
        }
        if !size.is_counting {
            return Some(size);
        }
        tokio::time::sleep(COUNT_POLL_PAUSE).await;
    }
    None
}
