//! What planners know of tables: their rows, a sample of them, and the distribution of each column.
//!
//! Each coordinator derives them for the tables that it uses, in the background, and keeps them in
//! memory. They are no part of the catalog, so they change no schema version, and a restart,
//! failover or restore only has them derived again. They cover rows that policies hide: whoever
//! shows them, or evaluates a user's function over the sample, must check that first.
//!
//! - `store`: the tables, within a limit of memory. `tracked`: one of them, and its task.
//! - `refresh`: when a table is sampled. `samples`: the calls to its groups.
//! - `table`, `columns`: what is derived from a sample.
//! - `estimates`: from that to the rows of each operator of the batch executor.

mod columns;
pub(crate) mod estimates;
mod refresh;
mod samples;
mod store;
mod table;
mod tracked;

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use catalog::client::CatalogCache;
use catalog::objects::Table;
use common::clock::Clock;
use common::ids::{GroupId, Oid, RelationId};
use datafusion::common::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::error::{DataFusionError, Result};
use futures::future::join_all;
use rpc::directory::WorkerDirectory;
use rpc::statistics::Analyses;
use tokio::sync::Semaphore;

pub use self::columns::ColumnStatistics;
pub use self::refresh::{AUTOANALYZE_ROWS, Urgency};
use self::store::{SAMPLINGS_MAX, Source, Store};
pub use self::table::TableStatistics;
pub use self::tracked::Tracked;
use crate::context::{JoinSettings, Reader, StatementContext};

/// How long a join of the batch executor waits for statistics that are on their way.
const JOIN_WAIT: Duration = Duration::from_secs(2);
/// A stream of a scan is to have so many times [`JoinSettings::large_rows`].
const STREAM_ROWS_FACTOR: u64 = 8;
/// Tables that [`Statistics::refresh`] checks at once.
const REFRESHES_MAX: usize = 16;

/// What one coordinator has learnt of tables.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    store: Arc<Store>,
}

/// What one plan is made with. Physical rules find it in DataFusion's options.
#[derive(Clone, Debug)]
pub(crate) struct PlanStatistics {
    pub(crate) tables: Arc<HashMap<RelationId, Arc<TableStatistics>>>,
    pub(crate) joins: JoinSettings,
    /// Whether a table has [`JoinSettings::large_rows`].
    pub(crate) is_large: bool,
    /// Whether the plan has security barriers.
    pub(crate) has_barriers: bool,
    /// If workers may exchange rows: those that know the statement's transaction.
    pub(crate) exchanges: Option<Vec<GroupId>>,
    /// The most [streams](Statistics::streams) of its tables without children.
    pub(crate) shared_streams: usize,
    /// Whether a scan may divide a partition among streams.
    pub(crate) divides: bool,
    pub(crate) all: Statistics,
}

impl Statistics {
    /// Names the cluster whose tables are meant. Until then no table has statistics.
    pub fn attach(
        &self,
        catalog: Arc<CatalogCache>,
        directory: Arc<dyn WorkerDirectory>,
        clock: Arc<dyn Clock>,
    ) {
        let samplings = Semaphore::new(SAMPLINGS_MAX);
        self.store.source.get_or_init(|| Source { catalog, directory, clock, samplings });
    }

    /// Those of a table's own rows, without its children's. Never waits; starts a refresh in the
    /// background if one is due.
    pub fn table(&self, reader: &Reader<'_>, table: &Arc<Table>) -> Arc<Tracked> {
        if reader.catalog.partition_map(table.storage).is_none() {
            let unstored = Tracked::new(Weak::new(), table, None);
            unstored.evict();
            return unstored;
        }
        let tracked = self.store.track(table);
        tracked.generation();
        tracked
    }

    /// Reports that an estimate for a table was far off. It is checked soon, unless it was
    /// suspected in the last seconds.
    pub fn suspect(&self, reader: &Reader<'_>, table: &Arc<Table>) {
        self.table(reader, table).suspect();
    }

    /// Has a table checked now, in the background: it has changed, or is about to be queried.
    pub fn prefetch(&self, table: &Arc<Table>) {
        self.store.track(table).request(Urgency::Routine);
    }

    /// Those that are here already. It is no use of the table.
    pub fn known(&self, table: &Arc<Table>) -> Option<Arc<TableStatistics>> {
        self.store.find(table)?.current()
    }

    /// How many streams of a scan the known rows of a table are enough for.
    pub(crate) fn streams(&self, context: &StatementContext, table: &Arc<Table>) -> usize {
        let each = context.joins.large_rows.saturating_mul(STREAM_ROWS_FACTOR).max(1);
        let known = self.known(table).filter(|_| context.catalog.is_upgraded());
        known.map_or(1, |known| (known.rows / each as f64) as usize).max(1)
    }

    /// Checks tables, and waits for that. One whose workers do not answer keeps what it has, since
    /// only estimates depend on it.
    pub async fn refresh(&self, tables: &[Arc<Table>], urgency: Urgency) {
        for some in tables.chunks(REFRESHES_MAX) {
            let all: Vec<_> = some.iter().map(|table| self.store.track(table)).collect();
            all.iter().for_each(|tracked| tracked.request(urgency));
            for tracked in all {
                tracked.settled().await;
            }
        }
    }

    /// When and how often this coordinator has sampled each table.
    pub fn analyses(&self) -> Vec<(Oid, Analyses)> {
        self.store.analyses()
    }

    /// Resets [`Self::analyses`] for some tables.
    pub fn reset_analyses(&self, is_meant: impl Fn(Oid) -> bool) {
        self.store.reset_analyses(is_meant);
    }

    /// Samples are used if a table is large, or if `is_explained`. If the plan has security
    /// barriers, `hidden` has the tables beneath them. It waits for statistics if `is_awaited`.
    pub(crate) async fn plan_statistics(
        &self,
        context: &StatementContext,
        tables: BTreeSet<Oid>,
        hidden: Option<&BTreeSet<Oid>>,
        (is_awaited, is_explained): (bool, bool),
    ) -> PlanStatistics {
        let (reader, joins, catalog) = (&context.reader(), context.joins, &context.catalog);
        let size = |table: Arc<Table>| async move {
            let tracked = self.table(reader, &table);
            // A sample lacks the rows that were not committed when it was taken.
            let is_unsampled = |known: Arc<TableStatistics>| {
                known.rows >= joins.large_rows.max(1) as f64 && known.sample_rows() == 0
            };
            if is_explained || tracked.current().is_some_and(is_unsampled) {
                tracked.request(Urgency::Shown);
            }
            let _late = tokio::time::timeout(JOIN_WAIT, tracked.settled()).await;
            Some((tracked.current()?, table))
        };
        let tables = || tables.iter().filter_map(|oid| catalog.table(*oid));
        let sized = join_all(tables().filter(|_| is_awaited).map(size)).await;
        let sized: Vec<_> = sized.into_iter().flatten().collect();
        let shared_streams = tables().map(|it| self.streams(context, &it)).max().unwrap_or(1);
        let is_large = sized.iter().any(|(known, _)| known.rows >= joins.large_rows as f64);
        let sample = |(known, table): (Arc<TableStatistics>, Arc<Table>)| {
            // An estimate would reveal rows that a policy or a view hides.
            let is_wanted = (is_large || is_explained)
                && !catalog.row_security(table.oid).is_enabled
                && hidden.is_none_or(|hidden| !hidden.contains(&table.oid));
            let rows = known.rows;
            (
                table.storage,
                if is_wanted { known } else { Arc::new(TableStatistics::counted(rows)) },
            )
        };
        let tables = Arc::new(sized.into_iter().map(sample).collect());
        let exchanges = is_large
            && (joins.large_rows == 0
                || catalog.live_groups().any(|group| !context.directory.is_local(group.id)));
        PlanStatistics {
            tables,
            joins,
            is_large,
            has_barriers: hidden.is_some(),
            shared_streams,
            divides: true,
            all: self.clone(),
            exchanges: exchanges
                .then(|| context.read.own.iter().flat_map(|own| own.known_at.clone()).collect()),
        }
    }
}

impl PlanStatistics {
    /// Those of the plan that is being made.
    pub(crate) fn of(options: &ConfigOptions) -> Result<&Self> {
        options
            .extensions
            .get()
            .ok_or_else(|| DataFusionError::Internal("a plan is made without statistics".into()))
    }
}

impl ExtensionOptions for PlanStatistics {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _: &str) -> Result<()> {
        Err(DataFusionError::Configuration(format!("{key} cannot be set")))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}

impl ConfigExtension for PlanStatistics {
    const PREFIX: &'static str = "partita_statistics";
}
