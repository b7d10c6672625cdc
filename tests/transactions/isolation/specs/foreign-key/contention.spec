# Whoever references a row shares it with others that do, past those who wait to delete it, and with changes that leave its key as it is.

isolation "read committed" "repeatable read"
setup { CREATE TABLE kp (id int PRIMARY KEY, k int UNIQUE, n int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE kc (id int PRIMARY KEY, p int REFERENCES kp) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO kp VALUES (1, 10, 0), (2, 20, 0); }
teardown { DROP TABLE kc; DROP TABLE kp; }
check { SELECT id, k, n FROM kp ORDER BY id; }
check { SELECT id, p FROM kc ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ains1 { INSERT INTO kc VALUES (1, 1); }
step ains2 { INSERT INTO kc VALUES (2, 2); }
step aupd { UPDATE kp SET n = n + 1 WHERE id = 2; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bdel { DELETE FROM kp WHERE id = 1; }
step bc { COMMIT; }

session s3
setup { BEGIN ISOLATION LEVEL :isolation; }
step cins1 { INSERT INTO kc VALUES (3, 1); }
step cins2 { INSERT INTO kc VALUES (4, 2); }
step csame { UPDATE kp SET id = 1, k = 10, n = n + 5 WHERE id = 1; }
step call { UPDATE kp SET k = k, n = n + 5; }
step cc { COMMIT; }

permutation ains1 bdel cins1 cc ac bc
permutation ains1 cins2 bdel cins1 aupd ac cc bc
permutation ains1 csame ac cc bc
permutation ains1 ains2 call ac cc bc
permutation csame ains1 cc ac bc
