# What was locked since a savepoint is free after ROLLBACK TO; what was locked before it stays locked, as strongly as it was.

isolation "read committed"
setup { CREATE TABLE sl (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE sc (id int PRIMARY KEY, sl int REFERENCES sl); INSERT INTO sl VALUES (1, 0), (2, 0), (3, 0); }
teardown { DROP TABLE sc; DROP TABLE sl; }
check { SELECT id, n FROM sl ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step akeep { SELECT id FROM sl WHERE id = 1 FOR SHARE; }
step asp { SAVEPOINT one; }
step alock { SELECT id FROM sl ORDER BY id FOR UPDATE; }
step aupd { UPDATE sl SET n = n + 10 WHERE id = 2; }
step ains { INSERT INTO sl VALUES (4, 4); }
step aref { INSERT INTO sc VALUES (1, 3); }
step atable { LOCK TABLE sl IN SHARE ROW EXCLUSIVE MODE; }
step aadv { SELECT pg_advisory_xact_lock(77001); }
step aback { ROLLBACK TO one; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bshare { SELECT id FROM sl WHERE id = 1 FOR SHARE; }
step bupd1 { UPDATE sl SET n = n + 1 WHERE id = 1; }
step bupd2 { UPDATE sl SET n = n + 1 WHERE id = 2; }
step bins { INSERT INTO sl VALUES (4, 5); }
step bdel { DELETE FROM sl WHERE id = 3; }
step btable { LOCK TABLE sl IN SHARE MODE; }
step badv { SELECT pg_advisory_xact_lock(77001); }
step bc { COMMIT; }

permutation akeep asp alock aback bupd2 bshare bupd1 ac bc
permutation akeep asp alock bupd2 aback bc ac
permutation asp aupd bupd2 aback bc ac
permutation asp ains bins aback bc ac
permutation asp aref bdel aback bc ac
permutation asp atable bupd1 aback bc ac
permutation asp aupd btable aback bc ac
permutation asp aadv badv aback bc ac
permutation aadv asp aadv aback badv ac bc
permutation asp aupd aback aupd bupd2 ac bc
