# A single new row that names its parent by the primary key, in a table without a key of its own. It counts from its statement on, although it may stay at its coordinator until the commit.

isolation "read committed" "repeatable read"
setup { CREATE TABLE np (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE nc (p int REFERENCES np ON DELETE CASCADE, n int); INSERT INTO np VALUES (1, 0), (2, 0); }
teardown { DROP TABLE nc; DROP TABLE np; }
check { SELECT id, n FROM np ORDER BY id; }
check { SELECT p, n FROM nc ORDER BY p; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT count(*) FROM np; }
step ains { INSERT INTO nc VALUES (1, 5); }
step anew { INSERT INTO nc VALUES (3, 5); }
step aupd { UPDATE np SET n = 7 WHERE id = 1; }
step ac { COMMIT; }

session s2
step bdel { DELETE FROM np WHERE id = 1; }
step bn { UPDATE np SET n = n + (SELECT count(*) FROM np o WHERE o.id > np.id) WHERE id = 1; }
step bnew { INSERT INTO np VALUES (3, 0); }
step bshare { BEGIN; LOCK TABLE nc IN SHARE MODE; COMMIT; }
step bindex { CREATE INDEX ON nc (n); }
step bcheck { ALTER TABLE nc ADD CONSTRAINT small CHECK (n < 3); }
step bfind { SELECT p FROM nc WHERE n = 5; }

permutation ains bdel ac
permutation aupd ains bdel ac
permutation ains bn ac
permutation aupd ains bn ac
permutation ar bdel ains ac
permutation ar bn ains ac
permutation ar bnew anew ac
permutation ains bshare ac
permutation ains bindex ac bfind
permutation ains bcheck ac
