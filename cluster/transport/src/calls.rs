//! The serialised requests to a node.

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, WorkerId};
use serde::{Deserialize, Serialize};

use rpc::calls::{CatalogCall, WorkerCall};
use rpc::coordinator_api::{Notified, SessionEnd};
use rpc::host_api::{Addressee, CatalogContext, PeerCall, ReplicaMessage};
use rpc::statistics::StatisticsCall;
use rpc::worker_api::{Answer, FragmentPlan, FragmentRequest, ReadContext, RowsRead, Share};

/// A request with one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Worker { to: Addressee, call: WorkerCall },
    Catalog { context: CatalogContext, call: CatalogCall },
    AwaitLeader(GroupId),
    Replicas(WorkerId),
    Deliver(ReplicaMessage),
    Coordinator { to: String, call: CoordinatorCall },
    Peer(PeerCall),
}

impl Call {
    /// Whether a timer of [`rpc::beat`] usually causes it, together with others.
    pub(crate) fn is_periodic(&self) -> bool {
        matches!(
            self,
            Self::Catalog {
                call: CatalogCall::ReadClock {}
                    | CatalogCall::Heartbeat { .. }
                    | CatalogCall::CoordinatorAlive { .. }
                    | CatalogCall::PreparesDecided { .. }
                    | CatalogCall::ExchangeDecisions { .. }
                    | CatalogCall::OldestSnapshot { .. }
                    | CatalogCall::RenewSchemaLease { .. },
                ..
            }
        )
    }

    /// Whether it usually answers or waits within microseconds, and never blocks its thread.
    pub(crate) fn is_short(&self) -> bool {
        matches!(
            self,
            Self::Worker {
                call: WorkerCall::Get { .. }
                    | WorkerCall::Range { .. }
                    | WorkerCall::Read { .. }
                    | WorkerCall::LockToWrite { .. }
                    | WorkerCall::Admit { .. }
                    | WorkerCall::Decide { .. }
                    | WorkerCall::KeepAlive { .. },
                ..
            } | Self::Catalog {
                call: CatalogCall::Timestamps { .. } | CatalogCall::ReadClock {},
                ..
            } | Self::Deliver(_)
                | Self::AwaitLeader(_)
                | Self::Peer(PeerCall::Gossip(_))
        )
    }
}

/// A request with many answers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StreamCall {
    Fragment { to: Addressee, fragment: EncodedFragment },
    Watch(CatalogContext),
}

/// The methods of [`rpc::coordinator_api::CoordinatorApi`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CoordinatorCall {
    Sessions,
    SessionsAt(CatalogVersion),
    Notify(String, Vec<Notified>),
    EndSession(i32, SessionEnd),
    AdvisoryLocks,
    Cancel(i32, i32),
    Statements,
    Statistics(StatisticsCall),
}

/// [`FragmentRequest`] with a plan that can be sent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EncodedFragment {
    context: ReadContext,
    plan: Bytes,
    output: u32,
    settings: Bytes,
    #[serde(default)]
    share: Option<Share>,
}

impl EncodedFragment {
    /// The request as it is sent.
    pub(crate) fn new(request: FragmentRequest) -> Answer<Self> {
        let FragmentRequest { context, plan, output, settings, share, rows_read: _ } = request;
        let plan = match plan {
            FragmentPlan::Encoded(plan) => plan,
            FragmentPlan::Local(plan) => plan.encode()?,
        };
        Ok(Self { context, plan, output, settings, share })
    }

    /// The request as it was meant.
    pub(crate) fn into_request(self, rows_read: RowsRead) -> FragmentRequest {
        let Self { context, plan, output, settings, share } = self;
        FragmentRequest {
            context,
            plan: FragmentPlan::Encoded(plan),
            output,
            settings,
            share,
            rows_read,
        }
    }
}
