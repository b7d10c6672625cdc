//! The storage parameters `policy`, `split_size` and `partitions_per_node`, of tables and of global
//! indexes.

use catalog::objects::PartitionPolicy;
use catalog::rebalance::policies::{SPLIT_BYTES_MIN, parse_size};
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;
use partition::hash::HASH_VALUES;
use schema::storage_parameters::{
    BUCKETS, COLOCATE_WITH, OF_POLICIES, PARTITIONS, PARTITIONS_PER_NODE, POLICY, Parameter,
    SPLIT_SIZE, value,
};

use crate::definition::split_points;

const PARTITIONS_PER_NODE_DEFAULT: u32 = 16;

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The policy that the parameters name, or that one of its own parameters implies.
pub(crate) fn given(parameters: &[Parameter]) -> Result<Option<PartitionPolicy>, Report> {
    let each = value(parameters, PARTITIONS_PER_NODE)
        .map(|text| split_points::count(PARTITIONS_PER_NODE, text))
        .transpose()?;
    let size = value(parameters, SPLIT_SIZE);
    if let Some(text) =
        size.filter(|text| parse_size(text).is_none_or(|bytes| bytes < SPLIT_BYTES_MIN))
    {
        let detail = format!(
            "Valid values are sizes such as \"256MB\", of at least {}kB.",
            SPLIT_BYTES_MIN >> 10
        );
        return Err(invalid(format!("invalid value for option \"{SPLIT_SIZE}\": {text}"))
            .with_detail(detail));
    }
    let policy = match value(parameters, POLICY)
        .or(each.map(|_| "per_node"))
        .or(size.map(|_| "dynamic"))
    {
        None => return Ok(None),
        Some("fixed") => PartitionPolicy::Fixed,
        Some("dynamic") => PartitionPolicy::Dynamic,
        Some("per_node") => PartitionPolicy::PerNode(each.unwrap_or(PARTITIONS_PER_NODE_DEFAULT)),
        Some(other) => {
            let report = invalid(format!("invalid value for enum option \"{POLICY}\": {other}"));
            return Err(
                report.with_detail("Valid values are \"fixed\", \"dynamic\", and \"per_node\".")
            );
        }
    };
    match policy {
        PartitionPolicy::Fixed | PartitionPolicy::PerNode(_) if size.is_some() => {
            Err(invalid(format!("option \"{SPLIT_SIZE}\" is for policy = dynamic")))
        }
        PartitionPolicy::Fixed | PartitionPolicy::Dynamic if each.is_some() => {
            Err(invalid(format!("option \"{PARTITIONS_PER_NODE}\" is for policy = per_node")))
        }
        policy => Ok(Some(policy)),
    }
}

/// The hash partitions that a relation with the policy `per_node` begins with.
pub(crate) fn first_partitions(
    policy: Option<PartitionPolicy>,
    state: &CatalogState,
) -> Option<u32> {
    let Some(PartitionPolicy::PerNode(each)) = policy else { return None };
    Some(
        each.saturating_mul(u32::try_from(state.homes().len()).unwrap_or(u32::MAX))
            .clamp(1, HASH_VALUES),
    )
}

/// Whether a parameter of ALTER TABLE … SET changes the partitioning.
pub(crate) fn can_be_set(name: &str) -> bool {
    OF_POLICIES.contains(&name) || [PARTITIONS, BUCKETS, COLOCATE_WITH].contains(&name)
}
