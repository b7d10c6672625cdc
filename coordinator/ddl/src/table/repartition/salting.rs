//! `partita.salt_key` and `partita.unsalt_key`: the table gets a key with one [`Salt`] more or
//! less, as it would get any other key.

use catalog::objects::{PartitionMap, PartitionMethod, Table};
use common::error::Report;
use common::sqlstate::SqlState;
use executor::hosts::SaltChange;
use executor::result::StatementResult;
use executor::session::SessionState;
use futures::future::BoxFuture;
use partition::bounds::Bounds;
use partition::salt::Salt;
use rpc::worker_api::LockMode;

use crate::change::table_locks::locked_in;
use crate::change::transaction::end_alone;
use crate::table::{mirror, repartition};

/// Salted values of one table. Each key that is made is compared with them all.
const SALTS_MAX: usize = 64;

/// Carries a change out, in a session that has no transaction.
pub fn change_salt<'a>(
    session: &'a mut SessionState,
    change: &'a SaltChange,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let is_alone = session.open_block(true);
        let done = change_locked(session, change).await.map(|()| StatementResult::Empty);
        end_alone(session, is_alone, done).await.map(drop)
    })
}

async fn change_locked(session: &mut SessionState, change: &SaltChange) -> Result<(), Report> {
    let old = locked_in(session, change.table, LockMode::ShareUpdateExclusive)
        .await?
        .ok_or_else(mirror::changed)?;
    let state = session.state();
    let partitioning = state.partition_map(old.storage).zip(state.bounds(old.storage));
    let (map, bounds) = partitioning
        .filter(|_| old.partitioning.key.columns == change.key)
        .ok_or_else(mirror::changed)?;
    let mut table = Table::clone(&old);
    let salts = &mut table.partitioning.key.salts;
    let earlier =
        salts.iter().position(|salt| salt.value == change.value).map(|at| salts.remove(at));
    match change.partitions {
        Some(_) if salts.len() >= SALTS_MAX => {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a table can have at most {SALTS_MAX} salted keys"),
            ));
        }
        Some(count) => salts.push(salt(&old, (&map, &bounds), change, count)?),
        None if earlier.is_none() => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("this key of \"{}\" is not salted", old.name),
            ));
        }
        None => {}
    }
    if table == *old {
        return Ok(());
    }
    repartition::carry_out(session, &old, table, &map, change.caller.unwrap_or(0)).await
}

fn salt(
    table: &Table,
    (map, bounds): (&PartitionMap, &Bounds),
    change: &SaltChange,
    count: i32,
) -> Result<Salt, Report> {
    let partitioning = &table.partitioning;
    let refused = |why: &str| {
        Report::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot salt a key of \"{}\"", table.name))
            .with_detail(why)
    };
    if partitioning.method != PartitionMethod::Hash || table.is_declaratively_partitioned() {
        return Err(refused("Only the keys of a table that is partitioned by hash can be salted.")
            .with_hint("Use ALTER TABLE ... PARTITION BY HASH."));
    }
    if partitioning.columns.len() == partitioning.key_columns.len() {
        return Err(refused("Its partition key is unique, so each key has one row.")
            .with_hint("Read a hot row with partita.read_staleness."));
    }
    let choices = partitioning.key.salt_choices(&change.value, bounds);
    let Some(count) =
        usize::try_from(count).ok().filter(|count| (2..=choices.len()).contains(count))
    else {
        let detail = format!(
            "A key is spread over at least 2 partitions, and \"{}\" has {}.",
            table.name,
            choices.len()
        );
        return Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("cannot spread a key over {count} partitions"),
        )
        .with_detail(detail));
    };
    // The groups take turns, and each key begins at another partition.
    let mut choices: Vec<_> =
        choices.into_iter().map(|(at, prefix)| (map.partitions[at].group, prefix)).collect();
    let first = usize::try_from(partition::hash::hash_of(&change.value) % choices.len() as u64)
        .unwrap_or(0);
    choices.rotate_left(first);
    let mut turns = std::collections::BTreeMap::new();
    let mut ranked: Vec<_> = choices
        .into_iter()
        .map(|(group, prefix)| {
            (*turns.entry(group).and_modify(|turn| *turn += 1).or_insert(0), prefix)
        })
        .collect();
    ranked.sort_by_key(|(turn, _)| *turn);
    let prefixes = ranked.into_iter().take(count).map(|(_, prefix)| prefix).collect();
    Ok(Salt { value: change.value.clone(), prefixes, is_automatic: change.caller.is_none() })
}
