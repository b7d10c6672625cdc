//! A transaction that has written no rows commits only if it still has its locks.

use tests::client::{Client, ClientError};
use tests::process::Signal;
use tests::wait;

use super::{SOON, eventually, start};

/// What a transaction does to the table `$`, which has the row (1, 1), and the value of a row that
/// this would have kept out.
const HOLDERS: [(&str, &str); 12] = [
    ("select * from $ for update", "2"),
    ("select * from $ where id = 1 for key share", "2"),
    ("lock table $ in share mode", "2"),
    ("lock table $; create table made_$ ()", "2"),
    ("select * from $ for share; savepoint s; update $ set v = 5; rollback to s", "2"),
    ("alter table $ alter v set not null", "null"),
    ("alter table $ add check (v > 0)", "-1"),
    ("alter table $ add foreign key (v) references parent", "9"),
    ("alter table $ add unique (v)", "1"),
    ("create unique index on $ (v)", "1"),
    ("alter table $ alter v type smallint", "100000"),
    ("alter table $ rename v to w", "2"),
];

fn code(client: &mut Client, sql: &str) -> String {
    match client.execute(sql) {
        Ok(_) => "00000".to_owned(),
        Err(ClientError::Server(report)) => report.code,
        Err(error) => panic!("{sql}: {error}"),
    }
}

#[test]
fn a_transaction_without_rows_fails_once_its_locks_are_gone() {
    let (_directory, mut cluster, mut other, _) = start();
    other
        .execute("create table parent (id int primary key); insert into parent values (1)")
        .unwrap();
    let of = |sql: &str, number: usize| sql.replace('$', &format!("t{number}"));
    for number in 0..HOLDERS.len() {
        let create = "create table $ (id int primary key, v int); insert into $ values (1, 1)";
        other.execute(&of(create, number)).unwrap();
    }
    let mut holders = Vec::new();
    for (number, (holding, _)) in HOLDERS.iter().enumerate() {
        let mut holder = Client::connect(cluster.address()).unwrap();
        holder.execute(&format!("begin; {}", of(holding, number))).unwrap();
        holders.push(holder);
    }
    cluster.restart_worker(0).unwrap();
    assert_eq!(eventually(&mut other, "select count(*) from parent"), "1");
    for (number, (holder, (holding, value))) in holders.iter_mut().zip(HOLDERS).enumerate() {
        let insert = of(&format!("insert into $ (id, v) values (2, {value})"), number);
        assert_eq!(code(&mut other, &insert), "00000", "{holding}");
        assert_eq!(code(holder, "commit"), "40000", "{holding}");
        // Nothing of it has taken effect, or keeps writers out.
        let update = of("update $ set v = v returning 1", number);
        assert_eq!(other.execute(&update).unwrap().count(), 2, "{holding}");
    }
    assert_eq!(eventually(&mut other, "select to_regclass('made_t3') is null"), "t");
}

#[test]
fn the_first_statement_after_a_pause_learns_that_its_advisory_lock_is_gone() {
    let (_directory, cluster, mut holder, mut other) = start();
    other.execute("create table t (id int primary key)").unwrap();
    holder.execute("begin; select pg_advisory_xact_lock(1); create table made ()").unwrap();
    let mut idle = Client::connect(cluster.address()).unwrap();
    idle.execute("select pg_advisory_lock(2)").unwrap();
    cluster.coordinators[0].process.signal(Signal::Stop);
    let both = "select pg_try_advisory_lock(1) and pg_try_advisory_lock(2)";
    assert!(wait::until(SOON, || (eventually(&mut other, both) == "t").then_some(())).is_some());
    cluster.coordinators[0].process.signal(Signal::Continue);
    assert!(idle.execute("insert into t values (1)").is_err());
    assert!(holder.execute("commit").is_err());
    let untouched = "select count(*) = 0 and to_regclass('made') is null from t";
    assert_eq!(eventually(&mut other, untouched), "t");
}

#[test]
fn a_statement_that_was_paused_does_not_commit_without_its_advisory_lock() {
    let (_directory, cluster, mut holder, mut other) = start();
    other.execute("create table t (id int primary key)").unwrap();
    holder.execute("select pg_advisory_lock(1)").unwrap();
    holder.set_limit(SOON);
    let mut comes_true = |sql: &str| {
        wait::until(SOON, || (eventually(&mut other, sql) == "t").then_some(())).is_some()
    };
    std::thread::scope(|scope| {
        let insert = "insert into t select 1 from pg_sleep(5)";
        let inserting = scope.spawn(move || holder.execute(insert).is_ok());
        assert!(comes_true("select count(*) > 0 from pg_stat_activity where query ~ '^insert'"));
        cluster.coordinators[0].process.signal(Signal::Stop);
        assert!(comes_true("select pg_try_advisory_lock(1)"));
        cluster.coordinators[0].process.signal(Signal::Continue);
        assert!(!inserting.join().unwrap());
    });
    assert_eq!(eventually(&mut other, "select count(*) from t"), "0");
}
