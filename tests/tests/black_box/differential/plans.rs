//! The statements of `tests/plans`: each gives PostgreSQL's rows, and reads no more than its bound,
//! at two sizes and on hashed tables.

use tests::client::Client;
use tests::partita::Partita;
use tests::postgres::Postgres;

/// The partitions of a hashed table. Each may add a page to what is read.
const PARTITIONS: u64 = 4;

fn lines(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(tests::crate_directory().join("plans").join(name)).unwrap();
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
