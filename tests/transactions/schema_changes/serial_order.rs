//! Random schema changes that overlap end as if they had run one after another.
//!
//! A round runs three of them at once, and then searches for an order in which they give the same
//! errors and the same catalog on a new copy of the schema. `serial_order.txt` has the statements.

use tests::client::{Address, Client};
use tests::differential::random::Random;
use tests::number_from_environment;

use super::{on_one_process, on_three_nodes, outcome, overlap, sessions};
use crate::cluster::replication::run;

const STATEMENTS: &str = "transactions/schema_changes/serial_order.txt";
const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [2, 1, 0], [1, 0, 2], [1, 2, 0], [2, 0, 1], [0, 2, 1]];
/// A statement runs alone, in a block, or in a block that also writes rows.
const FORMS: [&str; 3] =
    ["{}", "BEGIN; {}; COMMIT", "BEGIN; INSERT INTO public.log VALUES (1); {}; COMMIT"];
const RESET: &str = "DROP SCHEMA IF EXISTS s2 CASCADE; DROP SCHEMA IF EXISTS s CASCADE; \
                     DROP ROLE IF EXISTS r1, r2, r3; CREATE SCHEMA s";

/// Statements that concern the same objects.
#[derive(Default)]
struct Topic<'a> {
    setup: Vec<&'a str>,
    changes: Vec<&'a str>,
    probes: Vec<&'a str>,
}

impl<'a> Topic<'a> {
    fn parse(paragraph: &'a str) -> Self {
        let mut topic = Self::default();
        for line in paragraph.lines() {
            match line.split_once(' ').unwrap() {
                ("#", _) => {}
                ("setup", sql) => topic.setup.push(sql),
                ("probe", sql) => topic.probes.push(sql),
                _ => topic.changes.push(line),
            }
        }
        topic
    }

    fn reset(&self, client: &mut Client) {
        run(client, &format!("{RESET}; {}", self.setup.join("; ")));
    }

    /// What the catalog shows, and how the objects behave.
    fn observe(&self, catalog: &Self, client: &mut Client) -> Vec<String> {
        let mut seen: Vec<String> = catalog.probes.iter().map(|sql| run(client, sql)).collect();
        seen.extend(self.probes.iter().map(|sql| format!("{sql}: {:?}", outcome(client, sql))));
        seen
    }
}

fn check(addresses: &[Address]) {
    let text = std::fs::read_to_string(tests::crate_directory().join(STATEMENTS)).unwrap();
    let topics: Vec<Topic<'_>> = text.split("\n\n").map(Topic::parse).collect();
    let mut clients = sessions(addresses, 3);
    run(&mut clients[0], "CREATE TABLE log (n int)");
    for client in &mut clients {
        run(client, "SET search_path = s");
    }
    let (first, rounds) = (
        number_from_environment("PARTITA_DDL_SEED", 1),
        number_from_environment("PARTITA_DDL_ROUNDS", 40),
    );
    let (mut aborted, mut failures) = (0, Vec::new());
    for seed in first..first + rounds {
        match round(&mut clients, &topics, seed) {
            Ok(count) => aborted += count as u64,
            Err(failure) => failures.push(format!("PARTITA_DDL_SEED={seed}: {failure}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(aborted <= 2 + rounds / 4, "{aborted} transactions were aborted instead of waiting");
}

/// Returns how many transactions were aborted by a deadlock or a serialization failure.
fn round(clients: &mut [Client], topics: &[Topic<'_>], seed: u64) -> Result<usize, String> {
    let mut random = Random::new(seed, "schema changes");
    let (catalog, topic) = (&topics[0], random.pick(&topics[1..]));
    let changes = [(); 3].map(|()| random.word(&FORMS).replace("{}", random.word(&topic.changes)));
    eprintln!("{seed}: {changes:?}");
    topic.reset(&mut clients[0]);
    let outcomes = overlap(clients, &changes);
    let client = &mut clients[random.below(3)];
    let seen = topic.observe(catalog, client);
    let is_aborted =
        |at: &usize| matches!(&outcomes[*at], Err(code) if code == "40001" || code == "40P01");
    let mut report = format!("no order of {changes:#?} gives {outcomes:?}");
    for order in ORDERS {
        topic.reset(client);
        let mut serial = order.into_iter().filter(|at| !is_aborted(at));
        if serial.all(|at| outcome(client, &changes[at]) == outcomes[at]) {
            let expected = topic.observe(catalog, client);
            let Some((found, wanted)) = seen.iter().zip(&expected).find(|(a, b)| a != b) else {
                return Ok((0..3).filter(is_aborted).count());
            };
            report += &format!("\n  found     {found}\n  {order:?} {wanted}");
        }
    }
    Err(report)
}

#[test]
fn overlapping_changes_have_a_serial_order_on_one_process() {
    on_one_process(check);
}

#[test]
fn overlapping_changes_have_a_serial_order_on_three_nodes() {
    on_three_nodes(check);
}
