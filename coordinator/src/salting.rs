//! Salts keys in internal sessions: for `partita.salt_key`, and automatically for the tables with
//! `auto_salt`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use executor::hosts::SaltChange;
use partition::hot_keys::Kind;
use rpc::beat::beat;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use txn::maintenance::load::Load;

use crate::dispatcher::Dispatcher;
use crate::own_session::OwnSession;

/// Between two looks at the load.
const LOOK_PAUSE: Duration = Duration::from_secs(3);
/// A key is salted when it is written so often a second, and has this share of its table's
/// requests.
const WRITES_MIN: f64 = 20.0;
const SHARE_MIN: f64 = 0.25;
/// Over so many partitions at most.
const PARTITIONS_MAX: usize = 8;
/// It is unsalted when it has had less than this share for the time, and for so many times as long
/// as the last change took.
const COLD_SHARE: f64 = 0.02;
const COLD_TIME: Duration = Duration::from_secs(60);
const COLD_FACTOR: u32 = 20;

/// Carries a change out.
pub(crate) async fn change(dispatcher: Arc<Dispatcher>, change: SaltChange) -> Result<(), Report> {
    let (own, mut session) =
        OwnSession::open(&dispatcher, &change.database, "partita salting").await?;
    own.run(ddl::change_salt(&mut session, &change)).await
}

/// What `auto_salt` remembers between looks.
#[derive(Default)]
struct Watch {
    /// The tables that have the option, as of a schema version.
    tables: (CatalogVersion, Vec<Oid>),
    /// Since when each automatic salt has been cold.
    cold: HashMap<(Oid, Bytes), Instant>,
    last_took: Duration,
}

/// Salts and unsalts the keys of tables with `auto_salt`, if that is this coordinator's job, until
/// `stop`.
pub(crate) async fn watch(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let (coordinator, mut watch) = (&dispatcher.coordinator, Watch::default());
    while stop.run_until_cancelled(beat(LOOK_PAUSE)).await.is_some() {
        let state = coordinator.state();
        if watch.tables.0 != state.schema_version() {
            watch.tables = (
                state.schema_version(),
                state
                    .tables()
                    .filter(|table| table.salts_itself())
                    .map(|table| table.oid)
                    .collect(),
            );
        }
        if watch.tables.1.is_empty() || !coordinator.is_caretaker() {
            watch.cold.clear();
            continue;
        }
        let Some(wanted) = watch.next_change(&state, &coordinator.load().await) else { continue };
        let (began, table) = (Instant::now(), wanted.table);
        match stop.run_until_cancelled(change(Arc::clone(&dispatcher), wanted)).await {
            Some(Ok(())) => tracing::info!(%table, "auto_salt has changed a salt"),
            Some(Err(error)) => {
                tracing::warn!(%table, %error, "auto_salt could not change a salt");
                stop.run_until_cancelled(tokio::time::sleep(COLD_TIME)).await;
            }
            None => return,
        }
        watch.last_took = began.elapsed();
    }
}

impl Watch {
    fn next_change(&mut self, state: &CatalogState, load: &Load) -> Option<SaltChange> {
        let tables: Vec<Arc<Table>> = self
            .tables
            .1
            .iter()
            .filter_map(|oid| state.table(*oid))
            .filter(|table| table.mirroring.is_none())
            .collect();
        let before = std::mem::take(&mut self.cold);
        for table in &tables {
            let (key, samples) = (&table.partitioning.key, load.of(table.storage));
            let total: f64 = samples.iter().map(|sample| sample.rate).sum();
            for salt in key.salts.iter().filter(|salt| salt.is_automatic) {
                let own: f64 = samples
                    .iter()
                    .filter(|sample| key.salt_of(&sample.key) == Some(salt))
                    .map(|sample| sample.rate)
                    .sum();
                let name = (table.oid, salt.value.clone());
                if own <= COLD_SHARE * total {
                    self.cold.insert(
                        name.clone(),
                        before.get(&name).copied().unwrap_or_else(Instant::now),
                    );
                }
            }
        }
        let cold = self
            .cold
            .iter()
            .find(|(_, since)| since.elapsed() >= COLD_TIME.max(self.last_took * COLD_FACTOR));
        let hot = tables.iter().find_map(|table| hot_key(state, load, table));
        let (table, value, partitions) =
            hot.or_else(|| cold.map(|((table, value), _)| (*table, value.clone(), None)))?;
        let table = state.table(table)?;
        let database = state.database(state.schema(table.schema)?.database)?.name.clone();
        Some(SaltChange {
            database,
            table: table.oid,
            key: table.partitioning.key.columns.clone(),
            value,
            partitions,
            caller: None,
        })
    }
}

/// A key that should be salted, and over how many partitions.
fn hot_key(state: &CatalogState, load: &Load, table: &Table) -> Option<(Oid, Bytes, Option<i32>)> {
    let (partitioning, map) = (&table.partitioning, state.partition_map(table.storage)?);
    let hot = load
        .hot_keys(partitioning, &map)
        .into_iter()
        .find(|hot| hot.kind == Kind::Key && hot.writes >= WRITES_MIN && hot.share >= SHARE_MIN)?;
    let count = partitioning
        .key
        .salt_choices(hot.value, &*state.bounds(table.storage)?)
        .len()
        .min(PARTITIONS_MAX);
    (count > 1).then(|| (table.oid, Bytes::copy_from_slice(hot.value), i32::try_from(count).ok()))
}
