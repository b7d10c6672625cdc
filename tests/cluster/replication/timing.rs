//! Distant nodes, and a time of day that is set. The simulation covers more delays.

use std::time::Duration;

use tests::nodes::{Nodes, Role};
use tests::wait;

use super::{ITEMS, await_rows, define, directory, extend_items, run};
use crate::operations::{operator, outcome};

const A_DAY_EARLIER: &str = "
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (syscall(SYS_clock_gettime, clock, time) != 0) return -1;
    time->tv_sec -= clock == CLOCK_REALTIME ? 86400 : 0;
    return 0;
}";

/// Adds `SECONDS` to the time of day while the file `SWITCH` exists.
const SET_CLOCK: &str = r#"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (syscall(SYS_clock_gettime, clock, time) != 0) return -1;
    if (clock == CLOCK_REALTIME && access("SWITCH", F_OK) == 0) time->tv_sec += SECONDS;
    return 0;
}"#;

#[test]
fn a_restore_after_a_clock_was_set_gives_its_moment_or_refuses() {
    for (seconds, is_before_backup) in [("86400", true), ("86400", false), ("-86400", false)] {
        let directory = directory();
        let (switch, location) = (directory.path().join("switch"), directory.path().join("to"));
        let source = SET_CLOCK.replace("SWITCH", switch.to_str().unwrap());
        let mut nodes = Nodes::new(directory.path());
        let node = nodes.declare(Role::Node, "a", &[]);
        nodes.preload(node, &source.replace("SECONDS", seconds));
        nodes.start(node);
        let (address, mut client) = (nodes.address(node).clone(), nodes.client(node));
        let back_up =
            || outcome(operator(&address, &["backup", "--incremental", "--to"]).arg(&location));
        run(&mut client, "CREATE TABLE t (k int, n int, PRIMARY KEY (k, n)) PARTITION BY HASH (k)");
        // Each moment has as many rows as its index.
        let mut moments = Vec::new();
        for step in 0..6 {
            if step == i32::from(!is_before_backup) * 2 {
                std::fs::write(&switch, "").unwrap();
                run(&mut client, "INSERT INTO t VALUES (2, 0)");
                std::fs::remove_file(&switch).unwrap();
                run(&mut client, "DELETE FROM t WHERE k = 2");
            }
            if step == 0 {
                back_up().unwrap();
            }
            // The catalog stores its notes every two seconds, so the crash loses only the last.
            wait::pass(Duration::from_millis(if step == 3 { 2_500 } else { 50 }));
            moments.push(run(&mut client, "SELECT clock_timestamp()"));
            wait::pass(Duration::from_millis(50));
            run(&mut client, &format!("INSERT INTO t VALUES (1, {step})"));
        }
        nodes.kill(node);
        nodes.start(node);
        back_up().unwrap();
        let mut restored = 0;
        for (rows, moment) in moments.iter().enumerate() {
            let arguments = ["restore", "--key", "t=1", "--until", moment, "--from"];
            match outcome(operator(&address, &arguments).arg(&location)) {
                Ok(_) => {
                    let found = run(&mut nodes.client(node), "SELECT count(*) FROM t");
                    assert_eq!(found, rows.to_string(), "{seconds} s, {is_before_backup}");
                    restored += 1;
                }
                Err(error) => assert!(error.contains("was not the time of day"), "{error}"),
            }
        }
        assert!(restored >= 2, "{restored} moments after {seconds} s, {is_before_backup}");
    }
}

#[test]
fn a_backup_under_a_clock_that_was_ahead_passes_for_no_later_moment() {
    let directory = directory();
    let (switch, location) = (directory.path().join("switch"), directory.path().join("to"));
    let source = SET_CLOCK.replace("SWITCH", switch.to_str().unwrap());
    let mut nodes = Nodes::new(directory.path());
    let node = nodes.declare(Role::Node, "a", &[]);
    nodes.preload(node, &source.replace("SECONDS", "3000"));
    nodes.start(node);
    let address = nodes.address(node).clone();
    let back_up = || {
        outcome(operator(&address, &["backup", "--incremental", "--to"]).arg(&location)).unwrap();
    };
    let table = "CREATE TABLE t (k int, n int, PRIMARY KEY (k, n)) PARTITION BY HASH (k)";
    run(&mut nodes.client(node), table);
    back_up();
    nodes.kill(node);
    std::fs::write(&switch, "").unwrap();
    nodes.start(node);
    back_up();
    nodes.kill(node);
    std::fs::remove_file(&switch).unwrap();
    nodes.start(node);
    run(&mut nodes.client(node), "INSERT INTO t VALUES (1, 1)");
    let moment = run(&mut nodes.client(node), "SELECT clock_timestamp()");
    back_up();
    let arguments = ["restore", "--key", "t=1", "--until", &moment, "--from"];
    let error = outcome(operator(&address, &arguments).arg(&location)).unwrap_err();
    assert!(error.contains("was not the time of day"), "{error}");
}

#[test]
fn a_moment_is_refused_that_the_clock_has_repeated_after_a_backup() {
    let directory = directory();
    let (switch, location) = (directory.path().join("switch"), directory.path().join("to"));
    let source = SET_CLOCK.replace("SWITCH", switch.to_str().unwrap());
    let mut nodes = Nodes::new(directory.path());
    let node = nodes.declare(Role::Node, "a", &[]);
    nodes.preload(node, &source.replace("SECONDS", "15"));
    std::fs::write(&switch, "").unwrap();
    nodes.start(node);
    let (address, mut client) = (nodes.address(node).clone(), nodes.client(node));
    let back_up = || {
        outcome(operator(&address, &["backup", "--incremental", "--to"]).arg(&location)).unwrap();
    };
    run(&mut client, "CREATE TABLE t (k int, n int, PRIMARY KEY (k, n)) PARTITION BY HASH (k)");
    back_up();
    let moment = run(&mut client, "SELECT clock_timestamp()");
    back_up();
    std::fs::remove_file(&switch).unwrap();
    run(&mut client, "INSERT INTO t VALUES (1, 1)");
    wait::pass(Duration::from_secs(15));
    back_up();
    let arguments = ["restore", "--key", "t=1", "--until", &moment, "--from"];
    let error = outcome(operator(&address, &arguments).arg(&location)).unwrap_err();
    assert!(error.contains("was not the time of day"), "{error}");
}

#[test]
fn a_cluster_with_round_trips_of_300_ms_forms_and_fails_over() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    let _relays = ["a", "b", "c"].map(|name| {
        let node = nodes.declare(Role::Node, name, &[]);
        let relay = nodes.delay(node);
        relay.set_millis(300);
        nodes.start(node);
        relay
    });
    nodes.await_health();
    define(&nodes, ITEMS);
    let mut client = nodes.client(1);
    extend_items(&mut client, 101);
    nodes.kill(0);
    await_rows(&mut client, "SELECT count(*) FROM items", "101");
    extend_items(&mut client, 102);
}

#[test]
fn gossip_hears_a_node_whose_clock_was_set_back() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    let heard = "SELECT count(requests_per_s) FROM partita.workers";
    let mut client = nodes.client(0);
    await_rows(&mut client, heard, "3");
    nodes.stop(2);
    await_rows(&mut client, heard, "2");
    nodes.preload(2, A_DAY_EARLIER);
    nodes.start(2);
    await_rows(&mut client, heard, "3");
}
