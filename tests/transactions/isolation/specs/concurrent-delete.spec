# A row that is deleted after the snapshot of who wants to change it.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE cd (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO cd VALUES (1, 0), (2, 0); }
teardown { DROP TABLE cd; }
check { SELECT id, n FROM cd ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step adel { DELETE FROM cd WHERE id = 1; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM cd; }
step bupd { UPDATE cd SET n = 5 WHERE id = 1; }
step bscan { UPDATE cd SET n = n + 5 WHERE n = 0; }
step bdel { DELETE FROM cd WHERE id = 1; }
step bnone { UPDATE cd SET n = 7 WHERE id = 3; }
step bc { COMMIT; }

session s3
step cins { INSERT INTO cd VALUES (3, 0); }

permutation br adel bupd ac bc
permutation br adel ac bscan bc
permutation br adel ac bdel bc
permutation br cins bnone bc
