# Rows that are locked after others have changed, or deleted, them.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE rl (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO rl VALUES (1, 0), (2, 0); }
teardown { DROP TABLE rl; }
check { SELECT id, n FROM rl ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step aupd { UPDATE rl SET n = n + 1 WHERE id = 1; }
step adel { DELETE FROM rl WHERE id = 1; }
step alock { SELECT id, n FROM rl WHERE id = 1 FOR UPDATE; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM rl; }
step bsp { SAVEPOINT s; }
step block { SELECT id, n FROM rl ORDER BY id FOR UPDATE; }
step bshare { SELECT id, n FROM rl WHERE id = 1 FOR SHARE; }
step bskip { SELECT id, n FROM rl ORDER BY id FOR UPDATE SKIP LOCKED; }
step bupd { UPDATE rl SET n = n + 5 WHERE id = 1; }
step bback { ROLLBACK TO s; }
step btable { LOCK TABLE rl IN SHARE ROW EXCLUSIVE MODE; }
step bc { COMMIT; }

permutation br aupd block ac bc
permutation br aupd ac bshare bc
permutation br adel block ac bc
permutation br aupd ac bskip bc
permutation br aupd bskip ac bc
permutation br alock bupd ac bc
permutation br bsp aupd ac block bback bupd bback bc
permutation aupd btable ac bupd bc
