//! Random queries over keys and indexes of every kind, on PostgreSQL and on Partita with each
//! executor and with access paths switched off.
//!
//! The same rows lie in tables of several layouts. Values are constants or parameters of several
//! types. The second half of the queries runs in a transaction that has changed rows.
//! `PARTITA_ACCESS_SEED` and `PARTITA_ACCESS_QUERIES` choose other and more queries. A query runs
//! on the default path and one other, or on all with `PARTITA_ACCESS_EVERY_PATH=1`.

use tests::client::Client;
use tests::differential::random::Random;
use tests::number_from_environment;
use tests::partita::Partita;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;

use super::PATHS;

const QUERIES: u64 = 500;
const SHOWN_MAX: usize = 10;

const RESET: &str = "RESET enable_indexonlyscan; RESET enable_hashjoin; RESET enable_indexscan; \
                     RESET partita.large_join_rows; RESET partita.executor; \
                     RESET partita.point_path";

const COLUMNS: &str = "id int, g smallint NOT NULL, a int, b bigint, n numeric(6,2), m numeric, f \
                       float8, r real, s text, c char(4), d date, at timestamp, tz timestamptz, \
                       done bool";
const ROWS: &str = "SELECT i, i % 5, nullif(i * 7 % 23, 3), nullif(i * 11 % 60 - 20, 5), nullif(i \
                    % 31, 4) / 4.0, nullif(i % 17 - 5, 2) * 0.5, nullif(i % 13 - 4, 1) / 2.0, i % \
                    7 / 10.0, nullif((ARRAY['', 'a', 'ab', 'ab%', 'abc', 'b', 'Ab', 'é', 'x'])[i \
                    % 9 + 1], 'x'), (ARRAY['a', 'a b', 'ab', NULL])[i % 4 + 1], date '2024-03-25' \
                    + nullif(i % 11, 2), timestamp '2024-03-30 22:00' + nullif(i % 19, 7) * \
                    interval '30 minutes', timestamptz '2024-03-30 22:00+00' + i % 29 * interval \
                    '1 hour', nullif(i % 9, 1) > 2 FROM generate_series(1, 150) i";
const INDEXES: [&str; 16] = [
    "(a)",
    "(a, b DESC)",
    "(b NULLS FIRST) INCLUDE (s)",
    "(g, at DESC NULLS LAST, id)",
    "(n)",
    "(m DESC)",
    "(f, r)",
    "(r)",
    "(s DESC)",
    "(lower(s), a)",
    "(c)",
    "(d, s)",
    "(at)",
    "(tz) WHERE NOT done",
    "(id) WHERE a > 15",
    "((a + g)) WHERE g = 2 AND b IS NOT NULL",
];
/// Name, key and clause of a table, and the clause of its indexes.
const LAYOUTS: [(&str, &str, &str, &str); 6] = [
    ("plain", "id", "", ""),
    ("hashed", "id", "PARTITION BY HASH (id) WITH (partitions = 4)", ""),
    ("tenants", "g, id", "PARTITION BY HASH (g) WITH (partitions = 3)", ""),
    (
        "ranged",
        "id",
        "PARTITION BY RANGE (id) SPLIT AT VALUES ((40), (90))",
        "WITH (scope = global, partitions = 2)",
    ),
    (
        "lagging",
        "id",
        "PARTITION BY HASH (id) WITH (partitions = 2)",
        "WITH (scope = global, maintenance = async)",
    ),
    ("bare", "id, g", "", "none"),
];

const NUMBERS: &[&str] = &[
    "0",
    "1",
    "2",
    "4",
    "7",
    "16",
    "17",
    "22",
    "40",
    "90",
    "-3",
    "2::int2",
    "16::int8",
    "5000000000",
    "-5000000000",
    "2.5",
    "-0.5",
    "4.00",
    "0.25",
    "1e30",
    "'NaN'::numeric",
    "2::float8",
    "0.5::float8",
    "0.1::float8",
    "0.1::real",
    "'-0'::float8",
    "'Infinity'::float8",
    "NULL::int",
];
const TEXTS: &[&str] = &[
    "''::text",
    "'a'::text",
    "'ab'::text",
    "'ab'::varchar",
    "'ab '::text",
    "'ab '::bpchar",
    "'a b'::bpchar",
    "'b'::text",
    "'é'::text",
    "NULL::text",
];
const TIMES: &[&str] = &[
    "date '2024-03-31'",
    "date '2024-03-28'",
    "timestamp '2024-03-31 00:00'",
    "timestamp '2024-03-31 02:30'",
    "timestamp '2024-03-29 12:00'",
    "timestamptz '2024-03-31 01:00+00'",
    "timestamptz '2024-03-30 23:00+00'",
    "timestamptz 'infinity'",
    "NULL::timestamp",
];
const PATTERNS: &[&str] = &[
    "'a%'::text",
    "'ab%'::text",
    "'ab\\%%'::text",
    "'a_'::text",
    "'%b'::text",
    "'ab'::text",
    "''::text",
    "'é%'::text",
];
const SUBJECTS: [(&[&str], &[&str]); 3] = [
    (&["@id", "@id", "@g", "@a", "@a", "@b", "@n", "@m", "@f", "@r", "(@a + @g)"], NUMBERS),
    (&["@s", "lower(@s)", "@c"], TEXTS),
    (&["@d", "@at", "@tz"], TIMES),
];
const SORTED: &[&str] = &["id", "g", "a", "b", "n", "m", "f", "s", "c", "d", "at", "tz"];
const JOINED: &[&str] = &["id", "id", "g", "a", "b", "n", "m"];

/// Makes one query.
struct QueryGenerator<'r> {
    random: &'r mut Random,
    parameters: Vec<&'static str>,
}

impl QueryGenerator<'_> {
    fn value(&mut self, of: &[&'static str]) -> String {
        let value = self.random.word(of);
        if self.random.percent(50) {
            return value.to_owned();
        }
        self.parameters.push(value);
        format!("${}", self.parameters.len())
    }

    fn test(&mut self) -> String {
        let (subjects, values) = SUBJECTS[[0, 0, 0, 1, 2][self.random.below(5)]];
        let (subject, op) =
            (self.random.word(subjects), self.random.word(&["=", "=", "<", "<=", ">", ">="]));
        match self.random.below(14) {
            0 => format!("{subject} IS {}NULL", self.random.word(&["", "NOT "])),
            1 if subject != "@r" => format!(
                "{subject} IN ({}, {}, {})",
                self.value(values),
                self.value(values),
                self.value(values)
            ),
            2 => format!("{subject} = ANY (ARRAY[{}, {}])", self.value(values), self.value(values)),
            3 => format!("{subject} BETWEEN {} AND {}", self.value(values), self.value(values)),
            4 => format!(
                "{} LIKE {}",
                self.random.word(&["@s", "lower(@s)", "@c"]),
                self.value(PATTERNS)
            ),
            5 => format!(
                "({}) {op} ({}, {})",
                self.random.word(&["@a, @b", "@g, @id", "@a, @id", "@f, @r"]),
                self.value(NUMBERS),
                self.value(NUMBERS)
            ),
            6 => self
                .random
                .word(&[
                    "@done",
                    "NOT @done",
                    "@done = false",
                    "@a > 15",
                    "@a >= 16",
                    "@g = 2 AND @b > 0",
                    "@g = 1",
                ])
                .to_owned(),
            7 => format!("{} {op} {subject}", self.value(values)),
            _ => format!("{subject} {op} {}", self.value(values)),
        }
    }

    /// A condition on the table of that alias.
    fn condition(&mut self, alias: &str) -> String {
        let condition = match self.random.below(8) {
            0 => "true".to_owned(),
            1 | 2 => format!("{} AND {}", self.test(), self.test()),
            3 => format!("({} OR {})", self.test(), self.test()),
            4 => format!(
                "{} AND ({} OR {} AND {})",
                self.test(),
                self.test(),
                self.test(),
                self.test()
            ),
            _ => self.test(),
        };
        condition.replace('@', &format!("{alias}."))
    }

    /// An order without ties, and a limit.
    fn page(&mut self, alias: &str, last: &str) -> String {
        let direction =
            self.random.word(&["", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"]);
        let mut keys: Vec<String> = (0..self.random.below(3))
            .map(|_| format!("{alias}.{}{direction}", self.random.word(SORTED)))
            .collect();
        keys.push(format!("{alias}.id{}{last}", self.random.word(&["", " DESC", direction])));
        let offset = if self.random.percent(25) {
            format!(" OFFSET {}", self.value(&["1", "4"]))
        } else {
            String::new()
        };
        format!(
            "ORDER BY {} LIMIT {}{offset}",
            keys.join(", "),
            self.value(&["0", "1", "3", "3", "10", "NULL::int"])
        )
    }

    /// A query whose order and limit pass through a group, a window or a union.
    fn layered_query(&mut self) -> String {
        let (x, y) = (self.random.pick(&LAYOUTS).0, self.random.pick(&LAYOUTS).0);
        let (key, column) =
            (self.random.word(&["id", "g", "a", "b", "s", "d"]), self.random.word(SORTED));
        let (outer, direction) =
            (self.condition("x"), self.random.word(&["", " DESC", " NULLS FIRST"]));
        let (from, order) =
            (format!("FROM {x} x WHERE {outer}"), format!("ORDER BY x.{key}{direction}"));
        let count = self.value(&["1", "3", "10", "NULL::int"]);
        match self.random.below(7) {
            0 => {
                format!("SELECT x.{key}, count(x.{column}) {from} GROUP BY 1 {order} LIMIT {count}")
            }
            1 => format!(
                "SELECT DISTINCT ON (x.{key}) x.id {from} {order}, x.{column}, id LIMIT {count}"
            ),
            2 => {
                let call = self.random.word(&["rank()", "lead(id, 2)", "sum(a)", "ntile(4)"]);
                let partition = self.random.word(&["", "PARTITION BY g", "PARTITION BY a"]);
                let window = format!("{call} OVER ({partition} {order}, id)");
                format!("SELECT id, {window} {from} {order}, id LIMIT {count}")
            }
            3 => format!(
                "SELECT * FROM (SELECT id, rank() OVER ({order}) {from}) x WHERE rank <= {count} \
                 ORDER BY rank, id"
            ),
            4 => format!(
                "SELECT id FROM (TABLE {x} UNION ALL TABLE {y}) x WHERE {outer} {order}, id LIMIT \
                 {count}"
            ),
            5 => format!(
                "SELECT x.id, y.id FROM (SELECT * {from} {order}, id LIMIT {count}) x FULL JOIN \
                 {y} y ON y.a = x.g ORDER BY 1, 2"
            ),
            _ => format!(
                "SELECT y.id, z.* FROM {y} y, LATERAL (SELECT x.{key}, count(*) {from} AND x.g = \
                 y.a GROUP BY 1 {order} LIMIT {count}) z ORDER BY 1, 2"
            ),
        }
    }

    fn query(&mut self) -> String {
        let (x, y) = (self.random.pick(&LAYOUTS).0, self.random.pick(&LAYOUTS).0);
        let (left, right, column) =
            (self.random.word(JOINED), self.random.word(JOINED), self.random.word(SORTED));
        let (on, outer) = (format!("y.{right} = x.{left}"), self.condition("x"));
        let not = self.random.word(&["", "", "NOT "]);
        match self.random.below(14) {
            0 => format!("SELECT * FROM {x} x WHERE {outer}"),
            1 => format!("SELECT count(*), count(x.{column}), sum(x.id) FROM {x} x WHERE {outer}"),
            2 => format!(
                "SELECT min(x.{column}), max(x.{column}), max(x.id) FROM {x} x WHERE {outer}"
            ),
            3 | 4 => {
                format!("SELECT x.id, x.{column} FROM {x} x WHERE {outer} {}", self.page("x", ""))
            }
            5 => format!("SELECT x.* FROM {x} x WHERE {outer} {}", self.page("x", "")),
            6 => format!(
                "SELECT x.id, y.id FROM {x} x JOIN {y} y ON {on} WHERE {outer} AND {}",
                self.condition("y")
            ),
            7 => {
                let (inner, page) = (self.condition("y"), self.page("x", ", y.id"));
                format!(
                    "SELECT x.id, y.id, y.s FROM {x} x LEFT JOIN {y} y ON {on} AND {inner} WHERE \
                     {outer} {page}"
                )
            }
            8 => format!(
                "SELECT x.id FROM {x} x WHERE {outer} AND {not}EXISTS (SELECT FROM {y} y WHERE \
                 {on} AND {})",
                self.condition("y")
            ),
            9 => format!(
                "SELECT x.id FROM {x} x WHERE {outer} AND x.{left} {not}IN (SELECT y.{right} FROM \
                 {y} y WHERE {})",
                self.condition("y")
            ),
            10 => {
                let (inner, page) = (self.condition("y"), self.page("y", ""));
                format!(
                    "SELECT x.id, z.* FROM {x} x LEFT JOIN LATERAL (SELECT y.id, 1 FROM {y} y \
                     WHERE {on} AND {inner} {page}) z ON true WHERE {outer}"
                )
            }
            11 => {
                let (inner, page) = (self.condition("y"), self.page("x", ""));
                format!(
                    "SELECT x.id, (SELECT count(*) FROM {y} y WHERE {on} AND {inner}) FROM {x} x \
                     WHERE {outer} {page}"
                )
            }
            12 => format!(
                "SELECT x.id, z.n FROM {x} x LEFT JOIN (SELECT y.{right} k, count(*) n FROM {y} y \
                 WHERE {} GROUP BY 1) z ON z.k = x.{left} WHERE {outer}",
                self.condition("y")
            ),
            _ => format!(
                "WITH RECURSIVE w AS (SELECT x.id, x.a FROM {x} x WHERE {outer} UNION SELECT \
                 y.id, y.a FROM w JOIN {y} y ON y.id = w.a) SELECT id FROM w"
            ),
        }
    }
}

/// A text that prepares a query and runs it.
fn statement(random: &mut Random, postgres: &mut Client) -> String {
    let mut maker = QueryGenerator { random, parameters: Vec::new() };
    let query = if maker.random.percent(30) { maker.layered_query() } else { maker.query() };
    if maker.parameters.is_empty() {
        return query;
    }
    let types = maker
        .parameters
        .iter()
        .map(|value| postgres.value(&format!("SELECT pg_typeof({value})")).unwrap().unwrap());
    let types: Vec<String> =
        types.map(|ty| if ty == "character" { "bpchar".to_owned() } else { ty }).collect();
    format!(
        "DEALLOCATE ALL; PREPARE q({}) AS {query}; EXECUTE q({})",
        types.join(", "),
        maker.parameters.join(", ")
    )
}

fn schema() -> Vec<String> {
    let mut all = vec!["SET timezone = 'Europe/Berlin'".to_owned()];
    for (name, key, clause, scope) in LAYOUTS {
        all.push(format!("CREATE TABLE {name} ({COLUMNS}, PRIMARY KEY ({key})) {clause}"));
        for index in INDEXES.into_iter().filter(|_| scope != "none") {
            let (columns, condition) = index.split_at(index.find(" WHERE").unwrap_or(index.len()));
            all.push(format!("CREATE INDEX ON {name} {columns} {scope}{condition}"));
        }
        all.push(format!("INSERT INTO {name} {ROWS}"));
    }
    all
}

fn changes() -> Vec<String> {
    let of_table = |name| {
        format!(
            "UPDATE {name} SET a = a + 1, s = s || 'b', done = NOT done WHERE b BETWEEN 0 AND 9; \
             DELETE FROM {name} WHERE a IN (2, 16) OR n = 1; UPDATE {name} x SET id = x.id + 200 \
             FROM plain y WHERE y.id = x.id AND y.m = 1; INSERT INTO {name} (id, g, a) VALUES (0, \
             2, 17)"
        )
    };
    std::iter::once("BEGIN".to_owned()).chain(LAYOUTS.map(|layout| of_table(layout.0))).collect()
}

fn rows(client: &mut Client, sql: &str) -> Vec<Vec<Option<String>>> {
    let mut rows = client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).rows;
    if !sql.contains("ORDER BY x.") {
        rows.sort();
    }
    rows
}

/// Chooses the paths of one query. It always draws one, so that a seed gives the same queries.
fn paths(random: &mut Random) -> Vec<&'static str> {
    let other = *random.pick(&PATHS[1..]);
    match number_from_environment("PARTITA_ACCESS_EVERY_PATH", 0) {
        0 => vec![PATHS[0], other],
        _ => PATHS.to_vec(),
    }
}

#[test]
fn every_access_path_gives_postgresqls_rows() {
    let (seed, count) = (
        number_from_environment("PARTITA_ACCESS_SEED", 1),
        number_from_environment("PARTITA_ACCESS_QUERIES", QUERIES),
    );
    let (postgres, directory) =
        (Postgres::start(), tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap());
    let partita = Partita::start(directory.path(), 3).unwrap();
    let (mut expected, mut found) = (
        Client::connect(&postgres.create_database("paths")).unwrap(),
        Client::connect(partita.address()).unwrap(),
    );
    let (mut random, mut differences, mut answered) =
        (Random::new(seed, "access paths"), Vec::new(), 0);
    for setup in [schema(), changes()] {
        for sql in setup {
            expected
                .execute(&without_partita_clauses(&sql))
                .and_then(|_| found.execute(&sql))
                .unwrap_or_else(|error| panic!("{sql}: {error}"));
        }
        for _ in 0..count / 2 {
            let sql = statement(&mut random, &mut expected);
            let wanted = rows(&mut expected, &sql);
            answered += u64::from(!wanted.is_empty());
            for settings in paths(&mut random) {
                found.execute(&format!("{RESET}; {settings}")).unwrap();
                let given = rows(&mut found, &sql);
                if given != wanted {
                    differences.push(format!(
                        "{settings}; {sql}\n  postgresql: {wanted:?}\n  partita:    {given:?}"
                    ));
                }
            }
        }
    }
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences[..differences.len().min(SHOWN_MAX)].join("\n")
    );
    assert!(answered > count / 3, "only {answered} of {count} queries have rows");
    partita.stop();
}

/// The plan that `auto_explain` reports is the one that ran, also for a statement that was prepared
/// or cached under the other value of the setting.
#[test]
fn the_point_path_follows_its_setting() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    let setup = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); \
                 PREPARE by_key AS SELECT id FROM t WHERE id = 1; LOAD 'auto_explain'; \
                 SET auto_explain.log_level = notice; SET auto_explain.log_min_duration = 0";
    client.execute(setup).unwrap();
    for is_on in [true, false, true] {
        client.execute(&format!("SET partita.point_path = {is_on}")).unwrap();
        for sql in ["SELECT id FROM t WHERE id = 1", "EXECUTE by_key"] {
            client.take_notices();
            assert_eq!(client.value(sql).unwrap().as_deref(), Some("1"));
            let ran = format!("{:?}", client.take_notices());
            let explained = format!("{:?}", client.execute(&format!("EXPLAIN {sql}")).unwrap());
            for plan in [ran, explained] {
                assert_eq!(plan.contains("Get: t"), is_on, "{sql}: {plan}");
            }
        }
    }
}
