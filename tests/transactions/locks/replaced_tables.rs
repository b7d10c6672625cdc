//! A snapshot that has read a table gets its rows again or 40001, whatever replaces the table.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::{code, connect, number, run, start, waiting_for};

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
    let earlier_in_path = "create table postgres.t as table t; drop table public.t";
    let in_public = "create schema postgres; create table public.t as select 1 as a";
    let view = "create table c as select 1 as a; create view t as table c";
    let other_column = "alter table c add b int; update c set b = a; \
                        create or replace view t as select b as a from c";
    for (tables, change) in [
        (plain, swap),
        (in_public, earlier_in_path),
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
    other.execute_all(view).unwrap();
    run(&mut reader, "begin isolation level repeatable read");
    assert_eq!(number(&mut reader, read), 1);
    other.execute_all(other_column).unwrap();
    assert_eq!(code(&reader.execute(read)), "40001");
    run(&mut reader, "rollback");
    run(&mut other, "drop table c cascade");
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

#[test]
fn a_statement_by_key_notices_that_its_partition_was_split() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    let table = "create table t (id int primary key, a int) partition by range (id); \
                 create table t1 partition of t for values from (0) to (100); \
                 insert into t values (70, 1)";
    let split = "alter table t detach partition t1; \
                 create table t2 partition of t for values from (50) to (100); \
                 insert into t2 table t1; delete from t1; \
                 alter table t attach partition t1 for values from (0) to (50)";
    let read = "select a from t where id = 70";
    for second in [read, "update t set a = 0 where id = 70", "delete from t where id = 70"] {
        other.execute_all(table).unwrap();
        run(&mut reader, "begin isolation level repeatable read");
        assert_eq!(number(&mut reader, read), 1);
        other.execute_all(split).unwrap();
        assert_eq!(code(&reader.execute(second)), "40001", "{second}");
        run(&mut reader, "rollback");
        run(&mut other, "drop table t");
    }
}

/// A statement's own snapshot is guarded too, at any isolation level.
#[test]
fn a_replacement_during_a_statement_is_noticed() {
    let (_directory, partita) = start(1);
    let (mut reader, mut other) = (connect(partita.address()), connect(partita.address()));
    let tables = "create table t as select generate_series(1, 2) as id; create table s as table t";
    let known = "create function known(k int) returns bool stable language plpgsql as $$ begin \
                 if k = 2 then perform pg_advisory_xact_lock_shared(1); end if; \
                 return exists (select from s where id = k); end $$";
    let pause = "create function pause() returns int language plpgsql as $$ begin \
                 perform pg_advisory_xact_lock_shared(1); perform from t; return 1; end $$";
    other.execute_all(&format!("{tables}; {known}; {pause}")).unwrap();
    let swap = [
        "create table n as table s; drop table s; alter table n rename to s",
        "select pg_advisory_unlock(1)",
    ];
    run(&mut other, "select pg_advisory_lock(1)");
    let delete = "delete from t where not known(id)";
    assert_eq!(waiting_for(&mut reader, delete, &mut other, &swap), "40001");

    run(&mut other, "select pg_advisory_lock(1)");
    run(&mut reader, "begin isolation level repeatable read");
    let count = "select count(*), pause() from s";
    assert_eq!(waiting_for(&mut reader, count, &mut other, &swap), "00000");
    assert_eq!(code(&reader.execute("table s")), "40001");
}

/// A change that copies the newest rows may commit. Its block would overwrite them unseen.
#[test]
fn a_block_does_not_read_newer_rows_through_its_own_schema_change() {
    let (_directory, partita) = start(1);
    let (mut block, mut other) = (connect(partita.address()), connect(partita.address()));
    for change in [
        "create index on t (b)",
        "alter table t add unique (a, b)",
        "alter table t drop constraint t_pkey",
        "alter table t partition by hash (b) with (partitions = 2)",
    ] {
        for (write, expected) in [
            ("update t set b = 150", "40001"),
            ("delete from t", "40001"),
            ("select from t for share", "00000"),
        ] {
            run(&mut other, "create table t (a int primary key, b int)");
            run(&mut other, "insert into t values (1, 100)");
            run(&mut block, "begin isolation level repeatable read");
            assert_eq!(number(&mut block, "select b from t"), 100);
            run(&mut other, write);
            run(&mut block, "insert into t values (2, 0)");
            run(&mut block, change);
            let update = block.execute("update t set b = 90 where a = 1");
            assert_eq!(code(&update), expected, "{write}; {change}");
            run(&mut block, "rollback");
            run(&mut other, "drop table t");
        }
    }
}
