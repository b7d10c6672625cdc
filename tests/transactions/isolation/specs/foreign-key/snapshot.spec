# What a transaction that keeps its snapshot makes of referenced rows that came, went or changed since.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE sp (id int PRIMARY KEY, k int UNIQUE, n int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE sc (id int PRIMARY KEY, p int REFERENCES sp ON DELETE CASCADE, k int REFERENCES sp (k)) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO sp VALUES (1, 10, 0), (2, 20, 0); INSERT INTO sc VALUES (50, 2, NULL); }
teardown { DROP TABLE sc; DROP TABLE sp; }
check { SELECT id, k, n FROM sp ORDER BY id; }
check { SELECT id, p, k FROM sc ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT 1 AS one; }
step ains { INSERT INTO sc VALUES (1, 1, NULL); }
step anew { INSERT INTO sc VALUES (1, 3, NULL); }
step akey { INSERT INTO sc VALUES (1, NULL, 30); }
step akn { INSERT INTO sc VALUES (1, NULL, 10); }
step adel { DELETE FROM sp WHERE id = 2; }
step adel1 { DELETE FROM sp WHERE id = 1; }
step ac { COMMIT; }

session s2
step bdel { DELETE FROM sp WHERE id = 1; }
step bnew { INSERT INTO sp VALUES (3, 30, 0); }
step bn { UPDATE sp SET n = 7 WHERE id = 1; }
step bk { UPDATE sp SET k = 11 WHERE id = 1; }
step bchild { INSERT INTO sc VALUES (60, 2, NULL); }
step bkid { INSERT INTO sc VALUES (61, NULL, 10); }
step bupd { UPDATE sc SET k = 20 WHERE id = 50; }

permutation ar bdel ains ac
permutation ar bnew anew ac
permutation ar bnew akey ac
permutation ar bn ains ac
permutation ar bk akn ac
permutation ar bk ains ac
permutation ar bchild adel ac
permutation ar bkid adel1 ac
permutation adel bchild ac
