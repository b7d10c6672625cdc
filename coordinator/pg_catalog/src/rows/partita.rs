//! The views of the schema `partita`: nodes, partitions, index lag, open schema changes and lock waits.

mod cluster;
mod lock_waits;

use crate::rows::RowSource;

/// The source of the rows of the relation with this name.
pub(crate) fn source(name: &str) -> RowSource {
    match name {
        "partitions" => RowSource::Asked(cluster::partitions),
        "workers" => RowSource::Asked(cluster::workers),
        "index_lag" => RowSource::Asked(cluster::index_lag),
        "coordinators" => RowSource::Computed(cluster::coordinators),
        "open_schema_changes" => RowSource::Computed(cluster::open_schema_changes),
        "lock_waits" => RowSource::Asked(lock_waits::lock_waits),
        _ => RowSource::Empty,
    }
}
