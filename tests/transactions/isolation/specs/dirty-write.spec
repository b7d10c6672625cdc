# Two transactions write the same two rows in the same order: the second waits for the first, and no mixture stays.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE dw (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO dw VALUES (1, 0), (2, 0); }
teardown { DROP TABLE dw; }
check { SELECT id, v FROM dw ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step a1 { UPDATE dw SET v = 1 WHERE id = 1; }
step a2 { UPDATE dw SET v = 1 WHERE id = 2; }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step b1 { UPDATE dw SET v = 2 WHERE id = 1; }
step b2 { UPDATE dw SET v = 2 WHERE id = 2; }
step bc { COMMIT; }

permutation a1 a2 ac b1 b2 bc
permutation a1 b1 a2 ac b2 bc
permutation a1 b1 a2 ar b2 bc
permutation a1 a2 b2 ac b1 bc
