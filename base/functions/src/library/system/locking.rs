//! Advisory locks, who waits for whom, the end of sessions, and the care of the cluster: what the
//! coordinator must ask other nodes for, each time it is called.

use crate::definition::{Definition, ask};

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = Vec::new();
    for arguments in ["int8", "int4,int4"] {
        for shared in ["", "_shared"] {
            for scope in ["", "_xact"] {
                out.push(ask(&format!("pg_advisory{scope}_lock{shared}({arguments}) void")));
                out.push(ask(&format!("pg_try_advisory{scope}_lock{shared}({arguments}) bool")));
            }
            out.push(ask(&format!("pg_advisory_unlock{shared}({arguments}) bool")));
        }
    }
    out.push(ask("pg_advisory_unlock_all() void"));
    out.push(ask("pg_blocking_pids(int4) int4[]"));
    out.push(ask("pg_isolation_test_session_is_blocked(int4,int4[]) bool"));
    out.push(ask("pg_cancel_backend(int4) bool"));
    out.push(ask("pg_terminate_backend(int4) bool"));
    out.push(ask("pg_terminate_backend(int4,int8) bool"));
    out.extend(
        [
            "pg_stat_reset() void",
            "pg_stat_statements_reset() void",
            "pg_stat_statements_reset(oid,oid,int8) void",
        ]
        .map(ask),
    );
    // Functions outside `pg_catalog` go by their qualified names.
    out.push(ask("partita.wait_healthy(interval) bool"));
    out.push(ask("partita.remove_worker(int8) void"));
    for signature in [
        "salt_key(regclass,text,int4) void",
        "unsalt_key(regclass,text) void",
        "add_read_replica(int8,int8) void",
        "drop_read_replica(int8,int8) void",
        "route(regclass,text) text",
        "routing_map(regclass) bytea",
        "backup_call(bytea) bytea",
        "release_backup(text) void",
    ] {
        out.push(ask(&format!("partita.{signature}")));
    }
    for planning in [
        "move_partition(int8,int8)",
        "split_partition(int8)",
        "merge_partitions(int8,int8)",
        "drain_worker(int8)",
        "plan_rebalance()",
        "plan_layout()",
        "undo_plan(int8)",
        "isolate_key(regclass,text)",
        "isolate_key(regclass,text,int8)",
        "release_key(regclass,text)",
        "place_key(regclass,text,text)",
        "place_key(regclass,text,text,text)",
        "place_table(regclass,text)",
        "place_table(regclass,text,text)",
        "place_database(text)",
        "place_database(text,text)",
    ] {
        out.push(ask(&format!("partita.{planning} int8")));
    }
    for verb in ["approve", "wait", "cancel"] {
        out.push(ask(&format!("partita.{verb}_plan(int8) void")));
    }
    out
}
