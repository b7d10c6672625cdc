# A write that has waited for a table's lock keeps its place in the queue while its transaction
# holds other locks, for which the next in the queue may wait.

isolation "read committed"
setup {
    CREATE TABLE entry (n int) PARTITION BY HASH (n) WITH (partitions = 4);
    CREATE TABLE total (id int PRIMARY KEY, n int);
    CREATE TABLE counted (n int);
    INSERT INTO total VALUES (1, 0);
    INSERT INTO counted VALUES (1);
    CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM count(*) FROM counted; RETURN NEW; END';
    CREATE TRIGGER look BEFORE INSERT ON counted FOR EACH ROW EXECUTE FUNCTION look();
}
teardown { DROP TABLE entry, total, counted; DROP FUNCTION look; }
check { SELECT 'entry' AS place, n FROM entry UNION ALL SELECT 'total', n FROM total UNION ALL SELECT 'counted', n FROM counted ORDER BY 1, 2; }

session s1
setup { BEGIN; }
step lock_entry { LOCK entry IN SHARE MODE; }
step lock_total { LOCK total IN EXCLUSIVE MODE; }
step lock_counted { LOCK counted IN SHARE ROW EXCLUSIVE MODE; INSERT INTO counted VALUES (2); }
step commit1 { COMMIT; }

session s2
setup { BEGIN; }
step raise { UPDATE total SET n = n + 1 WHERE id = 1; }
step insert { INSERT INTO entry SELECT generate_series(1, 8); }
step hold { SELECT * FROM total WHERE id = 1 FOR UPDATE; }
step open { DECLARE c CURSOR FOR SELECT * FROM counted; FETCH c; }
step current { DELETE FROM counted WHERE CURRENT OF c; }
step both { WITH t AS (UPDATE total SET n = n + 1) INSERT INTO entry SELECT generate_series(11, 18); }
step next { INSERT INTO counted SELECT (SELECT max(n) FROM counted) + i FROM generate_series(1, 2) i; }
step commit2 { COMMIT; }

session s3
setup { BEGIN; }
step share { LOCK entry IN SHARE MODE; }
step exclude { LOCK entry IN EXCLUSIVE MODE; }
step shut { LOCK total IN EXCLUSIVE MODE; }
step scale { UPDATE total SET n = n * 10 WHERE id = 1; }
step commit3 { COMMIT; }

permutation lock_entry raise insert exclude commit1 commit2 scale commit3
permutation lock_total insert hold shut commit1 raise commit2 commit3
permutation lock_total insert both share commit1 commit2 commit3

# The statement runs again, also if it is a trigger that sends its rows.
permutation lock_counted next commit1 commit2 commit3
permutation lock_counted raise next commit1 commit2 commit3
permutation raise open lock_counted current commit1 commit2 commit3
