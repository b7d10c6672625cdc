//! Changes of a sequence beside its users on another coordinator.

use tests::client::Client;
use tests::partita::Cluster;
use tests::wait;

use super::{SOON, code, connect, number, run, until_waiting};

const NEXT: &str = "select nextval('t_id_seq')";

#[test]
fn a_change_and_the_users_of_another_coordinator_wait_for_each_other() {
    let directory = tempfile::Builder::new().prefix("partita-locks-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    let second = cluster.add_coordinator().unwrap();
    let [mut changer, mut watcher] = [(); 2].map(|()| connect(cluster.address()));
    let mut user = connect(cluster.address_of(second));
    let known = "select count(*) from partita.coordinators where address <> ''";
    assert!(wait::until(SOON, || (number(&mut watcher, known) == 2).then_some(())).is_some());
    run(&mut changer, "create table t (id serial primary key, v int)");

    change_waits(&mut changer, &mut user, &mut watcher);
    user_waits(&mut changer, &mut user, &mut watcher);
    deadlock_has_one_victim(&mut changer, &mut user, &mut watcher);
    values_stay_unique(&mut changer, &mut user);
}

fn change_waits(changer: &mut Client, user: &mut Client, watcher: &mut Client) {
    run(user, "begin");
    assert_eq!(number(user, NEXT), 1);
    let locks = "select count(*) from pg_locks where relation = 't_id_seq'::regclass";
    assert_eq!(number(watcher, locks), 0, "an ordinary use asks no worker");
    std::thread::scope(|scope| {
        let change = scope.spawn(|| run(changer, "alter sequence t_id_seq increment 10"));
        until_waiting(watcher, 1);
        assert_eq!(number(watcher, locks), 2);
        assert_eq!(number(user, NEXT), 2);
        run(user, "commit");
        change.join().unwrap();
    });
    assert_eq!(number(user, NEXT), 12);
}

fn user_waits(changer: &mut Client, user: &mut Client, watcher: &mut Client) {
    run(changer, "begin; alter sequence t_id_seq increment 1");
    assert_eq!(number(changer, NEXT), 13);
    std::thread::scope(|scope| {
        let next = scope.spawn(|| number(user, NEXT));
        until_waiting(watcher, 1);
        assert_eq!(number(changer, NEXT), 14);
        run(changer, "commit");
        assert_eq!(next.join().unwrap(), 15);
    });
}

fn deadlock_has_one_victim(changer: &mut Client, user: &mut Client, watcher: &mut Client) {
    run(changer, "insert into t values (0, 0); set deadlock_timeout = '50ms'");
    run(user, "set deadlock_timeout = '50ms'");
    run(user, "begin; update t set v = 1");
    run(changer, "begin; alter sequence t_id_seq maxvalue 1000000");
    let attempt = |client: &mut Client, sql: &str| {
        let outcome = code(&client.execute(sql));
        run(client, "rollback");
        outcome
    };
    let mut outcomes = std::thread::scope(|scope| {
        let next = scope.spawn(|| attempt(user, NEXT));
        until_waiting(watcher, 1);
        [attempt(changer, "update t set v = 2"), next.join().unwrap()]
    });
    outcomes.sort();
    assert_eq!(outcomes, ["00000", "40P01"]);
}

/// The primary key refuses a value that is given twice.
fn values_stay_unique(changer: &mut Client, user: &mut Client) {
    const INSERT: &str = "insert into t (v) values (1)";
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| {
            for round in 0..10 {
                let cache = 1 + round % 2 * 20;
                run(changer, &format!("begin; alter sequence t_id_seq cache {cache}"));
                run(changer, INSERT);
                run(changer, "commit");
            }
        });
        while !changes.is_finished() {
            run(user, INSERT);
        }
    });
}
