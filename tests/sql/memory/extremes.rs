//! No statement ends or stalls the server, however large or deep it or its arguments are.
//!
//! The inputs are the tables in `tests/sql/extremes`. Each statement runs with a short timeout, on
//! a server that is killed if it passes a cap on its memory. It must get an answer or an error that
//! reports no bug.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::partita::Partita;
use tests::process::Signal;

use super::{ENVIRONMENT, peak_mb};

/// The ceiling of a process with the least budget, and the step that passes it.
const MEMORY_MB_MAX: u64 = 2_500;
const MEMORY_INTERVAL: Duration = Duration::from_millis(20);
/// Only a statement that ignores its timeout reaches it.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// The combinations of arguments that one signature is tried with.
const COMBINATIONS_MAX: usize = 16;

/// For each function, operator and cast: a call with `$1`, `$2`, …, and the types of these.
const SIGNATURES: &str = "
    SELECT format('%I(%s)', proname,
                  (SELECT string_agg('$' || n, ', ') FROM generate_series(1, pronargs) n)),
           array_to_string(proargtypes::regtype[], ',')
    FROM pg_proc WHERE prokind IN ('f', 'a') AND provolatile <> 'v' AND pronargs BETWEEN 1 AND 9
    UNION SELECT format('$1 %s $2', oprname), format('%s,%s', oprleft::regtype, oprright::regtype)
    FROM pg_operator WHERE oprkind = 'b'
    UNION SELECT format('$1::%s', casttarget::regtype), castsource::regtype::text FROM pg_cast
    UNION SELECT format('$1::%s', oid::regtype), 'input'
    FROM pg_type WHERE typtype IN ('b', 'r', 'm') AND (typelem = 0 OR typname = '_text')
    ORDER BY 1, 2";

/// The lines of a table, each split at its first `|`.
fn table(name: &str) -> Vec<(String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("sql/extremes").join(name);
    let text = std::fs::read_to_string(path).unwrap().replace("\n    ", " ");
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let split = |line: &str| {
        let (key, rest) = line.split_once('|').unwrap();
        (key.trim().to_owned(), rest.trim().to_owned())
    };
    lines.map(split).collect()
}

fn is_selected(text: &str) -> bool {
    std::env::var("PARTITA_EXTREMES_FILTER").map_or(true, |filter| text.contains(&filter))
}

fn with_capped_server(test: impl FnOnce(&mut Client)) {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &["--workers", "1"], &ENVIRONMENT).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    client.set_limit(ANSWER_LIMIT);
    let (process, (running, ended)) = (&partita.process, channel::<()>());
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(MEMORY_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if peak_mb(process) > MEMORY_MB_MAX {
                    process.signal(Signal::Kill);
                    panic!("the server has grown beyond {MEMORY_MB_MAX} MB");
                }
            }
        });
        let _running = running;
        test(&mut client);
    });
}

/// `ok`, or the SQLSTATE.
fn outcome(client: &mut Client, sql: &str, shown: &str) -> String {
    // PostgreSQL too gives internal errors for a wrong XPath, state of an aggregate, or modifier of
    // an interval.
    let may_be_internal = ["xpath", "float8_", "\"interval\"("].iter().any(|it| shown.contains(it));
    match client.execute_all(sql) {
        Ok(_) => "ok".to_owned(),
        Err(ClientError::Server(report)) if report.code == "XX000" && !may_be_internal => {
            panic!("{shown}: {report}")
        }
        Err(ClientError::Server(report)) => report.code,
        Err(error) => panic!("{shown}: {error}"),
    }
}

/// Some combinations of one choice from each list: all, or a selection that is spread evenly.
fn combinations<'a>(choices: &[&'a Vec<String>]) -> Vec<Vec<&'a str>> {
    let count: usize = choices.iter().map(|values| values.len()).product();
    let tried = if choices.len() == 1 { count } else { count.min(COMBINATIONS_MAX) };
    let combination = |at: usize| -> Vec<&'a str> {
        let mut rest = at * (count - 1) / (tried - 1).max(1);
        let mut chosen = Vec::new();
        for values in choices.iter().copied() {
            chosen.push(values[rest % values.len()].as_str());
            rest /= values.len();
        }
        chosen
    };
    (0..tried).map(combination).collect()
}

#[test]
fn every_function_and_parser_survives_huge_and_deep_arguments() {
    with_capped_server(|client| {
        // Each argument is a column of one row. A call needs one that is not small.
        let (mut arguments, mut large) = (BTreeMap::<String, Vec<String>>::new(), Vec::new());
        for (at, (types, value)) in table("arguments.txt").into_iter().enumerate() {
            if types == "setup" {
                client.execute_all(&value).unwrap();
                continue;
            }
            client.execute(&format!("CREATE TABLE a{at} AS SELECT {value} AS v")).unwrap();
            for ty in types.trim_start_matches("small ").split(',') {
                arguments.entry(ty.trim().to_owned()).or_default().push(format!("a{at}"));
            }
            large.extend((!types.starts_with("small ")).then(|| format!("a{at}")));
        }
        let signatures = client.execute(SIGNATURES).unwrap().rows;
        client.execute("SET statement_timeout = 300").unwrap();
        let mut answered = 0;
        for row in signatures {
            let [call, types] = [0, 1].map(|at: usize| row[at].clone().unwrap());
            let choices: Option<Vec<_>> = types.split(',').map(|ty| arguments.get(ty)).collect();
            let Some(choices) = choices.filter(|_| is_selected(&call)) else { continue };
            for tables in combinations(&choices) {
                if !tables.iter().any(|name| large.iter().any(|it: &String| it == name)) {
                    continue;
                }
                let (mut value, mut from) = (call.clone(), Vec::new());
                for (name, number) in tables.iter().zip(1..) {
                    value = value.replace(&format!("${number}"), &format!("t{number}.v"));
                    from.push(format!("{name} t{number}"));
                }
                let from = from.join(", ");
                let sql = format!("SELECT count(v::text) FROM (SELECT {value} v FROM {from}) s");
                answered += usize::from(outcome(client, &sql, &sql) == "ok");
            }
        }
        assert!(answered > 0, "no call was valid");
    });
}

#[test]
fn huge_and_deep_statements_are_answered_or_refused() {
    with_capped_server(|client| {
        for (expected, text) in table("statements.txt") {
            if expected == "setup" {
                client.execute_all(&text).unwrap();
                continue;
            }
            if !is_selected(&text) {
                continue;
            }
            let sql = client.value(&format!("SELECT {text}")).unwrap().unwrap();
            // Only a statement that may run into the timeout has one. One that must gets a short
            // one, because a fast machine would reach another limit first.
            let timeout = match expected.as_str() {
                "57014" => 400,
                others if others.contains("57014") => 1_000,
                _ => 0,
            };
            client.execute(&format!("SET statement_timeout = {timeout}")).unwrap();
            let found = outcome(client, &sql, &text);
            assert!(expected.split(' ').any(|code| code == found), "{text}: {found}");
            client.execute("RESET statement_timeout").unwrap();
        }
    });
}
