//! Statements that would compute for hours end at their timeout, a cancel request, the end of their
//! session or SIGTERM; their work stops on every node, and other sessions are answered meanwhile.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use tests::client::{Address, Client, ClientError};
use tests::partita::{Cluster, Partita};
use tests::process::Signal;
use tests::wait::until;

/// Only a statement that does not end reaches it.
const LIMIT: Duration = Duration::from_secs(60);

const TABLES: &str = "create table t (id int primary key, v int, same int);
    insert into t select i, i, 1 from generate_series(1, 20000) i;
    create table small (id int primary key, v int);
    insert into small values (1, 1)";

/// DataFusion's own comparisons, and no row that passes.
const JOIN: &str = "select count(*) from generate_series(1, 10000000) a, generate_series(1, \
                    10000000) b where a < b and a > b";
/// It runs in the workers' fragments.
const SCAN: &str =
    "select count(*) from t where repeat('a', 10000000 + v) like '%' || repeat('a', 100000) || 'b'";

const ENDLESS: &[&str] = &[
    JOIN,
    SCAN,
    "select count(*) from generate_series(1, 1000000000000)",
    "select count(*) from generate_series(1, 10000000) i where md5(repeat(i::text, 100000)) = 'x'",
    "select count(*) from (select i % 2 k, i from generate_series(1, 1000000) i) a join (select i \
     % 2 k, i from generate_series(1, 1000000) i) b
         on a.k = b.k and a.i < b.i and a.i > b.i",
    "select count(*) from (select i % 2 k from generate_series(1, 3000000) i) a where k in \
     (select i % 2 from generate_series(1, 3000000) i)",
    "with recursive r(n) as (select 1 union all select n from r) select count(*) from r",
    "select i from generate_series(1, 1000000000000) i order by -i limit 1",
    "select sum(s) from (select sum(i) over (order by i rows between unbounded preceding and \
     unbounded following exclude ties) s
         from generate_series(1, 1000000000) i) w",
    "select count(*) from (select generate_series(1, 1000000 + i % 2) from generate_series(1, \
     10000000) i) s",
    "select count(*) from generate_series(1, 1000000000) i where (select i from \
     generate_series(1, i) j order by j limit 1) = 0",
    "select repeat('a', 10000000) like '%' || repeat('a', 100000) || 'b'",
    "select repeat(md5('a'), 3000000) ~ '([0-9a-f]{1,200}){1,100}[x-z]'",
    r"select repeat('é', 1000000) ~ '(é{1,200}){1,100}\yé'",
    "select regexp_match(repeat('a', 300000), repeat('(a*)', 1000))",
    "select count(*) from (select i from generate_series(1, 100000000000) i order by -i offset 1) \
     s",
    "select count(*) from (select i from generate_series(1, 100000000000) i group by i) s",
    "select array_fill(1, array[300000]) && array_fill(2, array[300000])",
    "select ('{' || repeat('1e131000,', 3000) || '1}')::numeric[] is null",
    "select count(*) from generate_series(1e131000, 1e131000 + 3000, 1)",
    "select count(factorial(30000 + i % 2)) from generate_series(1, 1000000) i",
    "select count(power(1.5 + i % 9, 1000.123456789)) from generate_series(1, 1000000000) i",
    "do 'begin loop end loop; end'",
    "do 'begin loop begin loop end loop; exception when others then null; end; end loop; end'",
    "do 'begin loop update small set v = v + 1; commit; end loop; end'",
    "select spin(id) from small",
    "update small set v = (select count(*) from generate_series(1, 10000000) a, \
     generate_series(1, 10000000) b where a < b and a > b)",
    "insert into t select -i, 0, 0 from generate_series(1, 2000000000) i where \
     md5(repeat(i::text, 100000)) = 'x'",
    "copy (select 1 from generate_series(1, 10000000) a, generate_series(1, 10000000) b where a + \
     b = 0) to '/dev/null'",
    "explain analyze select count(*) from generate_series(1, 10000000) a, generate_series(1, \
     10000000) b where a + b = 0",
];

fn connect(address: &Address) -> Client {
    let mut client = Client::connect(address).unwrap();
    client.set_limit(LIMIT);
    client
}

fn failure(client: &mut Client, sql: &str) -> (String, String) {
    match client.execute(sql) {
        Err(ClientError::Server(report)) => (report.code, report.message),
        other => panic!("{sql}: {other:?}"),
    }
}

fn assert_times_out(client: &mut Client, sql: &str) {
    let (code, message) = failure(client, sql);
    assert_eq!(
        (code.as_str(), message.as_str()),
        ("57014", "canceling statement due to statement timeout"),
        "{sql}"
    );
}

/// The CPU time, in clock ticks, of the nodes whose data is in this directory, and the number of
/// their threads that want a core.
fn load(directory: &Path) -> (u64, usize) {
    let fields = |path: &Path| {
        let stat = std::fs::read_to_string(path.join("stat")).unwrap_or_default();
        stat.rsplit(')').next().unwrap().split_whitespace().map(str::to_owned).collect::<Vec<_>>()
    };
    let is_node = |path: &Path| {
        std::fs::read_to_string(path.join("cmdline"))
            .is_ok_and(|line| line.contains(directory.to_str().unwrap()))
    };
    let nodes: Vec<_> = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| is_node(path))
        .collect();
    assert!(!nodes.is_empty());
    let ticks = nodes
        .iter()
        .flat_map(|node| fields(node).into_iter().skip(11).take(2))
        .map(|ticks| ticks.parse::<u64>().unwrap())
        .sum();
    let threads =
        nodes.iter().flat_map(|node| std::fs::read_dir(node.join("task")).unwrap().flatten());
    (
        ticks,
        threads
            .filter(|thread| fields(&thread.path()).first().is_some_and(|state| state == "R"))
            .count(),
    )
}

fn wait_until_idle(directory: &Path, after: &str) {
    let is_idle = || {
        let (before, _) = load(directory);
        std::thread::sleep(Duration::from_millis(100));
        (load(directory) == (before, 0)).then_some(())
    };
    assert!(until(LIMIT, is_idle).is_some(), "the server still computes after {after}");
}

/// Runs `interrupt` once the statement is computing, and returns the statement's SQLSTATE, if it
/// gets one.
fn interrupted(
    directory: &Path,
    mut client: Client,
    sql: &str,
    interrupt: impl FnOnce(),
) -> Option<String> {
    std::thread::scope(|scope| {
        let running = scope.spawn(move || client.execute(sql));
        wait_until_busy(directory);
        interrupt();
        match running.join().unwrap() {
            Err(ClientError::Server(report)) => Some(report.code),
            Err(ClientError::Connection(_)) => None,
            Ok(answer) => panic!("{sql}: {answer:?}"),
        }
    })
}

fn wait_until_busy(directory: &Path) {
    let (before, _) = load(directory);
    until(LIMIT, || (load(directory).0 > before + 30).then_some(())).unwrap();
}

fn started(directory: &Path) -> (Partita, Client) {
    let partita = Partita::start(directory, 2).unwrap();
    let mut client = connect(partita.address());
    client.execute_all(TABLES).unwrap();
    (partita, client)
}

#[test]
fn every_kind_of_statement_ends_at_its_timeout_and_stops_computing() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    client
        .execute(
            "create function spin(n int) returns int language plpgsql as 'begin loop end loop; \
             end'",
        )
        .unwrap();
    for sql in ENDLESS {
        client.execute("set statement_timeout = 300").unwrap();
        assert_times_out(&mut client, sql);
        wait_until_idle(directory.path(), sql);
    }
    client.execute("reset statement_timeout").unwrap();
    assert_eq!(client.value("select count(*) from t").unwrap().as_deref(), Some("20000"));
}

#[test]
fn a_transaction_that_outlasts_its_timeout_ends_its_session() {
    let directory = tempfile::tempdir().unwrap();
    let (partita, mut other) = started(directory.path());
    let begun = || {
        let mut client = connect(partita.address());
        client.execute_all("begin; update small set v = v + 1").unwrap();
        client.execute("set transaction_timeout = '2s'").unwrap();
        client
    };
    let mut busy = begun();
    assert_eq!(failure(&mut busy, JOIN).0, "25P04");
    assert!(busy.execute("rollback").is_err());

    // The update waits for the lock of the idle transaction.
    let mut idle = begun();
    assert_eq!(other.value("update small set v = v returning v").unwrap().as_deref(), Some("1"));
    assert!(idle.execute("commit").is_err());

    let raised = "do $$ begin raise sqlstate '25P04'; end $$";
    assert_eq!(failure(&mut other, raised).0, "25P04");
    other.execute("select 1").unwrap();
}

#[test]
fn a_deferred_trigger_and_a_fetch_end_at_the_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    let trigger = "create function spin() returns trigger language plpgsql as 'begin loop end \
                   loop; end';
        create constraint trigger spin after insert on small initially deferred for each row \
                   execute function spin()";
    client.execute_all(trigger).unwrap();
    client
        .execute_all(&format!(
            "begin; declare c cursor for {JOIN}; set local statement_timeout = 300"
        ))
        .unwrap();
    assert_times_out(&mut client, "fetch c");
    wait_until_idle(directory.path(), "FETCH");
    client.execute_all("rollback; set statement_timeout = 500").unwrap();
    for sql in ["insert into small values (2, 2)", "insert into small values (2, 2); select 1"] {
        assert_times_out(&mut client, sql);
        assert_eq!(client.transaction_status(), 'I');
    }
    client.execute("reset statement_timeout").unwrap();
    assert_eq!(client.value("select count(*) from small").unwrap().as_deref(), Some("1"));
}

#[test]
fn a_statement_that_has_committed_a_step_ends_at_the_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    let setup = [
        "create function late(n int) returns int language plpgsql immutable as $$ begin
         while n = 3000 and current_setting('statement_timeout') <> '0' loop end loop;
         return n; end $$",
        "create table steps (id int primary key) with (partitions = 4)",
        "insert into steps select generate_series(1, 3000)",
        "create index on steps (late(id))",
        "select pg_create_logical_replication_slot('s', 'test_decoding')",
        "set statement_timeout = '3s'",
    ];
    for sql in setup {
        client.execute(sql).unwrap();
    }
    for sql in [
        "do $$ begin perform pg_logical_emit_message(false, 'a', 'b'); loop end loop; end $$",
        "alter table steps partition by range (id)",
        "create index on t (late(id)) with (scope = global, maintenance = sync)",
    ] {
        assert_times_out(&mut client, sql);
    }
}

#[test]
fn cancel_terminate_disconnect_and_sigterm_end_a_computing_statement() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, (mut partita, mut admin)) = (directory.path(), started(directory.path()));
    let address = partita.address().clone();

    let client = connect(&address);
    let key = client.backend_key();
    assert_eq!(
        interrupted(directory, client, JOIN, || Client::cancel(&address, key).unwrap()).as_deref(),
        Some("57014")
    );
    wait_until_idle(directory, "a cancel request");

    let client = connect(&address);
    let terminate = format!("select pg_terminate_backend({})", client.backend_key().0);
    assert_ne!(
        interrupted(directory, client, JOIN, || drop(admin.execute(&terminate).unwrap()))
            .as_deref(),
        Some("57014")
    );
    wait_until_idle(directory, "pg_terminate_backend");

    let mut messages = BytesMut::new();
    frontend::startup_message(
        [("user", "postgres"), ("database", address.database.as_str())],
        &mut messages,
    )
    .unwrap();
    frontend::query(JOIN, &mut messages).unwrap();
    let mut socket = TcpStream::connect(("127.0.0.1", address.port)).unwrap();
    socket.write_all(&messages).unwrap();
    wait_until_busy(directory);
    drop(socket);
    wait_until_idle(directory, "a disconnect");

    interrupted(directory, connect(&address), JOIN, || {
        assert_eq!(partita.process.stop(Signal::Terminate), Some(0))
    });
}

#[test]
fn other_sessions_are_answered_beside_more_heavy_statements_than_cores() {
    let directory = tempfile::tempdir().unwrap();
    let (partita, mut client) = started(directory.path());
    let heavy: Vec<Client> = (0..=std::thread::available_parallelism().unwrap().get())
        .map(|_| connect(partita.address()))
        .collect();
    let keys: Vec<_> = heavy.iter().map(Client::backend_key).collect();
    std::thread::scope(|scope| {
        let running: Vec<_> = heavy
            .into_iter()
            .map(|mut heavy| scope.spawn(move || failure(&mut heavy, JOIN).0))
            .collect();
        let active = "select count(*) from pg_stat_activity where state = 'active' and pid <> \
                      pg_backend_pid()";
        until(LIMIT, || {
            (client.value(active).unwrap() == Some(keys.len().to_string())).then_some(())
        })
        .unwrap();
        wait_until_busy(directory.path());
        for id in 1..=20 {
            assert_eq!(
                client.value(&format!("select v from t where id = {id}")).unwrap(),
                Some(id.to_string())
            );
        }
        keys.iter().for_each(|key| Client::cancel(partita.address(), *key).unwrap());
        running.into_iter().for_each(|heavy| assert_eq!(heavy.join().unwrap(), "57014"));
    });
}

#[test]
fn remote_workers_stop_computing() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(directory.path(), 2).unwrap();
    let mut client = connect(cluster.address());
    client.execute_all(TABLES).unwrap();
    // Joins in fragments pass through the codec without their interruption points.
    let semi_join = "select count(*) from t a where exists (select from t b where b.id = a.id)";
    assert_eq!(client.value(semi_join).unwrap().as_deref(), Some("20000"));
    assert_eq!(
        client
            .value("select count(*) from t a join t b on a.id = b.id and a.v > b.same")
            .unwrap()
            .as_deref(),
        Some("19999")
    );
    client.execute("set statement_timeout = 1000").unwrap();
    assert_times_out(&mut client, SCAN);
    wait_until_idle(directory.path(), SCAN);
}

#[test]
fn queries_that_repeat_their_parts_do_not_grow_exponentially() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    let links: String = (1..20)
        .map(|i| format!(", c{i} as (select x.a from c{0} x join c{0} y using (a))", i - 1))
        .collect();
    let chain = format!("with c0 as (select id a from small union all select 5){links}");
    assert_eq!(
        client.value(&format!("{chain} select sum(a) from c19")).unwrap().as_deref(),
        Some("6")
    );
    assert_eq!(
        client
            .execute(&format!("{chain} insert into small select a + 10, a from c19"))
            .unwrap()
            .count(),
        2
    );
    for clause in ["limit", "limit 1 offset 0 *"] {
        let nested =
            (0..24).fold("select 1".to_owned(), |inner, _| format!("select 1 {clause} ({inner})"));
        assert_eq!(client.value(&nested).unwrap().as_deref(), Some("1"), "{clause}");
    }
    let doubled: String =
        (1..40).map(|i| format!(", lateral (select l{0}.x + l{0}.x x) l{i}", i - 1)).collect();
    let lateral = format!("explain select from (select random() x) l0{doubled} where l39.x > 1");
    client.execute(&lateral).unwrap();
}

#[test]
fn a_chain_of_with_queries_has_a_limited_depth() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    let link = |i| {
        let (open, close) = ("select a from (".repeat(50), ") s".repeat(50));
        format!(", c{i} as ({open}select a from c{}{close})", i - 1)
    };
    let chain = |last: usize| {
        let links: String = (1..=last).map(link).collect();
        format!("with c0 as (select 7 a){links} select a from c{last}")
    };
    assert_eq!(failure(&mut client, &chain(100)).0, "54001");
    assert_eq!(client.value(&chain(58)).unwrap().as_deref(), Some("7"));
    // Their reads are counted in one pass, since nothing interrupts that.
    let many: String = (1..6_000).map(|i| format!(", c{i} as (select a from c0)")).collect();
    let unread = format!("with c0 as (select 7 a){many} select a from c0");
    assert_eq!(client.value(&unread).unwrap().as_deref(), Some("7"));
}

#[test]
fn chains_of_joins_and_set_operations_have_a_limited_depth() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    let links = [
        ("select count(*) from (select) first", " full join (select) t# on true"),
        ("select count(*) from (select) first", " right join (select) t# on true"),
        ("select 1", " union all select 1 union select 1"),
    ];
    for (start, link) in links {
        let chain = |length: usize| -> String {
            let links = (0..length).map(|at| link.replace('#', &at.to_string()));
            std::iter::once(start.to_owned()).chain(links).collect()
        };
        assert_eq!(failure(&mut client, &chain(4_500)).0, "54001", "{link}");
        assert_eq!(client.value(&chain(100)).unwrap().as_deref(), Some("1"), "{link}");
    }
    // Equal unions are one level, also where equal values may look different.
    for value in ["1", "1.0", "1::float8"] {
        let unions = vec![format!("select {value}"); 3_500].join(" union ");
        assert_eq!(client.execute(&unions).unwrap().count(), 1, "{value}");
    }
}

#[tokio::test]
async fn binding_ends_at_the_timeout_in_both_protocols_and_has_a_limit() {
    let directory = tempfile::tempdir().unwrap();
    let (partita, mut client) = started(directory.path());
    client
        .execute(&format!(
            "create view many as select array[{}] a",
            vec!["(select 1)"; 200].join(", ")
        ))
        .unwrap();
    let wide = vec!["select from many"; 120].join(" union all ");
    client.execute("set statement_timeout = 10").unwrap();
    assert_times_out(&mut client, &wide);

    let (extended, connection) =
        tokio_postgres::connect(&partita.address().dsn(), tokio_postgres::NoTls).await.unwrap();
    common::tasks::spawn("connection", connection);
    extended.batch_execute("set statement_timeout = 10").await.unwrap();
    assert_eq!(
        extended.prepare(&wide).await.unwrap_err().code().map(|code| code.code()),
        Some("57014")
    );

    client.execute("reset statement_timeout").unwrap();
    assert_eq!(failure(&mut client, &wide).0, "54001");
}

#[test]
fn long_regular_expression_searches_find_the_same_matches() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut client = connect(partita.address());
    // The large repetition makes the search a long one, and changes no match.
    for (pattern, expected) in
        [("(a+)(b*)", "{aa,bb}"), ("(é|éa)(a*)", "{éa,a}"), (r"\m(c)(.?)$", "{c,d}"), ("^(a)", "")]
    {
        let sql = |filler: usize| {
            format!(
                "select regexp_match(repeat(' ', {filler}) || 'éaabb cd', \
                 '{pattern}z{{0,255}}z{{0,255}}z{{0,255}}')"
            )
        };
        assert_eq!(client.value(&sql(1)).unwrap().unwrap_or_default(), expected);
        assert_eq!(client.value(&sql(300_000)).unwrap().unwrap_or_default(), expected);
    }
    // Groups of a match that is itself long, and word boundaries next to letters that are not
    // ASCII.
    for pattern in ["(é*)(é?x)( ?)(y)?", r"\m(é+)(é)x\M", r"é\Y(é?)x\y", r"\m(é|éé)é*(x)", r"\Mé"]
    {
        let sql = |filler: usize| {
            let groups = format!(
                "regexp_match(' ' || repeat('é', {filler}) || 'x ', \
                 '{pattern}z{{0,255}}z{{0,255}}z{{0,255}}')"
            );
            format!("select array_agg(length(g) % 10) from unnest({groups}) g")
        };
        assert_eq!(
            client.value(&sql(100_000)).unwrap(),
            client.value(&sql(10)).unwrap(),
            "{pattern}"
        );
    }
    let replaced = "select btrim(regexp_replace('xa' || repeat(' ', 300000) || 'aab', \
                    '^x|a+z{0,255}z{0,255}z{0,255}', '-', 'g')) = '--' || repeat(' ', 300000) || \
                    '-b'";
    assert_eq!(client.value(replaced).unwrap().as_deref(), Some("t"));
}

#[test]
fn functions_of_large_values_give_the_same_results() {
    let directory = tempfile::tempdir().unwrap();
    let (_partita, mut client) = started(directory.path());
    // As a constant, in a plan, and in a statement by key.
    for (count, from) in
        [("2500000", ""), ("2499999 + v", "from small"), ("2499999 + v", "from small where id = 1")]
    {
        let large = format!("repeat('ab', {count})");
        let sql = format!(
            "select concat_ws(' ', md5({large}), left(encode(sha256({large}::bytea), 'hex'), 8), \
             length({large} || 'é'), {large} || null is null,
                 {large} like 'a%b_b', {large} not like '%b%c%', right(rpad({large}, 5000003, \
             'éx'), 4)) {from}"
        );
        assert_eq!(
            client.value(&sql).unwrap().as_deref(),
            Some("0e3c5a857e7fe4bd8fe4689b94f8f3f7 16f12bf2 5000001 t t t béxé"),
            "{sql}"
        );
    }
    let of_variable = "create function f() returns text language plpgsql as
        $$ declare s text := repeat('ab', 2500000); n int; begin s := s || 'é'; select length(s) + \
                       v into n from small; return right(s, 2) || n; end $$";
    client.execute(of_variable).unwrap();
    assert_eq!(client.value("select f()").unwrap().as_deref(), Some("bé5000002"));
    assert_eq!(failure(&mut client, "select split_part(repeat('ab', 2500000), 'a', 0)").0, "22023");
}

#[test]
fn many_sessions_call_functions_at_once_and_runaway_recursion_is_refused() {
    const SESSIONS: usize = 300;
    let directory = tempfile::tempdir().unwrap();
    let (partita, mut admin) = started(directory.path());
    let functions = "create function waiting(n int) returns int language plpgsql as 'begin \
                     perform pg_advisory_xact_lock_shared(1); return n; end';
        create function runaway(n int) returns int language plpgsql as 'begin return runaway(n + \
                     1); end';
        select pg_advisory_lock(1)";
    admin.execute_all(functions).unwrap();
    std::thread::scope(|scope| {
        let call = || connect(partita.address()).value("select sum(waiting(id)) from small");
        let calls: Vec<_> = (0..SESSIONS).map(|_| scope.spawn(call)).collect();
        let waiting = "select count(*) from pg_locks where locktype = 'advisory' and not granted";
        let mut all_wait = || admin.value(waiting).unwrap() == Some(SESSIONS.to_string());
        until(LIMIT, || {
            (calls.iter().any(std::thread::ScopedJoinHandle::is_finished) || all_wait())
                .then_some(())
        })
        .unwrap();
        admin.execute("select pg_advisory_unlock(1)").unwrap();
        calls
            .into_iter()
            .for_each(|call| assert_eq!(call.join().unwrap().unwrap().as_deref(), Some("1")));
    });
    assert_eq!(failure(&mut admin, "select runaway(1)").0, "54001");
}
