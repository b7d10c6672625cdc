//! A statement that has waited runs again as if it had been sent after the wait.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::{code, connect, number, run, start, until_waiting, waiting_for};

#[test]
fn a_new_snapshot_is_read_through_the_new_schema() {
    let (_directory, partita) = start(1);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    let delete = "delete from t where id = 1 or not exists (select from s where s.id = t.id)";
    for (source, change) in [
        (
            "create table s (id int, a int) partition by range (a); \
             create table s1 partition of s for values from (0) to (9); insert into s table t",
            "create table s2 partition of s default; update s set a = a + 100",
        ),
        (
            "create table s as table t",
            "create table c () inherits (s); \
             with moved as (delete from only s returning *) insert into c table moved",
        ),
        (
            "create table o as table t; create view s as table o",
            "create table n as table o; create or replace view s as table n; delete from o",
        ),
    ] {
        other.execute_all("create schema postgres; create table t (id int, a int)").unwrap();
        other.execute_all(&format!("insert into t values (1, 1), (2, 2); {source}")).unwrap();
        other.execute_all("begin; update t set a = a + 1").unwrap();
        assert_eq!(waiting_for(&mut waiter, delete, &mut other, &[change, "commit"]), "00000");
        assert_eq!(number(&mut waiter, "select count(*) from t"), 1, "{change}");
        run(&mut other, "drop schema postgres cascade");
    }
}

/// The writer waits for a row of the child, and gets it before the catalog has the parent's rule.
/// That is a race, so it is repeated.
#[test]
fn a_new_snapshot_is_written_through_the_new_rules() {
    let (_directory, partita) = start(3);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    let tables = "create table t (a int); create table c () inherits (t); \
                  create table log (a int); insert into c values (1)";
    other.execute_all(tables).unwrap();
    let rule = "create rule r as on update to t do also insert into log values (old.a)";
    for round in 1..=20 {
        other.execute_all("begin; update c set a = a + 1").unwrap();
        let update = "update t set a = a + 1";
        assert_eq!(waiting_for(&mut waiter, update, &mut other, &[rule, "commit"]), "00000");
        assert_eq!(number(&mut waiter, "select count(*) from log"), round);
        run(&mut other, "drop rule r on t");
    }
}

#[test]
fn literals_are_read_as_the_new_type() {
    let (_directory, partita) = start(1);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    for (old, new, text) in [
        ("date", "timestamp", "2020-01-01 10:00:00"),
        ("int", "text", "007"),
        ("real", "float8", "0.123456789012"),
    ] {
        for write in ["insert into t values (2, '{}')", "update t set v = '{}' where id = 1"] {
            run(&mut other, &format!("create table t (id int primary key, v {old})"));
            run(&mut other, "insert into t values (1)");
            other.execute_all(&format!("begin; alter table t alter v type {new}")).unwrap();
            let write = write.replace("{}", text);
            assert_eq!(waiting_for(&mut waiter, &write, &mut other, &["commit"]), "00000");
            assert_eq!(other.value("select max(v) from t").unwrap().unwrap(), text, "{write}");
            run(&mut other, "drop table t");
        }
    }
}

/// Its second attempt would not find the cursor, and so take another branch than the first.
#[test]
fn a_statement_that_has_closed_a_cursor_does_not_run_again() {
    let (_directory, partita) = start(1);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    let closing = "create function closing() returns bool language plpgsql as $$ begin \
                   if exists (select from pg_cursors where name = 'c') then execute 'close c'; end if; \
                   return true; end $$";
    other.execute_all(&format!("create table t as select 1 as a; {closing}")).unwrap();
    other.execute_all("begin; update t set a = 2").unwrap();
    waiter.execute_all("begin; declare c cursor for select 1").unwrap();
    let update = "update t set a = 3 where closing()";
    assert_eq!(waiting_for(&mut waiter, update, &mut other, &["commit"]), "40001");
}

/// Its data cannot be read twice, so it waits before it is bound.
#[test]
fn copy_waits_for_a_schema_change_and_keeps_the_next_one_waiting() {
    let (_directory, partita) = start(2);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table t (v int) with (partitions = 4)");
    other.execute_all("begin; alter table t alter v type text").unwrap();
    std::thread::scope(|scope| {
        let copying = scope.spawn(|| waiter.copy_in("copy t from stdin", "007\n").unwrap());
        until_waiting(&mut other, 1);
        run(&mut other, "commit");
        assert_eq!(copying.join().unwrap().count(), 1);
    });
    assert_eq!(other.value("table t").unwrap().unwrap(), "007");

    run(&mut waiter, "begin");
    waiter.copy_in("copy t from stdin", "").unwrap();
    run(&mut other, "set lock_timeout = '10ms'");
    assert_eq!(code(&other.execute("alter table t add w int")), "55P03");
}

#[test]
fn copy_follows_a_change_of_its_parent() {
    let (_directory, partita) = start(2);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table p (id int primary key, k int); insert into p values (1)");
    run(&mut other, "create table c (r int references p)");
    run(&mut other, "begin; alter table p drop k");
    std::thread::scope(|scope| {
        let copying = scope.spawn(|| waiter.copy_in("copy c from stdin", "1\n").unwrap());
        until_waiting(&mut other, 1);
        run(&mut other, "commit");
        assert_eq!(copying.join().unwrap().count(), 1);
    });
}

#[test]
fn an_insert_that_has_waited_for_a_dropped_identity_goes_without_it() {
    let (_directory, partita) = start(2);
    let (mut waiter, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table t (v int, s int generated by default as identity)");
    run(&mut other, "begin; alter table t alter s drop identity, alter s set default 7");
    std::thread::scope(|scope| {
        let inserting = scope.spawn(|| waiter.value("insert into t select 1 returning s"));
        until_waiting(&mut other, 1);
        run(&mut other, "commit");
        assert_eq!(inserting.join().unwrap().unwrap().unwrap(), "7");
    });
}

#[test]
fn a_block_writes_its_rewritten_partition_after_another_has_rewritten_a_referencing_table() {
    let (_directory, partita) = start(2);
    let (mut block, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table p (id int primary key, n int) partition by list (id)");
    run(&mut other, "create table p_1 partition of p default");
    run(&mut other, "create table c (r int references p, s bigint)");
    run(&mut block, "begin; alter table p alter n type bigint");
    run(&mut other, "alter table c alter s type int");
    run(&mut block, "insert into p values (1, 1); commit");
    assert_eq!(other.value("select n from p").unwrap().unwrap(), "1");
}

#[test]
fn a_cursor_that_reads_the_clock_outlives_a_change_before_its_first_fetch() {
    let (_directory, partita) = start(2);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table t (id int primary key); insert into t values (1)");
    run(&mut reader, "begin; declare c cursor for select id, now() from t");
    run(&mut other, "alter table t add v int");
    assert_eq!(reader.execute("fetch all c").unwrap().count(), 1);
}
