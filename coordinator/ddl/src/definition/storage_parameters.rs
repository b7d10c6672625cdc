//! Reads and checks the storage parameters of new tables and indexes: their partitioning,
//! co-location, scope and maintenance.

use std::sync::Arc;

use catalog::objects::EXPIRE_AT;
use catalog::objects::{Maintenance, PartitionMap, PartitionMethod, PartitionPolicy, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;
use partition::hash::buckets_to_grow;
use schema::privileges::{denied, may_see_bounds};
use schema::storage_parameters::colocation::ColocationGroups;
use schema::storage_parameters::{
    BUCKETS, COLOCATE_WITH, COLOCATION_GROUP, IndexShape, KEY_COLUMNS, MAINTENANCE, OF_INDEXES,
    OF_POLICIES, PARTITION_BY, PARTITIONS, Parameter, SCOPE, SPLIT_AT, SWITCHES, value,
};
use syntax::ast::ObjectName;
use syntax::clause::options;
use syntax::table::partition_clause;
use syntax::table::partition_clause::{Method, PartitionClause};

use crate::definition::ignored_options;
use crate::definition::table_builder::PartitionOptions;
use crate::definition::{partition_policy, split_points};
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn invalid_value(name: &str, value: &str, cause: Report) -> Report {
    invalid(format!("invalid value for option \"{name}\": {value}"))
        .with_detail(cause.message.clone())
}

/// The statement's PARTITION BY clause, or the one that `partition_by` and `split_at` stand for.
pub(crate) fn clause(
    written: Option<&PartitionClause>,
    parameters: &[Parameter],
) -> Result<Option<PartitionClause>, Report> {
    let (key, splits) = (value(parameters, PARTITION_BY), value(parameters, SPLIT_AT));
    if written.is_some() && key.or(splits).is_some() {
        return Err(invalid(
            "cannot specify both PARTITION BY and the option partition_by or split_at".into(),
        ));
    }
    let parsed = key.map(|key| {
        partition_clause::parse_key(key).map_err(|cause| invalid_value(PARTITION_BY, key, cause))
    });
    match (parsed.transpose()?, splits) {
        (None, None) => Ok(written.cloned()),
        (Some(clause), None) => Ok(Some(clause)),
        (Some(clause), Some(splits)) if clause.method == Method::Range => {
            let splits = partition_clause::parse_splits(splits)
                .map_err(|cause| invalid_value(SPLIT_AT, splits, cause))?;
            Ok(Some(PartitionClause { splits, ..clause }))
        }
        (_, Some(_)) => {
            Err(invalid("option \"split_at\" is for partition_by = 'range (...)'".into()))
        }
    }
}

/// Storage parameters of tables that PostgreSQL knows and that have no effect here.
fn is_ignored(name: &str) -> bool {
    ignored_options::is_of_tables(name)
        || name.starts_with("autovacuum")
        || name.starts_with("toast")
}

/// How a new table is to be partitioned.
pub(crate) fn partition_options<'a>(
    parameters: &[Parameter],
    clause: Option<&'a PartitionClause>,
    context: &DdlContext,
) -> Result<PartitionOptions<'a>, Report> {
    let mut wish = PartitionOptions {
        clause,
        policy: partition_policy::given(parameters)?,
        ..PartitionOptions::default()
    };
    for (name, value) in parameters {
        match name.as_str() {
            PARTITIONS => wish.partitions = Some(split_points::count(name, value)?),
            BUCKETS => wish.buckets = Some(split_points::count(name, value)?),
            KEY_COLUMNS => {
                wish.key_columns = partition_clause::parse_columns(value)
                    .map_err(|cause| invalid_value(name, value, cause))?;
            }
            COLOCATE_WITH => wish.colocate_with = Some(partner(value, context)?),
            PARTITION_BY | SPLIT_AT | COLOCATION_GROUP | EXPIRE_AT | MAINTENANCE => {}
            known
                if is_ignored(known)
                    || OF_POLICIES.contains(&known)
                    || SWITCHES.contains(&known) => {}
            other => {
                let report = invalid(format!("unrecognized parameter \"{other}\""));
                return Err(match clause {
                    Some(_) => report.with_hint(
                        "A partitioned table has the parameters partitions, colocate_with and \
                         policy.",
                    ),
                    None => report,
                });
            }
        }
    }
    if clause.is_some_and(|clause| clause.columns.is_empty()) {
        return Err(invalid("option \"partition_by\" of a table must name its columns".into()));
    }
    if wish.colocate_with.is_some() && clause.is_some_and(|clause| !clause.splits.is_empty()) {
        return Err(invalid("cannot specify both SPLIT AT VALUES and colocate_with".into())
            .with_hint("Leave out SPLIT AT VALUES."));
    }
    if let Some(group) = value(parameters, COLOCATION_GROUP) {
        if wish.colocate_with.is_some() {
            return Err(invalid("cannot specify both colocation_group and colocate_with".into()));
        }
        wish.colocate_with = ColocationGroups::of(&context.state)
            .member(group)
            .and_then(|member| context.state.table(member));
    }
    // The new table gets the partner's split points, where its owner can read them.
    if let Some(partner) = &wish.colocate_with
        && !may_see_bounds(&context.state, context.settings.role, partner)
    {
        return Err(denied("table", &partner.name).with_detail(
            "Co-location needs the privilege to read all rows of the tables in the group.",
        ));
    }
    refuse_contradictions(&wish, &context.state)?;
    if wish.colocate_with.is_none() && clause.is_none_or(|clause| clause.method == Method::Hash) {
        let whole = |count: &u32| wish.buckets.is_none_or(|buckets| buckets.is_multiple_of(*count));
        wish.partitions =
            wish.partitions
                .or(partition_policy::first_partitions(wish.policy, &context.state).filter(whole));
        let grows = wish.policy.is_some_and(|policy| policy != PartitionPolicy::Fixed)
            && value(parameters, COLOCATION_GROUP).is_none();
        if grows && (clause.is_some() || wish.partitions.is_some()) {
            wish.buckets.get_or_insert(buckets_to_grow(wish.partitions.unwrap_or(1)));
        }
    }
    Ok(wish)
}

/// The table that `colocate_with` names.
fn partner(text: &str, context: &DdlContext) -> Result<Arc<Table>, Report> {
    // A name with spaces needs no quotes here.
    let name = schema::names::split(text)
        .map_or_else(|_| ObjectName::new(text.to_ascii_lowercase().split('.')), ObjectName::new);
    context.table(&name)?.ok_or_else(|| missing_relation(&name))
}

fn refuse_contradictions(wish: &PartitionOptions<'_>, state: &CatalogState) -> Result<(), Report> {
    let is_range = wish.clause.is_some_and(|clause| clause.method == Method::Range);
    if !wish.key_columns.is_empty() && !is_range {
        return Err(invalid("option \"key_columns\" is for PARTITION BY RANGE".into()));
    }
    if wish.buckets.is_some() && is_range {
        return Err(invalid("option \"buckets\" is for PARTITION BY HASH".into()));
    }
    let Some(other) = &wish.colocate_with else {
        if is_range && wish.partitions.is_some() {
            let report = invalid("option \"partitions\" is for PARTITION BY HASH".into());
            return Err(report.with_hint("The partitions of a range are given by SPLIT AT VALUES."));
        }
        if wish.buckets.is_some_and(|buckets| buckets % wish.partitions.unwrap_or(1) != 0) {
            return Err(invalid(
                "option \"buckets\" must be a multiple of option \"partitions\"".into(),
            ));
        }
        return Ok(());
    };
    let count = state.partition_map(other.storage).map_or(1, |map| map.partitions.len());
    let buckets = wish.buckets.filter(|_| other.partitioning.method == PartitionMethod::Hash);
    for (name, wanted, found) in [
        (PARTITIONS, wish.partitions, count),
        (BUCKETS, buckets, other.partitioning.key.hash_buckets as usize),
    ] {
        if let Some(wanted) = wanted.filter(|wanted| *wanted as usize != found) {
            let message = format!(
                "cannot have {wanted} {name} colocated with \"{}\", which has {found}",
                other.name
            );
            return Err(invalid(message).with_hint(format!("Leave out the option {name}.")));
        }
    }
    Ok(())
}

/// Where the entries of a new index are to be stored.
pub(crate) struct IndexPlacement {
    pub(crate) local: bool,
    pub(crate) maintenance: Maintenance,
    pub(crate) partitions: Option<u32>,
    pub(crate) clause: Option<PartitionClause>,
}

/// Reads and checks the parameters of an index on a table with the partitions of `map`.
pub(crate) fn index_placement(
    table: &Table,
    map: Option<&PartitionMap>,
    shape: IndexShape<'_>,
    written: Option<&PartitionClause>,
    parameters: &[Parameter],
) -> Result<IndexPlacement, Report> {
    let refused = |message: &str| Report::new(SqlState::INVALID_TABLE_DEFINITION, message);
    let clause = clause(written, parameters)?;
    if clause
        .as_ref()
        .is_some_and(|clause| clause.method == Method::Hash && clause.columns.is_empty())
    {
        return Err(invalid("option \"partition_by\" must name the hashed columns".into()));
    }
    let local = match value(parameters, SCOPE) {
        _ if !shape.has_entries => true,
        Some("global") => false,
        Some("local") if !shape.can_be_local(table, map) => {
            return Err(refused("a local unique index must contain the table's partition columns")
                .with_hint("Use scope = global."));
        }
        Some("local") => true,
        Some(other) => return Err(split_points::invalid_choice(SCOPE, other, ["local", "global"])),
        None => clause.is_none() && shape.can_be_local(table, map),
    };
    let maintenance = match value(parameters, MAINTENANCE) {
        Some("async") if shape.unique => {
            return Err(refused("a unique index is maintained synchronously"));
        }
        Some("async") if local => {
            return Err(refused("a local index is maintained synchronously")
                .with_hint("Use scope = global."));
        }
        Some("async") => Maintenance::Async,
        Some("sync") | None => Maintenance::Sync,
        Some(other) => {
            return Err(split_points::invalid_choice(MAINTENANCE, other, ["sync", "async"]));
        }
    };
    let partitions = value(parameters, PARTITIONS)
        .map(|text| split_points::count(PARTITIONS, text))
        .transpose()?;
    let policy = partition_policy::given(parameters)?;
    if local && (partitions.is_some() || policy.is_some()) {
        let report = refused("a local index has the partitions of its table");
        return Err(report.with_hint("Use scope = global for an index with partitions of its own."));
    }
    let is_known = |name: &str| OF_INDEXES.contains(&name) || ignored_options::is_of_indexes(name);
    match parameters.iter().find(|(name, _)| !is_known(name)) {
        Some((name, _)) => Err(invalid(format!("unrecognized parameter \"{name}\""))),
        None => Ok(IndexPlacement { local, maintenance, partitions, clause }),
    }
}

/// The same for an index that calls user-defined functions. Only coordinators can run these, so it
/// is global and synchronous.
pub(crate) fn function_index_placement(
    table: &Table,
    shape: IndexShape<'_>,
    written: Option<&PartitionClause>,
    parameters: &[Parameter],
) -> Result<IndexPlacement, Report> {
    let global = [(SCOPE.to_owned(), "global".to_owned())];
    let placement =
        index_placement(table, None, shape, written, &[&global[..], parameters].concat())?;
    if placement.maintenance == Maintenance::Async {
        return Err(Report::unsupported("an asynchronous index that calls user-defined functions"));
    }
    Ok(IndexPlacement { local: false, ..placement })
}

/// The most partitions that a new index of the table can have: each needs an id.
pub(crate) fn index_partitions_max(
    state: &CatalogState,
    table: &Table,
    written: Option<&PartitionClause>,
    parameters: &[Parameter],
) -> Result<usize, Report> {
    let of_table = state.partition_map(table.storage).map_or(1, |map| map.partitions.len());
    let given = value(parameters, PARTITIONS)
        .map(|text| split_points::count(PARTITIONS, text))
        .transpose()?;
    let of_splits = clause(written, parameters)?.map_or(0, |clause| clause.splits.len() + 1);
    let given =
        given.or(partition_policy::first_partitions(partition_policy::given(parameters)?, state));
    Ok(of_table.max(given.unwrap_or(0) as usize).max(of_splits))
}

/// Storage parameters as (name, value).
pub(crate) fn table_parameters(options: &[options::Parameter]) -> Result<Vec<Parameter>, Report> {
    let mut own = Vec::with_capacity(options.len());
    for (name, value) in written_parameters(options) {
        match name.split_once('.') {
            // What is for the table that PostgreSQL keeps long values in.
            Some(("toast", _)) => {}
            Some((space, _)) => {
                return Err(Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("unrecognized parameter namespace \"{space}\""),
                ));
            }
            None => own.push((name, value)),
        }
    }
    Ok(own)
}

/// The options of a WITH clause, with their values as text.
pub(crate) fn written_parameters(options: &[options::Parameter]) -> Vec<Parameter> {
    options.iter().map(|option| (option.name.clone(), option.text())).collect()
}
