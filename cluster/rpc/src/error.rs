//! Errors of calls between nodes.

use common::error::SqlError;
use common::ids::GroupId;
use common::sqlstate::SqlState;

/// The code of a call that has reached another node than the one that was meant.
pub const REFUSED: SqlState = SqlState::SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION;

/// The code of a call that has reached a node that does not lead the group now, and was not carried
/// out.
pub const NOT_LEADER: SqlState = SqlState::CANNOT_CONNECT_NOW;

/// The code of a request that is refused under [`crate::locks::LockWait::restarts`].
pub const TABLE_WAITED: SqlState = SqlState::own(*b"55W01");

/// Whether a call may have been carried out although it failed.
pub fn is_lost_answer(error: &common::error::Report) -> bool {
    // A call that can be repeated has not been carried out.
    !error.retryable
        && matches!(
            error.sqlstate,
            SqlState::CONNECTION_FAILURE
                | SqlState::ADMIN_SHUTDOWN
                | SqlState::CRASH_SHUTDOWN
                | SqlState::CONNECTION_EXCEPTION
        )
}

/// Whether a node could not read a call, and so has not carried it out: its protocol version is
/// older than the call.
pub fn is_unknown_call(error: &common::error::Report) -> bool {
    error.sqlstate == SqlState::PROTOCOL_VIOLATION
}

/// A group as messages name it.
#[derive(Clone, Copy, Debug)]
pub struct Named(pub GroupId);

impl std::fmt::Display for Named {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0 == GroupId::CATALOG {
            f.write_str("the catalog")
        } else {
            write!(f, "group {}", self.0)
        }
    }
}

/// An error of the connection between two nodes; errors of the called node itself arrive as
/// [`common::error::Report`].
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    /// The call may or may not have been carried out.
    #[error("connection to {peer} failed: {cause}")]
    ConnectionLost { peer: String, cause: String },
    /// The call never left this node, or the other one has declined it.
    #[error("connection to {peer} failed: {cause}")]
    NotConnected { peer: String, cause: String },
    /// Another node has answered, and has carried out nothing.
    #[error("connection to {peer} failed: {cause}")]
    Refused { peer: String, cause: String },
    /// The called side of [`Self::Refused`]; the text continues "the node at that address".
    #[error("{0}")]
    Misaddressed(String),
    #[error("could not use the cluster's certificates in \"{path}\": {cause}")]
    Certificates { path: String, cause: String },
    #[error("group {0} is not known")]
    UnknownGroup(GroupId),
    /// The call was not carried out.
    #[error("this node does not lead {} now", Named(*.0))]
    NotLeader(GroupId),
    /// The call may or may not have been carried out.
    #[error("the leader of {} was lost", Named(*.0))]
    LeaderLost(GroupId),
    /// The call was not carried out.
    #[error(
        "{} has no leader: this node reaches {reached} of its {replicas} replicas",
        Named(*group)
    )]
    NoLeader { group: GroupId, reached: usize, replicas: usize },
    /// The transaction cannot commit, and nothing of it will take effect.
    #[error("could not serialize access because group {group} has changed its leader")]
    Failover { group: GroupId, cause: String },
    #[error("address \"{address}\" is not valid: {cause}")]
    BadAddress { address: String, cause: String },
    #[error("this node is no {0}")]
    NotServed(&'static str),
    #[error("the node is shutting down")]
    Stopping,
    #[error("message of {bytes} bytes between nodes is too large")]
    TooLarge { bytes: usize, max: usize },
    #[error("could not encode a message between nodes: {0}")]
    Encode(String),
    #[error("could not decode a message between nodes: {0}")]
    Decode(String),
    #[error("could not serve calls of other nodes: {0}")]
    Serve(String),
}

impl SqlError for RpcError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::ConnectionLost { .. }
            | Self::NotConnected { .. }
            | Self::UnknownGroup(_)
            | Self::LeaderLost(_)
            | Self::NoLeader { .. }
            | Self::BadAddress { .. }
            | Self::NotServed(_) => SqlState::CONNECTION_FAILURE,
            Self::Refused { .. } | Self::Misaddressed(_) => REFUSED,
            Self::Stopping => SqlState::ADMIN_SHUTDOWN,
            Self::TooLarge { .. } => SqlState::PROGRAM_LIMIT_EXCEEDED,
            Self::Decode(_) => SqlState::PROTOCOL_VIOLATION,
            Self::NotLeader(_) => NOT_LEADER,
            Self::Failover { .. } => SqlState::SERIALIZATION_FAILURE,
            Self::Encode(_) => SqlState::INTERNAL_ERROR,
            Self::Serve(_) | Self::Certificates { .. } => SqlState::IO_ERROR,
        }
    }

    fn detail(&self) -> Option<String> {
        match self {
            Self::TooLarge { max, .. } => Some(format!("The limit is {max} bytes.")),
            Self::Failover { cause, .. } => Some(cause.clone()),
            _ => None,
        }
    }

    fn hint(&self) -> Option<String> {
        match self {
            Self::NoLeader { .. } => Some(
                "A majority of the replicas must be running and able to reach each other. See \
                 partita.health."
                    .to_owned(),
            ),
            Self::Failover { .. } => Some("The transaction might succeed if retried.".to_owned()),
            _ => None,
        }
    }

    fn retryable(&self) -> bool {
        matches!(
            self,
            Self::NotConnected { .. }
                | Self::Refused { .. }
                | Self::NotLeader(_)
                | Self::NoLeader { .. }
                | Self::Failover { .. }
        )
    }
}

impl From<RpcError> for common::error::Report {
    fn from(error: RpcError) -> Self {
        error.report()
    }
}
