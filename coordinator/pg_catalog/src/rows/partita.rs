//! The views of the schema `partita`: nodes, replicas, health, partitions, hot keys, advice, plans,
//! index lag, open schema changes, lock waits, throughput, load, backups, tenants and placements.

mod advice;
mod cluster;
mod hot_keys;
mod incremental;
mod lock_waits;
mod plans;
mod replicas;
mod tenants;
mod timeline;
mod vector_indexes;

use common::datum::Datum;
use common::ids::{GroupId, WorkerId};

use crate::rows::RowSource;
use crate::rows::pg_catalog::subscriptions::subscriptions;

/// The source of the rows of the relation with this name.
pub(crate) fn source(name: &str) -> RowSource {
    match name {
        "partitions" => RowSource::Asked(cluster::partitions),
        "hot_keys" => RowSource::Asked(hot_keys::hot_keys),
        "salted_keys" => RowSource::Computed(hot_keys::salted_keys),
        "advice" => RowSource::Asked(advice::advice),
        "workers" => RowSource::Asked(cluster::workers),
        "replicas" => RowSource::Asked(replicas::replicas),
        "health" => RowSource::Asked(replicas::problems),
        "rebalance_plans" => RowSource::Computed(plans::plans),
        "rebalance_steps" => RowSource::Computed(plans::steps),
        "layout_plans" => RowSource::Asked(plans::layouts),
        "tenants" => RowSource::Asked(tenants::tenants),
        "placements" => RowSource::Computed(tenants::placements),
        "index_lag" => RowSource::Asked(cluster::index_lag),
        "coordinators" => RowSource::Computed(cluster::coordinators),
        "open_schema_changes" => RowSource::Computed(cluster::open_schema_changes),
        "lock_waits" => RowSource::Asked(lock_waits::lock_waits),
        "throughput" => RowSource::Asked(timeline::throughput),
        "load_history" => RowSource::Asked(timeline::load_history),
        "backup_holds" => RowSource::Computed(cluster::backup_holds),
        "incremental_views" => RowSource::Asked(incremental::incremental_views),
        "vector_indexes" => RowSource::Asked(vector_indexes::vector_indexes),
        "subscriptions" => RowSource::Asked(subscriptions),
        _ => RowSource::Empty,
    }
}

fn worker_number(id: WorkerId) -> Datum {
    Datum::Int8(i64::from(id.0))
}

fn group_number(id: GroupId) -> Datum {
    Datum::Int8(i64::from(id.0))
}
