//! pg_dump and pg_restore in their formats, for each partitioning method, and the snapshots
//! that parallel dumps share.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use tempfile::TempDir;
use tests::client::{Address, Client, ClientError};
use tests::logic::dump::{Contents, create_database, query, run, run_script};
use tests::partita::{Cluster, Partita};

/// The tables of `dumps/partitioning.sql` that are co-located.
const GROUPS: [&[&str]; 3] = [
    &["\"Z z\".\"Orders\"", "a.lines", "a.notes"],
    &["left_1", "left_2"],
    &["unsplit_1", "unsplit_2"],
];

struct Source {
    directory: TempDir,
    partita: Partita,
}

impl Source {
    fn start(workers: u32, script: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let partita = Partita::start(directory.path(), workers).unwrap();
        run_script(
            partita.address(),
            &tests::crate_directory().join("operations/dumps").join(script),
        )
        .unwrap();
        Self { directory, partita }
    }

    /// Dumps with these arguments, and restores into a new database.
    fn restored(&self, name: &str, dump: &[&str], restore: Option<&[&str]>) -> Address {
        let (path, target) = (
            self.directory.path().join(name),
            create_database(self.partita.address(), name).unwrap(),
        );
        let file = path.to_str().unwrap();
        run("pg_dump", self.partita.address(), &[dump, &["-f", file]].concat()).unwrap();
        match restore {
            Some(arguments) => {
                run("pg_restore", &target, &[arguments, &["--exit-on-error", file]].concat())
                    .unwrap()
            }
            None => run_script(&target, &path).unwrap(),
        }
        target
    }
}

#[test]
fn a_derived_domain_without_a_default_has_none_after_a_restore() {
    let source = Source::start(1, "domains.sql");
    let restored = source.restored("restored", &[], None);
    query(&restored, "INSERT INTO shown (id) VALUES (1)").unwrap();
    let row = query(&restored, "SELECT concat_ws(' ', absent, explicit, bare) FROM stored");
    assert_eq!(row.unwrap(), ["7"]);
}

/// The bounds of a table's partitions, each with its worker.
fn placement(address: &Address, table: &str) -> Vec<String> {
    let sql = format!(
        "SELECT concat(lower_bound, ' ', worker) FROM partita.partitions WHERE relation = \
         '{table}'::regclass ORDER BY partition_id"
    );
    query(address, &sql).unwrap()
}

fn assert_same_partitioning(source: &Address, original: &Contents, restored: &Address) {
    original.compare(&Contents::of(restored).unwrap()).unwrap_or_else(|error| panic!("{error}"));
    for group in GROUPS {
        assert!(
            group.iter().all(|table| placement(restored, table) == placement(restored, group[0])),
            "{group:?}"
        );
    }
    // Equal counts show equal keys. Row ids are new, so tables that are hashed by them are left
    // out.
    let rows = "SELECT concat_ws(' ', relation, lower_bound, rows) FROM partita.partitions
        WHERE relation::text IN ('hashed', 'by_tenant', 'ranged', 'by_mood', 'part', 'a.lines') \
                ORDER BY 1";
    assert_eq!(query(restored, rows).unwrap(), query(source, rows).unwrap());
    for duplicate in ["by_tenant VALUES (1, 4)", "hashed VALUES (0, 'm1')", "hashed VALUES (1)"] {
        assert!(
            query(restored, &format!("INSERT INTO {duplicate}"))
                .unwrap_err()
                .contains("duplicate key"),
            "{duplicate}"
        );
    }
    query(restored, "CREATE TABLE later PARTITION OF declared DEFAULT").unwrap();
}

#[test]
fn partitioning_survives_a_script_on_one_worker() {
    let source = Source::start(1, "partitioning.sql");
    let (address, restored) = (source.partita.address(), source.restored("script", &[], None));
    let original = Contents::of(address).unwrap();
    assert_same_partitioning(address, &original, &restored);
    for plain in [
        "CREATE TABLE public.key_first (\n    id integer NOT NULL,\n    x integer\n);",
        "CONSTRAINT z_unique UNIQUE (id, x);",
    ] {
        assert!(original.script.contains(plain), "{plain}");
    }
}

#[test]
fn partitioning_survives_archives_on_three_workers() {
    let source = Source::start(3, "partitioning.sql");
    let address = source.partita.address();
    let original = Contents::of(address).unwrap();
    assert_same_partitioning(
        address,
        &original,
        &source.restored("custom", &["-Fc"], Some(&["--single-transaction"])),
    );
    assert_same_partitioning(
        address,
        &original,
        &source.restored("directory", &["-Fd", "-j", "2"], Some(&["-j", "2"])),
    );
    // A table restores without its partners.
    let alone = source.restored("alone", &["-t", "left_2"], None);
    assert_eq!(placement(&alone, "left_2").len(), 2);
}

#[test]
fn definitions_survive_and_views_show_the_same_rows() {
    let source = Source::start(1, "definitions.sql");
    let (address, restored) = (source.partita.address(), source.restored("script", &[], None));
    let original = Contents::of(address).unwrap();
    original.compare(&Contents::of(&restored).unwrap()).unwrap_or_else(|error| panic!("{error}"));
    for words in [
        "COMMENT ON FUNCTION z.plus",
        "COMMENT ON POLICY own",
        "'t.x'",
        "FOR KEY SHARE",
        "public.locking ALTER COLUMN id SET DEFAULT",
    ] {
        assert!(original.script.contains(words), "{words}");
    }
    for view in query(address, "SELECT viewname FROM pg_views WHERE schemaname = 'public'").unwrap()
    {
        let rows = format!("SELECT v::text FROM {view} v ORDER BY 1");
        assert_eq!(query(&restored, &rows).unwrap(), query(address, &rows).unwrap(), "{view}");
    }
}

#[test]
fn a_snapshot_is_shared_between_coordinators_while_its_transaction_is_open() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 2).unwrap();
    let second = cluster.add_coordinator().unwrap();
    let (mut exporter, mut importer) = (
        Client::connect(cluster.address()).unwrap(),
        Client::connect(cluster.address_of(second)).unwrap(),
    );
    importer
        .execute(
            "CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 4); INSERT INTO t SELECT \
             generate_series(1, 10)",
        )
        .unwrap();
    let knows_both = || {
        (importer.value("SELECT count(*) FROM partita.coordinators").unwrap().as_deref()
            == Some("2"))
        .then_some(())
    };
    tests::wait::until(Duration::from_secs(60), knows_both).unwrap();
    exporter.execute("BEGIN ISOLATION LEVEL REPEATABLE READ").unwrap();
    let identifier = exporter.value("SELECT pg_export_snapshot()").unwrap().unwrap();
    importer.execute("DELETE FROM t WHERE id > 3").unwrap();
    let mut import = |level: &str, identifier: &str| {
        importer.execute(&format!("BEGIN ISOLATION LEVEL {level}")).unwrap();
        let seen = importer
            .execute(&format!("SET TRANSACTION SNAPSHOT '{identifier}'"))
            .and_then(|_| importer.value("SELECT count(*) FROM t"));
        importer.execute("ROLLBACK").unwrap();
        match seen {
            Err(ClientError::Server(report)) => report.code,
            other => other.unwrap().unwrap(),
        }
    };
    assert_eq!(import("REPEATABLE READ", &identifier), "10");
    assert_eq!(import("READ COMMITTED", &identifier), "0A000");
    assert_eq!(import("SERIALIZABLE", &identifier), "0A000");
    assert_eq!(import("REPEATABLE READ", &format!("F{}", &identifier[1..])), "22023");
    exporter.execute("COMMIT").unwrap();
    assert_eq!(import("REPEATABLE READ", &identifier), "22023");
}
