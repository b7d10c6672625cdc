//! Malformed input: garbage, truncated messages, false counts, and excess of every kind. The
//! server answers with a clear error or closes the connection, within a limit, and goes on with its
//! work.
//!
//! `PARTITA_WIRE_SEED` repeats the random choices of a run; the seed is printed.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints its seed"
)]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use postgres_protocol::IsNull;
use postgres_protocol::message::frontend;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::client::{Address, Client, ClientError};
use tests::number_from_environment;
use tests::partita::Partita;

/// How long the server may take to close the connection of one that speaks no protocol.
const CLOSE_LIMIT: Duration = Duration::from_secs(10);
const IDLE_CONNECTIONS: usize = 1_000;
const GARBAGE_CONNECTIONS: usize = 200;
const LONG_STATEMENT_BYTES: usize = 5 << 20;
/// What an endless COPY sends before its client goes away.
const COPY_BYTES: usize = 32 << 20;

struct Server {
    partita: Partita,
    _directory: tempfile::TempDir,
}

impl Server {
    fn start() -> Self {
        let directory = tempfile::Builder::new().prefix("partita-wire-").tempdir().unwrap();
        Self { partita: Partita::start(directory.path(), 1).unwrap(), _directory: directory }
    }

    fn address(&self) -> &Address {
        self.partita.address()
    }

    fn connect(&self) -> Client {
        Client::connect(self.address()).unwrap()
    }

    fn raw(&self) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", self.address().port)).unwrap();
        stream.set_read_timeout(Some(CLOSE_LIMIT)).unwrap();
        stream.set_write_timeout(Some(CLOSE_LIMIT)).unwrap();
        stream
    }

    /// A connection that has started, at its first ReadyForQuery.
    fn started(&self) -> TcpStream {
        let mut stream = self.raw();
        let mut message = BytesMut::new();
        frontend::startup_message([("user", "postgres"), ("database", "postgres")], &mut message)
            .unwrap();
        stream.write_all(&message).unwrap();
        let mut seen = Vec::new();
        while !seen.ends_with(b"Z\0\0\0\x05I") {
            let mut chunk = [0; 4096];
            let length = stream.read(&mut chunk).unwrap();
            assert!(length > 0, "the connection was closed at its start");
            seen.extend_from_slice(&chunk[..length]);
        }
        stream
    }

    fn still_answers(&mut self) {
        assert!(self.partita.process.is_running(), "the server has ended");
        assert_eq!(self.connect().value("SELECT 40 + 2").unwrap().as_deref(), Some("42"));
    }
}

/// Sends bytes and nothing after them; gives all that comes until the server closes.
fn exchange(mut stream: TcpStream, bytes: &[u8]) -> Vec<u8> {
    // The server may close before it has read everything: that is an answer too.
    _ = stream.write_all(bytes);
    _ = stream.shutdown(Shutdown::Write);
    until_closed(stream, bytes)
}

/// The answer to whole messages. They end with Terminate, because the server cancels the statement
/// of a client that has closed its side.
fn answer_to(mut stream: TcpStream, mut messages: BytesMut) -> Vec<u8> {
    frontend::terminate(&mut messages);
    stream.write_all(&messages).unwrap();
    until_closed(stream, &messages)
}

fn until_closed(mut stream: TcpStream, bytes: &[u8]) -> Vec<u8> {
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Err(error)
            if matches!(
                error.kind(),
                std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut
            ) =>
        {
            panic!("the connection stays open after {} bytes of garbage", bytes.len())
        }
        _ => answer,
    }
}

#[test]
fn garbage_ends_its_own_connection_alone() {
    let mut server = Server::start();
    let seed = number_from_environment("PARTITA_WIRE_SEED", rand::rng().random_range(0..1_000_000));
    println!("PARTITA_WIRE_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    for round in 0..GARBAGE_CONNECTIONS {
        let mut bytes = vec![0; random.random_range(1..2_000)];
        random.fill(bytes.as_mut_slice());
        match round % 4 {
            // In place of the startup message; and with a length that may be true.
            0 => _ = exchange(server.raw(), &bytes),
            1 => {
                let length = u32::try_from(bytes.len() + 4).unwrap();
                _ = exchange(server.raw(), &[&length.to_be_bytes(), bytes.as_slice()].concat());
            }
            // In place of a message; and inside of a message whose kind and length are right.
            2 => _ = exchange(server.started(), &bytes),
            _ => {
                let kind = b"QPBDECSHdcfFXp"[random.random_range(0..14)];
                let length = u32::try_from(bytes.len() + 4).unwrap();
                _ = exchange(
                    server.started(),
                    &[&[kind], length.to_be_bytes().as_slice(), &bytes].concat(),
                );
            }
        }
    }
    server.still_answers();
}

#[test]
fn counts_that_lie_are_protocol_violations() {
    let mut server = Server::start();
    // Bind: portal, statement, then more formats than there are bytes.
    for body in [
        b"\0\0\x7f\xff\0\0".as_slice(),
        b"\0\0\0\0\x7f\xff",
        b"\0\0\0\0\0\x01\x7f\xff\xff\xff",
        b"\0\0\xff\xff\0\0",
    ] {
        let mut message = BytesMut::new();
        frontend::parse("", "SELECT 1", [], &mut message).unwrap();
        message.put_u8(b'B');
        message.put_u32(u32::try_from(body.len() + 4).unwrap());
        message.put_slice(body);
        frontend::sync(&mut message);
        let answer = answer_to(server.started(), message);
        assert!(
            answer.windows(6).any(|part| part == b"C08P01"),
            "no protocol violation in {:?}",
            String::from_utf8_lossy(&answer)
        );
    }
    // A message that says it is of two gigabytes.
    let answer = exchange(server.started(), b"Q\x7f\xff\xff\xff");
    assert!(!answer.is_empty() || server.partita.process.is_running());
    server.still_answers();
}

#[test]
fn text_that_is_not_utf8_is_refused() {
    let server = Server::start();
    let mut message = BytesMut::new();
    message.put_u8(b'Q');
    message.put_u32(4 + 12);
    message.put_slice(b"SELECT '\xff\xfe'\0");
    let answer = answer_to(server.started(), message);
    assert!(
        answer.windows(6).any(|part| part == b"C22021"),
        "not refused: {:?}",
        String::from_utf8_lossy(&answer)
    );
}

#[test]
fn half_open_connections_hinder_nobody() {
    let mut server = Server::start();
    let mut half_open: Vec<TcpStream> = (0..100).map(|_| server.raw()).collect();
    for (at, stream) in half_open.iter_mut().enumerate() {
        // Nothing, part of a length, part of a startup message.
        let sent: &[u8] = [b"".as_slice(), b"\0\0", b"\0\0\0\x40\0\x03\0\0user"][at % 3];
        stream.write_all(sent).unwrap();
    }
    server.still_answers();
}

#[test]
fn a_thousand_idle_connections_stay_usable() {
    let server = Server::start();
    let mut idle: Vec<Client> = (0..IDLE_CONNECTIONS).map(|_| server.connect()).collect();
    for at in [0, IDLE_CONNECTIONS / 2, IDLE_CONNECTIONS - 1] {
        assert_eq!(idle[at].value("SELECT 1").unwrap().as_deref(), Some("1"));
    }
}

#[test]
fn a_statement_of_five_megabytes_is_answered() {
    let server = Server::start();
    let mut client = server.connect();
    let text = "é".repeat(LONG_STATEMENT_BYTES / 2);
    let length = client.value(&format!("SELECT octet_length('{text}')")).unwrap();
    assert_eq!(length, Some(LONG_STATEMENT_BYTES.to_string()));
    client.execute("CREATE TABLE long (id int PRIMARY KEY, body text)").unwrap();
    let rows: Vec<String> = (0..50_000)
        .map(|id| {
            format!(
                "({id}, 'row number {id} of a very long statement, the body of which is padded so \
                 that all reaches five megabytes')"
            )
        })
        .collect();
    client.execute(&format!("INSERT INTO long VALUES {}", rows.join(", "))).unwrap();
    assert_eq!(client.value("SELECT count(*) FROM long").unwrap().as_deref(), Some("50000"));
    let nested = format!("SELECT {}1{}", "(".repeat(100_000), ")".repeat(100_000));
    match client.execute(&nested) {
        Err(ClientError::Server(report)) => assert_eq!(report.code, "54001", "{report}"),
        other => panic!("nested without end: {other:?}"),
    }
    assert_eq!(client.value("SELECT 1").unwrap().as_deref(), Some("1"));
}

#[test]
fn an_endless_copy_whose_client_goes_away_leaves_nothing() {
    let mut server = Server::start();
    server.connect().execute("CREATE TABLE endless (a int, b text)").unwrap();
    let mut stream = server.started();
    let mut message = BytesMut::new();
    frontend::query("COPY endless FROM STDIN", &mut message).unwrap();
    stream.write_all(&message).unwrap();
    let line = b"1\tone of the lines that do not end\n".repeat(1_000);
    let mut sent = 0;
    while sent < COPY_BYTES {
        let mut chunk = BytesMut::new();
        frontend::CopyData::new(line.as_slice()).unwrap().write(&mut chunk);
        stream.write_all(&chunk).unwrap();
        sent += chunk.len();
    }
    drop(stream);
    server.still_answers();
    let mut client = server.connect();
    assert_eq!(client.value("SELECT count(*) FROM endless").unwrap().as_deref(), Some("0"));
    // Nothing of it holds the table.
    client.execute("DROP TABLE endless").unwrap();
}

#[test]
fn an_extended_copy_commits_at_the_sync_after_its_data() {
    let server = Server::start();
    let mut client = server.connect();
    client.execute("CREATE TABLE piped (a int)").unwrap();
    let run = |statement: &str, messages: &mut BytesMut| {
        frontend::parse("", statement, [], messages).unwrap();
        messages.put_slice(&tests::client::raw::message(b'B', &[0; 8]));
        frontend::execute("", 0, messages).unwrap();
    };
    for (next, count) in [(Some("SELECT 1 / 0"), "0"), (Some("SELECT 1"), "1"), (None, "2")] {
        let mut messages = BytesMut::new();
        run("COPY piped FROM STDIN", &mut messages);
        frontend::sync(&mut messages);
        frontend::CopyData::new(b"1\n".as_slice()).unwrap().write(&mut messages);
        frontend::copy_done(&mut messages);
        if let Some(next) = next {
            run(next, &mut messages);
        }
        frontend::sync(&mut messages);
        let answer = answer_to(server.started(), messages);
        assert!(answer.windows(7).any(|part| part == b"COPY 1\0"), "{next:?}");
        assert_eq!(answer.windows(6).filter(|part| *part == b"Z\0\0\0\x05I").count(), 1);
        assert_eq!(client.value("SELECT count(*) FROM piped").unwrap().as_deref(), Some(count));
    }
}

#[test]
fn an_extended_copy_that_fails_to_commit_has_no_tag() {
    let server = Server::start();
    server.connect().execute("CREATE TABLE twice (a int UNIQUE INITIALLY DEFERRED)").unwrap();
    let mut messages = BytesMut::new();
    frontend::parse("", "COPY twice FROM STDIN", [], &mut messages).unwrap();
    messages.put_slice(&tests::client::raw::message(b'B', &[0; 8]));
    frontend::execute("", 0, &mut messages).unwrap();
    frontend::sync(&mut messages);
    frontend::CopyData::new(b"1\n1\n".as_slice()).unwrap().write(&mut messages);
    frontend::copy_done(&mut messages);
    frontend::sync(&mut messages);
    let answer = answer_to(server.started(), messages);
    assert!(answer.windows(6).any(|part| part == b"C23505"));
    assert!(!answer.windows(7).any(|part| part == b"COPY 2\0"));
}

#[test]
fn copy_skips_rows_with_bad_values_on_request_and_nothing_else() {
    let (server, directory) = (Server::start(), tempfile::tempdir().unwrap());
    let mut client = server.connect();
    let table = "CREATE DOMAIN small AS int CHECK (VALUE < 10);
        CREATE TABLE lenient (a int PRIMARY KEY, b small, c varchar(2))";
    client.execute_all(table).unwrap();
    let mut copy = |data: &[u8], options: &str| {
        let file = directory.path().join("rows.csv");
        std::fs::write(&file, data).unwrap();
        let sql = format!("COPY lenient FROM '{}' (FORMAT csv, {options})", file.display());
        let outcome = match client.execute(&sql) {
            Ok(answer) => answer.count().to_string(),
            Err(ClientError::Server(report)) => report.code,
            Err(other) => panic!("{other:?}"),
        };
        (outcome, client.take_notices().into_iter().map(|it| it.message).collect::<Vec<_>>())
    };
    let mixed = b"1,1,a\nx,1,a\n3,99,a\n4,1,long\n5,1,a\n";
    assert_eq!(copy(mixed, "ON_ERROR stop").0, "22P02");
    assert_eq!(copy(mixed, "ON_ERROR ignore, REJECT_LIMIT 2").0, "22P02");
    assert_eq!(copy(mixed, "REJECT_LIMIT 3").0, "22023");
    let (count, notices) = copy(mixed, "ON_ERROR ignore, REJECT_LIMIT 3, LOG_VERBOSITY verbose");
    assert_eq!((count.as_str(), notices.len()), ("2", 4));
    let second = r#"skipping row due to data type incompatibility at line 3 for column "b": "99""#;
    assert_eq!(notices[1], second);
    assert_eq!(notices[3], "3 rows were skipped due to data type incompatibility");
    assert_eq!(copy(b"x,1,a\n", "ON_ERROR ignore, LOG_VERBOSITY silent"), ("0".into(), Vec::new()));
    for (data, code) in [(&b"1,1,a\n"[..], "23505"), (b"6,1\n", "22P04"), (b"6,1,\xff\n", "22021")]
    {
        assert_eq!(copy(data, "ON_ERROR ignore").0, code);
    }
}

#[test]
fn copy_takes_a_marker_for_the_default() {
    let (server, directory) = (Server::start(), tempfile::tempdir().unwrap());
    let mut client = server.connect();
    client.execute("CREATE TABLE marked (a serial, b text DEFAULT 'usual', c int)").unwrap();
    let mut copy = |data: &str, options: &str| {
        let file = directory.path().join("rows");
        std::fs::write(&file, data).unwrap();
        match client.execute(&format!("COPY marked FROM '{}' ({options})", file.display())) {
            Ok(answer) => answer.count().to_string(),
            Err(ClientError::Server(report)) => report.code,
            Err(other) => panic!("{other:?}"),
        }
    };
    assert_eq!(copy("?,?,1\n?,\"?\",2\n", "FORMAT csv, DEFAULT '?'"), "2");
    assert_eq!(copy("9\t\\D\t3\n", r"DEFAULT '\D'"), "1");
    assert_eq!(copy("1,x,?\n", "FORMAT csv, DEFAULT '?'"), "22P04");
    assert_eq!(copy("", "FORMAT csv, DEFAULT ''"), "0A000");
    let all = client.execute("SELECT string_agg(marked::text, '' ORDER BY c) FROM marked").unwrap();
    assert_eq!(all.rows[0][0].as_deref(), Some("(1,usual,1)(2,?,2)(9,usual,3)"));
}

#[test]
fn a_bound_parameter_of_the_wrong_length_is_refused() {
    let server = Server::start();
    for (length, code) in [(3, b"C08P01"), (5, b"C22P03")] {
        let mut message = BytesMut::new();
        frontend::parse("", "SELECT $1::int4 + 1", [], &mut message).unwrap();
        let value = |(): (), buffer: &mut BytesMut| {
            buffer.put_bytes(0, length);
            Ok(IsNull::No)
        };
        assert!(frontend::bind("", "", [1], [()], value, [], &mut message).is_ok());
        frontend::sync(&mut message);
        let answer = answer_to(server.started(), message);
        assert!(
            answer.windows(6).any(|part| part == code),
            "not refused: {:?}",
            String::from_utf8_lossy(&answer)
        );
    }
}
