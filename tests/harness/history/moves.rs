//! An operator who moves, splits and merges the partitions of the tables of [`super::run`] at
//! random, salts their keys and changes their indexes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::client::{Address, Client, ClientError};
use crate::wait;

const RELATIONS: [&str; 4] = ["lists", "lists_alias", "elements", "accounts"];
/// For each table, the changes that take turns.
pub const SWITCHES: [&[&str]; 3] = [
    &[
        "SELECT partita.salt_key('accounts', '1', 4)",
        "SELECT partita.unsalt_key(relation, key) FROM partita.salted_keys WHERE key = '2'",
        "SELECT partita.salt_key('accounts', '2', 3)",
        "SELECT partita.salt_key('accounts', '1', 2)",
    ],
    &[
        "ALTER INDEX elements_list SET (scope = global, maintenance = sync)",
        "ALTER INDEX elements_list SET (maintenance = async)",
        "ALTER INDEX elements_list SET (scope = local)",
    ],
    &[
        "ALTER TABLE lists PARTITION BY HASH (id) WITH (partitions = 7)",
        "ALTER TABLE lists PARTITION BY HASH (id) WITH (partitions = 9)",
    ],
];
/// Between two of them. Partitions move only then.
const SWITCH_PAUSE: Duration = Duration::from_millis(1_500);
/// How long a change may keep failing after the last fault.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// After this long the operator goes on, and leaves the plan running.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Goes on until `stop`, whatever fails, and for a while beyond it if nothing was done; returns the
/// number of changes that it has seen done.
pub fn shuffle(addresses: &[Address], seed: u64, stop: &AtomicBool) -> usize {
    let (mut random, mut done) = (StdRng::seed_from_u64(seed), 0);
    let mut attempt =
        || change(addresses.choose(&mut random).unwrap(), &mut random).unwrap_or(false);
    while wait::until(PAUSE, || stop.load(Ordering::Relaxed).then_some(())).is_none() {
        done += usize::from(attempt());
    }
    if done > 0 {
        done
    } else {
        wait::until(RECOVERY_LIMIT, || attempt().then_some(1)).unwrap_or(0)
    }
}

/// Gives the tables what [`SWITCHES`] begin with. The accounts of a level stay spread over all
/// partitions.
pub fn prepare(client: &mut Client) -> Result<(), ClientError> {
    client.execute("CREATE INDEX elements_list ON elements (list)")?;
    client.execute("ALTER TABLE accounts PARTITION BY HASH (level) WITH (partitions = 9)")?;
    (0..3).try_for_each(|level| {
        client.execute(&format!("SELECT partita.salt_key('accounts', '{level}', 9)")).map(drop)
    })
}

/// Makes these changes until `stop`, whatever fails, and then one more; returns how many were done
/// before that.
pub fn switch(addresses: &[Address], changes: &[&str], stop: &AtomicBool) -> usize {
    let (mut done, mut turns) = (0, addresses.iter().cycle());
    let mut attempt =
        |at: usize| Client::connect(turns.next().unwrap())?.execute(changes[at % changes.len()]);
    while wait::until(SWITCH_PAUSE, || stop.load(Ordering::Relaxed).then_some(())).is_none() {
        done += usize::from(attempt(done).is_ok());
    }
    wait::until(RECOVERY_LIMIT, || attempt(done).ok()).unwrap_or_else(|| attempt(done).unwrap());
    done
}

/// Asserts that each index equals its table.
pub fn check_indexes(address: &Address) {
    let sql = "SELECT * FROM partita.verify_index('lists_alias') UNION ALL SELECT * FROM \
               partita.verify_index('elements_list')";
    let faults = || Client::connect(address)?.execute(sql);
    let faults =
        wait::until(RECOVERY_LIMIT, || faults().ok()).unwrap_or_else(|| faults().unwrap()).rows;
    assert!(faults.is_empty(), "{faults:?}");
}

fn change(address: &Address, random: &mut StdRng) -> Result<bool, ClientError> {
    let mut client = Client::connect(address)?;
    client.set_limit(ANSWER_LIMIT);
    let relation = RELATIONS.choose(random).unwrap();
    let order = "substr(lower_bound, 6)::int NULLS FIRST";
    let partitions = format!(
        "SELECT partition_id, group_id FROM partita.partitions WHERE relation = \
         '{relation}'::regclass ORDER BY {order}"
    );
    let rows = client.execute(&partitions)?.rows;
    let number = |index: usize, column: usize| {
        rows[index][column].as_deref().unwrap().parse::<u64>().unwrap()
    };
    let index = random.random_range(0..rows.len());
    let (id, other_worker) =
        (number(index, 0), (number(index, 1) + random.random_range(0..2)) % 3 + 1);
    let call = match random.random_range(0..4) {
        0 => format!("split_partition({id})"),
        1 if index > 0 => format!("merge_partitions({}, {id})", number(index - 1, 0)),
        _ => format!("move_partition({id}, {other_worker})"),
    };
    client.execute(&format!("SELECT partita.wait_plan(partita.{call})"))?;
    Ok(client.execute(&partitions)?.rows != rows)
}
