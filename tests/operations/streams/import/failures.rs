//! A cutover or a rollback that fails leaves one side writable, and does not disturb its writers.

use std::sync::atomic::{AtomicU32, Ordering};

use tests::client::{Address, Client, ClientError};
use tests::wait;

use super::{Move, ORDER, SHOP, SHOP_TABLES, programs};
use crate::cluster::replication::{SOON, await_rows, refusal, run};
use crate::operations::streams::assert_equal;

const SOURCE: [bool; 2] = [true, false];
const TARGET: [bool; 2] = [false, true];
const NEITHER: [bool; 2] = [false, false];

fn is_refused(error: &ClientError) -> bool {
    matches!(error, ClientError::Server(report) if report.code == "25006")
}

/// Whether the source and the target take an order.
fn writable(moving: &mut Move) -> [bool; 2] {
    [&mut moving.pair.source, &mut moving.pair.target].map(|side| match side.execute(ORDER) {
        Ok(_) => true,
        Err(error) if is_refused(&error) => false,
        Err(error) => panic!("{error}"),
    })
}

/// Meets the fail point at each step in turn, and writes to the open side each time. Returns the
/// number of orders that were taken.
fn fail_at_each_step(moving: &mut Move, option: &str, point: &str, new: [bool; 2]) -> usize {
    let (mut step, mut has_switched, mut seen) = (1, false, Vec::new());
    loop {
        let mut command = moving.command(&[option]);
        let output = command.env("PARTITA_FAIL_POINT", format!("{point}:{step}")).output().unwrap();
        let sides = writable(moving);
        assert!(sides != [true, true] && (sides == new || !has_switched), "{step}: {output:?}");
        seen.push(sides);
        if output.status.success() {
            break;
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains("a fail point") || output.status.code().is_none(), "{output:?}");
        // Once it has switched, a run has only the later steps.
        step = if sides == new && !has_switched { 1 } else { step + 1 };
        has_switched = sides == new;
    }
    // Only a kill between the two commits closes both sides.
    let closed = seen.iter().filter(|sides| **sides == NEITHER).count();
    assert_eq!(closed, usize::from(point == "import.killed"), "{seen:?}");
    assert!(seen.len() > 8 && seen.last() == Some(&new), "{seen:?}");
    seen.len() - closed
}

fn there_and_back(point: &str) {
    let mut moving = Move::new(programs(), SHOP);
    moving.succeed(&[]);
    let orders = fail_at_each_step(&mut moving, "--cutover", point, TARGET)
        + fail_at_each_step(&mut moving, "--rollback", point, SOURCE);
    let source = &mut moving.pair.source;
    assert_eq!(run(source, "SELECT count(*) FROM shop.orders"), (50 + orders).to_string());
    let left = "SELECT to_regnamespace('partita_import'), count(*) FROM pg_subscription";
    assert_eq!(run(source, left), "NULL|0");
}

#[test]
fn a_failure_at_any_step_leaves_one_side_writable_and_loses_no_row() {
    there_and_back("import.failed");
}

#[test]
fn a_kill_at_any_step_never_leaves_both_sides_writable_and_loses_no_row() {
    there_and_back("import.killed");
}

#[test]
fn a_signal_does_not_come_between_the_two_commits() {
    let mut moving = Move::new(programs(), SHOP);
    moving.succeed(&[]);
    for (option, new) in [("--cutover", TARGET), ("--rollback", SOURCE)] {
        let mut command = moving.command(&[option]);
        let output = command.env("PARTITA_FAIL_POINT", "import.interrupted").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("to go on"), "{output:?}");
        assert_eq!(writable(&mut moving), new);
        moving.succeed(&[option]);
    }
}

#[test]
fn a_view_that_cannot_be_refreshed_stops_a_cutover_but_no_rollback() {
    let view = "CREATE MATERIALIZED VIEW share AS SELECT 1 / count(*) FROM shop.lines";
    let mut moving = Move::new(programs(), &format!("{SHOP}; {view}; DELETE FROM shop.lines"));
    assert!(moving.succeed(&[]).contains("public.share cannot be refreshed"));
    assert!(moving.fail(&["--cutover"]).contains("the source takes writes"));
    assert_eq!(writable(&mut moving), SOURCE);
    run(&mut moving.pair.source, "INSERT INTO shop.lines (of) VALUES (1)");
    moving.succeed(&["--cutover"]);
    run(
        &mut moving.pair.target,
        "DELETE FROM shop.lines; CREATE SEQUENCE late; CREATE MATERIALIZED VIEW live
        WITH (maintenance = async) AS SELECT count(*) FROM shop.orders",
    );
    let printed = moving.succeed(&["--rollback"]);
    for named in ["public.share cannot be refreshed", "out: public.late", "out: public.live"] {
        assert!(printed.contains(named), "{printed}");
    }
    assert_equal(&mut moving.pair.source, &mut moving.pair.target, &SHOP_TABLES);
    assert_eq!(writable(&mut moving), SOURCE);
}

#[test]
fn a_cutover_that_is_stuck_between_its_commits_can_be_rolled_back() {
    let mut moving = Move::new(programs(), SHOP);
    moving.succeed(&[]);
    let is_stuck = |step| {
        let mut command = moving.command(&["--cutover"]);
        command.env("PARTITA_FAIL_POINT", format!("import.killed:{step}")).output().unwrap();
        writable(&mut moving) == NEITHER
    };
    assert!((8..12).any(is_stuck));
    moving.succeed(&["--rollback"]);
    run(&mut moving.pair.source, ORDER);
}

/// Writes two tables in each transaction, until the server refuses. Any other error is a fault.
fn write_until_refused(address: &Address, [first, second]: [&str; 2], commits: &AtomicU32) {
    let mut client = Client::connect(address).unwrap();
    let both = format!(
        "INSERT INTO {first} DEFAULT VALUES; SELECT pg_sleep(0.2);
        INSERT INTO {second} DEFAULT VALUES"
    );
    loop {
        match client.execute_all(&both) {
            Ok(_) => _ = commits.fetch_add(1, Ordering::Relaxed),
            Err(error) => return assert!(is_refused(&error), "{error}"),
        }
    }
}

#[test]
fn a_cutover_cancels_no_writer_whatever_its_order_of_tables() {
    let tables = "CREATE TABLE a (id serial PRIMARY KEY); CREATE TABLE b (id serial PRIMARY KEY)";
    let mut moving = Move::new(programs(), tables);
    moving.succeed(&[]);
    let (address, commits) = (moving.pair.postgres.address().clone(), AtomicU32::new(0));
    let mut early = Client::connect(&address).unwrap();
    run(&mut early, "BEGIN ISOLATION LEVEL REPEATABLE READ");
    run(&mut early, "SELECT 1");
    std::thread::scope(|scope| {
        let (address, commits) = (&address, &commits);
        for order in [["a", "b"], ["b", "a"], ["b", "a"]] {
            scope.spawn(move || write_until_refused(address, order, commits));
        }
        wait::until(SOON, || (commits.load(Ordering::Relaxed) > 3).then_some(())).unwrap();
        let output = moving.command(&["--cutover"]).output().unwrap();
        if !output.status.success() {
            // The writers must end before the test can.
            let others = "pid <> pg_backend_pid() AND backend_type = 'client backend'";
            let end =
                format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}");
            run(&mut moving.pair.source, &end);
            panic!("{output:?}");
        }
    });
    // A snapshot from before the cutover is no way around it.
    assert_eq!(refusal(&mut early, "INSERT INTO a DEFAULT VALUES").code, "25006");
    await_rows(
        &mut moving.pair.target,
        "SELECT count(*) FROM a",
        &commits.into_inner().to_string(),
    );
    let log = std::fs::read_to_string(moving.pair.postgres.directory().join("log")).unwrap();
    assert!(!log.contains("deadlock"), "{log}");
}
