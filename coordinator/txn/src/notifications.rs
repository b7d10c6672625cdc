//! LISTEN and NOTIFY.
//!
//! What a transaction notifies is kept with its session ([`crate::pending_notifications`]) and
//! handed out when it has committed: to this coordinator's own listeners, and to all other
//! coordinators (`notification_outbox`), which are waited for a little, so that who hears of the
//! commit can rely on it. Each coordinator has one queue for its listeners, who read it at their
//! own pace; a message that all have passed goes. Both are bounded: a transaction that would notify
//! while one of them is full fails before it commits, as in PostgreSQL.
//!
//! Coordinators know each other from the catalog. One whose first client listens makes sure before
//! that all others know it.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use rpc::coordinator_api::Notified;
use tokio::sync::{Notify, OnceCell};

use crate::coordinator::{CATALOG_WAIT, Coordinator};
use crate::notification_outbox::{self, Outbox};
use crate::pending_notifications::Listening;

/// What the queue of a coordinator's listeners may hold, in bytes of channels and payloads.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// What a message takes besides its text.
const MESSAGE_BYTES: usize = 64;

/// One message.
#[derive(Debug)]
pub struct Message {
    pub database: Oid,
    /// The session that notified.
    pub pid: i32,
    pub channel: String,
    pub payload: String,
}

impl Message {
    fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + MESSAGE_BYTES
    }
}

/// A session that listens, or is about to.
#[derive(Debug)]
struct Listener {
    database: Oid,
    channels: BTreeSet<String>,
    /// The number of the message that it reads next.
    next: u64,
    wake: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Arc<Message>>,
    /// The number of the first of them.
    first: u64,
    bytes: usize,
    listeners: HashMap<i32, Listener>,
    /// The last number of each other coordinator.
    received: HashMap<String, u64>,
}

impl Queue {
    fn end(&self) -> u64 {
        self.first + self.messages.len() as u64
    }

    fn add(&mut self, notified: &Notified) {
        let mut is_heard = false;
        for listener in
            self.listeners.values().filter(|listener| listener.database == notified.database)
        {
            listener.wake.notify_one();
            is_heard = true;
        }
        for (channel, payload) in notified.messages.iter().filter(|_| is_heard) {
            let (channel, payload) = (channel.clone(), payload.clone());
            let message =
                Message { database: notified.database, pid: notified.pid, channel, payload };
            self.bytes += message.bytes();
            self.messages.push_back(Arc::new(message));
        }
    }

    /// Forgets what every listener has passed.
    fn trim(&mut self) {
        let read = self
            .listeners
            .values()
            .map(|listener| listener.next)
            .min()
            .unwrap_or_else(|| self.end());
        while self.first < read {
            let Some(message) = self.messages.pop_front() else { break };
            self.bytes -= message.bytes();
            self.first += 1;
        }
    }
}

/// The messages of a coordinator.
#[derive(Debug, Default)]
pub struct Notifications {
    queue: Mutex<Queue>,
    pub(crate) outbox: Outbox,
    /// Set once all other coordinators know this one.
    is_known: OnceCell<()>,
}

impl Notifications {
    /// A session that may listen once its transaction has committed: it hears what is notified from
    /// now on.
    pub fn prepare(&self, pid: i32, database: Oid) {
        let mut queue = self.queue.lock();
        let next = queue.end();
        queue.listeners.entry(pid).or_insert_with(|| Listener {
            database,
            channels: BTreeSet::new(),
            next,
            wake: Arc::default(),
        });
    }

    /// Carries out what a transaction has said with LISTEN and UNLISTEN; nothing when it has not
    /// committed.
    pub fn settle(&self, pid: i32, changes: &[Listening]) {
        let mut queue = self.queue.lock();
        if let Some(listener) = queue.listeners.get_mut(&pid) {
            for change in changes {
                match change {
                    Listening::To(channel) => _ = listener.channels.insert(channel.clone()),
                    Listening::NoMore(channel) => _ = listener.channels.remove(channel),
                    Listening::ToNothing => listener.channels.clear(),
                }
            }
            if listener.channels.is_empty() {
                queue.listeners.remove(&pid);
                queue.trim();
            }
        }
    }

    /// The channels that a session listens to.
    pub fn channels(&self, pid: i32) -> Vec<String> {
        self.queue
            .lock()
            .listeners
            .get(&pid)
            .map(|listener| listener.channels.iter().cloned().collect())
            .unwrap_or_default()
    }

    /// What has come for a session since it asked last.
    pub fn take(&self, pid: i32) -> Vec<Arc<Message>> {
        let mut queue = self.queue.lock();
        let (first, end) = (queue.first, queue.end());
        let Some(listener) = queue.listeners.get_mut(&pid).filter(|listener| listener.next < end)
        else {
            return Vec::new();
        };
        let from =
            usize::try_from(std::mem::replace(&mut listener.next, end) - first).unwrap_or_default();
        let (database, channels) = (listener.database, listener.channels.clone());
        let is_its = |message: &&Arc<Message>| {
            message.database == database && channels.contains(&message.channel)
        };
        let found = queue.messages.range(from..).filter(is_its).cloned().collect();
        queue.trim();
        found
    }

    /// Comes back when something may have come for a session.
    pub async fn coming(&self, pid: i32) {
        let wake = self.queue.lock().listeners.get(&pid).map(|listener| Arc::clone(&listener.wake));
        match wake {
            Some(wake) => wake.notified().await,
            None => std::future::pending().await,
        }
    }

    /// How full the queues are, from 0 to 1.
    pub fn usage(&self) -> f64 {
        let share = self.queue.lock().bytes as f64 / QUEUE_BYTES_MAX as f64;
        share.max(self.outbox.usage()).min(1.0)
    }

    /// 54000 when there is no room for more.
    pub(crate) fn check_room(&self) -> Result<(), Report> {
        if self.usage() < 1.0 {
            return Ok(());
        }
        Err(Report::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "too many notifications in the NOTIFY queue",
        ))
    }

    /// Takes what another coordinator's transactions have notified. What is missing before it is
    /// lost: answers whether there is such a gap.
    fn receive(&self, from: &str, notified: &[Notified]) -> bool {
        let mut queue = self.queue.lock();
        let mut has_gap = false;
        for notified in notified {
            let last = queue.received.get(from).copied();
            if last.is_some_and(|last| notified.number <= last) {
                continue;
            }
            has_gap |= last.is_some_and(|last| notified.number > last + 1);
            queue.received.insert(from.to_owned(), notified.number);
            queue.add(notified);
        }
        queue.trim();
        has_gap
    }

    fn listeners(&self) -> Vec<i32> {
        self.queue.lock().listeners.keys().copied().collect()
    }
}

impl Coordinator {
    /// Hands out what a transaction has notified that has committed.
    pub(crate) async fn publish(
        self: &Arc<Self>,
        database: Oid,
        pid: i32,
        messages: Vec<(String, String)>,
    ) {
        let (notified, others) = {
            // Other coordinators get the messages in the order that this one's listeners read them
            // in.
            let mut queue = self.notifications.queue.lock();
            let notified = Arc::new(Notified {
                number: self.notifications.outbox.next_number(),
                database,
                pid,
                messages,
            });
            queue.add(&notified);
            let others = self.others();
            self.notifications
                .outbox
                .add(&notified, others.iter().map(|other| other.name().to_owned()));
            (notified, others)
        };
        notification_outbox::deliver(self, others, notified.number).await;
    }

    /// Takes what another coordinator hands over. A listener that may have missed something must
    /// hear of it: its connection ends.
    pub(crate) fn take_notified(&self, from: &str, notified: &[Notified]) -> Result<(), Report> {
        let state = self.cache.current();
        self.notifications.queue.lock().received.retain(|name, _| {
            name == from || state.coordinators().any(|known| known.name == *name)
        });
        if self.notifications.queue.lock().bytes >= QUEUE_BYTES_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the queue of notifications is full",
            ));
        }
        if self.notifications.receive(from, notified) {
            tracing::warn!(
                from,
                "notifications of another coordinator were lost: the sessions that listen end"
            );
            let listeners = self.notifications.listeners();
            self.connected()
                .iter()
                .filter(|session| listeners.contains(&session.pid))
                .for_each(|session| session.connection.raise());
        }
        Ok(())
    }

    /// Makes sure that all other coordinators hand over what is notified there.
    pub async fn become_known(&self) -> Result<(), Report> {
        let known = self.notifications.is_known.get_or_try_init(|| async {
            if self.options.address.is_empty() {
                return Ok(());
            }
            let is_listed =
                || self.cache.current().coordinators().any(|known| known.name == self.options.name);
            let mut versions = self.cache.subscribe();
            let listing = tokio::time::timeout(CATALOG_WAIT, versions.wait_for(|_| is_listed()));
            let listed = matches!(listing.await, Ok(Ok(_)));
            if !listed {
                return Err(Report::new(
                    SqlState::CONNECTION_FAILURE,
                    "the catalog does not know this coordinator yet",
                ));
            }
            let version = self.cache.current().version();
            for other in self.others() {
                // One that is gone has no clients who notify.
                let _answer = tokio::time::timeout(CATALOG_WAIT, other.sessions_at(version)).await;
            }
            Ok(())
        });
        known.await.copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notified(number: u64, messages: &[(&str, &str)]) -> Notified {
        let messages = messages
            .iter()
            .map(|(channel, payload)| ((*channel).to_owned(), (*payload).to_owned()))
            .collect();
        Notified { number, database: Oid(5), pid: 1, messages }
    }

    fn payloads(notifications: &Notifications, pid: i32) -> Vec<String> {
        notifications.take(pid).iter().map(|message| message.payload.clone()).collect()
    }

    #[test]
    fn listeners_hear_their_channels_from_when_they_began() {
        let notifications = Notifications::default();
        let listen = |pid, database| {
            notifications.prepare(pid, Oid(database));
            notifications.settle(pid, &[Listening::To("a".to_owned())]);
        };
        listen(1, 5);
        notifications.receive("other", &[notified(7, &[("a", "1"), ("b", "2")])]);
        listen(2, 5);
        listen(3, 6);
        assert!(
            !notifications
                .receive("other", &[notified(7, &[("a", "1")]), notified(8, &[("a", "3")])])
        );
        assert_eq!(payloads(&notifications, 1), ["1", "3"]);
        assert_eq!(payloads(&notifications, 2), ["3"]);
        assert!(payloads(&notifications, 3).is_empty() && payloads(&notifications, 1).is_empty());
        assert!(notifications.receive("other", &[notified(10, &[])]), "9 is missing");
        notifications.settle(1, &[Listening::ToNothing]);
        assert!(notifications.channels(1).is_empty());
        assert_eq!(notifications.queue.lock().bytes, 0, "all have read all");
    }
}
