# An UPDATE whose values come from a volatile function locks its rows in the same order as any
# other. So the two wait for each other, wherever they are held up, and there is no deadlock.

isolation "read committed"
setup {
    CREATE TABLE t (id int PRIMARY KEY, k int, v int) WITH (partitions = 6);
    CREATE INDEX ON t (k) WITH (scope = global);
    INSERT INTO t SELECT id, 30 - id, 0 FROM generate_series(1, 24) id;
    CREATE FUNCTION next_of(v int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN v + 1; END $$;
}
teardown { DROP TABLE t; DROP FUNCTION next_of; }

session s1
setup { BEGIN; }
step hold_5 { SELECT FROM t WHERE id = 5 FOR UPDATE; }
step hold_12 { SELECT FROM t WHERE id = 12 FOR UPDATE; }
step hold_20 { SELECT FROM t WHERE id = 20 FOR UPDATE; }
step release { COMMIT; }

session s2
setup { BEGIN; }
step by_function { UPDATE t SET v = next_of(v) WHERE k IN (10, 14, 18, 21, 25); }
step commit { COMMIT; }

session s3
step plainly { UPDATE t SET v = v + 10 WHERE k IN (10, 14, 18, 21, 25); }
step read { SELECT min(v), max(v) FROM t; }

permutation hold_5 by_function plainly release commit read
permutation hold_12 by_function plainly release commit read
permutation hold_20 by_function plainly release commit read
