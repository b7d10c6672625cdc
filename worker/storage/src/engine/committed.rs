//! The engine as the state machine of a replica.
//!
//! The leader checks that it has room for a frame before it proposes it. Once Raft has committed
//! the frame, every replica must append it, so only a disk that is really full refuses it then. It
//! needs no sync: after a crash the Raft log supplies it again.

use common::ids::LogPosition;

use super::{Engine, SHORT_BYTES, SHORT_WAIT};
use crate::error::StorageError;
use crate::record::Frame;
use crate::space::Demand;

impl Engine {
    /// Whether [`Self::wait_for_room`] would succeed without waiting.
    pub fn has_room(&self, frames: &[Frame]) -> bool {
        self.weigh(frames).is_ok_and(|(demand, bytes)| {
            !self.shared.space.is_tight() && self.shared.has_room(demand, bytes)
        })
    }

    /// Waits until there is room for frames, or fails as an append of them would.
    pub fn wait_for_room(&self, frames: &[Frame]) -> Result<(), StorageError> {
        self.admit(frames).map(drop)
    }

    /// Appends a frame that is durable elsewhere: visible on return, also to readers of the log.
    pub fn append_committed(&self, frames: &[Frame]) -> Result<LogPosition, StorageError> {
        let (demand, bytes) = self.weigh(frames)?;
        let demand = demand.min(Demand::Deletions);
        self.shared.wait_for_room(demand, bytes)?;
        self.append_by(self.shared.append.lock(), frames, demand, false)
            .inspect(|end| self.shared.files.set_committed(*end))
    }

    /// As [`Self::append_committed`] for frames that are short, if that does not have to wait:
    /// otherwise nothing happens, and the answer is `None`.
    pub fn append_committed_at_once(
        &self,
        frames: &[Frame],
    ) -> Result<Option<LogPosition>, StorageError> {
        let (demand, bytes) = self.weigh(frames)?;
        let demand = demand.min(Demand::Deletions);
        if bytes > SHORT_BYTES || self.shared.must_wait(demand, bytes) {
            return Ok(None);
        }
        let Some(writer) = self.shared.append.try_lock_for(SHORT_WAIT) else { return Ok(None) };
        self.append_by(writer, frames, demand, false)
            .inspect(|end| self.shared.files.set_committed(*end))
            .map(Some)
    }
}
