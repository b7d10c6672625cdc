//! Functions of transactions' numbers and snapshots.
//!
//! The catalog gives the numbers, by the time when a transaction began. A snapshot of now sees all
//! that began before, and no others.

use crate::resolve::registry::call_hidden;
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::Expr;
use types::error::ValueError;
use types::system::transaction_ids::{Snapshot, long_from_bytes};

use super::catalog_information::ask_catalog;
use crate::definition::{Args, Definition, ask, fail, row};
use crate::set_returning::PREFIX;

/// Numbers of sessions that transactions which began together may have.
const SESSIONS: i64 = 4_096;
/// The number of the running transaction.
fn current(args: &Args<'_>) -> i64 {
    args.settings().transaction_micros.saturating_mul(SESSIONS)
        + i64::from(args.settings().backend_pid).rem_euclid(SESSIONS)
}

fn long(value: u64) -> Datum {
    Datum::Bytea(value.to_be_bytes().to_vec().into())
}

const ROW_STAMP: &str = "row_stamp() xid";

/// The `xmin` of the rows that the statement writes.
pub fn row_stamp() -> Expr {
    call_hidden(ROW_STAMP, Vec::new(), Scalar::Xid.into(), Vec::new())
}

fn snapshot(args: &Args<'_>, index: usize) -> Result<Snapshot, ValueError> {
    match Snapshot::from_bytes(args.bytes(index)?) {
        Some(snapshot) => Ok(snapshot),
        None => fail(SqlState::DATA_CORRUPTED, "a snapshot is malformed"),
    }
}

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("txid_visible_in_snapshot(int8,txid_snapshot) bool", |a| {
            Ok(Datum::Bool(snapshot(a, 1)?.sees(a.int8(0)?.cast_unsigned())))
        }),
        row("pg_visible_in_snapshot(xid8,pg_snapshot) bool", |a| {
            Ok(Datum::Bool(snapshot(a, 1)?.sees(long_from_bytes(a.bytes(0)?))))
        }),
        row("txid_status(int8) text", ask_catalog).volatile(),
        row("pg_xact_status(xid8) text", ask_catalog).volatile(),
        ask("pg_export_snapshot() text"),
        row(ROW_STAMP, |a| Ok(a.settings().stamp.map_or(Datum::Null, Datum::Oid)))
            .volatile()
            .hidden(),
        row("=(xid,int4) bool", |a| Ok(Datum::Bool(a.oid(0)? == a.int4(1)?.cast_unsigned()))),
        row("<>(xid,int4) bool", |a| Ok(Datum::Bool(a.oid(0)? != a.int4(1)?.cast_unsigned()))),
        row("xid(xid8) xid", |a| Ok(Datum::Oid(long_from_bytes(a.bytes(0)?) as u32))),
        // The transactions that made the system are older than any.
        row("age(xid) int4", |a| match a.oid(0)? {
            0..3 => Ok(Datum::Int4(i32::MAX)),
            number => Ok(Datum::Int4((current(a) as u32).wrapping_sub(number).cast_signed())),
        })
        .stable(),
    ];
    for name in [
        "txid_current() int8",
        "txid_current_if_assigned() int8",
        "pg_current_xact_id() xid8",
        "pg_current_xact_id_if_assigned() xid8",
    ] {
        out.push(row(name, ask_catalog).stable());
    }
    for signature in ["pg_current_snapshot() pg_snapshot", "txid_current_snapshot() txid_snapshot"]
    {
        let of_now = |a: &Args<'_>| {
            let now = current(a).cast_unsigned();
            Ok(Datum::Bytea(
                Snapshot { xmin: now, xmax: now, running: Vec::new() }.to_bytes().into(),
            ))
        };
        out.push(row(signature, of_now).stable());
    }
    for (prefix, of, number) in [("txid", "txid_snapshot", "int8"), ("pg", "pg_snapshot", "xid8")] {
        out.push(row(&format!("{prefix}_snapshot_xmin({of}) {number}"), |a| {
            Ok(end(snapshot(a, 0)?.xmin, a))
        }));
        out.push(row(&format!("{prefix}_snapshot_xmax({of}) {number}"), |a| {
            Ok(end(snapshot(a, 0)?.xmax, a))
        }));
        out.push(row(&format!("{PREFIX}{prefix}_snapshot_xip({of}) {number}[]"), running));
    }
    out
}

/// A number in the type that the function answers.
fn end(value: u64, args: &Args<'_>) -> Datum {
    if args.call.result.scalar == Scalar::Int8 {
        Datum::Int8(value.cast_signed())
    } else {
        long(value)
    }
}

/// The transactions that a snapshot has as running: a set.
fn running(args: &Args<'_>) -> Result<Datum, ValueError> {
    Ok(Datum::Array(
        snapshot(args, 0)?.running.into_iter().map(|number| end(number, args)).collect(),
    ))
}
