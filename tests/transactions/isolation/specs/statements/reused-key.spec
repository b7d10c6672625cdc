# A transaction inserts the key of a row that was deleted after its snapshot. It goes on with
# other rows, and commits.

setup
{
  CREATE TABLE t (id int PRIMARY KEY, k int, n int);
  CREATE INDEX ON t (k);
  INSERT INTO t VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0);
}

teardown { DROP TABLE t; }

session deleter
step delete { DELETE FROM t WHERE id = 1; }

session inserter
setup { BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL enable_seqscan = off; }
step snapshot { SELECT count(*) FROM t; }
step insert { INSERT INTO t VALUES (1, 9, 9); UPDATE t SET n = 9 WHERE id = 2; }
step other_row { SELECT * FROM t WHERE id = 2; }
step commit { COMMIT; }
step rows { SELECT * FROM t ORDER BY id; }

permutation snapshot delete insert other_row commit rows
