# SELECT … FOR UPDATE of one key waits for a writer and shows its row. It neither locks a key without a row nor waits for its insert.

isolation "read committed"
setup { CREATE TABLE stock (id int PRIMARY KEY, count int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO stock VALUES (1, 10), (2, 20); }
teardown { DROP TABLE stock; }
check { SELECT * FROM stock ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step au { UPDATE stock SET count = count + 1 WHERE id = 1; }
step ad { DELETE FROM stock WHERE id = 1; }
step am { UPDATE stock SET id = 4 WHERE id = 1; }
step ai { INSERT INTO stock VALUES (3, 30); }
step al { SELECT count FROM stock WHERE id = 1 FOR UPDATE; }
step as { SELECT count FROM stock WHERE id = 1 FOR KEY SHARE; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bl { SELECT id, count * 2 FROM stock WHERE id = 1 FOR UPDATE; }
step bn { SELECT count FROM stock WHERE id = 1 FOR NO KEY UPDATE; }
step b3 { SELECT count FROM stock WHERE id = 3 FOR UPDATE; }
step bc { COMMIT; }

permutation au al bl ac bc
permutation ad al bl ac bc
permutation am bl ac bc
permutation bl au bc ac
permutation ai b3 ac b3 bc
permutation b3 ai ac bc
permutation as bn bl ac bc
