//! Incremental views against their queries.

use tests::client::Client;
use tests::differential::random::Random;
use tests::partita::Partita;

use super::alone;
use crate::cluster::replication::{await_rows, refusal, run};

const SCHEMA: &str = "
    CREATE TABLE customers (id int PRIMARY KEY, name varchar(20), boss int);
    CREATE TABLE orders (id int PRIMARY KEY, customer int, amount numeric, n int, is_paid bool, day date) WITH (partitions = 4);
    CREATE TABLE tags (customer int, tag text);
    CREATE TABLE parts (n int, x bigint) PARTITION BY LIST (n);
    CREATE TABLE first PARTITION OF parts FOR VALUES IN (0, 1);
    CREATE TABLE rest (x bigint, n int); ALTER TABLE parts ATTACH PARTITION rest DEFAULT";
const QUERIES: [&str; 12] = [
    "SELECT * FROM orders WHERE n > 1",
    "SELECT n, NOT is_paid AS is_open, (n || '')::json FROM orders",
    "SELECT DISTINCT tag, customer % 2 AS odd FROM tags",
    "SELECT count(*), sum(amount), avg(amount), min(day), max(n) FROM orders",
    "SELECT customer, sum(amount) AS total, avg(n), count(n) FROM orders GROUP BY customer",
    "SELECT o.n % 2 AS odd, count(DISTINCT customer), bool_and(is_paid), bool_or(is_paid) FROM orders o GROUP BY n % 2",
    "SELECT extract(month FROM day) AS m, 1 + sum(n) FILTER (WHERE is_paid) AS paid FROM orders GROUP BY m HAVING count(*) > 2",
    "SELECT o.id, name FROM orders o JOIN customers c ON c.id = o.customer WHERE is_paid",
    "SELECT c.id, upper(name), min(tag), sum(n) FROM customers c, orders o, tags t WHERE o.customer = c.id AND t.customer = c.id GROUP BY c.id",
    "SELECT a.name, max(b.name), count(*) FROM customers a JOIN customers b ON b.boss = a.id GROUP BY 1",
    "SELECT * FROM tags JOIN orders USING (customer) WHERE n = 0",
    "SELECT n, sum(x), min(x) FROM parts GROUP BY n",
];
const STATES: &str = "SELECT DISTINCT state FROM partita.incremental_views";

fn change(random: &mut Random) -> String {
    let [id, customer, n, day] = [30, 5, 4, 90].map(|end| random.below(end));
    let amount =
        random.word(&["1", "2.5", "0.125", "-7", "NULL", "'NaN'", "'Infinity'", "1e20", "3.10"]);
    let (is_paid, name) =
        (random.word(&["true", "false", "NULL"]), random.word(&["'ann'", "'bo'", "'cy'", "NULL"]));
    match random.below(14) {
        0..=3 => format!(
            "INSERT INTO orders VALUES ({id}, {customer}, {amount}, {n}, {is_paid}, date '2024-01-01' + {day})
             ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, day = excluded.day"
        ),
        4 => format!("UPDATE orders SET n = {n}, customer = {customer} WHERE id % 9 = {id} % 9"),
        5 => format!("DELETE FROM orders WHERE customer = {customer} AND n >= {n}"),
        6 | 7 => format!("INSERT INTO customers VALUES ({customer}, {name}, {n}) ON CONFLICT (id) DO UPDATE SET name = excluded.name, boss = {n}"),
        8 => format!("DELETE FROM customers WHERE id = {customer}"),
        9 | 10 => format!("INSERT INTO tags VALUES ({customer}, {name}), ({n}, {name})"),
        11 => format!("DELETE FROM tags WHERE customer = {customer} AND tag IS NOT DISTINCT FROM {name}"),
        12 => format!("INSERT INTO parts VALUES ({n}, {day}), (1, {id})"),
        _ => format!("UPDATE parts SET n = {n} WHERE x < {id}; DELETE FROM parts WHERE x > {day}"),
    }
}

fn create(client: &mut Client, name: &str, query: &str) {
    run(client, &format!("CREATE MATERIALIZED VIEW {name} WITH (maintenance = async) AS {query}"));
}

fn texts(query: &str) -> String {
    format!("SELECT q::text FROM ({query}) q ORDER BY 1")
}

/// Whether a read of the view scans the view's own rows.
fn is_stored(client: &mut Client, view: &str) -> bool {
    run(client, &format!("EXPLAIN TABLE {view}")).contains(&format!(" on {view}"))
}

#[track_caller]
fn assert_exact(client: &mut Client, view: &str, query: &str) {
    assert_eq!(
        run(client, &texts(&format!("TABLE {view}"))),
        run(client, &texts(query)),
        "{query}"
    );
}

#[track_caller]
fn await_stored_rows(client: &mut Client, view: &str, query: &str) {
    let expected = run(client, &texts(query));
    await_rows(client, STATES, "following");
    let stale =
        format!("SET LOCAL partita.index_freshness = 'any'; {}", texts(&format!("TABLE {view}")));
    await_rows(client, &stale, &expected);
}

/// Stops the maintenance of all views until the session's transaction ends.
fn hold_maintenance(client: &mut Client) {
    run(client, "BEGIN");
    for table in run(client, "SELECT tablename FROM pg_tables WHERE schemaname = 'pg_incremental'")
        .split(' ')
    {
        run(client, &format!("SELECT FROM pg_incremental.{table} WHERE key = 'p' FOR UPDATE"));
    }
}

#[test]
fn random_changes_are_read_exactly_before_and_after_their_maintenance() {
    let (mut client, partita, _directory) = alone(SCHEMA);
    let (mut holder, mut random) =
        (Client::connect(partita.address()).unwrap(), Random::new(1, "views"));
    (0..30).for_each(|_| drop(run(&mut client, &change(&mut random))));
    let views: Vec<_> =
        QUERIES.iter().enumerate().map(|(at, query)| (format!("v{at}"), *query)).collect();
    views.iter().for_each(|(view, query)| create(&mut client, view, query));
    for _ in 0..3 {
        hold_maintenance(&mut holder);
        for _ in 0..3 {
            (0..12).for_each(|_| drop(run(&mut client, &change(&mut random))));
            for (view, query) in &views {
                assert_exact(&mut client, view, query);
                assert!(is_stored(&mut client, view), "{query}");
            }
        }
        run(&mut holder, "COMMIT");
        views.iter().for_each(|(view, query)| await_stored_rows(&mut client, view, query));
    }
    assert!(
        !partita.process.log_end().contains("a view is rebuilt"),
        "{}",
        partita.process.log_end()
    );
}

#[test]
fn a_read_of_one_value_is_corrected_only_for_changes_that_may_concern_it() {
    const READS: [(usize, &str); 9] = [
        (0, "customer = 1"),
        (0, "n = 2::bigint AND is_paid = true"),
        (2, "tag = 'bo'"),
        (4, "customer = 2"),
        (4, "customer = 2 OR count = 1"),
        (7, "name = 'ann'"),
        (8, "id = 3"),
        (9, "name = 'cy'"),
        (11, "n = 1"),
    ];
    let (mut client, partita, _directory) = alone(SCHEMA);
    let (mut holder, mut random) =
        (Client::connect(partita.address()).unwrap(), Random::new(2, "views"));
    (0..60).for_each(|_| drop(run(&mut client, &change(&mut random))));
    let views = std::collections::BTreeSet::from(READS.map(|(at, _)| at));
    views.iter().for_each(|at| create(&mut client, &format!("v{at}"), QUERIES[*at]));
    let mut hold = |client: &mut Client| {
        run(&mut holder, "COMMIT");
        views.iter().for_each(|at| await_stored_rows(client, &format!("v{at}"), QUERIES[*at]));
        hold_maintenance(&mut holder);
    };
    for _ in 0..8 {
        hold(&mut client);
        for _ in 0..3 {
            run(&mut client, &change(&mut random));
            for (at, condition) in READS {
                let read = |rows| texts(&format!("SELECT * FROM {rows} WHERE {condition}"));
                let expected = run(&mut client, &read(format!("({}) r", QUERIES[at])));
                assert_eq!(run(&mut client, &read(format!("v{at}"))), expected, "{condition}");
            }
        }
    }
    hold(&mut client);
    run(&mut client, "INSERT INTO orders VALUES (100, 9)");
    for (customer, is_corrected) in [(2, false), (9, true)] {
        let plan =
            run(&mut client, &format!("EXPLAIN SELECT * FROM v4 WHERE customer = {customer}"));
        assert_eq!(plan.contains("Append"), is_corrected, "{plan}");
    }
    // For the first reader two changes cancel. The snapshot of the second lies between them.
    let mut earlier = Client::connect(partita.address()).unwrap();
    run(&mut client, "INSERT INTO orders VALUES (101, 8)");
    run(&mut earlier, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM orders");
    run(&mut client, "DELETE FROM orders WHERE id = 101");
    let read = "SELECT customer FROM v4 WHERE customer = 8";
    assert_eq!([run(&mut client, read), run(&mut earlier, read)], ["", "8"]);
}

#[test]
fn changes_that_the_stream_lacks_rebuild_the_view() {
    let (mut client, mut partita, directory) =
        alone(&format!("{SCHEMA}; INSERT INTO parts VALUES (0, 1), (5, 2)"));
    let query = QUERIES[11];
    create(&mut client, "v", query);
    for change in [
        "ALTER TABLE parts DETACH PARTITION first; INSERT INTO first VALUES (1, 10); ALTER TABLE parts ATTACH PARTITION first FOR VALUES IN (0, 1)",
        "TRUNCATE rest; INSERT INTO parts VALUES (7, 7)",
        "CREATE TABLE nine AS SELECT 9 AS n, 9::bigint AS x; ALTER TABLE parts ATTACH PARTITION nine FOR VALUES IN (9)",
        "DROP TABLE nine",
        "ALTER TABLE parts ADD z int DEFAULT 1; CREATE INDEX ON v (n); UPDATE parts SET x = x + 1",
        "ALTER MATERIALIZED VIEW v PARTITION BY HASH (n) WITH (partitions = 3)",
        "REFRESH MATERIALIZED VIEW v",
        "DELETE FROM parts WHERE n = 0",
    ] {
        run(&mut client, change);
        assert_exact(&mut client, "v", query);
        await_stored_rows(&mut client, "v", query);
    }
    run(&mut client, "INSERT INTO parts VALUES (1, 100)");
    partita.process.kill();
    partita = Partita::start(directory.path(), 2).unwrap();
    client = Client::connect(partita.address()).unwrap();
    await_stored_rows(&mut client, "v", query);
    run(&mut client, "DROP MATERIALIZED VIEW v");
    await_rows(
        &mut client,
        "SELECT count(*) FROM pg_tables WHERE schemaname = 'pg_incremental'",
        "0",
    );
}

#[test]
fn statements_with_parameters_and_variables_read_corrected_rows() {
    let (mut client, partita, _directory) = alone(SCHEMA);
    create(&mut client, "v", "SELECT customer, count(*) AS n FROM orders GROUP BY customer");
    run(&mut client, "PREPARE of_one (int) AS SELECT n FROM v WHERE customer = $1");
    run(&mut client, "CREATE FUNCTION of_one(int) RETURNS bigint LANGUAGE plpgsql AS
        'DECLARE r record; s record; BEGIN SELECT 1 AS key, 9 AS n INTO s; r := s; RETURN (SELECT n FROM v WHERE customer = $1); END'");
    let mut holder = Client::connect(partita.address()).unwrap();
    for id in 1..=3 {
        hold_maintenance(&mut holder);
        run(&mut client, &format!("INSERT INTO orders VALUES ({id}, 7)"));
        for read in ["EXECUTE of_one(7)", "SELECT of_one(7)", "SELECT n FROM v WHERE customer = 7"]
        {
            assert_eq!(run(&mut client, read), id.to_string(), "{read}");
        }
        run(&mut holder, "COMMIT");
        await_stored_rows(
            &mut client,
            "v",
            "SELECT customer, count(*) FROM orders GROUP BY customer",
        );
    }
}

#[test]
fn an_expression_that_fails_stops_the_view_and_no_writer() {
    let (mut client, _partita, _directory) = alone(&format!("{SCHEMA}; CREATE ROLE reader"));
    let query = "SELECT sum(100 / n) FROM orders";
    create(&mut client, "v", query);
    run(&mut client, "INSERT INTO orders (id, n) VALUES (1, 0), (2, 4)");
    assert_eq!(refusal(&mut client, "TABLE v").code, "22012");
    await_rows(
        &mut client,
        "SELECT state, error FROM partita.incremental_views",
        "failing|division by zero",
    );
    assert_eq!(
        run(&mut client, "SELECT count(*) FROM partita.health WHERE kind = 'failing_view'"),
        "1"
    );
    assert_eq!(
        run(&mut client, "SET LOCAL ROLE reader; SELECT error FROM partita.incremental_views"),
        "NULL"
    );
    run(&mut client, "DELETE FROM orders WHERE n = 0");
    assert_eq!(run(&mut client, "TABLE v"), "25");
    await_stored_rows(&mut client, "v", query);
}

#[test]
fn a_snapshot_keeps_its_rows_and_a_reader_needs_only_the_view() {
    let (mut client, partita, _directory) = alone(&format!("{SCHEMA}; CREATE ROLE reader"));
    let (query, mut reader) =
        ("SELECT count(*) FROM orders", Client::connect(partita.address()).unwrap());
    create(&mut client, "v", query);
    run(&mut reader, "SET ROLE reader");
    assert_eq!(refusal(&mut reader, "TABLE v").code, "42501");
    run(&mut client, "GRANT SELECT ON v TO reader; INSERT INTO orders VALUES (1)");
    assert_eq!(run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE v"), "1");
    run(&mut client, "INSERT INTO orders VALUES (2)");
    await_stored_rows(&mut client, "v", query);
    assert_eq!(run(&mut reader, "TABLE v"), "1");
    assert_eq!(run(&mut reader, "COMMIT; TABLE v"), "2");
    let state = run(&mut client, "SELECT 'pg_incremental.state_' || 'v'::regclass::oid");
    assert_eq!(refusal(&mut reader, &format!("TABLE {state}")).code, "42501");
}

#[test]
fn maintenance_reads_only_what_the_owner_may() {
    let (mut client, _partita, _directory) =
        alone(&format!("{SCHEMA}; CREATE ROLE keeper; GRANT SELECT (id) ON orders TO keeper"));
    create(&mut client, "v", "SELECT id FROM orders");
    run(&mut client, "ALTER MATERIALIZED VIEW v OWNER TO keeper; INSERT INTO orders VALUES (1)");
    await_stored_rows(&mut client, "v", "SELECT id FROM orders");
    run(&mut client, "REVOKE SELECT (id) ON orders FROM keeper");
    run(&mut client, "INSERT INTO orders VALUES (2)");
    await_rows(&mut client, STATES, "failing");
    run(&mut client, "SET ROLE keeper");
    assert_eq!(refusal(&mut client, "TABLE v").code, "42501");
    assert_eq!(run(&mut client, "ALTER MATERIALIZED VIEW v RESET (maintenance); TABLE v"), "1");
    assert_eq!(
        refusal(&mut client, "ALTER MATERIALIZED VIEW v SET (maintenance = async)").code,
        "42501"
    );
}

#[test]
fn new_values_and_new_meanings_of_stored_values_rebuild_the_view() {
    let (mut client, _partita, _directory) = alone(
        "CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TYPE pair AS (a int, b int);
        CREATE TEXT SEARCH CONFIGURATION own (COPY = english);
        CREATE TABLE t (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED,
            m mood, p pair, body text, config regconfig);
        INSERT INTO t (id, n, m, p, body, config)
            SELECT i, i, 'low', (1, i)::pair, 'the cats', 'own'::regconfig
            FROM generate_series(1, 9) i",
    );
    let queries = [
        "SELECT sum(twice) FROM t",
        "SELECT m::text, count(*) FROM t GROUP BY 1",
        "SELECT p, count(*) FROM t GROUP BY p",
        "SELECT id, to_tsvector('own', body) FROM t",
        "SELECT id, to_tsvector(config, body) FROM t",
    ];
    for (at, query) in queries.iter().enumerate() {
        create(&mut client, &format!("v{at}"), query);
    }
    for change in [
        "ALTER TABLE t ALTER twice SET EXPRESSION AS (100 * n)",
        "ALTER TABLE t ALTER twice SET EXPRESSION AS (n); DELETE FROM t WHERE id = 1; ALTER TABLE t ALTER twice SET EXPRESSION AS (100 * n)",
        "ALTER TABLE t ALTER n TYPE bigint USING n + 5",
        "ALTER TYPE mood RENAME VALUE 'low' TO 'sad'",
        "ALTER TYPE pair ADD ATTRIBUTE c int",
        "ALTER TYPE pair DROP ATTRIBUTE b",
        "ALTER TEXT SEARCH CONFIGURATION own ALTER MAPPING FOR asciiword WITH simple",
    ] {
        run(&mut client, change);
        run(&mut client, "DELETE FROM t WHERE id = (SELECT max(id) FROM t)");
        for (at, query) in queries.iter().enumerate() {
            assert_exact(&mut client, &format!("v{at}"), query);
            await_stored_rows(&mut client, &format!("v{at}"), query);
        }
    }
}

#[test]
fn the_functions_of_an_index_run_as_the_owner_of_the_view() {
    let (mut client, _partita, _directory) = alone(
        "CREATE ROLE keeper; GRANT CREATE ON SCHEMA public TO keeper; SET ROLE keeper;
        CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2);
        CREATE FUNCTION checked(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS
            'BEGIN ASSERT current_user = ''keeper''; RETURN $1 % 10; END'",
    );
    let query = "SELECT id FROM t";
    create(&mut client, "v", query);
    run(&mut client, "CREATE UNIQUE INDEX ON v (checked(id))");
    for change in ["INSERT INTO t VALUES (3)", "UPDATE t SET id = id + 10", "TRUNCATE t"] {
        run(&mut client, change);
        await_stored_rows(&mut client, "v", query);
    }
    run(&mut client, "INSERT INTO t VALUES (1), (11)");
    await_rows(&mut client, "SELECT error ~ 'duplicate key' FROM partita.incremental_views", "t");
}
