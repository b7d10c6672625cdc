//! The boolean storage parameters of tables: `reference` and `auto_salt`.

use catalog::objects::{PartitionMethod, PartitionPolicy, Table};
use common::error::Report;
use common::sqlstate::SqlState;
use schema::settings::parse_bool;
use schema::storage_parameters::{COLOCATION_GROUP, POLICY, SWITCHES, value};

/// Checks those of a table with so many partitions, and spells them `true` or `false`. A reference
/// table keeps its one partition.
pub(crate) fn settle(table: &mut Table, partitions: usize) -> Result<(), Report> {
    for (name, given) in
        table.options.iter_mut().filter(|(name, _)| SWITCHES.contains(&name.as_str()))
    {
        let invalid = || {
            Report::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid value for boolean option \"{name}\": {given}"),
            )
        };
        *given = parse_bool(given).ok_or_else(invalid)?.to_string();
    }
    let refused = |message: &str, hint: &str| {
        Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message).with_hint(hint))
    };
    if table.salts_itself() && table.partitioning.method != PartitionMethod::Hash {
        return refused(
            "option \"auto_salt\" is for PARTITION BY HASH",
            "The rows of a range table are spread by SPLIT AT VALUES.",
        );
    }
    if !table.is_reference() {
        return Ok(());
    }
    // Other tables may be co-located with it, and a dump may restore one of those first.
    let is_restored = value(&table.options, COLOCATION_GROUP).is_some();
    if partitions > 1
        || table.colocated_with.is_some() && !is_restored
        || value(&table.options, POLICY).is_some_and(|policy| policy != "fixed")
    {
        return refused(
            "a reference table has one partition",
            "Use partitions = 1, or reference = false.",
        );
    }
    table.partitioning.policy = PartitionPolicy::Fixed;
    Ok(())
}
