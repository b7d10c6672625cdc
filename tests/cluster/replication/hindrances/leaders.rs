//! A leader that cannot commit gives way, and one that is as slow as all others does not.

use tests::nodes::Nodes;
use tests::wait;

use super::{HUNG_WRITES, Switch, await_founder, prepared, slow_syncs, table_in};
use crate::cluster::replication::{SOON, await_rows, directory, run};

const WRITE: &str = "UPDATE t SET v = 'later' WHERE id = 0 RETURNING v";
const HUNG_SYNCS: &str = "
int fdatasync(int fd) {
    while (is_meant(fd)) usleep(20000);
    return syscall(SYS_fdatasync, fd);
}";
/// Breaks the connections to an IP address while a file is named `PREFIX` and that address.
const CUT_CALLS: &str = r#"
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static int is_cut(int fd) {
    struct sockaddr_in peer;
    socklen_t length = sizeof peer;
    char path[4096];
    if (getpeername(fd, (void *) &peer, &length) != 0 || peer.sin_family != AF_INET) return 0;
    snprintf(path, sizeof path, "%s%s", "PREFIX", inet_ntoa(peer.sin_addr));
    if (access(path, F_OK) != 0) return 0;
    errno = ECONNRESET;
    return 1;
}

ssize_t send(int fd, const void *bytes, size_t length, int flags) {
    return is_cut(fd) ? -1 : syscall(SYS_sendto, fd, bytes, length, flags, 0, 0);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    return is_cut(fd) ? -1 : syscall(SYS_writev, fd, parts, count);
}"#;

/// Writes through the second node, and waits until `partita.health` has such a reason for a group's
/// founder.
fn assert_gives_way(nodes: &Nodes, group: usize, reason: &str) {
    let mut client = nodes.client(1);
    let sql = format!(
        "SELECT problem FROM partita.health WHERE kind = 'cannot_commit' AND group_id = {group} \
         AND worker = {group} AND problem LIKE '%{reason}%'"
    );
    // Some faults show only when a commit meets them.
    let reported = wait::until(SOON, || {
        _ = client.execute(WRITE);
        client.execute(&sql).ok().filter(|answer| !answer.rows.is_empty())
    });
    assert!(reported.is_some(), "{sql}");
    await_rows(&mut client, WRITE, "later");
    let has_moved = || (nodes.leader(group as u32) != group - 1).then_some(());
    assert!(wait::until(SOON, has_moved).is_some());
}

#[test]
fn a_leader_whose_files_hang_gives_way_until_they_work_again() {
    for functions in [HUNG_WRITES, HUNG_SYNCS] {
        let directory = directory();
        let switch = Switch::new(&directory);
        let nodes = prepared(&directory, |nodes, node| {
            if node == 2 {
                nodes.preload(node, &switch.source("/worker/", functions));
            }
        });
        table_in(&nodes, 3);
        switch.on();
        assert_gives_way(&nodes, 3, "its files");
        switch.off();
        nodes.await_health();
        await_founder(&nodes, 3);
        assert_eq!(run(&mut nodes.client(2), "SELECT v FROM t"), "later");
    }
}

#[test]
fn a_leader_that_cannot_call_the_catalog_gives_way() {
    let directory = directory();
    let switch = Switch::new(&directory);
    let prefix = |node: usize| format!("{}-{node}-", switch.0.display());
    let nodes = prepared(&directory, |nodes, node| {
        nodes.preload(node, &CUT_CALLS.replace("PREFIX", &prefix(node)));
    });
    // The second node is the clients'. Another loses its link to the catalog's leader.
    let node = if nodes.leader(0) == 2 { 0 } else { 2 };
    table_in(&nodes, node + 1);
    let catalog = nodes.rpc_address(nodes.leader(0)).split_once(':').unwrap().0;
    let switch = Switch(format!("{}{catalog}", prefix(node)).into());
    switch.on();
    assert_gives_way(&nodes, node + 1, "no timestamps");
    switch.off();
    await_founder(&nodes, node + 1);
}

#[test]
fn a_leader_that_nobody_can_call_gives_way() {
    let (directory, mut relay) = (directory(), None);
    let nodes = prepared(&directory, |nodes, node| {
        if node == 2 {
            relay = Some(nodes.delay(node));
        }
    });
    table_in(&nodes, 3);
    relay.as_ref().unwrap().set_millis(SOON.as_millis() as u64 * 10);
    await_rows(&mut nodes.client(1), WRITE, "later");
    let reason = "SELECT count(*) > 0 FROM partita.health WHERE problem LIKE '%cannot call its%'";
    await_rows(&mut nodes.client(2), reason, "t");
}

#[test]
fn a_leader_stays_while_all_disks_are_as_slow() {
    let directory = directory();
    let switch = Switch::new(&directory);
    let source = switch.source("/journal/", &slow_syncs(4_000));
    let nodes = prepared(&directory, |nodes, node| nodes.preload(node, &source));
    table_in(&nodes, 2);
    let handovers = || nodes.log(1).matches("gives way").count();
    let (before, mut client) = (handovers(), nodes.client(1));
    switch.on();
    // Such syncs are beyond the limits, so a write may fail.
    (0..3).for_each(|_| _ = client.execute(WRITE));
    assert_eq!(handovers(), before);
    switch.off();
    nodes.await_health();
    await_rows(&mut nodes.client(1), WRITE, "later");
}
