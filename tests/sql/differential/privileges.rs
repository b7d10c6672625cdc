//! Random changes through nested views, under random grants, policies and rules
//! (`tests/sql/differential/privileges.grammar`). PostgreSQL and Partita must refuse the same ones,
//! and leave the same rows after the others.
//!
//! `PARTITA_PRIVILEGE_SEED` and `PARTITA_PRIVILEGE_SCHEMAS` choose other and more scenarios.

use std::collections::BTreeMap;

use tests::client::{Answer, Client, ClientError};
use tests::crossings::grammar::Grammar;
use tests::partita::Partita;
use tests::postgres::{Postgres, newer_programs};
use tests::{crate_directory, number_from_environment};

use crate::cluster::replication::{directory, run};

const SCHEMAS: u64 = 40;
const SHOWN_MAX: usize = 8;
const ROLES: &str = "CREATE ROLE keeper; CREATE ROLE one; CREATE ROLE two; CREATE ROLE three";
const CLEAR: &str = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public \
                     TO PUBLIC";
const CONTENTS: &str = "RESET ROLE; SELECT t::text FROM t UNION ALL SELECT log::text FROM log";

const DONE: &str = "done";
const DENIED: &str = "a privilege is missing";
/// The order of rows decides which of a policy, a check option and a key refuses first.
const REFUSED: &str = "a row is refused";

#[test]
fn changes_need_what_they_need_in_postgresql_15() {
    compare(&Postgres::start(), "15");
}

#[test]
fn changes_need_what_they_need_in_postgresql_18() {
    compare(&Postgres::start_with(|name| newer_programs().join(name), &[]), "18");
}

fn compare(postgres: &Postgres, version: &str) {
    let text =
        std::fs::read_to_string(crate_directory().join("sql/differential/privileges.grammar"));
    let (grammar, directory) = (Grammar::parse(&text.unwrap()), directory());
    let partita = Partita::start(directory.path(), 2).unwrap();
    let setting = format!("ALTER DATABASE postgres SET partita.postgres_version = {version}");
    run(&mut Client::connect(partita.address()).unwrap(), &setting);
    let mut clients =
        [postgres.address(), partita.address()].map(|it| Client::connect(it).unwrap());
    clients.iter_mut().for_each(|client| _ = run(client, ROLES));

    let first = number_from_environment("PARTITA_PRIVILEGE_SEED", 1);
    let (mut differences, mut counts) = (Vec::new(), BTreeMap::<String, u64>::new());
    for seed in first..first + number_from_environment("PARTITA_PRIVILEGE_SCHEMAS", SCHEMAS) {
        let scenario = grammar.draw(&format!("scenario_{version}"), seed);
        let (schema, statements) = scenario.split_once('@').unwrap();
        clients.iter_mut().for_each(|client| _ = run(client, &format!("{CLEAR}; {schema}")));
        let mut found = String::new();
        for statement in statements.split('@') {
            let [wanted, given] = clients.each_mut().map(|client| Outcome::of(client, statement));
            if (&wanted.kind, &wanted.effects) != (&given.kind, &given.effects) {
                found += &format!("\n{statement}\n  PostgreSQL: {wanted}\n  Partita: {given}");
            }
            *counts.entry(wanted.kind).or_default() += 1;
        }
        differences.extend((!found.is_empty()).then(|| format!("seed {seed}: {schema}{found}")));
    }

    println!("{counts:?}");
    let shown = differences[..differences.len().min(SHOWN_MAX)].join("\n\n");
    assert!(differences.is_empty(), "{} scenarios differ:\n{shown}", differences.len());
    let total: u64 = counts.values().sum();
    for kind in [DONE, DENIED, REFUSED] {
        assert!(counts.get(kind).is_some_and(|count| count * 50 > total), "few of: {kind}");
    }
}

/// What a statement comes to, in a transaction that is rolled back.
struct Outcome {
    /// One of the constants above, or a SQLSTATE.
    kind: String,
    /// Its tag and rows, and the contents of the tables.
    effects: String,
    message: String,
}

impl Outcome {
    fn of(client: &mut Client, statement: &str) -> Self {
        let sorted = |answer: Answer| {
            let mut rows = answer.rows;
            rows.sort_unstable();
            let rows: Vec<String> =
                rows.into_iter().flatten().map(Option::unwrap_or_default).collect();
            format!("{} [{}]", answer.tag, rows.join(" "))
        };
        let done = client.execute(&format!("BEGIN; {statement}"));
        let (kind, effects, message) = match done {
            Ok(answer) => {
                let contents = sorted(client.execute(CONTENTS).unwrap());
                (DONE.to_owned(), format!("{}, {contents}", sorted(answer)), String::new())
            }
            Err(ClientError::Server(report)) => {
                let kind = match report.code.as_str() {
                    "42501" if report.message.starts_with("permission denied") => DENIED,
                    "42501" | "44000" | "23505" | "21000" => REFUSED,
                    other => other,
                };
                (kind.to_owned(), String::new(), report.message.clone())
            }
            Err(error) => panic!("{statement}: {error}"),
        };
        client.execute("ROLLBACK").unwrap();
        Self { kind, effects, message }
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}{}", self.kind, self.effects, self.message)
    }
}
