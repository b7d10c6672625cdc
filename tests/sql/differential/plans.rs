//! The statements of `tests/sql/plans`: each gives PostgreSQL's rows, and reads no more than its
//! bound, at two sizes and on hashed tables.

use tests::client::Client;
use tests::partita::Partita;
use tests::postgres::Postgres;

/// The partitions of a hashed table. Each may add a page to what is read.
const PARTITIONS: u64 = 4;

fn lines(name: &str) -> Vec<String> {
    let text =
        std::fs::read_to_string(tests::crate_directory().join("sql/plans").join(name)).unwrap();
    let statements = text.lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
    statements.map(str::to_owned).collect()
}

fn rows(client: &mut Client, sql: &str) -> Vec<Vec<Option<String>>> {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).rows
}

/// The plan of a query if it reads more rows than `bound`.
fn excess(client: &mut Client, query: &str, bound: u64) -> Option<String> {
    let plan: Vec<String> =
        rows(client, &format!("EXPLAIN ANALYZE {query}")).into_iter().flatten().flatten().collect();
    let read: u64 =
        plan.iter().find_map(|line| line.strip_prefix("Rows Read: ")).unwrap().parse().unwrap();
    (read > bound).then(|| format!("{query}\nreads more than {bound} rows:\n{}", plan.join("\n")))
}

fn check(posts: u32, workers: u32) {
    let (postgres, directory) =
        (Postgres::start(), tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap());
    let partita = Partita::start(directory.path(), workers).unwrap();
    let mut expected = Client::connect(&postgres.create_database("plans")).unwrap();
    let mut found = Client::connect(partita.address()).unwrap();
    let (layout, pages) = match workers {
        1 => (String::new(), 1),
        _ => (format!("PARTITION BY HASH (id) WITH (partitions = {PARTITIONS})"), PARTITIONS),
    };
    let mut faults = Vec::new();
    for line in lines("schema.sql").into_iter().chain(lines("statements.sql")) {
        let Some((bound, query)) =
            line.strip_prefix("/* ").and_then(|rest| rest.split_once(" */ "))
        else {
            let sql = line.replace(":posts", &posts.to_string());
            rows(&mut expected, &sql.replace(":layout", ""));
            rows(&mut found, &sql.replace(":layout", &layout));
            continue;
        };
        let wanted = rows(&mut expected, query);
        if rows(&mut found, query) != wanted {
            faults.push(format!("{query}\ngives other rows"));
        }
        if bound != "all" {
            faults.extend(excess(&mut found, query, pages * bound.parse::<u64>().unwrap()));
        } else if !query.starts_with("EXECUTE") {
            // Changing the setting would drop the variants of a prepared statement.
            rows(&mut found, "SET partita.executor = row");
            if rows(&mut found, query) != wanted {
                faults.push(format!("{query}\ngives other rows with the row executor"));
            }
            rows(&mut found, "RESET partita.executor");
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
    partita.stop();
}

#[test]
fn small_tables() {
    check(5_000, 1);
}

#[test]
fn ten_times_the_rows() {
    check(50_000, 1);
}

#[test]
fn hashed_tables_on_three_workers() {
    check(20_000, 3);
}

/// A text for each number up to `count`, in place of its `#`; `^` is the number before.
fn repeated(text: &str, count: usize, separator: &str) -> String {
    let one = |n: usize| text.replace('#', &n.to_string()).replace('^', &(n - 1).to_string());
    (1..=count).map(one).collect::<Vec<_>>().join(separator)
}

fn nested(text: &str, depth: usize, innermost: &str) -> String {
    (0..depth).fold(innermost.to_owned(), |inner, _| text.replace('#', &inner))
}

/// Planning has no other planner to leave these to, and must not take exponential time.
#[test]
fn very_large_statements() {
    let (postgres, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut clients = [&postgres.create_database("large"), partita.address()]
        .map(|address| Client::connect(address).unwrap());
    for client in &mut clients {
        rows(client, "SET jit = off");
        rows(client, "CREATE TABLE t (a int PRIMARY KEY, b int)");
        rows(client, "INSERT INTO t SELECT i, i % 3 FROM generate_series(1, 9) i");
        rows(
            client,
            "CREATE FUNCTION f(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN $1; END'",
        );
    }
    let queries = [
        repeated("SELECT a FROM t WHERE b = # % 3", 400, " UNION ALL "),
        repeated("SELECT a + # FROM t", 100, " UNION "),
        format!("SELECT t0.a FROM t t0 {}", repeated("JOIN t t# ON t#.a = t^.a", 70, " ")),
        format!("SELECT t70.a FROM t t0 {}", repeated("LEFT JOIN t t# ON t#.a = t^.a", 70, " ")),
        format!("SELECT t9.a FROM t t0 {}", repeated("FULL JOIN t t# ON t#.a = t^.b", 24, " ")),
        format!("SELECT sum(a) FROM t GROUP BY CUBE ({})", repeated("a % #", 8, ", ")),
        format!("VALUES {}", repeated("(f(#))", 1_500, ", ")),
        nested("SELECT a + a AS a FROM (#) s", 18, "SELECT a FROM t"),
        nested("SELECT a FROM t WHERE a IN (#)", 25, "SELECT b FROM t"),
        nested("SELECT a FROM t WHERE a NOT IN (#)", 20, "SELECT b FROM t"),
        nested("SELECT max(a) FROM t WHERE a <= (#)", 25, "SELECT 5"),
        "SELECT length(repeat('x', 2000000) || a) FROM t".to_owned(),
    ];
    for query in queries {
        let query = format!("SELECT count(*), sum(a)::int8 FROM ({query}) q (a)");
        let wanted = rows(&mut clients[0], &query);
        for executor in ["auto", "batch"] {
            rows(&mut clients[1], &format!("SET partita.executor = {executor}"));
            assert_eq!(rows(&mut clients[1], &query), wanted, "{executor}: {query}");
        }
    }
    partita.stop();
}

/// The logic tests count these lines of the log, and expect none.
#[test]
fn an_older_snapshot_of_a_repartitioned_table_falls_back_to_scans() {
    let (directory, logged) = (tempfile::tempdir().unwrap(), [("RUST_LOG", "plan_fallback=debug")]);
    let partita = Partita::start_with(directory.path(), &[], &logged).unwrap();
    let [mut reader, mut owner] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    rows(&mut owner, "CREATE TABLE t (a int PRIMARY KEY)");
    rows(&mut owner, "CREATE TABLE other (a int)");
    rows(&mut owner, "INSERT INTO t SELECT generate_series(1, 9)");
    rows(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ");
    rows(&mut reader, "SELECT * FROM other");
    rows(&mut owner, "ALTER TABLE t PARTITION BY HASH (a) WITH (partitions = 2)");
    assert_eq!(reader.value("SELECT sum(a) FROM t WHERE a < 4").unwrap().as_deref(), Some("6"));
    assert_eq!(partita.process.log_end().matches("plan_fallback").count(), 1);
}
