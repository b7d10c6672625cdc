# A cursor with SKIP LOCKED runs again for another setting, after a row that it had skipped is gone.

setup {
    CREATE TABLE queue (id int PRIMARY KEY, due timestamptz);
    INSERT INTO queue SELECT generate_series(1, 3), '2020-01-01';
    CREATE FUNCTION is_due(timestamptz) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN $1 < now(); END';
}
teardown { DROP TABLE queue; DROP FUNCTION is_due; }

session s1
step open_all { BEGIN; DECLARE c CURSOR FOR SELECT id FROM queue WHERE due < now() ORDER BY id FOR UPDATE SKIP LOCKED; }
step open_one { BEGIN; DECLARE c CURSOR FOR SELECT id FROM queue WHERE is_due(due) ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step fetch { SET LOCAL app.worker = 'one'; FETCH ALL c; COMMIT; }

session s2
step take { BEGIN; DELETE FROM queue WHERE id = 1; }
step commit { COMMIT; }

permutation take open_all commit fetch
permutation take open_one commit fetch
permutation take open_one fetch commit
