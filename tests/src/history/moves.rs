//! An operator who moves, splits and merges the partitions of the tables of [`super::run`] at random.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::client::{Address, Client, ClientError};
use crate::wait;

const RELATIONS: [&str; 4] = ["lists", "lists_alias", "elements", "accounts"];
const PAUSE: Duration = Duration::from_millis(100);
/// After this long the operator goes on, and leaves the plan running.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Goes on until `stop`, whatever fails; returns the number of changes that it has seen done.
pub fn shuffle(addresses: &[Address], seed: u64, stop: &AtomicBool) -> usize {
    let (mut random, mut done) = (StdRng::seed_from_u64(seed), 0);
    while wait::until(PAUSE, || stop.load(Ordering::Relaxed).then_some(())).is_none() {
        done += usize::from(change(addresses.choose(&mut random).unwrap(), &mut random).unwrap_or(false));
    }
    done
}

fn change(address: &Address, random: &mut StdRng) -> Result<bool, ClientError> {
    let mut client = Client::connect(address)?;
    client.set_limit(ANSWER_LIMIT);
    let relation = RELATIONS.choose(random).unwrap();
    let order = "substr(lower_bound, 6)::int NULLS FIRST";
    let partitions =
        format!("SELECT partition_id, group_id FROM partita.partitions WHERE relation = '{relation}'::regclass ORDER BY {order}");
    let rows = client.execute(&partitions)?.rows;
    let number = |place: usize, column: usize| rows[place][column].as_deref().unwrap().parse::<u64>().unwrap();
    let place = random.random_range(0..rows.len());
    let (id, other_worker) = (number(place, 0), (number(place, 1) + random.random_range(0..2)) % 3 + 1);
    let call = match random.random_range(0..4) {
        0 => format!("split_partition({id})"),
        1 if place > 0 => format!("merge_partitions({}, {id})", number(place - 1, 0)),
        _ => format!("move_partition({id}, {other_worker})"),
    };
    client.execute(&format!("SELECT partita.wait_plan(partita.{call})"))?;
    Ok(client.execute(&partitions)?.rows != rows)
}
