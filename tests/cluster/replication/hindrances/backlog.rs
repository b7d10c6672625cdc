//! What a leader keeps of its log for a copy that lags, or that waits for a snapshot.

use std::ops::Range;
use std::path::{Path, PathBuf};

use tests::client::Client;
use tests::nodes::Role;
use tests::wait;

use super::{HUNG_WRITES, Switch, prepared, slow_syncs, table_in};
use crate::cluster::replication::{SOON, await_rows, directory, run};

/// A leader keeps 256 MB of a group's log.
const KEPT_MEGABYTES: u32 = 256;

/// Writes a megabyte for each number, and keeps the table small.
fn write(client: &mut Client, numbers: Range<u32>) {
    for number in numbers {
        run(client, &format!("INSERT INTO t VALUES ({number}, repeat('x', 1 << 20))"));
        if number % 32 == 0 {
            run(client, "TRUNCATE t");
        }
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn bytes(path: &Path) -> u64 {
    let own = path.metadata().map_or(0, |file| file.len());
    own + entries(path).map(|entry| bytes(&entry)).sum::<u64>()
}

#[test]
fn a_slow_follower_does_not_hold_the_leaders_journal() {
    let directory = directory();
    let switch = Switch::new(&directory);
    let nodes = prepared(&directory, |nodes, node| {
        if node == 2 {
            nodes.preload(node, &switch.source("/journal/", &slow_syncs(900)));
        }
    });
    table_in(&nodes, 2);
    switch.on();
    write(&mut nodes.client(1), 1..KEPT_MEGABYTES * 5 / 2);
    let megabytes = || bytes(&nodes.data(1).join("journal")) >> 20;
    let is_trimmed = || (megabytes() < u64::from(KEPT_MEGABYTES) * 7 / 4).then_some(());
    assert!(wait::until(SOON, is_trimmed).is_some(), "{} MB", megabytes());
    switch.off();
    nodes.await_health();
}

#[test]
fn a_snapshot_that_waits_for_its_turn_is_sent_once() {
    let directory = directory();
    let switch = Switch::new(&directory);
    let mut nodes = prepared(&directory, |_, _| {});
    table_in(&nodes, 1);
    // The founder leads the catalog and group 1. Its snapshot of the catalog hangs, and that of the
    // group waits for its turn, or hangs itself.
    let new = nodes.declare(Role::Node, "d", &[]);
    nodes.preload(new, &switch.source("/replicas/", HUNG_WRITES));
    switch.on();
    nodes.start(new);
    let mut client = nodes.client(0);
    run(&mut client, "SELECT partita.remove_worker(3)");
    // The folders of copies are named GROUP-ID-GENERATION, and each snapshot begins a generation.
    let folder = nodes.data(new).join("replicas");
    let generation = |group: &str| {
        let names = entries(&folder).map(|it| it.file_name().unwrap().to_str().unwrap().to_owned());
        let of_group = names.filter(|name| name.starts_with(&format!("{group}-")));
        of_group.map(|name| name.rsplit('-').next().unwrap().parse::<u32>().unwrap()).max()
    };
    wait::until(SOON, || generation("0").or(generation("1"))).unwrap();
    write(&mut client, 1..KEPT_MEGABYTES * 5 / 4);
    switch.off();
    let state = "SELECT state FROM partita.replicas WHERE group_id = 1 AND worker = 4";
    await_rows(&mut client, state, "healthy");
    assert_eq!(generation("1"), Some(1));
}
