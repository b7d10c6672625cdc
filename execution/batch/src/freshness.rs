//! How fresh an answer through an asynchronous index must be.

use catalog::oracle::{at_micros, physical_micros};
use common::ids::Timestamp;

/// `partita.index_freshness`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum IndexFreshness {
    /// Everything that was committed before the statement began.
    #[default]
    Strong,
    /// Everything that this session committed: up to the timestamp of its last commit.
    Session(Timestamp),
    /// Nothing older than this many microseconds.
    Within(u64),
    /// Whatever the index has.
    Any,
}

impl IndexFreshness {
    /// The commits up to this timestamp must be seen by a reader at a snapshot.
    pub fn least(self, snapshot: Timestamp) -> Timestamp {
        match self {
            Self::Any => Timestamp::MIN,
            Self::Strong => snapshot,
            Self::Session(last) => last.min(snapshot),
            Self::Within(micros) => {
                let then = physical_micros(snapshot) - i64::try_from(micros).unwrap_or(i64::MAX);
                at_micros(then.max(0))
            }
        }
    }
}
