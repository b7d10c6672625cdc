//! The functions that isolate tenants and place rows in regions: their arguments. The plans are
//! those of [`catalog::rebalance::pinning`].

use std::sync::Arc;

use catalog::objects::placements::{Placement, Survival};
use catalog::rebalance::pinning::{self, Wish};
use catalog::rebalance::planning::Draft;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, RelationId, WorkerId};
use common::sqlstate::SqlState;
use txn::coordinator::Coordinator;

use super::{number, stored_table, tenant_prefix};
use crate::context::SystemContext;

/// The plan of one of them, and what changes when it is stored.
pub(super) async fn plan(
    system: &SystemContext,
    coordinator: &Coordinator,
    whole: &CatalogState,
    name: &str,
    args: &[Datum],
) -> Result<(Draft, Option<Change>), Report> {
    let database = system.catalog.own_database();
    let (state, directory) = (whole.of_database(database), coordinator.directory.as_ref());
    let draft = match (name, args) {
        ("place_database", _) => {
            let home = placement(args)?;
            let draft = pinning::of_database(&state, directory, home.as_ref()).await?;
            return Ok((draft, Some(Change::PlaceDatabase(database, home))));
        }
        ("place_table", [Datum::Oid(table), rest @ ..]) => {
            let relation = lasting(&state, Oid(*table))?;
            pinning::of_table(&state, directory, relation, placement(rest)?.as_ref()).await?
        }
        (_, [Datum::Oid(table), Datum::Text(key), rest @ ..]) => {
            let wish = match name {
                "release_key" => Wish::Release,
                "isolate_key" if rest.is_empty() => Wish::Isolate(None),
                "isolate_key" => Wish::Isolate(Some(WorkerId(number(rest, 0, "worker")?))),
                _ => Wish::Place(
                    placement(rest)?.ok_or_else(|| invalid("a tenant's region is empty"))?,
                ),
            };
            let relation = lasting(&state, Oid(*table))?;
            pinning::of_tenant(&state, relation, &prefix(system, &state, Oid(*table), key)?, &wish)?
        }
        _ => return Err(Report::unsupported(format!("function partita.{name}()"))),
    };
    Ok((draft, None))
}

/// Why commits at a new home may still take a round trip to another region.
pub(super) fn clock_notice(state: &CatalogState, name: &str, args: &[Datum]) -> Option<Report> {
    // In the order of the number of arguments that come before the region.
    let at = ["place_database", "place_table", "place_key"].iter().position(|it| *it == name)?;
    let home = placement(args.get(at..)?).ok()??;
    let is_alone = state.workers().all(|worker| worker.region == home.region);
    (!is_alone && state.cluster_settings().max_clock_offset_ms == 0).then(|| {
        let message = format!(
            "commits in region \"{}\" wait for a round trip while the catalog is led from another",
            home.region
        );
        Report::new(SqlState::SUCCESSFUL_COMPLETION, message)
            .with_hint("Synchronize the nodes' clocks, and set partita.max_clock_offset.")
    })
}

fn invalid(message: &str) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// From a region, which is empty for none, and perhaps what to survive.
fn placement(args: &[Datum]) -> Result<Option<Arc<Placement>>, Report> {
    let text = |at| if let Some(Datum::Text(text)) = args.get(at) { Some(text) } else { None };
    let survives = text(1).map_or(Some(Survival::Zone), |name| Survival::named(name));
    let survives = survives.ok_or_else(|| invalid("rows survive a 'zone' or a 'region'"))?;
    let region = text(0).filter(|region| !region.is_empty());
    Ok(region.map(|region| Arc::new(Placement { region: region.clone(), survives })))
}

/// The key space of a table that is not temporary.
fn lasting(state: &CatalogState, oid: Oid) -> Result<RelationId, Report> {
    let (table, _) = stored_table(state, oid)?;
    if state.schema(table.schema).is_some_and(|schema| schema.owner.is_some()) {
        return Err(Report::unsupported("isolating or placing the rows of a temporary table"));
    }
    Ok(table.storage)
}

/// The beginning of a tenant's keys, which is the same in all tables of the family.
fn prefix(
    system: &SystemContext,
    state: &CatalogState,
    oid: Oid,
    key: &str,
) -> Result<Vec<u8>, Report> {
    let (table, _) = stored_table(state, oid)?;
    let refused = |why: &str| {
        let message = format!("cannot isolate or place a key of \"{}\"", table.name);
        Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(why))
    };
    if table.partitioning.columns.iter().any(|it| table.column(*it).is_none_or(|it| it.hidden)) {
        return refused("It has neither a partition key nor a primary key.");
    }
    if table.is_reference() {
        return refused("A reference table has one partition.");
    }
    let prefix = tenant_prefix(system, &table, key, "tenant's")?;
    let mut family =
        state.family(table.storage).into_iter().filter_map(|it| state.table_of_storage(it));
    if family.any(|member| member.partitioning.key.salt_of(&prefix).is_some()) {
        return refused("The key is salted, so its rows are in several partitions.");
    }
    Ok(prefix)
}
