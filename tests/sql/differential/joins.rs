//! Random joins of up to five tables, on PostgreSQL and on three worker processes, in every order
//! and with every strategy for distributing rows.
//!
//! The second half runs in a serializable transaction that has changed rows. `PARTITA_JOIN_SEED`
//! and `PARTITA_JOIN_QUERIES` choose other and more queries.

use std::collections::BTreeSet;
use std::fmt::Write;

use tests::client::Client;
use tests::differential::random::Random;
use tests::number_from_environment;
use tests::partita::Cluster;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;

const QUERIES: u64 = 120;
const SHOWN_MAX: usize = 5;

/// Name, rows and clause.
const TABLES: [(&str, u32, &str); 7] = [
    ("facts", 1_500, "PARTITION BY HASH (id) WITH (partitions = 6)"),
    ("beside", 700, "PARTITION BY HASH (id) WITH (colocate_with = 'facts')"),
    ("other", 900, "PARTITION BY HASH (id) WITH (partitions = 5)"),
    ("ranged", 300, "PARTITION BY RANGE (id) SPLIT AT VALUES ((100), (200))"),
    ("few", 30, "PARTITION BY HASH (id) WITH (partitions = 2)"),
    ("copied", 40, "WITH (reference = true)"),
    ("nothing", 0, ""),
];
const COLUMNS: &str =
    "id int PRIMARY KEY, a int, b bigint, n numeric, f float8, s text, c char(6), d date, u uuid";
const VALUES: &str = "i, nullif(i * 7 % 997, 3), nullif(i * 11 % 601, 5), round(i % 499 / 2.0, 1 \
                      + i % 3), (i % 701 - 3) * (1 - i % 2 * 2)::float8, nullif('k' || i % 811, \
                      'k7'), 'k' || i % 503, date '2024-01-01' + i % 613, md5((i % \
                      907)::text)::uuid";
/// Columns that can be compared with each other.
const KEYS: [&[&str]; 6] =
    [&["id"], &["id", "a", "b"], &["id", "a", "b", "n", "f"], &["s", "c"], &["d"], &["u"]];
const FILTERS: &[&str] = &[
    "@id < 20",
    "@a > 500",
    "@b IS NULL",
    "@s LIKE 'k1%'",
    "@id % 3 = 0",
    "@n BETWEEN 10 AND 90",
    "@id < 0",
    "@id = 7",
];
const SETTINGS: [&str; 4] = [
    "SET partita.large_join_rows = 0",
    "SET partita.large_join_rows = 0; SET join_collapse_limit = 1",
    "SET partita.large_join_rows = 0; SET enable_hashjoin = off",
    "SET partita.large_join_rows = 500",
];
const RESET: &str =
    "SET partita.executor = batch; RESET enable_hashjoin; RESET join_collapse_limit";

fn filter(random: &mut Random, alias: usize) -> String {
    random.word(FILTERS).replace('@', &format!("t{alias}."))
}

/// A table, or rows that are computed from one.
fn input(random: &mut Random) -> String {
    let table = TABLES[[0, 0, 0, 1, 1, 2, 2, 3, 3, 4, 5, 5, 6][random.below(13)]].0;
    match random.below(12) {
        0 => format!("(SELECT * FROM {table} ORDER BY id LIMIT 200)"),
        1 => format!(
            "(SELECT a AS id, a, count(*) b, sum(n) n, min(f) f, min(s) s, min(c) c, max(d) d, \
             NULL::uuid u FROM {table} GROUP BY a)"
        ),
        _ => table.to_owned(),
    }
}

/// Joins the table of an alias to one of the first `before`.
fn condition(random: &mut Random, alias: usize, before: usize) -> String {
    let (keys, other) = (*random.pick(&KEYS), random.below(before));
    let key = format!("t{alias}.{} = t{other}.{}", random.word(keys), random.word(keys));
    match random.below(6) {
        0 => format!("{key} AND t{alias}.b <> t{}.a", random.below(before)),
        1 => format!("{key} AND t{alias}.id % 2 = t{}.id % 2", random.below(before)),
        2 => format!("{key} AND {}", filter(random, alias)),
        _ => key,
    }
}

fn query(random: &mut Random) -> String {
    let (count, mut from, mut conditions) =
        (2 + random.below(3), format!("{} t0", input(random)), vec!["true".to_owned()]);
    for alias in 1..count {
        let kind = random.word(&["", "", "", "", "", "LEFT", "LEFT", "RIGHT", "FULL"]);
        write!(
            from,
            " {kind} JOIN {} t{alias} ON {}",
            input(random),
            condition(random, alias, alias)
        )
        .unwrap();
    }
    for alias in 0..count {
        conditions.extend(random.percent(20).then(|| filter(random, alias)));
    }
    let (not, inner, outer) = (random.word(&["", "NOT "]), input(random), random.below(count));
    conditions.extend(match random.below(8) {
        0 | 1 => Some(format!(
            "{not}EXISTS (SELECT FROM {inner} t9 WHERE {})",
            condition(random, 9, count)
        )),
        2 => Some(format!(
            "t{outer}.a {not}IN (SELECT b FROM {inner} t9 WHERE {})",
            filter(random, 9)
        )),
        3 => Some(format!(
            "t{outer}.a {not}IN (SELECT id FROM {inner} t9 WHERE b > (SELECT min(t8.b) FROM other \
             t8 WHERE t8.a = t9.id))"
        )),
        _ => None,
    });
    let sums: Vec<String> = (0..count)
        .map(|alias| format!("count(t{alias}.id), sum(t{alias}.a::bigint * t0.id)"))
        .collect();
    let group = random.word(&["t0.id % 4", "t1.id", "t0.id", "0 * t1.a"]);
    format!(
        "SELECT {group}, count(*), {} FROM {from} WHERE {} GROUP BY 1 ORDER BY 1",
        sums.join(", "),
        conditions.join(" AND ")
    )
}

#[test]
fn every_join_order_and_exchange_gives_postgresqls_rows() {
    let (seed, count) = (
        number_from_environment("PARTITA_JOIN_SEED", 1),
        number_from_environment("PARTITA_JOIN_QUERIES", QUERIES),
    );
    let (postgres, directory) =
        (Postgres::start(), tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap());
    let cluster = Cluster::start(directory.path(), 3).unwrap();
    let (mut expected, mut found) = (
        Client::connect(&postgres.create_database("joins")).unwrap(),
        Client::connect(cluster.address()).unwrap(),
    );
    let schema = TABLES.into_iter().flat_map(|(name, rows, clause)| {
        [
            format!("CREATE TABLE {name} ({COLUMNS}) {clause}"),
            format!("INSERT INTO {name} SELECT {VALUES} FROM generate_series(1, {rows}) i"),
        ]
    });
    let changes = [
        "BEGIN ISOLATION LEVEL SERIALIZABLE",
        "UPDATE facts SET a = a + 1 WHERE id % 4 = 0",
        "DELETE FROM other WHERE id % 7 = 0",
        "INSERT INTO few SELECT * FROM facts WHERE id BETWEEN 50 AND 55",
    ];
    let (mut random, mut differences, mut answered, mut seen) =
        (Random::new(seed, "joins"), Vec::new(), 0, BTreeSet::new());
    // A scan of files leaves out the rows for which a join has no partner.
    let schema = schema.chain(["CHECKPOINT".to_owned()]);
    for setup in [schema.collect(), changes.map(str::to_owned).to_vec()] {
        for sql in setup {
            let done =
                expected.execute(&without_partita_clauses(&sql)).and_then(|_| found.execute(&sql));
            done.unwrap_or_else(|error| panic!("{sql}: {error}"));
        }
        for _ in 0..count / 2 {
            let sql = query(&mut random);
            let wanted =
                expected.execute(&sql).unwrap_or_else(|error| panic!("{sql}: {error}")).rows;
            answered += u64::from(!wanted.is_empty());
            let settings = *random.pick(&SETTINGS);
            let mut rows = |sql: &str| {
                let answer = found.execute(&format!("{RESET}; {settings}; {sql}"));
                answer.unwrap_or_else(|error| panic!("{settings}; {sql}: {error}")).rows
            };
            let plan: String = rows(&format!("EXPLAIN {sql}"))
                .into_iter()
                .flatten()
                .flatten()
                .map(|line| line + "\n")
                .collect();
            seen.extend(
                ["Broadcast", "MergeJoin", "Shuffle"]
                    .into_iter()
                    .filter(|operator| plan.contains(operator)),
            );
            if rows(&sql) != wanted {
                differences.push(format!("{settings}; {sql}\n{plan}"));
            }
        }
    }
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences[..differences.len().min(SHOWN_MAX)].join("\n")
    );
    assert!(
        answered > count / 3 && seen.len() == 3,
        "{answered} of {count} queries have rows, and their plans {seen:?}"
    );
}
