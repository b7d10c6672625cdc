//! Distant nodes, and a time of day that goes back. The simulation covers more delays.

use tests::nodes::{Nodes, Role};

use super::{ITEMS, await_rows, define, directory, extend_items};

const A_DAY_EARLIER: &str = "
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (syscall(SYS_clock_gettime, clock, time) != 0) return -1;
    time->tv_sec -= clock == CLOCK_REALTIME ? 86400 : 0;
    return 0;
}";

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
