//! Index builds whose entries do not fit the budget.

use std::time::Duration;

use tests::client::Client;
use tests::partita::Partita;

use super::{ENVIRONMENT, STATEMENT_LIMIT};

const ROWS: &str =
    "INSERT INTO t SELECT i, repeat(md5(i::text), 24) FROM generate_series(1, 60000) i";

#[test]
fn a_build_that_spills_is_complete_also_if_a_writer_comes_late() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &[], &ENVIRONMENT).unwrap();
    let [mut builder, mut writer] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    builder.set_limit(STATEMENT_LIMIT);
    builder.execute(&format!("CREATE TABLE t (id int PRIMARY KEY, v text); {ROWS}")).unwrap();
    let folder = directory.path().join("data/spill");
    let has_spilled = || {
        let folders = std::fs::read_dir(&folder).into_iter().flatten().flatten();
        folders.flat_map(|it| std::fs::read_dir(it.path())).flatten().next().is_some()
    };
    for (name, writes) in [("alone", false), ("beside", true)] {
        std::thread::scope(|scope| {
            let build = format!("CREATE INDEX CONCURRENTLY {name} ON t (v)");
            let builder = &mut builder;
            let building = scope.spawn(move || builder.execute(&build).unwrap());
            while !has_spilled() {
                assert!(!building.is_finished(), "the build has not spilled");
                std::thread::sleep(Duration::from_millis(1));
            }
            if writes {
                writer.execute("UPDATE t SET v = 'new' WHERE id IN (1, 2)").unwrap();
                writer.execute("DELETE FROM t WHERE id IN (3, 4)").unwrap();
            }
        });
        let faults = builder.execute(&format!("SELECT * FROM partita.verify_index('{name}')"));
        assert_eq!(faults.unwrap().rows, Vec::<Vec<Option<String>>>::new(), "{name}");
    }
}

#[test]
fn a_build_of_table_files_finds_a_duplicate_anywhere() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &[], &ENVIRONMENT).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    client.set_limit(STATEMENT_LIMIT);
    // A unique index is local only if it has the partition key.
    let table = "CREATE TABLE t (id int, v text) PARTITION BY HASH (v) WITH (partitions = 1)";
    client.execute(&format!("{table}; {ROWS}")).unwrap();
    let build = "CREATE UNIQUE INDEX once ON t (v)";
    for order in ["ASC", "DESC"] {
        let copy = format!("INSERT INTO t SELECT 0, v FROM t ORDER BY v {order} LIMIT 1");
        client.execute(&copy).unwrap();
        let refusal = client.execute(build).unwrap_err().to_string();
        assert!(refusal.contains("23505"), "{refusal}");
        client.execute("DELETE FROM t WHERE id = 0").unwrap();
    }
    client.execute(build).unwrap();
    let faults = client.execute("SELECT * FROM partita.verify_index('once')").unwrap();
    assert!(faults.rows.is_empty(), "{:?}", faults.rows);
}
