//! Faults of a worker's disk: flipped bits, lost and outdated files, a full disk, and
//! the space of dropped tables.
//!
//! `PARTITA_FLIPS` says how many bits are flipped (default 24), `PARTITA_FLIP_SEED` chooses others.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::client::{Client, ClientError};
use tests::nodes::{Nodes, Role};
use tests::partita::Partita;
use tests::{number_from_environment, wait};

const WORKER: &str = "data/worker-1";
const LIMIT: Duration = Duration::from_secs(120);
/// Queries by scan, by key and by index.
const QUERIES: [&str; 4] = [
    "SELECT id, note FROM accounts ORDER BY id",
    "SELECT count(*), sum(id) FROM accounts",
    "SELECT note FROM accounts WHERE id = 250",
    "SELECT id FROM accounts WHERE note >= 'balance=1000400' ORDER BY note",
];

type Rows = Vec<Vec<Option<String>>>;

fn start(directory: &Path) -> (Partita, Client) {
    let server = Partita::start(directory, 1).unwrap();
    let client = Client::connect(server.address()).unwrap();
    (server, client)
}

fn insert_accounts(client: &mut Client, from: u32, to: u32) {
    client
        .execute(&format!(
            "INSERT INTO accounts SELECT i, 'balance=' || (1000000 + i) FROM \
             generate_series({from}, {to}) i"
        ))
        .unwrap();
}

/// Each row has 8,000 random bytes, which do not compress.
fn insert_wide(client: &mut Client, table: &str, from: u32, count: u32) -> Result<(), ClientError> {
    client
        .execute(&format!(
            "INSERT INTO {table} SELECT i, decode(string_agg(md5(i || ' ' || j), ''), 'hex') FROM \
             generate_series({from}, {}) i, generate_series(1, 500) j GROUP BY i",
            from + count - 1
        ))
        .map(drop)
}

fn code(error: ClientError) -> String {
    match error {
        ClientError::Server(report) => report.code,
        ClientError::Connection(error) => panic!("the connection is gone: {error}"),
    }
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}

/// The worker's files whose contents matter, relative to the test's directory.
fn worker_files(directory: &Path) -> Vec<PathBuf> {
    let matter = files(&directory.join(WORKER))
        .into_iter()
        .filter(|path| !path.ends_with("LOCK") && !path.ends_with("RESERVE"));
    matter.map(|path| path.strip_prefix(directory).unwrap().to_path_buf()).collect()
}

fn used_bytes(directory: &Path) -> u64 {
    worker_files(directory)
        .iter()
        .filter_map(|path| fs::metadata(directory.join(path)).ok())
        .map(|file| file.blocks() * 512)
        .sum()
}

fn copy_of(directory: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(directory.join("data"))
            .arg(copy.path())
            .status()
            .unwrap()
            .success()
    );
    copy
}

/// A killed server's directory with rows in the bases and in the log, and its answers. Also a copy
/// of it from an earlier time.
fn killed_with_rows() -> (tempfile::TempDir, Vec<Rows>, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let (server, mut client) = start(directory.path());
    client
        .execute_all(
            "CREATE TABLE accounts (id int PRIMARY KEY, note text); CREATE INDEX ON accounts \
             (note)",
        )
        .unwrap();
    insert_accounts(&mut client, 1, 200);
    server.stop();
    let earlier = copy_of(directory.path());
    for from in [201, 401] {
        let (server, mut client) = start(directory.path());
        insert_accounts(&mut client, from, from + 199);
        server.stop();
    }
    let (server, mut client) = start(directory.path());
    (601..606).for_each(|id| insert_accounts(&mut client, id, id));
    let answers = QUERIES.map(|query| client.execute(query).unwrap().rows).into();
    drop(server);
    (directory, answers, earlier)
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// Asserts that the start is refused with the file's name, or that each answer is right or XX001
/// with that name. Returns whether all were right.
fn serves_all(directory: &Path, path: &Path, answers: &[Rows]) -> bool {
    let server = match Partita::start(directory, 1) {
        Ok(server) => server,
        Err(log) => {
            assert!(
                log.contains(name(path)) && !log.contains("panicked"),
                "{}: {log}",
                path.display()
            );
            return false;
        }
    };
    let mut client = Client::connect(server.address()).unwrap();
    let mut are_right = true;
    for (query, expected) in QUERIES.iter().zip(answers) {
        match client.execute(query) {
            Ok(answer) => {
                assert!(answer.rows == *expected, "{}: a wrong answer to {query}", path.display())
            }
            Err(ClientError::Server(report))
                if report.code == "XX001" && report.message.contains(name(path)) =>
            {
                are_right = false
            }
            Err(error) => panic!("{}: {query}: {error}", path.display()),
        }
    }
    are_right
}

#[test]
fn a_flipped_bit_gives_the_right_answer_xx001_or_a_refused_start() {
    let (original, answers, _) = killed_with_rows();
    let mut random = StdRng::seed_from_u64(number_from_environment("PARTITA_FLIP_SEED", 1));
    let flips = usize::try_from(number_from_environment("PARTITA_FLIPS", 24)).unwrap();
    let mut noticed = 0;
    for path in worker_files(original.path()).iter().cycle().take(flips) {
        let copy = copy_of(original.path());
        let mut bytes = fs::read(copy.path().join(path)).unwrap();
        // Most zeros are at offsets that nothing reads.
        let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        bytes[used[random.random_range(0..used.len())]] ^= 1 << random.random_range(0..8);
        fs::write(copy.path().join(path), bytes).unwrap();
        noticed += usize::from(!serves_all(copy.path(), path, &answers));
    }
    assert!(noticed > 0);
}

#[test]
fn a_missing_or_outdated_file_stops_the_start() {
    let (original, answers, earlier) = killed_with_rows();
    assert!(serves_all(copy_of(original.path()).path(), Path::new(WORKER), &answers));
    for path in worker_files(original.path()) {
        let copy = copy_of(original.path());
        let (present, old) = (copy.path().join(&path), fs::read(earlier.path().join(&path)).ok());
        let assert_refused = || {
            fs::write(copy.path().join("log"), "").unwrap();
            let log = Partita::start(copy.path(), 1).unwrap_err();
            assert!(log.contains(name(&path)), "{}: {log}", path.display());
        };
        fs::remove_file(&present).unwrap();
        assert_refused();
        if let Some(old) = old.filter(|_| !path.ends_with("FORMAT")) {
            fs::write(&present, old).unwrap();
            assert_refused();
        }
    }
}

#[test]
fn drop_and_truncate_give_disk_space_back_by_themselves() {
    let directory = tempfile::tempdir().unwrap();
    let (server, mut client) = start(directory.path());
    client
        .execute_all(
            "CREATE TABLE flushed (id int PRIMARY KEY, v bytea); CREATE TABLE logged (id int \
             PRIMARY KEY, v bytea)",
        )
        .unwrap();
    insert_wide(&mut client, "flushed", 1, 1_000).unwrap();
    server.stop();
    let (_server, mut client) = start(directory.path());
    insert_wide(&mut client, "logged", 1, 1_000).unwrap();
    let full = used_bytes(directory.path());
    client.execute_all("DROP TABLE flushed; TRUNCATE logged").unwrap();
    let shrunk = wait::until(LIMIT, || (used_bytes(directory.path()) < full / 5).then_some(()));
    assert!(shrunk.is_some(), "{} of {full} bytes are left", used_bytes(directory.path()));
}

/// A small file system in memory, until it is dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(path: &Path, megabytes: u32) -> Option<Self> {
        fs::create_dir(path).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "tmpfs"])
            .arg(path)
            .output();
        mounted.is_ok_and(|output| output.status.success()).then(|| Self(path.to_path_buf()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn on_a_full_disk_reads_go_on_and_a_drop_makes_room() {
    let directory = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(&directory.path().join("data"), 40) else {
        return tests::skip("a full disk under a worker: mounting a tmpfs needs root");
    };
    let (server, mut client) = start(directory.path());
    client
        .execute_all(
            "CREATE TABLE kept (id int PRIMARY KEY, v bytea); CREATE TABLE junk (id int PRIMARY \
             KEY, v bytea)",
        )
        .unwrap();
    insert_wide(&mut client, "kept", 1, 500).unwrap();
    let refusal = |batch: u32| {
        insert_wide(&mut client, "junk", batch * 100, 100).err().map(|error| (batch, error))
    };
    let (batches, error) = (0..100).find_map(refusal).unwrap();
    assert_eq!(code(error), "53100");
    // Something else takes what is left, and the server is killed.
    assert!(fs::write(directory.path().join("data/ballast"), vec![1; 40 << 20]).is_err());
    drop(server);

    let (_server, mut client) = start(directory.path());
    assert_eq!(
        client.value("SELECT count(*) FROM junk").unwrap(),
        Some((batches * 100).to_string())
    );
    assert_eq!(code(insert_wide(&mut client, "kept", 501, 500).unwrap_err()), "53100");
    client.execute("DROP TABLE junk").unwrap();
    assert!(wait::until(LIMIT, || insert_wide(&mut client, "kept", 501, 500).ok()).is_some());
    assert_eq!(client.value("SELECT count(*) FROM kept").unwrap().as_deref(), Some("1000"));
}

#[test]
fn a_leader_whose_disk_fills_slowly_hands_over() {
    let directory = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(&directory.path().join("c"), 48) else {
        return tests::skip("a full disk under a leader: mounting a tmpfs needs root");
    };
    let mut nodes = Nodes::new(directory.path());
    for name in ["a", "b", "c"] {
        let node = nodes.declare(Role::Node, name, &[]);
        nodes.start(node);
    }
    nodes.await_health();
    assert!(wait::until(LIMIT, || (nodes.leader(3) == 2).then_some(())).is_some());
    let mut client = nodes.client(0);
    client.execute("CREATE TABLE junk (id int, v bytea) WITH (partitions = 12)").unwrap();
    for batch in 0..200 {
        let inserted = wait::until(LIMIT, || insert_wide(&mut client, "junk", batch * 20, 20).ok());
        assert!(inserted.is_some(), "batch {batch}");
    }
    let sql = "SELECT count(*) > 0 FROM partita.health WHERE kind = 'disk' AND worker = 3";
    let reported = wait::until(LIMIT, || client.value(sql).ok()?.filter(|answer| answer == "t"));
    assert!(reported.is_some());
}
