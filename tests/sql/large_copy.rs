//! A COPY that is long enough to be parsed on several threads stores and reports what PostgreSQL
//! does.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests::client::{Client, ClientError};
use tests::partita::Partita;
use tests::postgres::Postgres;

const ROWS: usize = 12_000;
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n numeric CHECK (n >= 0), day date, \
                     class regclass, note text)";
const CONTENTS: &str = "SELECT count(*), md5(string_agg(t::text, '' ORDER BY id)) FROM t";
const TEXT: &str = "COPY t FROM STDIN";
const CSV: &str = "COPY t FROM STDIN (FORMAT csv)";

/// The data of a statement, in which each of `faults` replaces a row. Fields are separated by `|`.
fn data(statement: &str, faults: &[(usize, &str)]) -> String {
    let row = |id: usize| match faults.iter().find(|(at, _)| *at == id) {
        Some((_, fault)) => format!("{fault}\n"),
        None => {
            let note = match (id, statement) {
                (7_000, _) => "longer than a piece ".repeat(10_000),
                (_, CSV) if id.is_multiple_of(10) => "\"two\nlines\"".to_owned(),
                _ => format!("note {id}"),
            };
            format!("{id}|{}.{}|{}/02/2024|pg_class|{note}\n", id * 7, id % 100, id % 28 + 1)
        }
    };
    (1..=ROWS).map(row).collect::<String>().replace('|', if statement == CSV { "," } else { "\t" })
}

/// The statement's tag or error, and what the table then has.
fn outcome(client: &mut Client, statement: &str, data: &str) -> String {
    let answer = match client.copy_in(statement, data) {
        Ok(answer) => answer.tag,
        Err(ClientError::Server(report)) => format!("{}: {:?}", report.message, report.context),
        Err(error) => panic!("{error}"),
    };
    let contents = client.execute(CONTENTS).unwrap().rows;
    client.execute("TRUNCATE t").unwrap();
    format!("{answer}; {contents:?}")
}

fn with_clients(test: impl FnOnce(&mut [Client; 2])) {
    let directory = tempfile::tempdir().unwrap();
    let (postgres, partita) = (Postgres::start(), Partita::start(directory.path(), 2).unwrap());
    test(&mut [partita.address(), postgres.address()].map(|address| {
        let mut client = Client::connect(address).unwrap();
        client.execute(&format!("SET DateStyle = 'ISO, DMY'; {TABLE}")).unwrap();
        client
    }));
}

#[test]
fn the_first_fault_of_the_data_is_reported_with_its_line() {
    let (bad_value, bad_name) = ("0|1|30/02/2024|pg_class|x", "0|1|1/1/2024|nothing|x");
    let (too_short, negative) = ("0|1", "0|-1|1/1/2024|pg_class|x");
    let cases: [&[(usize, &str)]; 7] = [
        &[],
        &[(6_999, bad_value)],
        &[(7_001, bad_name)],
        &[(ROWS, too_short)],
        &[(9_001, negative), (9_002, bad_value)],
        &[(9_001, bad_value), (11_001, negative)],
        &[(9_001, bad_value), (9_002, "0|1|1/1/2024|pg_class|\r")],
    ];
    with_clients(|clients| {
        for (statement, faults) in [TEXT, CSV].into_iter().flat_map(|it| cases.map(|f| (it, f))) {
            let data = data(statement, faults);
            let [ours, theirs] = clients.each_mut().map(|it| outcome(it, statement, &data));
            assert_eq!(ours, theirs, "{statement} with {faults:?}");
            assert_eq!(ours.starts_with("COPY 12000"), faults.is_empty(), "{ours}");
        }
    });
}

#[test]
fn a_setting_that_changes_between_rows_holds_for_the_later_ones() {
    let change = "set_config('DateStyle', CASE WHEN new.id < 9000 THEN 'DMY' ELSE 'MDY' END, true)";
    let function = format!(
        "CREATE FUNCTION change() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN PERFORM {change}; \
         RETURN new; END$$; CREATE TRIGGER change BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION \
         change()"
    );
    let data: String = (1..=ROWS).map(|id| format!("{id}\t1\t1/2/2024\tpg_class\tx\n")).collect();
    with_clients(|clients| {
        let [ours, theirs] = clients.each_mut().map(|client| {
            client.execute(&function).unwrap();
            outcome(client, TEXT, &data)
        });
        assert_eq!(ours, theirs);
        assert!(ours.starts_with("COPY 12000"), "{ours}");
    });
}

#[test]
fn its_progress_is_shown_until_it_ends() {
    let watcher = "CREATE TABLE seen (progress text);
        CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
            INSERT INTO seen SELECT (relid::regclass, command, type, bytes_processed, bytes_total,
                tuples_processed, tuples_excluded)::text FROM pg_stat_progress_copy;
            INSERT INTO seen SELECT (param1, param3, param4, param5, param6)::text
                FROM pg_stat_get_progress_info('COPY');
            RETURN NULL;
        END$$;
        CREATE TRIGGER look AFTER INSERT ON t EXECUTE FUNCTION look()";
    with_clients(|clients| {
        let [ours, theirs] = clients.each_mut().map(|client| {
            client.execute(watcher).unwrap();
            let statement = "COPY t FROM STDIN (HEADER) WHERE id % 3 = 0";
            client.copy_in(statement, &data(TEXT, &[])).unwrap();
            client.copy_in(TEXT, "bad").unwrap_err();
            assert_eq!(client.execute("TABLE pg_stat_progress_copy").unwrap().rows.len(), 0);
            client.execute("SELECT * FROM seen ORDER BY progress COLLATE \"C\"").unwrap().rows
        });
        assert_eq!((ours.len(), &ours), (2, &theirs));
    });
}

#[test]
fn its_progress_is_for_its_role_and_for_monitors() {
    let watcher = "CREATE ROLE monitor IN ROLE pg_read_all_stats; CREATE ROLE stranger;
        CREATE TABLE seen (who text, commands int, details int, counters int);
        GRANT INSERT ON seen TO public;
        CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
            EXECUTE format('SET ROLE %I', tg_name);
            INSERT INTO seen SELECT tg_name, count(pid), count(relid),
                (SELECT count(param1) FROM pg_stat_get_progress_info('COPY'))
            FROM pg_stat_progress_copy;
            RESET ROLE;
            RETURN NULL;
        END$$;
        CREATE TRIGGER monitor AFTER INSERT ON t EXECUTE FUNCTION look();
        CREATE TRIGGER stranger AFTER INSERT ON t EXECUTE FUNCTION look()";
    with_clients(|clients| {
        let [ours, theirs] = clients.each_mut().map(|client| {
            client.execute(watcher).unwrap();
            client.copy_in(TEXT, "").unwrap();
            client.execute("SELECT * FROM seen ORDER BY who").unwrap().rows
        });
        assert_eq!((ours.len(), &ours), (2, &theirs));
    });
}
