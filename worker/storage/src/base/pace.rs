//! Shares the disk between checkpoints and commits.
//!
//! A commit's sync waits behind a checkpoint's. So while commits arrive, the checkpoint pauses
//! after each portion of its pages. It does not pause once the next checkpoint is due.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A pause ends after so many syncs of the log, or so many steps.
const COMMITS_PER_PAUSE: u32 = 16;
const STEPS_MAX: u32 = 10;
const STEP: Duration = Duration::from_millis(2);
/// The syncs of the log between two portions that are worth a pause. A bulk load has fewer.
const COMMITS_MIN: u32 = 2;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    commits: AtomicU32,
}

impl Pace {
    /// The log was synced, and the memtables have room.
    pub(crate) fn note_commit(&self) {
        self.commits.fetch_add(1, Ordering::Relaxed);
    }

    /// To be called after each portion.
    pub(super) fn pause(&self, mut sleep: impl FnMut(Duration)) {
        if self.commits.swap(0, Ordering::Relaxed) < COMMITS_MIN {
            return;
        }
        for _ in 0..STEPS_MAX {
            sleep(STEP);
            if self.commits.load(Ordering::Relaxed) >= COMMITS_PER_PAUSE {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_pauses_only_while_commits_arrive() {
        let pace = Pace::default();
        let steps = |before: u32, in_each_step: u32| {
            let commit = |count| (0..count).for_each(|_| pace.note_commit());
            let mut steps = 0;
            commit(before);
            pace.pause(|_| {
                steps += 1;
                commit(in_each_step);
            });
            steps
        };
        assert_eq!(steps(0, 4), 0);
        assert_eq!(steps(1, 4), 0);
        assert_eq!(steps(2, 4), 4);
        assert_eq!(steps(0, 0), STEPS_MAX, "the commits of the last pause count");
        assert_eq!(steps(0, 0), 0);
    }
}
