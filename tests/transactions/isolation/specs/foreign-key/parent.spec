# A row that references another one, against the deletion and the change of that one, in both orders.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE fp (id int PRIMARY KEY, k int UNIQUE, n int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE fc (id int PRIMARY KEY, p int REFERENCES fp, k int REFERENCES fp (k)) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO fp VALUES (1, 10, 0), (2, 20, 0); }
teardown { DROP TABLE fc; DROP TABLE fp; }
check { SELECT id, k, n FROM fp ORDER BY id; }
check { SELECT id, p, k FROM fc ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ains { INSERT INTO fc VALUES (1, 1, NULL); }
step akey { INSERT INTO fc VALUES (1, NULL, 10); }
step anew { INSERT INTO fc VALUES (1, 3, NULL); }
step aold { UPDATE fc SET p = 1 WHERE id = 5; }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM fp; }
step bdel { DELETE FROM fp WHERE id = 1; }
step bupd { UPDATE fp SET id = 5 WHERE id = 1; }
step bkey { UPDATE fp SET k = 11 WHERE id = 1; }
step bn { UPDATE fp SET n = n + 1 WHERE id = 1; }
step bnew { INSERT INTO fp VALUES (3, 30, 0); }
step bc { COMMIT; }
step bb { ROLLBACK; }

permutation ains bdel ac bc
permutation ains bdel ar bc
permutation ains bupd ac bc
permutation ains bn ac bc
permutation bdel ains bc ac
permutation bdel ains bb ac
permutation bupd ains bc ac
permutation bn ains bc ac
permutation akey bkey ac bc
permutation bkey akey bc ac
permutation bkey akey bb ac
permutation bdel akey bc ac
permutation bnew anew bc ac
permutation br ains ac bdel bc
