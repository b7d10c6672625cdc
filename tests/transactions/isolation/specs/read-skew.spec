# A transaction reads one row before, and another row after, both were changed together (G-single). A transaction that only reads never fails.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE rs (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO rs VALUES (1, 50), (2, 50); }
teardown { DROP TABLE rs; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step r1 { SELECT v FROM rs WHERE id = 1; }
step r2 { SELECT v FROM rs WHERE id = 2; }
step sum { SELECT sum(v) FROM rs; }
step rc { COMMIT; }

session s2
step move { BEGIN; UPDATE rs SET v = v - 10 WHERE id = 1; UPDATE rs SET v = v + 10 WHERE id = 2; COMMIT; }

permutation r1 move r2 sum rc
permutation sum move sum r1 r2 rc
