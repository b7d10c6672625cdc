//! A table gets another key or a salt, and an index another form, while clients go on.

use std::time::Duration;

use tests::client::Client;
use tests::partita::{Cluster, Partita};
use tests::process::PROCESS_LIMIT;
use tests::wait;

use super::load::under_load;
use super::moves::{BANK, bank, check_bank, split, transfer};
use super::{SOON, await_rows, directory, refusal, run};

/// Asserts that each index equals its table.
#[track_caller]
pub(crate) fn check_indexes(client: &mut Client) {
    for index in
        run(client, "SELECT indexname FROM pg_indexes WHERE schemaname = 'public'").split(' ')
    {
        assert_eq!(
            run(client, &format!("SELECT * FROM partita.verify_index('{index}')")),
            "",
            "{index}"
        );
    }
}

#[test]
fn clients_get_no_error_and_no_wrong_answer() {
    let directory = directory();
    let (cluster, mut operator, clients) = bank(directory.path());
    let work = |client: &mut Client, at| match at {
        0 | 1 => transfer(client, at),
        2 => client
            .execute(
                "UPDATE accounts SET tag = (tag + 1) % 5, code = -code WHERE id IN (301, 302, 303)",
            )
            .map(drop),
        _ => {
            let indexed = |column| {
                format!(
                    "(SELECT count(*) FROM accounts WHERE {column} = 1) - (SELECT count(*) FROM \
                     accounts WHERE {column} + 0 = 1)"
                )
            };
            let booked = "(SELECT sum(amount) FROM entries WHERE account = 101) - (SELECT balance \
                          FROM accounts WHERE id = 101)";
            let all = format!(
                "SELECT sum(balance) + count(*) + {} + {} + coalesce({booked}, 0) FROM accounts",
                indexed("color"),
                indexed("tag")
            );
            assert_eq!(client.value(&all)?.unwrap(), "400");
            Ok(())
        }
    };
    let changes = [
        "SELECT partita.salt_key('entries', '101', 3)",
        "ALTER INDEX accounts_tag SET (scope = global, maintenance = sync)",
        "ALTER INDEX accounts_color SET (maintenance = sync)",
        "ALTER TABLE accounts PARTITION BY RANGE (id) SPLIT AT VALUES ((120), (230))",
        "ALTER INDEX accounts_color SET (maintenance = async)",
        "SELECT partita.unsalt_key('entries', '101')",
        "ALTER INDEX accounts_tag SET (scope = local)",
        "ALTER TABLE entries PARTITION BY HASH (n) WITH (partitions = 5)",
        "ALTER TABLE accounts PARTITION BY HASH (id) WITH (partitions = 7)",
    ];
    let tallies = under_load(clients, work, |load| {
        for change in changes {
            operator.execute(change).unwrap_or_else(|error| panic!("{change}: {error}"));
            load.await_progress();
        }
    });
    assert!(
        tallies.iter().all(|tally| tally.error.is_none()),
        "{tallies:?}\n{}",
        cluster.log_end()
    );
    check_bank(&mut operator);
    check_indexes(&mut operator);
    assert_eq!(
        run(&mut operator, "SELECT count(*) FROM entries"),
        (2 * (tallies[0].acknowledged + tallies[1].acknowledged)).to_string()
    );
    assert_eq!(
        run(
            &mut operator,
            "SELECT count(*) FROM partita.partitions WHERE relation = 'accounts'::regclass"
        ),
        "7"
    );
}

#[test]
fn open_transactions_keep_what_they_have() {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    let [mut operator, mut reader, mut writer, mut other] =
        [(); 4].map(|()| Client::connect(server.address()).unwrap());
    run(&mut operator, "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE INDEX ON t (v)");
    run(&mut operator, "INSERT INTO t SELECT g, g FROM generate_series(1, 20000) g");
    run(
        &mut reader,
        "BEGIN ISOLATION LEVEL REPEATABLE READ; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY \
         id; FETCH 1 FROM c",
    );

    // A writer delays the change, and others go on meanwhile.
    run(&mut writer, "BEGIN; UPDATE t SET v = 0 WHERE id = 1; INSERT INTO t VALUES (0, 0)");
    std::thread::scope(|scope| {
        let change = scope.spawn(|| {
            operator.execute("ALTER TABLE t PARTITION BY HASH (id) WITH (partitions = 6)").unwrap()
        });
        wait::pass(Duration::from_secs(1));
        run(&mut other, "UPDATE t SET v = 0 WHERE id = 2; DELETE FROM t WHERE id > 19000");
        assert!(!change.is_finished());
        writer.execute("UPDATE t SET v = 0 WHERE id = 3; COMMIT").unwrap();
    });
    assert_eq!(
        run(&mut other, "SELECT count(*), (SELECT count(*) FROM t WHERE v = 0) FROM t"),
        "19001|4"
    );
    assert_eq!(reader.execute("FETCH ALL FROM c").unwrap().rows.len(), 19_999);
    assert_eq!(
        reader
            .value("SELECT (SELECT sum(v) FROM t) + (SELECT id FROM t WHERE v = 19500)")
            .unwrap()
            .unwrap(),
        "200029500"
    );
    assert_eq!(refusal(&mut reader, "UPDATE t SET v = 1 WHERE id = 9").code, "40001");

    // One that is cancelled leaves nothing behind.
    run(&mut writer, "BEGIN; DELETE FROM t WHERE id = 0");
    run(&mut operator, "SET statement_timeout = '500ms'");
    assert_eq!(refusal(&mut operator, "ALTER TABLE t PARTITION BY RANGE (id)").code, "57014");
    writer.execute("COMMIT").unwrap();
    await_rows(&mut other, "SELECT count(*) FROM pg_class WHERE relname LIKE 'mirror%'", "0");
    check_indexes(&mut other);
    assert_eq!(run(&mut other, "SELECT count(*), sum(rows) FROM partita.partitions"), "6|19000");
}

#[test]
fn a_new_global_index_has_the_rows_of_transactions_that_were_open() {
    let directory = directory();
    let server = Partita::start(directory.path(), 2).unwrap();
    let [mut operator, mut writer, mut other] =
        [(); 3].map(|()| Client::connect(server.address()).unwrap());
    run(&mut operator, "CREATE TABLE t (id int PRIMARY KEY, v int) WITH (partitions = 4)");
    run(&mut writer, "BEGIN; INSERT INTO t VALUES (1, 7); SELECT * FROM t");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            operator
                .execute(
                    "CREATE INDEX CONCURRENTLY ON t (v) WITH (scope = global, maintenance = sync)",
                )
                .unwrap()
        });
        await_rows(
            &mut other,
            "SELECT relid::regclass, command FROM pg_stat_progress_create_index",
            "t|CREATE INDEX CONCURRENTLY",
        );
        run(&mut other, "INSERT INTO t VALUES (2, 7)");
        writer.execute("COMMIT").unwrap();
    });
    assert_eq!(run(&mut other, "SELECT id FROM t WHERE v = 7 ORDER BY id"), "1 2");
    assert_eq!(run(&mut other, "SELECT count(*) FROM pg_stat_progress_create_index"), "0");
    check_indexes(&mut other);
}

#[test]
fn a_crash_leaves_the_old_key_or_the_new_one() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    run(&mut Client::connect(cluster.address()).unwrap(), BANK);
    for (stage, partitions) in [("mirror.filled", "4"), ("mirror.exchanged", "6")] {
        cluster.coordinators[0].process.kill();
        cluster.restart_coordinator_with(0, &[("PARTITA_FAIL_POINT", stage)]).unwrap();
        let change = "ALTER TABLE accounts PARTITION BY HASH (id) WITH (partitions = 6)";
        Client::connect(cluster.address()).unwrap().execute(change).unwrap_err();
        assert_eq!(
            cluster.coordinators[0].process.wait(PROCESS_LIMIT),
            None,
            "{stage} ends it by a signal"
        );
        cluster.restart_coordinator(0).unwrap();
        let mut client = Client::connect(cluster.address()).unwrap();
        (0..5).for_each(|_| transfer(&mut client, 1).unwrap());
        check_indexes(&mut client);
        check_bank(&mut client);
        assert_eq!(
            run(
                &mut client,
                "SELECT count(*) FROM partita.partitions WHERE relation = 'accounts'::regclass"
            ),
            partitions,
            "{stage}"
        );
    }
}

#[test]
fn a_missing_and_a_surplus_entry_are_found_and_repaired() {
    let directory = directory();
    let server =
        Partita::start_with(directory.path(), &[], &[("PARTITA_FAIL_POINT", "index.entry_lost")])
            .unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(&mut client, "CREATE TABLE cars (id int PRIMARY KEY, color text) WITH (partitions = 4)");
    run(
        &mut client,
        "CREATE INDEX cars_color ON cars (color) WITH (scope = global, maintenance = sync)",
    );
    run(&mut client, "INSERT INTO cars SELECT g, 'red' FROM generate_series(1, 3000) g");
    run(&mut client, "UPDATE cars SET color = 'blue' WHERE id = 7");
    run(&mut client, "ALTER SYSTEM SET partita.verify_interval = '1s'");
    let damaged = "SELECT count(*) FROM partita.health WHERE kind = 'damaged_index'";
    await_rows(&mut client, damaged, "1");
    assert_eq!(
        run(&mut client, "SELECT * FROM partita.verify_index('cars_color')"),
        "missing|(blue)|(7) surplus|(red)|(7)"
    );
    run(&mut client, "REINDEX INDEX cars_color");
    assert_eq!(run(&mut client, damaged), "0");
    assert_eq!(run(&mut client, "SELECT id FROM cars WHERE color = 'blue'"), "7");
    check_indexes(&mut client);
}

/// The middle partition changes many times while the check reads the first.
#[test]
fn the_background_check_gets_past_a_partition_that_keeps_changing() {
    let (directory, fault) = (directory(), [("PARTITA_FAIL_POINT", "index.entry_lost")]);
    let server = Partita::start_with(directory.path(), &[], &fault).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    for statement in [
        "CREATE TABLE cars (id int PRIMARY KEY, color text) PARTITION BY RANGE (id) \
         SPLIT AT VALUES ((5000), (5500))",
        "CREATE INDEX ON cars (color) WITH (scope = global, maintenance = sync)",
        "INSERT INTO cars SELECT g, 'red' FROM generate_series(1, 6000) g",
        "UPDATE cars SET color = 'blue' WHERE id = 6000",
        "ALTER SYSTEM SET partita.verify_interval = '1s'",
    ] {
        run(&mut client, statement);
    }
    let damaged = "SELECT count(*) FROM partita.health WHERE kind = 'damaged_index'";
    let found = wait::until(SOON, || {
        let merge = split(&mut client, "cars", 1);
        run(&mut client, &merge);
        (run(&mut client, damaged) == "1").then_some(())
    });
    found.unwrap();
}

#[test]
fn an_index_of_another_collator_is_not_trusted() {
    let (directory, fault) = (directory(), [("PARTITA_FAIL_POINT", "index.other_collator")]);
    let server = Partita::start_with(directory.path(), &[], &fault).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    run(&mut client, "CREATE TABLE cars (id int PRIMARY KEY, plate text COLLATE \"en-x-icu\")");
    run(&mut client, "CREATE UNIQUE INDEX cars_plate ON cars (plate)");
    let damaged = "SELECT count(*) FROM partita.health WHERE kind = 'damaged_index'";
    let insert = "INSERT INTO cars SELECT g, 'P' || g FROM generate_series(1, 3000) g";
    let lookup = "EXPLAIN SELECT id FROM cars WHERE plate = 'P7'";
    assert_eq!(run(&mut client, damaged), "1");
    assert!(!run(&mut client, lookup).contains("cars_plate"));
    assert_eq!(refusal(&mut client, insert).hint.as_deref(), Some("Rebuild it with REINDEX."));
    run(&mut client, "REINDEX INDEX cars_plate");
    run(&mut client, insert);
    assert_eq!(run(&mut client, damaged), "0");
    assert!(run(&mut client, lookup).contains("cars_plate"));
}
