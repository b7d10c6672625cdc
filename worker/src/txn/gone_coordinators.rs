//! Sessions whose coordinator has gone: what they hold here is free within seconds.
//!
//! A coordinator says every second that its transactions and sessions live. One that is silent may only stand still and go on later, so that nothing is taken
//! from it for a long while ([`crate::txn::participants::IDLE_LIMIT`]), unless it is certain that nobody speaks for the session any more: each coordinator that the
//! catalog knows either says that the session is none of its own, or there is nobody left where it listened.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use rpc::coordinator_api::CoordinatorApi;

use crate::core::Core;

/// How long one may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

impl Core {
    /// Of these sessions, those that no coordinator has any more; none as long as one coordinator cannot be asked.
    pub(crate) async fn gone_sessions(&self, mut doubtful: HashSet<i32>) -> HashSet<i32> {
        if doubtful.is_empty() {
            return doubtful;
        }
        let state = self.cache.current();
        let clients = self.coordinators.clients(state.coordinators().map(|known| (known.name.as_str(), known.address.as_str())));
        if clients.is_empty() || clients.len() < state.coordinators().count() {
            return HashSet::new();
        }
        let asked = clients.iter().map(|client| async move {
            match tokio::time::timeout(ANSWER_WAIT, client.sessions()).await {
                Ok(Ok(sessions)) => Some(sessions),
                _ => client.is_gone().await.then(Vec::new),
            }
        });
        for sessions in join_all(asked).await {
            let Some(sessions) = sessions else { return HashSet::new() };
            sessions.iter().for_each(|session| _ = doubtful.remove(&session.pid));
        }
        doubtful
    }
}
