//! Raw protocol exchanges, compared between PostgreSQL and Partita: client encodings, reported
//! settings, portals, and errors that a session survives.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod differences;
mod portals;
mod procedures;
mod result_types;

use std::os::unix::fs::PermissionsExt;

use tests::client::Client;
use tests::client::raw::{Message, Raw, message, query};
use tests::partita::Partita;
use tests::postgres::Postgres;

/// Messages that are sent at once, and answered by one ReadyForQuery.
type Turn = Vec<u8>;

const SINGLE_BYTE: &str = "LATIN1 LATIN2 LATIN3 LATIN4 LATIN5 LATIN6 LATIN7 LATIN8 LATIN9 LATIN10 \
                           ISO_8859_5 ISO_8859_6 ISO_8859_7 ISO_8859_8 KOI8R KOI8U WIN866 WIN874 \
                           WIN1250 WIN1251 WIN1252 WIN1253 WIN1254 WIN1255 WIN1256 WIN1257 WIN1258";

fn start() -> (Partita, tempfile::TempDir) {
    let directory = tempfile::Builder::new().prefix("partita-protocol-").tempdir().unwrap();
    (Partita::start(directory.path(), 1).unwrap(), directory)
}

fn session(port: u16, encoding: &str) -> Raw {
    let mut raw = Raw::connect(port);
    raw.start(&[("user", "postgres"), ("client_encoding", encoding)]);
    let welcome = raw.until_ready();
    assert!(
        welcome
            .iter()
            .any(|message| message.body == format!("client_encoding\0{encoding}\0").as_bytes()),
        "{welcome:?}"
    );
    raw
}

/// Without what differs between two servers by right: oids and process numbers.
fn shown(message: Message) -> String {
    match message.kind {
        'T' => format!(
            "T {}",
            message.body[2..].split(|byte| *byte == 0).next().unwrap().escape_ascii()
        ),
        'A' => format!("A {}", message.body[4..].escape_ascii()),
        _ => format!("{message:?}"),
    }
}

/// Parse, Bind, Describe, Execute and Sync, with one parameter; `format` is that of the parameter
/// and of the results.
fn extended(statement: &[u8], format: u8, parameter: &[u8]) -> Turn {
    let length = u32::try_from(parameter.len()).unwrap().to_be_bytes();
    let bind =
        [&[0, 0, 0, 1, 0, format, 0, 1][..], &length, parameter, &[0, 1, 0, format]].concat();
    let parse = [b"\0", statement, b"\0\0\0"].concat();
    [
        message(b'P', &parse),
        message(b'B', &bind),
        message(b'D', b"P\0"),
        message(b'E', &[0; 5]),
        message(b'S', b""),
    ]
    .concat()
}

fn copy_in(statement: &str, chunks: &[&[u8]]) -> Turn {
    let data: Vec<u8> = chunks.iter().flat_map(|chunk| message(b'd', chunk)).collect();
    [query(statement), data, message(b'c', b"")].concat()
}

fn binary_file(value: &[u8]) -> Vec<u8> {
    [
        &b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x01"[..],
        &u32::try_from(value.len()).unwrap().to_be_bytes(),
        value,
        b"\xff\xff",
    ]
    .concat()
}

fn latin1() -> Vec<Turn> {
    let array = b"\0\0\0\x01\0\0\0\x01\0\0\0\x19\0\0\0\x03\0\0\0\x01\
                  \0\0\0\x01\xe9\xff\xff\xff\xff\0\0\0\x02\xfc\xdf";
    vec![
        query(
            b"SELECT '\xe9' AS \"\xe4\", octet_length('\xe9'), pg_client_encoding(), \
              '\\xe9'::bytea, NULL",
        ),
        query("SELECT chr(8364)"),
        query("SELECT 1 AS U&\"\\20AC\""),
        query(b"SELECT * FROM \"\xe9\""),
        query(b"DO $$ BEGIN RAISE NOTICE '\xe9'; RAISE EXCEPTION '%', chr(8364); END $$"),
        query(b"LISTEN \"\xe9\""),
        query(b"NOTIFY \"\xe9\", '\xfc'"),
        query(
            b"CREATE TYPE mood AS ENUM ('\xe9'); \
              CREATE TYPE pair AS (a text, b bytea); \
              CREATE TYPE span AS RANGE (subtype = text)",
        ),
        extended(b"SELECT $1::text AS \"\xe4\", octet_length($1)", 0, b"\xe9"),
        extended(
            b"SELECT $1::text AS a, octet_length($1), $1::mood, \
              to_jsonb($1), ROW($1, 233, ARRAY[$1]), span($1, NULL)",
            1,
            b"\xe9",
        ),
        extended(b"SELECT $1::bytea AS a", 1, b"\xe9"),
        query("CREATE EXTENSION hstore; CREATE EXTENSION ltree"),
        // PostgreSQL sends a binary hstore with the lengths of its unconverted texts.
        extended(
            b"SELECT $1::hstore::text AS a",
            1,
            b"\0\0\0\x02\0\0\0\x01\xe9\xff\xff\xff\xff\0\0\0\x02\xc3\xa9\0\0\0\x01\xfc",
        ),
        extended(
            b"SELECT $1::tsvector AS a, $1::text",
            1,
            b"\0\0\0\x02\xe4\0\0\x02\0\xe9\xc0\xff\xe9t\xe9\0\0\0",
        ),
        extended(
            b"SELECT $1::tsquery AS a, $1::text",
            1,
            b"\0\0\0\x04\x02\x04\0\xe9\x02\x01\x01\x08\x01\xe9\0\x01\0\0\xfc\0",
        ),
        extended(b"SELECT $1::ltree AS a, $1::text", 1, b"\x01a.b"),
        extended(b"SELECT $1::text[] AS a, octet_length($1[3])", 1, array),
        extended(
            b"SELECT $1::pair AS a, octet_length(($1).a)",
            1,
            b"\0\0\0\x02\0\0\0\x19\0\0\0\x01\xe9\0\0\0\x11\0\0\0\x01\xe9",
        ),
        query(
            "CREATE TABLE keyed (a text PRIMARY KEY, b text); \
             INSERT INTO keyed VALUES (chr(233), chr(252))",
        ),
        extended(b"SELECT b FROM keyed WHERE a = $1", 0, b"\xe9"),
        query(b"INSERT INTO keyed VALUES ('\xe4', pg_client_encoding()) RETURNING *"),
        query("SET client_encoding = 'utf-8'; SELECT chr(233)"),
        query("RESET client_encoding"),
        query("SELECT chr(233)"),
    ]
}

fn copy() -> Vec<Turn> {
    let file = binary_file(b"\xe9");
    vec![
        query("CREATE TABLE t (a text)"),
        copy_in("COPY t FROM STDIN", &[b"caf\xe9 \x80\n"]),
        copy_in("COPY t FROM STDIN", &[b"good\nbad \x81\n"]),
        // The second byte of this character is a backslash, and comes in the next message.
        copy_in("COPY t FROM STDIN (ENCODING 'SJIS')", &[b"\x95", b"\x5cn\n"]),
        copy_in("COPY t FROM STDIN (FORMAT csv, ENCODING 'SJIS')", &[b"cut \x95"]),
        copy_in("COPY t FROM STDIN (FORMAT binary)", &[&file]),
        copy_in("COPY t FROM STDIN (FORMAT binary)", &[&[file.as_slice(), &file].concat()]),
        copy_in("COPY t FROM STDIN (FORMAT binary)", &[&file, b"x"]),
        query("COPY (SELECT a FROM t ORDER BY a) TO STDOUT (ENCODING 'UTF8')"),
        query(
            b"COPY (SELECT a AS \"\xe4\" FROM t WHERE a LIKE 'caf%') TO STDOUT \
              (FORMAT csv, HEADER)",
        ),
        query("COPY (SELECT a FROM t WHERE a LIKE 'caf%') TO STDOUT (FORMAT binary)"),
        query("COPY (SELECT a FROM t ORDER BY a) TO STDOUT"),
        query("COPY t TO STDOUT (ENCODING 'nosuch')"),
    ]
}

/// A BEFORE trigger sees the earlier rows, also those of an earlier message.
fn copy_with_trigger() -> Vec<Turn> {
    vec![
        query(
            "CREATE TABLE numbered (a text, n int); \
             CREATE FUNCTION number() RETURNS trigger LANGUAGE plpgsql AS \
             'BEGIN SELECT count(*) INTO new.n FROM numbered; RETURN new; END'; \
             CREATE TRIGGER number BEFORE INSERT ON numbered \
             FOR EACH ROW EXECUTE FUNCTION number()",
        ),
        copy_in("COPY numbered (a) FROM STDIN", &[b"a\nb\n", b"c\n"]),
        // A STABLE default sees none of them.
        query(
            "CREATE FUNCTION earlier() RETURNS bigint STABLE LANGUAGE plpgsql AS \
             'BEGIN RETURN (SELECT count(*) FROM numbered); END'; \
             ALTER TABLE numbered ADD earlier bigint; \
             ALTER TABLE numbered ALTER earlier SET DEFAULT earlier()",
        ),
        copy_in("COPY numbered (a) FROM STDIN", &[b"d\ne\n", b"f\n"]),
        query("SELECT a, n, earlier FROM numbered ORDER BY a"),
        query("SELECT n FROM numbered ORDER BY a"),
    ]
}

/// COPY fills and checks rows as INSERT does.
fn copy_like_insert() -> Vec<Turn> {
    vec![
        query(
            "CREATE TABLE p (id serial, k int, no bigint) PARTITION BY LIST (k); \
             CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); \
             CREATE FUNCTION own_id() RETURNS trigger LANGUAGE plpgsql AS \
             'BEGIN new.no := currval(''p_id_seq''); RETURN new; END'; \
             CREATE TRIGGER own_id BEFORE INSERT ON p1 FOR EACH ROW EXECUTE FUNCTION own_id()",
        ),
        copy_in("COPY p (k) FROM STDIN", &[b"1\n1\n1\n"]),
        query("SELECT no FROM p ORDER BY id"),
        query(
            "CREATE FUNCTION is_odd(int) RETURNS bool LANGUAGE plpgsql AS \
             'BEGIN RETURN $1 % 2 = 1; END'; \
             CREATE DOMAIN positive AS int CHECK (VALUE > 0); \
             CREATE DOMAIN odd AS int DEFAULT 7 CHECK (is_odd(VALUE)); \
             CREATE TABLE base (a int, b int); \
             CREATE VIEW typed AS SELECT a::positive AS a, b::odd AS b FROM base; \
             CREATE FUNCTION put() RETURNS trigger LANGUAGE plpgsql AS \
             'BEGIN INSERT INTO base VALUES (new.a, new.b); RETURN new; END'; \
             CREATE TRIGGER put INSTEAD OF INSERT ON typed FOR EACH ROW EXECUTE FUNCTION put()",
        ),
        copy_in("COPY typed FROM STDIN", &[b"-1\t1\n"]),
        copy_in("COPY typed FROM STDIN", &[b"1\t2\n"]),
        copy_in("COPY typed (a) FROM STDIN", &[b"1\n"]),
        query("SELECT * FROM base"),
    ]
}

fn multi_byte() -> Vec<Turn> {
    let samples: [(&str, &[u8]); 8] = [
        ("SJIS", b"\x95\x5c\xb1"),
        ("EUC_JP", b"\xc6\xfc\x8e\xb1"),
        ("EUC_CN", b"\xd6\xd0"),
        ("GBK", b"\xd6\xd0\x81\x40"),
        ("GB18030", b"\xd6\xd0\x81\x30\x81\x30"),
        ("BIG5", b"\xa4\xa4\xb3\x5c"),
        ("EUC_KR", b"\xc7\xd1"),
        ("UHC", b"\xc7\xd1\x81\x41"),
    ];
    let turns = samples.map(|(name, text)| {
        let select = query(
            [b"SELECT a, convert_to(a, 'UTF8') FROM (VALUES (E'", text, b"')) v (a)"].concat(),
        );
        [
            query(format!("SET client_encoding = '{name}'")),
            select,
            extended(b"SELECT $1::text AS a", 0, &text[..1]),
        ]
    });
    turns.concat()
}

fn single_byte() -> Vec<Turn> {
    let function = "CREATE FUNCTION upper_half(encoding name) RETURNS text LANGUAGE plpgsql AS $$
        DECLARE result text := ''; one text;
        BEGIN
            FOR byte IN 128..255 LOOP
                BEGIN
                    one := convert_from(set_byte('\\x00', 0, byte), encoding);
                EXCEPTION WHEN untranslatable_character THEN one := '?';
                END;
                result := result || one;
            END LOOP;
            RETURN result;
        END $$";
    let each =
        |name| query(format!("SELECT a, convert_to(a, '{name}') FROM upper_half('{name}') a"));
    [query(function)].into_iter().chain(SINGLE_BYTE.split_whitespace().map(each)).collect()
}

fn invalid_text() -> Vec<Turn> {
    vec![
        query("SELECT 'é' AS a"),
        query(b"SELECT '\xff'"),
        query("BEGIN"),
        query(b"SELECT '\xc3('"),
        query("ROLLBACK"),
        extended(b"SELECT $1 || '\xff'", 0, b"a"),
        extended(b"SELECT $1::text", 0, b"\xff"),
        [message(b'P', b"\xff\0SELECT 1\0\0\0"), message(b'S', b"")].concat(),
        query("SELECT 1 AS a"),
    ]
}

fn reported_settings() -> Vec<Turn> {
    vec![
        query("SELECT set_config('TimeZone', 'Asia/Tokyo', false)"),
        extended(b"SELECT set_config('application_name', $1, false)", 0, b"other"),
        query("SELECT set_config('TimeZone', 'Europe/Berlin', true)"),
        query("BEGIN"),
        query("SELECT set_config('DateStyle', 'German', true)"),
        query("COMMIT"),
        query("DO $$ BEGIN SET IntervalStyle = iso_8601; END $$"),
        query("SET TimeZone = 'Europe/Berlin'; SELECT 1 FROM missing"),
        query("SELECT set_config('client_encoding', 'LATIN1', false)"),
        query("SELECT chr(233)"),
    ]
}

/// Statements whose result does not fit the encoding. None of them changes the balance.
fn unsendable_results() -> Vec<Turn> {
    let change = "UPDATE account SET balance = balance - 1";
    let statements = [
        query(format!("{change} WHERE id = 1 RETURNING owner")),
        query(format!("{change} RETURNING 1 AS U&\"\\20AC\"")),
        query(format!("WITH u AS ({change} RETURNING owner) SELECT * FROM u")),
        query("INSERT INTO account VALUES (2, 1, chr(8364)) RETURNING owner"),
        query("DELETE FROM account RETURNING owner"),
        query("EXECUTE charge"),
        query("SELECT charge()"),
        extended(b"CALL charge_out($1::text)", 0, b"x"),
        extended(format!("{change} WHERE id = $1::text::int RETURNING owner").as_bytes(), 0, b"1"),
    ];
    let setup = query(format!(
        "CREATE TABLE account (id int PRIMARY KEY, balance int, owner text); \
         INSERT INTO account VALUES (1, 100, chr(8364)); \
         PREPARE charge AS {change} RETURNING owner; \
         CREATE FUNCTION charge() RETURNS text LANGUAGE sql AS '{change} RETURNING owner'; \
         CREATE PROCEDURE charge_out(OUT o text) LANGUAGE sql AS '{change} RETURNING owner'"
    ));
    let checked = statements.map(|turn| [turn, query("SELECT sum(balance) FROM account")]);
    [setup].into_iter().chain(checked.into_iter().flatten()).collect()
}

#[test]
fn conversations_are_as_with_postgresql() {
    let (partita, _directory) = start();
    let postgres = Postgres::start();
    let conversations = [
        ("LATIN1", latin1()),
        ("LATIN1", unsendable_results()),
        ("WIN1252", copy()),
        ("UTF8", copy_with_trigger()),
        ("UTF8", copy_like_insert()),
        ("UTF8", multi_byte()),
        ("UTF8", single_byte()),
        ("UTF8", invalid_text()),
        ("SQL_ASCII", invalid_text()),
        ("UTF8", reported_settings()),
        ("UTF8", portals::transactions()),
        ("UTF8", portals::failed_parse()),
        ("UTF8", portals::savepoints()),
        ("UTF8", portals::snapshots()),
        ("UTF8", portals::row_limits()),
        ("UTF8", portals::started_by_fetch()),
        ("UTF8", vec![query("SET exit_on_error = on"), query("SELECT 1 FROM missing")]),
    ];
    let mut differences = Vec::new();
    for (encoding, turns) in conversations {
        let mut sessions =
            [postgres.address().port, partita.address().port].map(|port| session(port, encoding));
        for turn in turns {
            let [expected, found] = sessions.each_mut().map(|session| {
                session.write(&turn);
                session.until_ready().into_iter().map(shown).collect::<Vec<_>>()
            });
            if expected != found {
                differences.push(format!(
                    "{encoding}: {}\n  PostgreSQL: {expected:?}\n  Partita:    {found:?}",
                    turn.escape_ascii()
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_fetched_portal_does_not_write_in_a_read_only_block() {
    let (partita, _directory) = start();
    let mut raw = session(partita.address().port, "UTF8");
    let insert = "WITH new AS (INSERT INTO t VALUES (1) RETURNING id) TABLE new";
    for turn in
        [query("CREATE TABLE t (id int)"), query("BEGIN READ ONLY"), portals::bind("p", insert)]
    {
        raw.write(&turn);
        assert!(raw.until_ready().iter().all(|message| message.kind != 'E'));
    }
    raw.write(&query("FETCH p"));
    let error = raw.until_ready().into_iter().find(|message| message.kind == 'E').unwrap();
    assert_eq!(error.field(b'C'), "25006");
}

#[test]
fn a_copy_whose_data_cannot_be_sent_changes_nothing() {
    let (partita, _directory) = start();
    let mut client = Client::connect(partita.address()).unwrap();
    client.execute_all("CREATE TABLE t (v text); INSERT INTO t VALUES (chr(8364))").unwrap();
    let mut raw = session(partita.address().port, "LATIN1");
    raw.write(&query("COPY (DELETE FROM t RETURNING v) TO STDOUT"));
    let error = raw.until_ready().into_iter().find(|message| message.kind == 'E').unwrap();
    assert_eq!(error.field(b'C'), "22P05");
    assert_eq!(client.value("SELECT count(*) FROM t").unwrap().unwrap(), "1");
}

/// The rows are more than the socket holds, so the statement still sends them when it is cancelled.
#[test]
fn a_statement_that_has_committed_is_not_cancelled() {
    let (partita, _directory) = start();
    let mut client = Client::connect(partita.address()).unwrap();
    client.execute("CREATE TABLE t AS SELECT 0 AS n FROM generate_series(1, 40)").unwrap();
    let mut raw = session(partita.address().port, "UTF8");
    raw.write(&query("UPDATE t SET n = 1 RETURNING repeat('x', 1000000 + n)"));
    assert_eq!(raw.receive().unwrap().kind, 'T');
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE 'UPDATE%'";
    assert_eq!(client.value(cancel).unwrap().unwrap(), "t");
    let has_failed = raw.until_ready().iter().any(|message| message.kind == 'E');
    let changed = client.value("SELECT sum(n) FROM t").unwrap().unwrap();
    assert_eq!(changed, if has_failed { "0" } else { "40" });
}

#[test]
fn a_later_protocol_is_negotiated_down() {
    let (partita, _directory) = start();
    let mut raw = Raw::connect(partita.address().port);
    raw.write(&message(0, b"\0\x03\0\x07user\0postgres\0_pq_.new\0on\0\0")[1..]);
    let answers = raw.until_ready();
    assert_eq!(
        answers[0],
        Message { kind: 'v', body: b"\0\x03\0\x02\0\0\0\x01_pq_.new\0".to_vec() }
    );
    assert_eq!(answers.last().unwrap().kind, 'Z');
    let mut raw = Raw::connect(partita.address().port);
    raw.write(&message(0, b"\0\x03\0\x02user\0postgres\0\0")[1..]);
    assert_eq!(raw.until_ready()[0].kind, 'R');
}

#[test]
fn a_function_call_is_an_error_and_the_session_goes_on() {
    let (partita, _directory) = start();
    let mut raw = session(partita.address().port, "UTF8");
    let long_argument =
        [&b"\0\0\x03\xbb\0\0\0\x01\0\x01\0\0"[..], &[0; 0x1_0000], b"\0\0"].concat();
    for call in [&b"\0\0\x07\xea\0\0\0\0\0\0"[..], &long_argument] {
        raw.write(&message(b'F', call));
        let answers = raw.until_ready();
        assert_eq!(
            (answers[0].field(b'V'), answers[0].field(b'C'), answers[1].kind),
            ("ERROR".into(), "0A000".into(), 'Z')
        );
    }
    raw.write(&query("SELECT 1"));
    assert_eq!(raw.until_ready()[1].kind, 'D');
}

#[test]
fn a_session_that_terminates_itself_does_nothing_more() {
    let (partita, _directory) = start();
    let mut other = Client::connect(partita.address()).unwrap();
    other.execute("CREATE TABLE t (a bool)").unwrap();
    let terminate = "SELECT pg_terminate_backend(pg_backend_pid())";
    let caught = "DO $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); EXCEPTION WHEN \
                  OTHERS THEN NULL; END $$";
    for text in [
        terminate,
        &format!("INSERT INTO t {terminate}"),
        &format!("BEGIN; INSERT INTO t VALUES (true); {terminate}; COMMIT"),
        caught,
    ] {
        let mut raw = session(partita.address().port, "UTF8");
        raw.write(&[query(text), query("INSERT INTO t VALUES (true)")].concat());
        let answers = raw.until_ready();
        assert!(
            format!("{:?}", answers.last().unwrap()).starts_with("FATAL 57P01"),
            "{text}: {answers:?}"
        );
        assert!(answers.iter().all(|answer| answer.kind != 'D'), "{text}: {answers:?}");
    }
    assert_eq!(other.value("SELECT count(*) FROM t").unwrap().as_deref(), Some("0"));
}

#[test]
fn a_file_of_copy_has_the_asked_encoding_and_is_readable_by_others() {
    let (partita, directory) = start();
    let path = directory.path().join("out");
    let mut client = Client::connect(partita.address()).unwrap();
    client
        .execute(&format!("COPY (SELECT 'é') TO '{}' (ENCODING 'LATIN1')", path.display()))
        .unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), b"\xe9\n");
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o644);
}

/// The keepalive timer of the server's end of the only connection, in seconds.
#[cfg(target_os = "linux")]
fn keepalive_seconds(port: u16) -> Option<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row[1].ends_with(&format!(":{port:04X}")) && row[3] == "01")?;
    row[5].strip_prefix("02:").map(|ticks| u64::from_str_radix(ticks, 16).unwrap() / 100)
}

#[test]
#[cfg(target_os = "linux")]
fn keepalive_follows_the_settings() {
    let (partita, _directory) = start();
    let port = partita.address().port;
    let mut raw = session(port, "UTF8");
    let timer = || {
        tests::wait::until(tests::process::PROCESS_LIMIT, || keepalive_seconds(port))
            .expect("there is no keepalive timer")
    };
    let system = timer();
    for (statement, seconds) in
        [("SET tcp_keepalives_idle = '5h'", 5 * 3_600), ("RESET tcp_keepalives_idle", system)]
    {
        raw.write(&query(statement));
        raw.until_ready();
        assert!(timer().abs_diff(seconds) < 120, "{statement}: {}", timer());
    }
}
