//! A follower that a commit has not needed gets its next entries a moment later, many at once.
//!
//! That spares it most messages and syncs of a busy group. If a needed follower slows down, commits
//! wait for [`PAUSE`] at most: the other one's answer then comes first, and they change places.

use std::time::Duration;

use tokio::time::Instant;

/// Between two messages to such a follower.
const PAUSE: Duration = Duration::from_millis(5);
/// After so many pauses it races the others for some messages, since it may be the faster one.
const PAUSES_PER_RACE: u32 = 60;
const RACE_MESSAGES: u32 = 3;

/// What a leader knows of one follower.
#[derive(Debug, Default)]
pub(crate) struct Thrift {
    /// Its answers in a row that came after the commit.
    needless: u32,
    next: Option<Instant>,
}

impl Thrift {
    /// Notes the answer to entries that were `sent` then.
    pub(crate) fn note(&mut self, sent: Instant, was_committed: bool) {
        let period = PAUSES_PER_RACE + RACE_MESSAGES;
        self.needless = if was_committed { self.needless % period + 1 } else { 0 };
        self.next = (1..=PAUSES_PER_RACE).contains(&self.needless).then(|| sent + PAUSE);
    }

    /// Until when the next entries wait.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.next.filter(|next| *next > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_pauses_only_while_it_is_not_needed_and_races_now_and_then() {
        let (mut thrift, sent) = (Thrift::default(), Instant::now() + Duration::from_secs(3_600));
        let mut pauses = |was_committed| {
            thrift.note(sent, was_committed);
            thrift.paused_until() == Some(sent + PAUSE)
        };
        assert_eq!([false, true, true, false].map(&mut pauses), [false, true, true, false]);
        let answers = 2 * (PAUSES_PER_RACE + RACE_MESSAGES);
        assert_eq!((0..answers).filter(|_| !pauses(true)).count(), 2 * RACE_MESSAGES as usize);
    }
}
