//! `partita restore --key`: the rows that one tenant had at a moment, in all tables of its
//! co-location group. They are read into a temporary file first, so a damaged backup changes
//! nothing, and the tenant's rows are locked only while they are written.
//!
//! | module | contents |
//! | --- | --- |
//! | `matching` | what each table and column was at that moment |
//! | `spool` | the rows as COPY data |
//! | `rewind` | the transaction that replaces the tenant's rows |

mod matching;
mod rewind;
mod spool;

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use catalog::backup::permanent_state_of;
use catalog::backup::tenancy::Tenancy;
use catalog::objects::Table;
use catalog::state::CatalogState;
use types::text::quoting::quote_ident;

pub use self::rewind::Rewind;
use self::spool::Spool;
use crate::chain::show_moment;
use crate::error::{BackupError, Result};
use crate::location::Location;
use crate::pace::Pace;
use crate::past::Past;

/// Under these settings a server reads values as they are written here.
const FORMATS: &str = "SET client_encoding = 'UTF8';\nSET intervalstyle = postgres;\nSET \
                       array_nulls = on;\n";

/// Which tenant is meant, and as of when.
#[derive(Debug)]
pub struct Wanted<'a> {
    pub location: &'a Location,
    /// Any table of the group, as SQL names it, and a value of its partition key.
    pub table: &'a str,
    pub key: &'a str,
    /// In microseconds since 1970 UTC; `None` for the last backup.
    pub until: Option<i64>,
}

fn refused(report: common::error::Report) -> BackupError {
    BackupError::Tenant(report.into_fields().message)
}

/// Writes the tenant's rows as a script for psql. It needs no cluster, so the tables are those that
/// were co-located at that moment.
pub async fn export(
    wanted: &Wanted<'_>,
    database: Option<&str>,
    file: &Path,
    pace: &Pace,
    say: &(dyn Fn(String) + Sync),
) -> Result<()> {
    let past = Past::open(wanted.location, wanted.until, pace, say).await?;
    let state = permanent_state_of(&past.objects)?;
    let tenancy =
        Tenancy::of(&state, named(&state, database, wanted.table)?.oid).map_err(refused)?;
    let tables: Vec<_> = tenancy.members.iter().map(|member| state.table(member.oid)).collect();
    let spool = Spool::read(&past, pace, &tenancy, &tables, wanted.key).await?;
    let failed = |cause: std::io::Error| BackupError::Store {
        action: "write",
        file: file.display().to_string(),
        cause: cause.to_string(),
    };
    let mut out = std::io::BufWriter::new(std::fs::File::create(file).map_err(failed)?);
    writeln!(out, "{FORMATS}BEGIN;\nSET CONSTRAINTS ALL DEFERRED;").map_err(failed)?;
    for part in &spool.parts {
        writeln!(out, "{};", part.statement).map_err(failed)?;
        let mut left = part.bytes.clone();
        while let Some(chunk) = spool.chunk(&mut left)? {
            out.write_all(&chunk).map_err(failed)?;
        }
        writeln!(out, "\\.").map_err(failed)?;
    }
    writeln!(out, "COMMIT;").and_then(|()| out.flush()).map_err(failed)?;
    spool.parts.iter().for_each(|part| say(format!("{}: {} row(s)", part.name, part.rows)));
    if spool.rows() == 0 {
        say("The key had no rows at that moment.".to_owned());
    }
    report_left_out(&tenancy, say);
    say(format!("The tenant is exported as of {}.", show_moment(past.micros)));
    Ok(())
}

/// Names the tables that may have further rows of the tenant.
fn report_left_out(tenancy: &Tenancy, say: &dyn Fn(String)) {
    if !tenancy.referencing.is_empty() {
        let names: Vec<_> = tenancy.referencing.iter().map(String::as_str).collect();
        say(format!("Not co-located, and so left out: {}.", names.join(", ")));
    }
}

/// The only table that a name can mean.
fn named(state: &CatalogState, database: Option<&str>, name: &str) -> Result<Arc<Table>> {
    let is_meant = |table: &&Arc<Table>| {
        let Some(schema) = state.schema(table.schema) else { return false };
        let own = state.database(schema.database);
        let written = if name.contains('"') { name.to_owned() } else { name.to_lowercase() };
        let forms = |it: &str| [quote_ident(it), format!("\"{it}\"")];
        let qualified = forms(&schema.name).into_iter();
        let mut qualified =
            qualified.flat_map(|it| forms(&table.name).map(|own| format!("{it}.{own}")));
        database.is_none_or(|wanted| own.is_some_and(|own| own.name == wanted))
            && (forms(&table.name).contains(&written) || qualified.any(|it| it == written))
    };
    match state.tables().filter(is_meant).collect::<Vec<_>>()[..] {
        [only] => Ok(Arc::clone(only)),
        [] => Err(BackupError::Tenant(format!("the backup has no table {name} at that moment"))),
        _ => Err(BackupError::Tenant(format!(
            "the backup has several tables {name}: give the schema too, or --database"
        ))),
    }
}
