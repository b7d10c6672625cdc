# ON CONFLICT meets a row that the snapshot does not have.

isolation "read committed" "repeatable read"
setup { CREATE TABLE cs (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO cs VALUES (1, 0); }
teardown { DROP TABLE cs; }
check { SELECT id, v FROM cs ORDER BY id; }

session s1
step ins { INSERT INTO cs VALUES (2, 0); }
step upd { UPDATE cs SET v = 5 WHERE id = 1; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM cs; }
step bnew { INSERT INTO cs VALUES (2, 1) ON CONFLICT DO NOTHING; }
step bup { INSERT INTO cs VALUES (2, 1) ON CONFLICT (id) DO UPDATE SET v = 9; }
step bold { INSERT INTO cs VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = cs.v + 10; }
step bc { COMMIT; }

permutation br ins bnew bc
permutation br ins bup bc
permutation br upd bold bc
permutation br bold bc
