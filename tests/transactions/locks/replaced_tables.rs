//! A snapshot that has read a table gets its rows again or 40001, whatever replaces the table.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::{code, connect, number, run, start};

/// In PostgreSQL, removing a partition waits for the table's readers. Here the readers get an error
/// that their snapshot is too old, so none of them misses rows.
#[test]
fn snapshots_miss_no_rows_of_partitions_that_go() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    run(&mut other, "create table k (a int) partition by list (a)");
    for part in 1..=3 {
        run(&mut other, &format!("create table k{part} partition of k for values in ({part})"));
    }
    run(&mut other, "create table middle partition of k default partition by list (a)");
    for part in 4..=5 {
        run(
            &mut other,
            &format!("create table k{part} partition of middle for values in ({part})"),
        );
    }
    run(&mut other, "insert into k select generate_series(1, 5)");
    for (change, left) in [
        ("alter table middle detach partition k5", 4),
        ("drop table k4", 3),
        ("alter table k detach partition k3", 2),
        ("drop table k2", 1),
    ] {
        run(&mut reader, "begin isolation level repeatable read");
        assert_eq!(number(&mut reader, "select count(*) from k"), left + 1);
        run(&mut other, change);
        assert_eq!(code(&reader.execute("select count(*) from k")), "40001", "{change}");
        run(&mut reader, "rollback");
        assert_eq!(number(&mut reader, "select count(*) from k"), left);
    }
}

/// The same holds for other changes after which a name would lead a snapshot to fewer rows or
/// values. Its own changes, and those of tables that it has not read, do not end it.
#[test]
fn snapshots_miss_no_rows_of_tables_that_are_replaced() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    let plain = "create table t (a int); insert into t values (1)";
    let swap = "create table n as table t; drop table t; alter table n rename to t";
    let column = "alter table t add b int; update t set b = a; alter table t drop a; \
                  alter table t rename b to a";
    let inherited =
        "create table t (a int); create table c () inherits (t); insert into c values (1)";
    let default = "create table t (a int) partition by list (a); \
                   create table d partition of t default; insert into t values (1)";
    let moved = "create table c as table d; delete from d; \
                 alter table t attach partition c for values in (1)";
    let read = "select count(*) from t where a = 1";
    for (tables, change) in [
        (plain, swap),
        (plain, column),
        (inherited, "alter table c no inherit t"),
        (inherited, "drop table c"),
        (default, moved),
    ] {
        other.execute_all(tables).unwrap();
        run(&mut reader, "begin isolation level repeatable read");
        assert_eq!(number(&mut reader, read), 1);
        other.execute_all(change).unwrap();
        assert_eq!(code(&reader.execute(read)), "40001", "{change}");
        run(&mut reader, "rollback");
        run(&mut other, "drop table if exists t, c cascade");
    }
    other.execute_all(plain).unwrap();
    run(&mut reader, "begin isolation level repeatable read");
    assert_eq!(number(&mut reader, read), 1);
    other.execute_all("create table unread (a int); alter table t add c int").unwrap();
    assert_eq!(number(&mut reader, read), 1);
    reader.execute_all(swap).unwrap();
    assert_eq!(number(&mut reader, read), 1);
}

/// The change may take several commits, and the two reads may reach the rows in different ways.
#[test]
fn a_replacement_is_noticed_by_every_way_to_its_rows() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    let tables = "create schema s; create table t (a int); create table c () inherits (t); \
                  insert into c values (1); create view v as table t";
    let swap = ["create table n as table c; drop table c", "alter table n rename to c"];
    let column = [
        "drop view v; alter table t add b int; update t set b = a; alter table t drop a",
        "alter table t rename b to a",
    ];
    let view = ["create table n as table t", "create or replace view v as table n"];
    let unlink = ["alter table c no inherit t", "select"];
    let same_view = ["drop view v", "create view v as table t"];
    run(&mut reader, "set search_path = s");
    run(&mut other, "set search_path = s");
    for (first, changes, second, expected) in [
        ("table c", swap, "table c", "40001"),
        ("table t", swap, "table c", "40001"),
        ("copy c to stdout", swap, "table c", "40001"),
        ("table c", swap, "copy c to stdout", "40001"),
        ("table t", column, "table t", "40001"),
        ("table v", view, "table v", "40001"),
        ("table c", unlink, "table t", "40001"),
        ("table c", unlink, "table c", "00000"),
        ("table t", unlink, "insert into t values (2)", "00000"),
        ("table v", same_view, "table v", "00000"),
    ] {
        other.execute_all(tables).unwrap();
        run(&mut reader, "begin isolation level repeatable read");
        assert_eq!(reader.execute(first).unwrap().rows.len(), 1, "{first}");
        for change in changes {
            run(&mut reader, "select 1");
            other.execute_all(change).unwrap();
        }
        assert_eq!(code(&reader.execute(second)), expected, "{first}; {changes:?}; {second}");
        run(&mut reader, "rollback");
        run(&mut other, "drop schema s cascade");
    }
}

/// A name that appears after the first read is guarded from the read that uses it.
#[test]
fn a_replacement_is_noticed_under_a_later_name() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    let swap = "create table n as table u; drop table u; alter table n rename to u";
    let column = "alter table t add c int; update t set c = b; alter table t drop b; \
                  alter table t rename c to b";
    for (renaming, read, change) in [
        ("alter table t rename to u", "select count(a) from u", swap),
        ("alter table t rename a to b", "select count(b) from t", column),
    ] {
        other.execute_all("create table t (a int); insert into t values (1)").unwrap();
        run(&mut reader, "begin isolation level repeatable read");
        assert_eq!(number(&mut reader, "select count(*) from t"), 1);
        run(&mut other, renaming);
        assert_eq!(number(&mut reader, read), 1);
        other.execute_all(change).unwrap();
        assert_eq!(code(&reader.execute(read)), "40001", "{change}");
        run(&mut reader, "rollback");
        run(&mut other, "drop table if exists t, u");
    }
}
