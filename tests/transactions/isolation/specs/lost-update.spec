# Both read a counter and write what they have read plus one.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE lu (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO lu VALUES (1, 0), (2, 0); }
teardown { DROP TABLE lu; }
check { SELECT id, n FROM lu ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT n FROM lu WHERE id = 1; }
step aw { UPDATE lu SET n = 1 WHERE id = 1; }
step ainc { UPDATE lu SET n = n + 1 WHERE id = 1; }
step ac { COMMIT; }
step aa { ROLLBACK; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT n FROM lu WHERE id = 1; }
step bw { UPDATE lu SET n = 1 WHERE id = 1; }
step binc { UPDATE lu SET n = n + 1 WHERE id = 1; }
step bscan { UPDATE lu SET n = n + 1 WHERE n >= 0; }
step bdel { DELETE FROM lu WHERE id = 1; }
step bc { COMMIT; }

permutation ar br aw bw ac bc
permutation ar br aw ac bw bc
permutation br ainc binc ac bc
permutation br ainc bscan ac bc
permutation br ainc bdel ac bc
permutation br ainc binc aa bc
permutation br ainc bscan aa bc
