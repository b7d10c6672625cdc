# LOCK TABLE keeps readers and writers out, and shows them afterwards what was done; TRUNCATE waits for those who write.

isolation "read committed" "repeatable read"
setup { CREATE TABLE lt (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO lt VALUES (1, 1), (2, 2); }
teardown { DROP TABLE lt; }
check { SELECT id, n FROM lt ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step alock { LOCK TABLE lt; }
step ashare { LOCK TABLE lt IN SHARE MODE; }
step ains { INSERT INTO lt VALUES (3, 3); }
step ac { COMMIT; }

session s2
step ball { SELECT count(*) FROM lt; }
step bone { SELECT n FROM lt WHERE id = 3; }
step btrunc { TRUNCATE lt; }

permutation alock ball ains ac
permutation alock ains bone ac
permutation ashare ball ac
permutation ains ball btrunc ac ball
