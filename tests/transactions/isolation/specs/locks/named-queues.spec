# A lane runs one task at a time. It is skipped while it is being taken or freed, and is there for
# the first statement after the commit that frees it.

isolation "read committed"
setup {
  CREATE TABLE lanes (id int PRIMARY KEY, busy bool) PARTITION BY HASH (id) WITH (partitions = 8);
  CREATE TABLE tasks (id int PRIMARY KEY, lane int, running bool) PARTITION BY HASH (id) WITH (partitions = 8);
  INSERT INTO lanes VALUES (1, true);
  INSERT INTO tasks VALUES (1, 1, true), (2, 1, false), (3, 1, false);
  CREATE FUNCTION take() RETURNS int LANGUAGE sql AS '
    WITH next AS (
      SELECT id, lane FROM tasks
      WHERE NOT running AND lane IN (SELECT id FROM lanes WHERE NOT busy FOR UPDATE SKIP LOCKED)
      ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED),
    taken AS (UPDATE lanes SET busy = true WHERE id IN (SELECT lane FROM next))
    UPDATE tasks SET running = true WHERE id IN (SELECT id FROM next) RETURNING id';
}
teardown { DROP FUNCTION take; DROP TABLE tasks, lanes; }
check { SELECT * FROM tasks ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step af { WITH done AS (DELETE FROM tasks WHERE id = 1 RETURNING lane) UPDATE lanes SET busy = false WHERE id IN (TABLE done); }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bt { SELECT take(); }
step bc { COMMIT; }
step br { ROLLBACK; }

session s3
step ct { SELECT take(); }

permutation af bt ac ct bc
permutation af ac bt ct bc ct
permutation af ac bt ct br ct
