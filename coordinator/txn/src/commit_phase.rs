//! Whether a statement is committing: meanwhile nobody can cancel it, because nobody could report
//! to its client what became of it.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    static PHASE: CommitPhase;
}

/// What is known of one running statement.
#[derive(Clone, Debug, Default)]
pub struct CommitPhase(Arc<AtomicBool>);

impl CommitPhase {
    /// Whether it has begun to commit.
    pub fn has_begun(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// For the next statement, or step.
    pub fn reset(&self) {
        self.0.store(false, Ordering::Release);
    }

    /// A step of a statement, whose commit is noted here.
    pub fn watch<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        self.reset();
        PHASE.scope(self.clone(), work)
    }
}

/// The statement that runs in this task begins to commit.
pub fn begin() {
    set(true);
}

/// The statement, a procedure or DO block, continues after a COMMIT of its own. An interrupt that
/// came during the commit takes effect here.
pub fn end() {
    set(false);
    common::tasks::interrupt::check_now();
}

fn set(has_begun: bool) {
    // Without a statement (work in the background), nobody asks.
    let _unwatched = PHASE.try_with(|phase| phase.0.store(has_begun, Ordering::Release));
}
