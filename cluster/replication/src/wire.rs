//! The messages of Raft whose form in `openraft` is not the one that all releases exchange.

use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::raft::{LogId, Types, Vote};

/// A request for a vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// The leader of the term before has handed over to the candidate.
    #[serde(default)]
    pub(crate) leadership_transfer: bool,
}

impl From<VoteRequest<Types>> for Candidacy {
    fn from(request: VoteRequest<Types>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

/// The answer to entries. A follower takes all of them or none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Success,
    /// The follower lacks the entry before them.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<Types>> for AppendReply {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendReply {
    /// The result of a request whose entries follow `before` and end with `last`. There is none for
    /// a conflict at the start of the log, which no follower can have.
    pub(crate) fn result(
        self,
        before: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::Conflict => Err(AppendError::Conflict { log_id: before?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{pack, unpack};

    /// This is how release 0.1.0 writes the vote for node 2 in term 5.
    const VOTE: &[u8] = b"\x82\xa9leader_id\x82\xa4term\x05\xa7node_id\x02\xa9committed\xc2";

    #[test]
    fn a_handover_has_the_flag_of_the_first_release() {
        let request = VoteRequest {
            leadership_transfer_from: Some(Vote::new_committed(4, 1)),
            ..VoteRequest::new(Vote::new(5, 2), None)
        };
        let bytes = [b"\x83\xa4vote", VOTE, b"\xablast_log_id\xc0\xb3leadership_transfer\xc3"];
        assert_eq!(pack(&Candidacy::from(request)), bytes.concat());
        assert!(unpack::<Candidacy>(&bytes.concat()).unwrap().leadership_transfer);
    }

    #[test]
    fn answers_to_entries_are_those_of_the_first_release() {
        for (reply, bytes) in [
            (AppendReply::Success, b"\xa7Success".to_vec()),
            (AppendReply::Conflict, b"\xa8Conflict".to_vec()),
            (AppendReply::HigherVote(Vote::new(5, 2)), [b"\x81\xaaHigherVote", VOTE].concat()),
        ] {
            assert_eq!(pack(&reply), bytes);
            assert_eq!(unpack::<AppendReply>(&bytes).unwrap(), reply);
        }
    }
}
