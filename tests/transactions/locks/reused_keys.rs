//! A transaction writes a key that another one has freed since its snapshot. PostgreSQL shows both
//! rows. Here the write commits, and a read that would miss the old row fails.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests::client::Client;

use super::{code, connect, number, run, start};

/// Leaves `writer` in a block whose snapshot has the row 1, which is deleted now.
fn begin_before_delete(writer: &mut Client, other: &mut Client) {
    run(other, "delete from t");
    run(other, "insert into t select g, g, g, 0 from generate_series(1, 20) as g");
    run(writer, "begin isolation level repeatable read");
    run(writer, "set local enable_seqscan = off");
    assert_eq!(number(writer, "select count(*) from t"), 20);
    run(other, "delete from t where id = 1");
}

fn check_reused_key(writer: &mut Client, other: &mut Client) {
    for sql in [
        "select * from t",
        "select * from t where id = 1",
        "select * from t where k = 1",
        "update t set n = 5 where id = 1",
        "update t set n = 5 where k = 1",
        "delete from t where u = 1",
    ] {
        begin_before_delete(writer, other);
        run(writer, "insert into t values (1, 99, 99, 9)");
        assert_eq!(code(&writer.execute(sql)), "40001", "{sql}");
        run(writer, "rollback");
    }

    begin_before_delete(writer, other);
    run(writer, "savepoint s");
    run(writer, "insert into t values (1, 99, 99, 9), (21, 21, 21, 0)");
    run(writer, "rollback to s");
    assert_eq!(number(writer, "select sum(k) from t"), 210);
    run(writer, "insert into t values (1, 99, 99, 9)");
    run(writer, "update t set n = 2 where id = 2");
    assert_eq!(number(writer, "select n from t where id = 2"), 2);
    run(writer, "commit");
    assert_eq!(number(other, "select sum(n) from t"), 11);
}

#[test]
fn a_reused_key_never_changes_the_snapshot() {
    let (_directory, partita) = start(3);
    let (mut writer, mut other) = (connect(partita.address()), connect(partita.address()));
    let columns = "id int primary key, k int, u int, n int";
    for partitions in [1, 8] {
        let partitioning = format!("partition by hash (id) with (partitions = {partitions})");
        run(&mut other, &format!("create table t ({columns}) {partitioning}"));
        run(&mut other, "create index on t (k)");
        // Without a unique index, the insert is buffered.
        check_reused_key(&mut writer, &mut other);
        run(&mut other, "create unique index on t (u)");
        check_reused_key(&mut writer, &mut other);

        begin_before_delete(&mut writer, &mut other);
        run(&mut writer, "insert into t values (99, 99, 1, 9)");
        assert_eq!(number(&mut writer, "select k from t where id = 1"), 1);
        // A plan that does not use the index finds both rows.
        match writer.value("select sum(k) from t where u = 1") {
            Ok(sum) => assert_eq!(sum.as_deref(), Some("100")),
            failed => assert_eq!(code(&failed), "40001"),
        }
        run(&mut writer, "rollback");
        run(&mut other, "drop table t");
    }
}
