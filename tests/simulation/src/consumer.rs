//! Replays the stream as a consumer outside of the cluster would.
//!
//! - A transaction that is read again has the same messages under the same LSNs.
//! - Each snapshot of the tables is what the replay has had after some transaction.
//! - In the end the replay has what the tables have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::roles::BOOTSTRAP;
use changes::decoding::{Decoding, Step};
use changes::output::Options;
use changes::slots::{Held, Wish};
use common::error::Report;
use coordinator::dispatcher::Dispatcher;
use coordinator::session::Session;
use parking_lot::Mutex;
use schema::settings::Settings;
use tokio::sync::oneshot;
use txn::coordinator::SessionUser;

use crate::cluster::Cluster;
use crate::network::{Address, Network};
use crate::random::RandomSource;

/// Each has an id and one value.
pub(crate) const TABLES: [&str; 3] = ["accounts", "lists", "owners"];
const SLOT: &str = "replay";
const PAUSE_MS_MAX: u64 = 400;
/// A node that does not answer is left for another, which takes the slot from it.
const PATIENCE: Duration = Duration::from_secs(5);

/// The values by table and id.
pub(crate) type Contents = BTreeMap<(&'static str, String), String>;

pub(crate) struct Consumer(Mutex<Replay>);

#[derive(Default)]
struct Replay {
    contents: Contents,
    /// What it has had after each transaction.
    passed: BTreeSet<Contents>,
    /// The messages with their LSNs, by the LSN of the commit.
    transactions: BTreeMap<u64, Vec<(u64, String)>>,
    failure: Option<String>,
}

/// Does some work in a new session at a node. `None` if the node dies.
async fn at_node<F: Future<Output = Result<(), Report>> + Send + 'static>(
    cluster: &Cluster,
    address: Address,
    work: impl FnOnce(Session) -> F + Send + 'static,
) -> Option<Result<(), Report>> {
    let ((node, dispatcher), (answer, answered)) =
        (cluster.coordinator(address)?, oneshot::channel());
    Network::start(node, "walsender", async move {
        let done = async {
            let session = open(&dispatcher).await?;
            let pid = session.connected.pid;
            let done = Box::pin(work(session)).await;
            dispatcher.coordinator.disconnect(pid);
            done
        };
        _ = answer.send(done.await);
    });
    answered.await.ok()
}

async fn open(dispatcher: &Arc<Dispatcher>) -> Result<Session, Report> {
    let (coordinator, name) = (&dispatcher.coordinator, "postgres".to_owned());
    let user = SessionUser::client(BOOTSTRAP, &name);
    let pid = coordinator.next_pid().await?;
    let connected = coordinator.connect(pid, user, name, String::new(), Default::default())?;
    Ok(Session::new(dispatcher, connected, Settings::new("postgres", "postgres")))
}

impl Consumer {
    /// Creates the slot, while the tables have these contents.
    pub(crate) async fn create(cluster: &Cluster, contents: Contents) -> Result<Arc<Self>, String> {
        let created = at_node(cluster, cluster.entrances()[0], |session| async move {
            let wish = Wish::of(SLOT, session.connected.database_oid(), "test_decoding", false)?;
            Held::create(&session.coordinator, wish, session.connected.pid).await?.0.release().await
        });
        created.await.ok_or("a node is away")?.map_err(|error| format!("no slot: {error}"))?;
        let passed = BTreeSet::from([contents.clone()]);
        Ok(Arc::new(Self(Mutex::new(Replay { contents, passed, ..Replay::default() }))))
    }

    pub(crate) async fn run(self: Arc<Self>, cluster: Arc<Cluster>) {
        let random = &cluster.network.random;
        loop {
            tokio::time::sleep(random.millis(PAUSE_MS_MAX)).await;
            let (consumer, own) = (Arc::clone(&self), random.clone());
            let reading = at_node(&cluster, *random.pick(&cluster.entrances()), |session| {
                consumer.read(session, own)
            });
            let done = tokio::time::timeout(PATIENCE, reading).await;
            cluster.network.trace.note("consumer", [0; 3], || format!("{done:?}"));
        }
    }

    /// Reads some rounds, and confirms a part of them.
    async fn read(self: Arc<Self>, session: Session, random: RandomSource) -> Result<(), Report> {
        let (coordinator, connected) = (&session.coordinator, &session.connected);
        let held =
            Held::acquire(coordinator, (SLOT, connected.database_oid()), connected.pid).await?;
        let (state, options) = (session.state(), Options::default());
        let output = Some((&*state, session.expression_settings(), &options));
        let (mut decoding, mut messages) =
            (Decoding::new(coordinator, held, 0, output)?, Vec::new());
        let mut rounds = 1 + random.below(3);
        while rounds > 0 {
            match decoding.step(&mut messages).await? {
                Step::CaughtUp => rounds -= 1,
                Step::Ended => {
                    let text = |it: changes::output::Message| {
                        (it.lsn, String::from_utf8_lossy(&it.data).into_owned())
                    };
                    self.0.lock().take(messages.drain(..).map(text).collect());
                    if random.permille(300) {
                        decoding.confirm(decoding.sent());
                    }
                }
                Step::Begun(_) | Step::Within => {}
            }
        }
        decoding.finish().await
    }

    /// Waits until the replay has the `last` contents.
    pub(crate) async fn check(
        &self,
        last: Contents,
        snapshots: &BTreeSet<Contents>,
        limit: Duration,
    ) -> Result<(), String> {
        let began = tokio::time::Instant::now();
        let is_done = |it: &Replay| it.contents == last && snapshots.is_subset(&it.passed);
        while !is_done(&self.0.lock()) && self.0.lock().failure.is_none() && began.elapsed() < limit
        {
            tokio::time::sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
        let mut replay = self.0.lock();
        replay.failure.take().map_or(Ok(()), Err)?;
        if replay.contents != last {
            return Err(format!(
                "the stream ends with {:?}, the tables with {last:?}",
                replay.contents
            ));
        }
        let unknown = snapshots.difference(&replay.passed).next();
        unknown.map_or(Ok(()), |it| Err(format!("the stream has not passed the snapshot {it:?}")))
    }
}

impl Replay {
    fn take(&mut self, messages: Vec<(u64, String)>) {
        let Some((end, _)) = messages.last() else { return };
        if self.transactions.last_key_value().is_some_and(|(last, _)| last >= end) {
            let before = self.transactions.get(end);
            if before != Some(&messages) {
                self.failure
                    .get_or_insert(format!("the stream has {messages:?}, and had {before:?}"));
            }
            return;
        }
        for (_, text) in &messages {
            let is_changed = |table: &&str| text.starts_with(&format!("table public.{table}:"));
            let Some(table) = TABLES.into_iter().find(is_changed) else { continue };
            // As in `UPDATE: id[integer]:1 v[text]:'2 3'`.
            let mut values = text.splitn(3, "]:").skip(1);
            let id = values.next().and_then(|rest| rest.split(' ').next()).unwrap_or_default();
            match values.next() {
                Some(value) => self
                    .contents
                    .insert((table, id.to_owned()), value.trim_matches('\'').to_owned()),
                None => self.contents.remove(&(table, id.to_owned())),
            };
        }
        self.passed.insert(self.contents.clone());
        self.transactions.insert(*end, messages);
    }
}
