# A transaction inserts the key of a row that was deleted after its snapshot. The index entries of
# that row do not lead to the new one.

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
step old_value { SELECT * FROM t WHERE k = 1 AND n = 9; }
step all_values { SELECT * FROM t WHERE k IN (1, 2, 9) AND n = 9 ORDER BY id; }
step change { UPDATE t SET n = 5 WHERE k = 1 AND n = 9; }
step commit { COMMIT; }
step rows { SELECT * FROM t ORDER BY id; }

permutation snapshot delete insert old_value all_values change commit rows
