//! Nodes that run and answer, but hang in part, lag, or are not where they were.

mod addresses;
mod backlog;
mod leaders;

use std::path::PathBuf;

use tempfile::TempDir;
use tests::nodes::{Nodes, Role};

use super::{await_rows, run};

/// The C source of the test `is_meant(fd)`, which holds for the files with `PART` in their path
/// while the file `SWITCH` exists.
const OF_FILES: &str = r#"
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_meant(int fd) {
    char link[40], path[4096] = {0};
    if (access("SWITCH", F_OK) != 0) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "PART");
}
"#;
const HUNG_WRITES: &str = "
ssize_t pwrite64(int fd, const void *bytes, size_t length, long offset) {
    while (is_meant(fd)) usleep(20000);
    return syscall(SYS_pwrite64, fd, bytes, length, offset);
}";

/// Syncs that take so long.
fn slow_syncs(millis: u32) -> String {
    format!(
        "int fdatasync(int fd) {{
            if (is_meant(fd)) usleep({millis}000);
            return syscall(SYS_fdatasync, fd);
        }}"
    )
}

/// Turns a fault on and off.
struct Switch(PathBuf);

impl Switch {
    fn new(directory: &TempDir) -> Self {
        Self(directory.path().join("switch"))
    }

    /// A library whose functions fail on the files with `part` in their path while it is on.
    fn source(&self, part: &str, functions: &str) -> String {
        OF_FILES.replace("SWITCH", self.0.to_str().unwrap()).replace("PART", part) + functions
    }

    fn on(&self) {
        std::fs::write(&self.0, "").unwrap();
    }

    fn off(&self) {
        std::fs::remove_file(&self.0).unwrap();
    }
}

/// Three nodes, each of which `prepare` gets before its start.
fn prepared(directory: &TempDir, mut prepare: impl FnMut(&mut Nodes, usize)) -> Nodes {
    let mut nodes = Nodes::new(directory.path());
    for name in ["a", "b", "c"] {
        let node = nodes.declare(Role::Node, name, &[]);
        prepare(&mut nodes, node);
        nodes.start(node);
    }
    nodes.await_health();
    nodes
}

/// Waits until the node that has founded a group leads it.
fn await_founder(nodes: &Nodes, group: usize) {
    let sql =
        format!("SELECT worker FROM partita.replicas WHERE group_id = {group} AND role = 'leader'");
    await_rows(&mut nodes.client(1), &sql, &group.to_string());
}

/// Creates the table `t` with all its rows in a group, which its founder then leads.
fn table_in(nodes: &Nodes, group: usize) {
    let client = &mut nodes.client(1);
    await_founder(nodes, group);
    run(client, "CREATE TABLE t (id int PRIMARY KEY, v text) WITH (partitions = 1)");
    let moved = format!(
        "SELECT partita.wait_plan(partita.move_partition(partition_id, {group})) FROM \
         partita.partitions WHERE relation = 't'::regclass AND group_id <> {group}"
    );
    run(client, &moved);
    run(client, "INSERT INTO t VALUES (0, 'first')");
    await_founder(nodes, group);
}
