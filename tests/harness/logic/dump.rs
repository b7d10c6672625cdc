//! Dumps: a database is dumped with pg_dump, restored into a new one, and dumped again. Both must
//! have the same objects, rows and partitions.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::client::{Address, Client};
use crate::postgres::{newer_programs, program};
use crate::process::Process;

/// Begins the line of a logic test whose dump PostgreSQL cannot restore to the same either; the
/// reason follows.
const EXEMPT: &str = "# no dump: ";
/// How long pg_dump, pg_restore or psql may run.
const PROGRAM_LIMIT: Duration = Duration::from_secs(300);
/// How many differing lines are reported.
const SHOWN_MAX: usize = 20;

const HAS_OBJECTS: &str = "SELECT EXISTS (SELECT FROM pg_namespace n WHERE nspname !~ \
                           '^(pg_|information_schema$|partita$)' AND (nspname <> 'public'
    OR EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid) OR EXISTS (SELECT FROM pg_type \
                           WHERE typnamespace = n.oid)
    OR EXISTS (SELECT FROM pg_proc WHERE pronamespace = n.oid)))";
const PARTITIONS: &str = "SELECT concat_ws(' ', 'partition of', c.relnamespace::regnamespace, \
                          c.relname, p.lower_bound, '..', p.upper_bound)
    FROM partita.partitions p JOIN pg_class c ON c.oid = p.relation::oid WHERE c.relpersistence <> \
                          't'
    AND c.relnamespace::regnamespace::text <> 'pg_incremental'";

/// Whether a logic test's file has the mark that exempts it.
pub fn is_exempt(path: &Path) -> bool {
    std::fs::read_to_string(path)
        .is_ok_and(|text| text.lines().any(|line| line.starts_with(EXEMPT)))
}

/// Dumps a database, restores it into a new one of the same server, and compares the two.
pub fn round_trip(source: &Address) -> Result<(), String> {
    if query(source, HAS_OBJECTS)? == ["f"] {
        return Ok(());
    }
    let directory = tempfile::tempdir().unwrap();
    let (file, target) = (directory.path().join("dump.sql"), create_database(source, "restored")?);
    let original = Contents::of(source)?;
    std::fs::write(&file, &original.script).unwrap();
    run_script(&target, &file)?;
    original.compare(&Contents::of(&target)?)
}

/// Creates an empty database beside another.
pub fn create_database(beside: &Address, name: &str) -> Result<Address, String> {
    query(beside, &format!("CREATE DATABASE {name} TEMPLATE template0"))?;
    Ok(Address { database: name.to_owned(), ..beside.clone() })
}

/// Runs a file with psql, and stops at the first error.
pub fn run_script(address: &Address, file: &Path) -> Result<(), String> {
    run(
        "psql",
        address,
        &["-X", "-q", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-f", file.to_str().unwrap()],
    )
    .map_err(|error| {
        // psql names a line: the statement ends there.
        let line = error.split(':').find_map(|part| part.parse::<usize>().ok()).unwrap_or(0);
        let script = std::fs::read_to_string(file).unwrap_or_default();
        let before: Vec<&str> = script.lines().take(line).skip(line.saturating_sub(8)).collect();
        format!("{error}\n{}", before.join("\n"))
    })
}

/// Runs one of PostgreSQL's client programs on a database, in the version that this reports.
pub fn run(name: &str, address: &Address, arguments: &[&str]) -> Result<(), String> {
    let log = tempfile::NamedTempFile::new().unwrap();
    let is_newer = query(address, "SHOW server_version")?.concat().starts_with("18.");
    let program = if is_newer { newer_programs().join(name) } else { program(name) };
    let mut process = Process::start(
        Command::new(program).args(["-d", &address.dsn()]).args(arguments),
        log.path(),
    );
    match process.wait_or_kill(PROGRAM_LIMIT) {
        Some(0) => Ok(()),
        _ => Err(format!("{name} failed: {}", process.log_end())),
    }
}

/// The first column of a statement's rows.
pub fn query(address: &Address, sql: &str) -> Result<Vec<String>, String> {
    let answer = Client::connect(address)
        .and_then(|mut client| client.execute(sql))
        .map_err(|error| format!("{sql}: {error}"))?;
    Ok(answer
        .rows
        .into_iter()
        .map(|row| row.into_iter().next().flatten().unwrap_or_default())
        .collect())
}

/// What a database holds.
#[derive(Debug)]
pub struct Contents {
    /// The output of pg_dump.
    pub script: String,
    partitions: Vec<String>,
}

impl Contents {
    /// Dumps a database.
    pub fn of(address: &Address) -> Result<Self, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        run("pg_dump", address, &["-f", file.path().to_str().unwrap()])?;
        let mut partitions = query(address, PARTITIONS)?;
        partitions.sort();
        Ok(Self { script: std::fs::read_to_string(file.path()).unwrap(), partitions })
    }

    /// `Err` lists the lines that only one of the two has.
    pub fn compare(&self, restored: &Self) -> Result<(), String> {
        let (before, after) = (self.lines(), restored.lines());
        if before == after {
            return Ok(());
        }
        let only = |sign: &str, these: &[&str], others: &[&str]| -> Vec<String> {
            let others: std::collections::HashSet<&&str> = others.iter().collect();
            these
                .iter()
                .filter(|line| !others.contains(line))
                .take(SHOWN_MAX)
                .map(|line| format!("{sign} {line}"))
                .collect()
        };
        let first = before.iter().zip(&after).find(|(one, other)| one != other);
        let lines = [only("-", &before, &after), only("+", &after, &before)].concat();
        Err(format!("the restored database differs, first at {first:?}:\n{}", lines.join("\n")))
    }

    /// The script with the rows of each table sorted and without psql's random keys, then the
    /// partitions.
    fn lines(&self) -> Vec<&str> {
        let is_key =
            |line: &&str| line.starts_with("\\restrict ") || line.starts_with("\\unrestrict ");
        let mut lines: Vec<&str> = self.script.lines().filter(|line| !is_key(line)).collect();
        let mut rows_from = None;
        for at in 0..lines.len() {
            match rows_from {
                None if lines[at].starts_with("COPY ") && lines[at].ends_with(" FROM stdin;") => {
                    rows_from = Some(at + 1)
                }
                Some(from) if lines[at] == "\\." => {
                    lines[from..at].sort_unstable();
                    rows_from = None;
                }
                _ => {}
            }
        }
        lines.extend(self.partitions.iter().map(String::as_str));
        lines
    }
}
