# Checks that wait for the commit.

isolation "read committed" "repeatable read" "serializable"
outcome "serializable"
setup { CREATE TABLE dp (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE dc (id int PRIMARY KEY, p int REFERENCES dp DEFERRABLE INITIALLY DEFERRED) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO dp VALUES (1); }
teardown { DROP TABLE dc; DROP TABLE dp; }
check { SELECT id FROM dp ORDER BY id; }
check { SELECT id, p FROM dc ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ains { INSERT INTO dc VALUES (1, 1); }
step anew { INSERT INTO dc VALUES (1, 9); }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bdel { DELETE FROM dp WHERE id = 1; }
step bnew { INSERT INTO dp VALUES (9); }
step bc { COMMIT; }
step br { ROLLBACK; }

permutation ains bdel ac bc
permutation ains bdel bc ac
permutation bdel ains ac bc
permutation bdel ains ac br
permutation anew bnew bc ac
permutation anew bnew ac bc
