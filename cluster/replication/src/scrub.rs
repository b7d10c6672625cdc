//! Reads all table files of an engine now and then. Most pages are rarely read otherwise, and their
//! damage would come to light only when they are needed, perhaps after the last intact copy or
//! backup has gone.

use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use storage::{Engine, StorageError};

use crate::raft::blocking;

/// Before the first scrub after the start, and between scrubs.
const DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// After the process has run out of descriptors.
const FAILURE_PAUSE: Duration = Duration::from_secs(10 * 60);
/// A step reads so many bytes, and then pauses for so long: 8 MiB a second.
const STEP_BYTES: usize = 512 << 10;
const STEP_PAUSE: Duration = Duration::from_micros(62_500);
/// A restart repeats at most so many steps: 256 MiB.
const STEPS_PER_SAVE: u64 = 512;

/// The scrubs of one process, whose steps take turns.
#[derive(Debug, Default)]
pub struct Scrubber {
    turn: tokio::sync::Mutex<()>,
}

impl Scrubber {
    /// Scrubs whichever engine a copy has, replicated or not. The engine remembers the damage.
    pub async fn run(&self, engine: impl Fn() -> Option<Arc<Engine>>) -> ! {
        tokio::time::sleep(DELAY).await;
        loop {
            if let Err(error) = self.read_all(&engine).await {
                tracing::warn!(%error, "a scrub was interrupted, and will go on later");
                tokio::time::sleep(FAILURE_PAUSE).await;
                continue;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Goes on from the saved position.
    async fn read_all(&self, engine: impl Fn() -> Option<Arc<Engine>>) -> Result<(), Report> {
        let mut position = None;
        for step in 1_u64.. {
            let _turn = self.turn.lock().await;
            let Some(engine) = engine() else { break };
            let scrub = move || {
                let from = position.unwrap_or_else(|| engine.saved_scrub());
                let next = engine.scrub(from, STEP_BYTES)?;
                if next.is_none() || step.is_multiple_of(STEPS_PER_SAVE) {
                    engine.save_scrub(next);
                }
                Ok::<_, StorageError>(next)
            };
            position = blocking(scrub).await?;
            tokio::time::sleep(STEP_PAUSE).await;
            if position.is_none() {
                break;
            }
        }
        Ok(())
    }
}
