//! The entries that a leader keeps beyond its usual limit, for the receivers of snapshots.
//!
//! A receiver needs all entries after its snapshot, or it must get another one. So they are kept
//! while the snapshot is on its way, and afterwards for as long as the receiver gains on the
//! leader. A follower that only falls behind gets no such allowance.
//!
//! A transfer that the log has outgrown is ended. Another would have to follow it, and the pages
//! that it reads cannot be used again for as long as it lasts.

use std::collections::BTreeMap;

/// While a snapshot is sent, the log may have this many times its usual limit, and as many bytes as
/// the snapshot has had so far.
const SENDING_FACTOR: u64 = 16;
/// A receiver may lose this part of the least backlog that it has had, or of the usual limit.
const SETBACK_PART: u64 = 4;
/// A receiver that takes no entry in so many rounds is given up.
const IDLE_ROUNDS_MAX: u32 = 60;

/// The receivers, by their ids.
#[derive(Debug, Default)]
pub(crate) struct Retention(BTreeMap<u64, Receiver>);

#[derive(Debug)]
struct Receiver {
    /// It needs the entries after this index.
    has: u64,
    sent_bytes: u64,
    /// The entries after its snapshot were too many to keep.
    is_outrun: bool,
    /// Once the snapshot is installed.
    catching_up: Option<CatchingUp>,
}

#[derive(Debug)]
struct CatchingUp {
    least_backlog_bytes: u64,
    idle_rounds: u32,
}

/// What is kept for all receivers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Kept {
    /// The entries after this index stay.
    pub(crate) after: u64,
    /// Those before the last so many bytes go all the same.
    pub(crate) bytes_max: u64,
}

impl Retention {
    /// Notes that a snapshot is sent which Raft takes to end at that index.
    pub(crate) fn begin(&mut self, to: u64, index: u64) {
        let receiver = Receiver { has: index, sent_bytes: 0, is_outrun: false, catching_up: None };
        self.0.insert(to, receiver);
    }

    /// Whether the log no longer continues the snapshot that is being sent.
    pub(crate) fn is_outrun(&self, to: u64) -> bool {
        self.0.get(&to).is_some_and(|receiver| receiver.is_outrun)
    }

    pub(crate) fn note_sent(&mut self, to: u64, bytes: usize) {
        self.0.entry(to).and_modify(|receiver| receiver.sent_bytes += bytes as u64);
    }

    pub(crate) fn end(&mut self, to: u64, is_installed: bool) {
        match self.0.get_mut(&to).filter(|_| is_installed) {
            Some(receiver) => {
                receiver.catching_up =
                    Some(CatchingUp { least_backlog_bytes: u64::MAX, idle_rounds: 0 });
            }
            None => _ = self.0.remove(&to),
        }
    }

    /// One round of trimming. It forgets the receivers that have caught up or never will, and
    /// returns what the others need. `matched` gives the last entry that a member is known to have,
    /// and `backlog` the bytes of the log after an index.
    pub(crate) fn review(
        &mut self,
        usual_bytes: u64,
        matched: impl Fn(u64) -> Option<u64>,
        backlog: impl Fn(u64) -> u64,
    ) -> Option<Kept> {
        self.0.retain(|id, Receiver { has, catching_up, .. }| {
            let Some(CatchingUp { least_backlog_bytes: least, idle_rounds }) = catching_up else {
                return true;
            };
            let reached = matched(*id).unwrap_or(0);
            *idle_rounds = if reached > *has { 0 } else { *idle_rounds + 1 };
            *has = reached.max(*has);
            let bytes = backlog(*has);
            *least = bytes.min(*least);
            let is_gaining = bytes - *least <= usual_bytes.max(*least) / SETBACK_PART;
            is_gaining && bytes > usual_bytes / SETBACK_PART && *idle_rounds <= IDLE_ROUNDS_MAX
        });
        let after = self.0.values().map(|receiver| receiver.has).min()?;
        let sent_bytes = self.0.values().map(|receiver| receiver.sent_bytes).max()?;
        let bytes_max = usual_bytes * SENDING_FACTOR + sent_bytes;
        for receiver in self.0.values_mut().filter(|receiver| receiver.catching_up.is_none()) {
            receiver.is_outrun |= backlog(receiver.has) > bytes_max;
        }
        Some(Kept { after, bytes_max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds for which entries of one byte are kept for the receiver of a snapshot that is
    /// 1,000 entries old, if in each round it takes `taken` of them and the log gets `written`.
    fn rounds_kept(taken: u64, written: u64) -> usize {
        let mut retention = Retention::default();
        retention.begin(2, 0);
        retention.end(2, true);
        let is_kept = |round: &u64| {
            let backlog = |after| (1_000 + round * written).saturating_sub(after);
            retention.review(100, |_| Some(round * taken), backlog).is_some()
        };
        (0..1_000).take_while(is_kept).count()
    }

    #[test]
    fn a_transfer_ends_when_the_log_has_outgrown_it() {
        let mut retention = Retention::default();
        retention.begin(2, 0);
        retention.note_sent(2, 50);
        for (backlog, is_outrun) in [(1_650, false), (1_651, true), (1_650, true)] {
            retention.review(100, |_| None, |_| backlog);
            assert_eq!(retention.is_outrun(2), is_outrun, "{backlog}");
        }
        retention.begin(2, 1_651);
        assert!(!retention.is_outrun(2));
    }

    #[test]
    fn entries_are_kept_only_while_their_receiver_gains() {
        assert_eq!(rounds_kept(20, 10), 98, "until it has caught up");
        assert_eq!(rounds_kept(10, 110), 3, "until it has lost a quarter");
        assert_eq!(rounds_kept(0, 0), IDLE_ROUNDS_MAX as usize);
    }
}
