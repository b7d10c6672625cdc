//! A damaged copy is rebuilt from another one, and is kept for as long as that is not possible.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use tempfile::TempDir;
use tests::client::Client;
use tests::nodes::{Nodes, Role};
use tests::partita::Partita;
use tests::wait;

use super::{SOON, await_rows, cluster, define, directory, extend_items, refusal, run};

/// In some rows of every group. The rest of a row is random, so that table files have it as it is,
/// and long, so that those are too large to share a page of the store with other tables.
const MARK: &str = "marked-for-damage";
const SUM: &str = "SELECT count(*), sum(length(note)) FROM notes";
const EXPECTED: &str = "3000|2400000";

/// Three stopped nodes, whose rows are all in the bases.
fn stopped(directory: &TempDir) -> Nodes {
    let mut nodes = cluster(directory, 3);
    define(&nodes, &notes());
    extend_items(&mut nodes.client(0), 101);
    (0..3).for_each(|node| nodes.stop(node));
    nodes
}

fn notes() -> String {
    format!(
        "CREATE TABLE notes (k int, id int, note bytea, PRIMARY KEY (k, id)) PARTITION BY HASH (k) \
         WITH (partitions = 3); INSERT INTO notes SELECT k, id, substr(CASE id WHEN 50 THEN \
         '{MARK}'::bytea ELSE '' END || decode(string_agg(md5(concat_ws(' ', k, id, j)), ''), 'hex'), 1, 800) \
         FROM generate_series(1, 30) k, generate_series(1, 100) id, generate_series(1, 50) j GROUP BY k, id"
    )
}

fn entries(directory: PathBuf) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// The directories of a node's copies, the catalog's included.
fn copies(nodes: &Nodes, node: usize) -> Vec<PathBuf> {
    let mut copies = entries(nodes.data(node).join("replicas"));
    copies.extend(Some(nodes.data(node).join("worker")).filter(|founded| founded.exists()));
    copies
}

/// Changes a byte of each marked row. Returns the files.
fn damage_pages(nodes: &Nodes, node: usize) -> Vec<PathBuf> {
    damage_copies(copies(nodes, node))
}

fn damage_copies(copies: Vec<PathBuf>) -> Vec<PathBuf> {
    let mut damaged = Vec::new();
    for path in copies.into_iter().flat_map(|copy| entries(copy.join("base"))) {
        let (bytes, file) =
            (fs::read(&path).unwrap(), fs::File::options().write(true).open(&path).unwrap());
        for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(MARK.as_bytes())) {
            file.write_all_at(b"?", at as u64).unwrap();
            damaged.push(path.clone());
        }
    }
    assert!(!damaged.is_empty());
    damaged
}

/// Waits until the files are replaced, and then relies on the copies of the first two nodes.
fn await_repair(mut nodes: Nodes, damaged: &[PathBuf]) {
    let is_replaced = || damaged.iter().all(|path| !path.exists()).then_some(());
    assert!(wait::until(SOON, is_replaced).is_some(), "{damaged:?}");
    nodes.await_health();
    nodes.kill(2);
    await_rows(&mut nodes.client(0), SUM, EXPECTED);
    extend_items(&mut nodes.client(0), 102);
    for node in 0..2 {
        nodes.kill(node);
        let checked =
            tests::partita::command(&["check", "--data"]).arg(nodes.data(node)).output().unwrap();
        assert!(checked.status.success(), "{checked:?}");
    }
}

#[test]
fn damaged_pages_of_leaders_and_followers_are_replaced_from_the_last_intact_copy() {
    let directory = directory();
    let mut nodes = stopped(&directory);
    let damaged = [damage_pages(&nodes, 0), damage_pages(&nodes, 1)].concat();
    nodes.start_all(&[0, 1]);
    let mut client = nodes.client(0);
    await_rows(&mut client, "SELECT count(*) FROM partita.health WHERE kind = 'damaged_copy'", "6");
    await_rows(&mut client, "SELECT count(*) FROM items", "101");
    assert_eq!(refusal(&mut client, SUM).code, "XX001");
    assert_eq!(run(&mut client, "SELECT length(note) FROM notes WHERE k = 1 AND id = 1"), "800");
    assert!(damaged.iter().all(|path| path.exists()));
    nodes.start(2);
    await_repair(nodes, &damaged);
}

#[test]
fn copies_that_do_not_open_are_rebuilt_without_a_majority() {
    let directory = directory();
    let mut nodes = stopped(&directory);
    let damaged = [copies(&nodes, 0), copies(&nodes, 1)].concat();
    for (copy, file) in damaged.iter().zip(["CHECKPOINT", "base/0.redb", "SYNCED"].iter().cycle()) {
        fs::write(copy.join(file), "damaged").unwrap();
    }
    nodes.start_all(&[0, 1, 2]);
    await_repair(nodes, &damaged);
}

#[test]
fn a_scrub_reports_the_damage_of_a_group_with_one_copy() {
    let await_report = |client: &mut Client, log: &dyn Fn() -> String| {
        let is_logged = || log().contains("a scrub could not read a table file").then_some(());
        assert!(wait::until(SOON, is_logged).is_some(), "{}", log());
        let problems = "SELECT kind FROM partita.health WHERE problem LIKE '%checksum mismatch%'";
        assert_eq!(run(client, problems), "damaged_copy");
        assert_eq!(refusal(client, SUM).code, "XX001");
    };
    let folder = directory();
    let partita = Partita::start(folder.path(), 1).unwrap();
    run(&mut Client::connect(partita.address()).unwrap(), &notes());
    partita.stop();
    damage_copies(vec![folder.path().join("data/worker-1")]);
    let partita = Partita::start(folder.path(), 1).unwrap();
    let log = || fs::read_to_string(folder.path().join("log")).unwrap();
    await_report(&mut Client::connect(partita.address()).unwrap(), &log);

    let folder = directory();
    let mut nodes = Nodes::new(folder.path());
    nodes.add(Role::Node, &[]);
    run(&mut nodes.client(0), &notes());
    nodes.stop(0);
    damage_copies(vec![nodes.data(0).join("worker")]);
    nodes.start(0);
    await_report(&mut nodes.client(0), &|| nodes.log(0));
}
