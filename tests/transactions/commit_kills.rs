//! Processes that die at a named step of commit (`common::fail_point`): the commit is atomic, the
//! outcome reported to the client is true, and no lock remains.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints how long it took"
)]

use std::time::Duration;

use common::clock::{Clock, SystemClock};
use tests::client::{Address, Client, ClientError};
use tests::partita::{Cluster, Partita};
use tests::process::{PROCESS_LIMIT, Signal};
use tests::wait;

const ROWS: i64 = 30;
/// A participant that has not voted waits ten seconds for a word of its coordinator; what else
/// there is takes less.
const FREE_LIMIT: Duration = Duration::from_secs(14);
const FAIL_POINT: &str = "PARTITA_FAIL_POINT";

/// The outcome of a commit, as reported to the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReportedOutcome {
    Committed,
    Refused,
    /// No response, or an error that leaves the outcome unknown.
    Unknown,
}

/// A cluster with a coordinator that lives (the first) and one that is to die.
fn start() -> (tempfile::TempDir, Cluster) {
    let directory = tempfile::Builder::new().prefix("partita-kills-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    cluster.add_coordinator().unwrap();
    let mut client = connect(cluster.address());
    run(
        &mut client,
        "create table t (id int primary key, v int not null) partition by hash (id) with \
         (partitions = 12)",
    );
    run(
        &mut client,
        "create unique index t_v on t (v, id) with (scope = global, maintenance = sync)",
    );
    run(&mut client, &format!("insert into t select g, 0 from generate_series(1, {ROWS}) as g"));
    (directory, cluster)
}

fn connect(address: &Address) -> Client {
    let mut client = Client::connect(address).unwrap();
    client.set_limit(Duration::from_secs(40));
    client
}

fn run(client: &mut Client, sql: &str) {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

/// Runs statements up to the first that fails; returns the reported outcome of the last one.
fn attempt(client: &mut Client, statements: &[&str]) -> ReportedOutcome {
    let (last, before) = statements.split_last().unwrap();
    for sql in before {
        match client.execute(sql) {
            Ok(_) => {}
            // Nothing was asked to commit yet.
            Err(_) => return ReportedOutcome::Refused,
        }
    }
    match client.execute(last) {
        Ok(_) => ReportedOutcome::Committed,
        Err(ClientError::Connection(_)) => ReportedOutcome::Unknown,
        Err(ClientError::Server(report))
            if ["40003", "08006", "57P01"].contains(&report.code.as_str()) =>
        {
            ReportedOutcome::Unknown
        }
        Err(ClientError::Server(_)) => ReportedOutcome::Refused,
    }
}

/// The one value that all rows have, once no row is locked any more.
fn settled(cluster: &Cluster, step: &str) -> i64 {
    let clock = SystemClock::new();
    let mut last_error = String::new();
    let attempt = || -> Result<i64, ClientError> {
        let mut client = Client::connect(cluster.address())?;
        client.execute("begin")?;
        let rows = client.execute("select v from t for update nowait")?.rows;
        client.execute("rollback")?;
        let values: Vec<i64> =
            rows.iter().map(|row| row[0].as_deref().unwrap_or_default().parse().unwrap()).collect();
        assert_eq!(values.len() as i64, ROWS, "{step}");
        assert!(
            values.windows(2).all(|pair| pair[0] == pair[1]),
            "{step}: half of a transaction is there: {values:?}"
        );
        // The index says the same.
        let indexed = client.value(&format!("select count(*) from t where v = {}", values[0]))?;
        assert_eq!(indexed, Some(ROWS.to_string()), "{step}");
        Ok(values[0])
    };
    let value =
        wait::until(FREE_LIMIT, || attempt().map_err(|error| last_error = error.to_string()).ok());
    println!("{step}: settled after {:?}", clock.monotonic());
    value.unwrap_or_else(|| {
        panic!("{step}: still locked after {FREE_LIMIT:?}: {last_error}\n{}", cluster.log_end())
    })
}

/// Checks the stored rows against the reported outcome.
fn judge(cluster: &Cluster, step: &str, reported: ReportedOutcome, before: i64) -> i64 {
    let after = settled(cluster, step);
    match reported {
        ReportedOutcome::Committed => {
            assert_eq!(after, before + 1, "{step}: reported as committed")
        }
        ReportedOutcome::Refused => assert_eq!(after, before, "{step}: reported as refused"),
        ReportedOutcome::Unknown => assert!((before..=before + 1).contains(&after), "{step}"),
    }
    after
}

const BLOCK: [&str; 4] = [
    "begin",
    "update t set v = v + 1 where id <= 15",
    "update t set v = v + 1 where id > 15",
    "commit",
];
const STATEMENT: [&str; 1] = ["update t set v = v + 1"];

#[test]
fn a_coordinator_that_dies_at_any_step_leaves_one_outcome_and_no_lock() {
    let (_directory, mut cluster) = start();
    let mut value = 0;
    for step in
        ["before_votes", "vote", "vote:2", "vote:3", "voted", "decided", "decided:2", "decided:3"]
    {
        for statements in [&BLOCK[..], &STATEMENT[..]] {
            let name = format!("coordinator.{step}");
            cluster.restart_coordinator_with(1, &[(FAIL_POINT, &name)]).unwrap();
            let mut client = connect(cluster.address_of(1));
            let reported = attempt(&mut client, statements);
            assert_ne!(
                cluster.coordinators[1].process.wait(PROCESS_LIMIT),
                Some(0),
                "{name} was not reached"
            );
            value = judge(&cluster, &format!("{name} ({reported:?})"), reported, value);
        }
    }
}

#[test]
fn a_worker_that_dies_at_any_step_keeps_the_reported_outcome() {
    let (_directory, mut cluster) = start();
    let mut value = 0;
    for step in ["before_vote", "voted", "before_decision", "decided"] {
        for statements in [&BLOCK[..], &STATEMENT[..]] {
            let name = format!("worker.{step}");
            cluster.restart_worker_with(0, &[(FAIL_POINT, &name)]).unwrap();
            let mut client = connect(cluster.address());
            // The first statements find out where the worker is now.
            assert!(
                wait::until(PROCESS_LIMIT, || client.execute("select v from t").ok()).is_some()
            );
            let (reported, ended) = std::thread::scope(|scope| {
                let committing = scope.spawn(|| attempt(&mut client, statements));
                let ended = cluster.workers[0].process.wait(PROCESS_LIMIT);
                cluster.restart_worker(0).unwrap();
                (committing.join().unwrap(), ended)
            });
            assert_ne!(ended, Some(0), "{name} was not reached");
            value = judge(&cluster, &format!("{name} ({reported:?})"), reported, value);
        }
    }
}

/// A commit at one worker alone is all or nothing too, and its client hears which.
#[test]
fn a_worker_that_dies_at_its_own_commit_is_asked_when_it_is_back() {
    let (_directory, mut cluster) = start();
    let mut client = connect(cluster.address());
    run(&mut client, "create table one (id int primary key, v int not null)");
    run(&mut client, "insert into one values (1, 0)");
    let owner = client
        .value("select worker from partita.partitions where relation = 'one'::regclass")
        .unwrap();
    let owner: usize = owner.unwrap().parse().unwrap();
    for (step, expected) in
        [("before_commit", ReportedOutcome::Refused), ("committed", ReportedOutcome::Committed)]
    {
        cluster.restart_worker_with(owner - 1, &[(FAIL_POINT, &format!("worker.{step}"))]).unwrap();
        let mut client = connect(cluster.address());
        assert!(wait::until(PROCESS_LIMIT, || client.execute("select v from one").ok()).is_some());
        let before = client.value("select v from one").unwrap();
        let reported = std::thread::scope(|scope| {
            let committing = scope.spawn(|| {
                attempt(&mut client, &["begin", "update one set v = v + 1 where id = 1", "commit"])
            });
            cluster.workers[owner - 1].process.wait(PROCESS_LIMIT);
            cluster.restart_worker(owner - 1).unwrap();
            committing.join().unwrap()
        });
        assert_eq!(reported, expected, "{step}");
        let mut client = connect(cluster.address());
        let after =
            wait::until(PROCESS_LIMIT, || client.value("select v from one where id = 1").ok())
                .unwrap();
        assert_eq!(after == before, reported == ReportedOutcome::Refused, "{step}");
    }
}

#[test]
fn a_commit_whose_worker_stays_away_has_an_unknown_outcome() {
    let (_directory, mut cluster) = start();
    let mut client = connect(cluster.address());
    run(&mut client, "create table one (id int primary key)");
    let owner = "select worker from partita.partitions where relation = 'one'::regclass";
    let owner: usize = client.value(owner).unwrap().unwrap().parse().unwrap();
    cluster.restart_worker_with(owner - 1, &[(FAIL_POINT, "worker.committed")]).unwrap();
    assert!(wait::until(PROCESS_LIMIT, || client.execute("select id from one").ok()).is_some());
    run(&mut client, "begin; insert into one values (1)");
    let error = client.execute("commit").unwrap_err().to_string();
    assert!(error.starts_with("40003"), "{error}");
}

/// A transaction that makes a table, and writes rows there and elsewhere.
#[test]
fn schema_changes_and_rows_have_one_outcome_whenever_their_coordinator_dies() {
    let (_directory, mut cluster) = start();
    let mut value = 0;
    let mut number = 0;
    for step in
        ["before_votes", "vote:2", "voted", "decided", "schema_prepared", "schema_rows_committed"]
    {
        number += 1;
        let name = format!("coordinator.{step}");
        let made = format!("made_{number}");
        let create = format!(
            "create table {made} (id int primary key, v int) partition by hash (id) with \
             (partitions = 12)"
        );
        let insert = format!("insert into {made} select id, v from t");
        let alter = format!("alter table t add column c_{number} int default {number}");
        cluster.restart_coordinator_with(1, &[(FAIL_POINT, &name)]).unwrap();
        let mut client = connect(cluster.address_of(1));
        let reported = attempt(
            &mut client,
            &["begin", &create, &insert, &alter, "update t set v = v + 1", "commit"],
        );
        assert_ne!(
            cluster.coordinators[1].process.wait(PROCESS_LIMIT),
            Some(0),
            "{name} was not reached"
        );
        let after = judge(&cluster, &format!("{name} ({reported:?})"), reported, value);
        let committed = after == value + 1;
        value = after;
        // Nothing blocks the next schema change, and the changes are there with the
        // rows or not at all.
        let mut client = connect(cluster.address());
        let free = wait::until(FREE_LIMIT, || {
            client.execute(&format!("create table free_{number} (id int primary key)")).ok()
        });
        assert!(free.is_some(), "{name}: schema changes are held up\n{}", cluster.log_end());
        let rows = client
            .value(&format!("select count(*) from {made}"))
            .map_err(|error| error.to_string());
        let expected = if committed {
            Ok(Some(ROWS.to_string()))
        } else {
            Err(format!("42P01: relation \"{made}\" does not exist"))
        };
        assert_eq!(rows, expected, "{name}");
        let column = client.value(&format!("select min(c_{number}) from t")).ok().flatten();
        assert_eq!(column, committed.then(|| number.to_string()), "{name}");
    }
}

/// Without rows, the schema changes alone are published, or not.
#[test]
fn abandoned_schema_changes_are_removed() {
    let (_directory, mut cluster) = start();
    for (number, step) in ["before_publish", "published", "shadow"].into_iter().enumerate() {
        let name = format!("coordinator.{step}");
        let create = format!(
            "create table made_{number} (id int primary key, v int unique) partition by hash (id) \
             with (partitions = 12)"
        );
        cluster.restart_coordinator_with(1, &[(FAIL_POINT, &name)]).unwrap();
        let mut client = connect(cluster.address_of(1));
        let index = format!("create index t_{number} on t (v)");
        let reported = attempt(&mut client, &["begin", &create, &index, "commit"]);
        assert_ne!(
            cluster.coordinators[1].process.wait(PROCESS_LIMIT),
            Some(0),
            "{name} was not reached"
        );
        let mut client = connect(cluster.address());
        let exists = |client: &mut Client, name: &str| {
            client.value(&format!("select to_regclass('{name}') is not null")).unwrap()
                == Some("t".to_owned())
        };
        let made = exists(&mut client, &format!("made_{number}"));
        assert_eq!(made, exists(&mut client, &format!("t_{number}")), "{name}");
        assert_eq!(made, step == "published", "{name} ({reported:?})");
        assert!(made || reported != ReportedOutcome::Committed, "{name}: reported as committed");
        // What workers knew of it goes, so that the index is built and maintained no more.
        let left = "select count(*) from partita.open_schema_changes";
        let gone = wait::until(Duration::from_secs(25), || {
            (client.value(left).ok()? == Some("0".to_owned())).then_some(())
        });
        assert!(
            gone.is_some(),
            "{name}: what the dead coordinator's transaction had in the catalog stays"
        );
        run(&mut client, &format!("create table if not exists made_{number} (id int primary key)"));
        run(&mut client, "update t set v = v + 1");
    }
}

#[test]
fn a_failure_after_the_commit_is_not_reported_as_an_abort() {
    let (_directory, mut cluster) = start();
    cluster.restart_coordinator_with(1, &[(FAIL_POINT, "coordinator.on_commit_fails")]).unwrap();
    let mut client = connect(cluster.address_of(1));
    run(&mut client, "begin; create temp table scratch (id int) on commit drop");
    run(&mut client, "update t set v = v + 1");
    let Err(ClientError::Server(report)) = client.execute("commit") else {
        panic!("the failure is not reported");
    };
    assert_eq!(report.code, "40003");
    assert_eq!(client.value("select min(v) from t").unwrap().as_deref(), Some("1"));
    assert_eq!(client.value("select to_regclass('scratch')").unwrap(), None);
}

/// A session with temporary objects, on which lasting ones depend.
fn with_temporary_objects(address: &Address) -> Client {
    let mut lost = connect(address);
    run(
        &mut lost,
        "create temp sequence numbers; create temp table scratch (id int);
         create function pg_temp.skip() returns trigger language plpgsql
             as 'begin return null; end';
         create table kept (id int, n bigint default nextval('numbers'));
         create trigger skip before insert on kept for each row execute function pg_temp.skip();
         create function of_row(scratch) returns int language sql as 'select 1'",
    );
    lost
}

/// Checks that those objects end with their dependents, and that another session keeps its own.
fn check_dependents_are_dropped(address: &Address) {
    let mut client = connect(address);
    run(&mut client, "create temp table mine (id int)");
    let left = "select count(*) from pg_class where relname = 'scratch'";
    let is_dropped = || client.value(left).unwrap().filter(|count| count == "0");
    wait::until(Duration::from_secs(120), is_dropped).unwrap();
    run(&mut client, "insert into kept values (1); table mine");
    let rows = client.value("select count(*) from kept where n is null").unwrap();
    let functions = client.value("select count(*) from pg_proc where proname = 'of_row'").unwrap();
    assert_eq!((rows.as_deref(), functions.as_deref()), (Some("1"), Some("0")));
}

#[test]
fn a_restarted_server_drops_the_dependents_of_temporary_objects() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = Partita::start(directory.path(), 1).unwrap();
    let _lost = with_temporary_objects(server.address());
    server.process.kill();
    let server = Partita::start(directory.path(), 1).unwrap();
    check_dependents_are_dropped(server.address());
}

#[test]
fn another_coordinator_drops_the_dependents_of_temporary_objects() {
    let (_directory, mut cluster) = start();
    let _lost = with_temporary_objects(cluster.address_of(1));
    cluster.coordinators[1].process.kill();
    check_dependents_are_dropped(cluster.address());
}

#[test]
fn a_session_that_has_lost_its_temporary_tables_ends() {
    let (_directory, cluster) = start();
    let mut lost = with_temporary_objects(cluster.address_of(1));
    run(&mut lost, "create temp table t (id int); delete from t");
    cluster.coordinators[1].process.signal(Signal::Stop);
    check_dependents_are_dropped(cluster.address());
    cluster.coordinators[1].process.signal(Signal::Continue);
    assert!(lost.execute("delete from t").is_err());
    assert!(lost.execute("select 1").is_err());
    let rows = connect(cluster.address()).value("select count(*) from t").unwrap();
    assert_eq!(rows, Some(ROWS.to_string()));
}
