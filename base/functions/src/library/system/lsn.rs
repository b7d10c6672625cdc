//! The arithmetic of `pg_lsn`.

use common::datum::Datum;
use types::error::ValueError;
use types::system::lsn::{distance, from_bytes, moved};

use crate::definition::{Args, Definition, row};

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = Vec::new();
    for name in ["-", "pg_lsn_mi", "pg_wal_lsn_diff"] {
        out.push(row(&format!("{name}(pg_lsn,pg_lsn) numeric"), |a| {
            Ok(Datum::Numeric(distance(position(a, 1)?, position(a, 0)?)))
        }));
    }
    for name in ["-", "pg_lsn_mii"] {
        out.push(row(&format!("{name}(pg_lsn,numeric) pg_lsn"), |a| {
            datum(moved(position(a, 0)?, a.numeric(1)?, true))
        }));
    }
    for name in ["+", "pg_lsn_pli"] {
        out.push(row(&format!("{name}(pg_lsn,numeric) pg_lsn"), |a| {
            datum(moved(position(a, 0)?, a.numeric(1)?, false))
        }));
    }
    for name in ["+", "numeric_pl_pg_lsn"] {
        out.push(row(&format!("{name}(numeric,pg_lsn) pg_lsn"), |a| {
            datum(moved(position(a, 1)?, a.numeric(0)?, false))
        }));
    }
    out
}

fn position(args: &Args<'_>, at: usize) -> Result<u64, ValueError> {
    args.bytes(at).map(from_bytes)
}

fn datum(position: Result<u64, ValueError>) -> Result<Datum, ValueError> {
    Ok(Datum::Bytea(position?.to_be_bytes().to_vec().into()))
}
