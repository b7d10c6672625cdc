//! What the batch executor knows of tables when it plans a join: their sizes, and a sample of each
//! one's rows.
//!
//! There are no histograms. Conditions are computed over the sample itself, so any immutable
//! condition has an estimate, and correlated ones too.
//!
//! - `samples`: fetches and keeps the samples. `estimates`: from them to the rows of each operator.

pub(crate) mod estimates;
mod samples;

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::Table;
use common::ids::{GroupId, Oid, RelationId};
use datafusion::common::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::error::{DataFusionError, Result};
use futures::future::join_all;
use rpc::worker_api::Share;

use self::samples::Samples;
use crate::context::{JoinSettings, StatementContext};
use crate::table_sizes::TableSizes;

type StoredRows = Arc<[Bytes]>;

/// What one coordinator has learnt of tables.
#[derive(Debug, Default)]
pub struct Statistics {
    pub sizes: Arc<TableSizes>,
    samples: Samples,
}

/// What one plan is made with. Physical rules find it in DataFusion's options.
#[derive(Clone, Debug)]
pub(crate) struct PlanStatistics {
    /// The rows of each table, and its sample, which may be empty.
    pub(crate) tables: Arc<HashMap<RelationId, (u64, StoredRows)>>,
    pub(crate) joins: JoinSettings,
    /// Whether a table has [`JoinSettings::large_rows`].
    pub(crate) is_large: bool,
    /// Whether the plan has security barriers.
    pub(crate) has_barriers: bool,
    /// If workers may exchange rows: those that know the statement's transaction.
    pub(crate) exchanges: Option<Vec<GroupId>>,
}

impl Statistics {
    /// The next plan counts and samples a table again.
    pub fn forget(&self, storage: RelationId) {
        self.sizes.forget(storage);
        self.samples.forget(storage);
    }

    /// Tables are sampled if one is large, or if `is_explained`. If the plan has security barriers,
    /// `hidden` has the tables beneath them.
    pub(crate) async fn plan_statistics(
        &self,
        context: &StatementContext,
        tables: BTreeSet<Oid>,
        hidden: Option<&BTreeSet<Oid>>,
        is_explained: bool,
    ) -> PlanStatistics {
        let (reader, joins, catalog) = (&context.reader(), context.joins, &context.catalog);
        let size = |table: Arc<Table>| async move {
            if is_explained {
                self.sizes.forget(table.storage);
            }
            Some((self.sizes.rows(reader, table.storage).await?, table))
        };
        let sized: Vec<_> =
            join_all(tables.into_iter().filter_map(|oid| catalog.table(oid)).map(size))
                .await
                .into_iter()
                .flatten()
                .collect();
        let is_large = sized.iter().any(|(rows, _)| *rows >= joins.large_rows);
        let sample = |(rows, table): (u64, Arc<Table>)| async move {
            // An estimate would reveal rows that a policy or a view hides.
            let is_wanted = (is_large || is_explained)
                && !catalog.row_security(table.oid).is_enabled
                && hidden.is_none_or(|hidden| !hidden.contains(&table.oid));
            (
                table.storage,
                (
                    rows,
                    if is_wanted {
                        self.samples.of(reader, table.storage, rows).await
                    } else {
                        Arc::default()
                    },
                ),
            )
        };
        let tables = Arc::new(join_all(sized.into_iter().map(sample)).await.into_iter().collect());
        let exchanges = is_large
            && catalog
                .hosts()
                .all(|host| host.is_removed || host.protocol >= Share::FIRST_PROTOCOL)
            && (joins.large_rows == 0
                || catalog.live_groups().any(|group| !context.directory.is_local(group.id)));
        PlanStatistics {
            tables,
            joins,
            is_large,
            has_barriers: hidden.is_some(),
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
