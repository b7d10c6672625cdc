//! Definitions that were stored as text become trees, and stored trees stay readable.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::client::{Address, Client};
use tests::partita::{Cluster, Partita};

use super::{FORMATS, assert_answers, assert_checks, assert_output, unpack};
use crate::cluster::replication::{await_rows, run};

/// The variants of the typed tree that occur only in statements.
const NEVER_STORED: [&str; 12] = [
    "Parameter",
    "Argument",
    "CurrentOf",
    "Given",
    "Defined",
    "Stored",
    "Merge",
    "Nothing",
    "Matched",
    "NotMatched",
    "NotMatchedBySource",
    "Table",
];

fn start(directory: &Path) -> Partita {
    let log = [("RUST_LOG", "warn,coordinator::upgrade=info")];
    Partita::start_with(directory, &["--listen", "127.0.0.1:0", "--workers", "2"], &log).unwrap()
}

/// Waits for the conversion in the database `postgres`, which must leave so many texts.
fn await_conversion(partita: &Partita, kept: usize) {
    let (mut attempts, end) = (0..1_200, format!("kept={kept}"));
    while !partita.process.log_end().lines().any(|it| it.contains("postgres") && it.ends_with(&end))
    {
        assert!(attempts.next().is_some(), "{}", partita.process.log_end());
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn dump(address: &Address) -> String {
    let output = Command::new("pg_dump").args(["-s", "-d", &address.dsn()]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // psql's commands have a random key.
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_inclusive('\n').filter(|line| !line.starts_with('\\')).collect()
}

fn assert_definitions(format: &str, partita: &Partita) {
    let files = ("definition_questions.sql", &*format!("{format}/definitions.txt"));
    assert_output(files, partita.address(), || partita.process.log_end());
}

#[test]
fn the_definitions_of_releases_keep_their_answers_and_their_dump() {
    let newest = unpack("format-14", "start-stopped");
    let expected = dump(start(newest.path()).address());
    let definitions = |dump: &str| -> Vec<String> {
        // Storage parameters and the defaults of partitioning differ between releases.
        dump.lines().filter(|line| !line.contains("WITH (")).map(str::to_owned).collect()
    };
    for format in ["format-1", "format-5"] {
        let directory = unpack(format, "start-stopped");
        await_conversion(&start(directory.path()), 0);
        let partita = start(directory.path());
        assert_eq!(definitions(&dump(partita.address())), definitions(&expected), "{format}");
        assert_answers(format, partita.address(), || partita.process.log_end());
    }
}

#[test]
fn every_kind_of_text_is_converted_and_outdated_indexes_are_rebuilt() {
    let directory = unpack("legacy", "definitions");
    let partita = start(directory.path());
    await_conversion(&partita, 1);
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, "SET partita.executor = auto; SET enable_seqscan = off");
    for (index, condition) in
        [("scaled", "n * '1.5' = 3"), ("mixed", "day = '2020-01-02' AND id IN (s, 1, 2)")]
    {
        let is_used =
            format!("SELECT idx_scan > 0 FROM pg_stat_user_indexes WHERE indexrelname = '{index}'");
        await_rows(&mut client, &format!("SELECT id FROM d.t WHERE {condition}; {is_used}"), "t");
    }
    // The text of a rule could not follow this.
    run(&mut client, "ALTER TABLE d.events RENAME n TO m; ALTER TABLE d.events RENAME m TO n");
    assert_definitions("legacy", &partita);
    partita.stop();
    assert_checks(&directory.path().join("data"));
}

#[test]
fn every_kind_of_tree_opens() {
    for format in &FORMATS[2..] {
        let directory = unpack(format, "definitions");
        let partita = start(directory.path());
        assert_definitions(format, &partita);
    }
}

/// A renamed variant could not be read any more, and a new one needs a fixture.
#[test]
fn the_fixture_has_every_variant_of_the_tree() {
    let directory = unpack(FORMATS[FORMATS.len() - 1], "definitions");
    let read_all = |folder: &Path| -> String {
        let files = std::fs::read_dir(folder)
            .unwrap()
            .filter_map(|it| std::fs::read(it.unwrap().path()).ok());
        files.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect()
    };
    let catalog = read_all(&directory.path().join("data/catalog"));
    let source = read_all(&tests::crate_directory().join("../sql/tree/src"));
    let bodies =
        source.split("Deserialize)]\npub enum ").skip(1).filter_map(|it| it.split("\n}").next());
    let words = bodies
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix("    ")?.split(['(', ',', ' ']).next());
    let variants: Vec<&str> = words.filter(|it| it.starts_with(char::is_uppercase)).collect();
    assert!(variants.len() > 100, "{variants:?}");
    // The length before a name is no UTF-8.
    let is_missing =
        |name: &&str| !NEVER_STORED.contains(name) && !catalog.contains(&format!("\u{fffd}{name}"));
    assert_eq!(variants.into_iter().filter(is_missing).collect::<Vec<_>>(), [""; 0]);
}

/// The catalog still knows the second worker by its old release.
#[test]
fn a_worker_that_has_not_started_again_holds_back_new_features() {
    let directory = unpack("format-5", "cluster-stopped");
    let cluster = Cluster::start(directory.path(), 1).unwrap();
    let statement = "CREATE EXTENSION tsm_system_rows";
    let error = Client::connect(cluster.address()).unwrap().execute(statement).err().unwrap();
    assert!(error.to_string().contains("needs all nodes"), "{error}");
    drop(cluster);
    let cluster = Cluster::start(directory.path(), 2).unwrap();
    run(&mut Client::connect(cluster.address()).unwrap(), statement);
}

#[test]
fn stored_rows_of_views_get_their_present_types_and_keep_their_keys() {
    let directory = unpack("format-14", "view_rows");
    let labels = "SELECT p::text, to_json(n)::text, to_json(w)::text, a::text, first_row()::text \
                  FROM copies";
    let duplicate = "INSERT INTO keyed TABLE keyed ON CONFLICT DO NOTHING RETURNING 'duplicate'";
    for change in ["ALTER VIEW plain RENAME TO other", "ALTER VIEW narrow RENAME a TO c", "SELECT"]
    {
        let partita = start(directory.path());
        let mut client = Client::connect(partita.address()).unwrap();
        assert_eq!(
            run(&mut client, labels),
            r#"(new)|{"plain":{"m":"new"}}|{"p":{"m":"new"}}|{(new)}|(new)"#
        );
        assert_eq!(run(&mut client, duplicate), "");
        assert_eq!(run(&mut client, "SELECT old_name()"), "1");
        run(&mut client, change);
    }
}

/// The catalog still knows the second worker by its old release.
#[test]
fn a_stored_row_type_of_a_view_changes_only_when_every_node_follows_it() {
    let directory = unpack("format-14", "cluster-stopped");
    let cluster = Cluster::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    run(&mut client, "BEGIN; CREATE VIEW v AS SELECT 1 a; CREATE TYPE holder AS (v v); COMMIT");
    let replacement = "CREATE OR REPLACE VIEW v AS SELECT 1 a, 2 b";
    let error = client.execute(replacement).err().unwrap();
    assert!(error.to_string().contains("needs all nodes"), "{error}");
    drop(cluster);
    let cluster = Cluster::start(directory.path(), 2).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    run(&mut client, replacement);
    assert_eq!(run(&mut client, "SELECT (ROW(v)::holder).v.b FROM v"), "2");
}
