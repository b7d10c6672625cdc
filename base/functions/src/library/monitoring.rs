//! What monitoring programs ask about the write-ahead log and about recovery, and the functions of
//! replication slots that return one value.

use common::datum::Datum;

use super::system::catalog_information::ask_catalog;
use crate::definition::{Definition, row};

/// Row locks need no multixacts here, so the next one is always the first.
const NEXT_MULTIXACT: u32 = 1;

pub(crate) fn definitions() -> Vec<Definition> {
    let all = [
        row("pg_current_wal_lsn() pg_lsn", ask_catalog),
        row("pg_current_wal_insert_lsn() pg_lsn", ask_catalog),
        row("pg_current_wal_flush_lsn() pg_lsn", ask_catalog),
        // These are NULL on a server that has never been a standby.
        row("pg_last_wal_receive_lsn() pg_lsn", |_| Ok(Datum::Null)),
        row("pg_last_wal_replay_lsn() pg_lsn", |_| Ok(Datum::Null)),
        row("pg_last_xact_replay_timestamp() timestamptz", |_| Ok(Datum::Null)),
        // Statistics are read again by each statement, and have no expressions.
        row("pg_stat_get_snapshot_timestamp() timestamptz", |_| Ok(Datum::Null)),
        row("pg_get_statisticsobjdef_expressions(oid) text[]", |_| Ok(Datum::Null)),
        // No access method has phases of its own.
        row("pg_indexam_progress_phasename(oid,int8) text", |_| Ok(Datum::Null)),
        row("mxid_age(xid) int4", |a| {
            Ok(Datum::Int4(match a.oid(0)? {
                0 => i32::MAX,
                number => NEXT_MULTIXACT.wrapping_sub(number).cast_signed(),
            }))
        }),
    ];
    let of_slots = [
        "pg_drop_replication_slot(name) void",
        "pg_logical_emit_message(bool,text,text) pg_lsn",
        "pg_logical_emit_message(bool,text,bytea) pg_lsn",
    ];
    let of_slots = of_slots.map(|signature| row(signature, ask_catalog).volatile());
    all.map(Definition::stable).into_iter().chain(of_slots).collect()
}
