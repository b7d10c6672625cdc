//! The other coordinators of the cluster, as the catalog knows them: their sessions, and how to end
//! one of these.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use common::ids::Oid;
use futures::future::BoxFuture;
use futures::future::join_all;
use rpc::beat::{REPORT, before_beat};
use rpc::coordinator_api::RemoteCoordinator;
use rpc::coordinator_api::{CoordinatorApi, SessionEnd, SessionInfo};
use rpc::worker_api::Answer;
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;

/// Between signs of life to the catalog, which waits for some of them.
const ALIVE: Duration = REPORT.saturating_mul(2);
/// How long another coordinator may take to answer; a slower one is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// Reports to the catalog that this coordinator is there, and keeps session numbers in stock, until
/// `stop`.
pub async fn send_heartbeats(coordinator: Arc<Coordinator>, stop: CancellationToken) {
    loop {
        let (name, address) =
            (coordinator.options.name.clone(), coordinator.options.address.clone());
        let reporting = async {
            coordinator.catalog.coordinator_alive(name, address).await?;
            coordinator.stock_pids().await
        };
        match stop.run_until_cancelled(reporting).await {
            None => return,
            Some(Ok(())) => {}
            Some(Err(error)) => {
                tracing::debug!(%error, "the catalog does not hear this coordinator")
            }
        }
        if stop.run_until_cancelled(before_beat(ALIVE)).await.is_none() {
            return;
        }
    }
}

impl Coordinator {
    /// The sessions of all coordinators that answer, by number.
    pub fn all_sessions(&self) -> BoxFuture<'_, Vec<SessionInfo>> {
        Box::pin(async move {
            let others = self.ask_others(|other| async move { other.sessions().await }).await;
            let mut sessions: Vec<SessionInfo> = others.into_iter().flatten().collect();
            // A node of an earlier release reports only the name of the role.
            let state = self.state();
            for session in sessions.iter_mut().filter(|session| session.role == Oid(0)) {
                session.role = state.role_named(&session.user).map_or(Oid(0), |role| role.oid);
            }
            sessions.extend(self.sessions().await.unwrap_or_default());
            sessions.sort_unstable_by_key(|session| session.pid);
            sessions
        })
    }

    /// Ends a session's statement, or the session, wherever it is; answers whether there is such a
    /// session.
    pub async fn end_any_session(&self, pid: i32, end: SessionEnd) -> bool {
        matches!(self.end_session(pid, end).await, Ok(true))
            || self
                .ask_others(|other| async move { other.end_session(pid, end).await })
                .await
                .contains(&true)
    }

    /// A client's cancel request, which may come to any coordinator.
    pub async fn cancel_any(&self, pid: i32, secret: i32) {
        // Who is not found here may be elsewhere; the secret is checked where the session is.
        if self.cancel(pid, secret).await.is_ok()
            && !self.connected().iter().any(|session| session.pid == pid)
        {
            self.ask_others(|other| async move { other.cancel(pid, secret).await }).await;
        }
    }

    pub(crate) async fn ask_others<T, F: Future<Output = Answer<T>>>(
        &self,
        ask: impl Fn(Arc<dyn RemoteCoordinator>) -> F,
    ) -> Vec<T> {
        let calls =
            self.others().into_iter().map(|other| tokio::time::timeout(ANSWER_WAIT, ask(other)));
        join_all(calls).await.into_iter().filter_map(|answer| answer.ok()?.ok()).collect()
    }

    /// Those that can be called.
    pub fn others(&self) -> Vec<Arc<dyn RemoteCoordinator>> {
        let state = self.cache.current();
        let others = state.coordinators().filter(|other| other.name != self.options.name);
        self.peers.clients(others.map(|other| (other.name.as_str(), other.address.as_str())))
    }
}
