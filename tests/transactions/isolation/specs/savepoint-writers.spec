# What is rolled back to a savepoint is seen by nobody, and others write the row once the whole transaction has ended.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE sw (id int PRIMARY KEY, v text) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO sw VALUES (1, 'old'), (2, 'old'); }
teardown { DROP TABLE sw; }
check { SELECT id, v FROM sw ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step a1 { UPDATE sw SET v = v || ' a' WHERE id = 1; }
step sp { SAVEPOINT one; }
step a2 { UPDATE sw SET v = v || ' lost' WHERE id = 1; INSERT INTO sw VALUES (3, 'lost'); }
step back { ROLLBACK TO one; }
step rel { RELEASE one; }
step ar { SELECT id, v FROM sw ORDER BY id; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT id, v FROM sw ORDER BY id; }
step b1 { UPDATE sw SET v = v || ' b' WHERE id = 1; }
step b2 { UPDATE sw SET v = v || ' b' WHERE id = 2; }
step bc { COMMIT; }

permutation a1 sp a2 back ar ac br bc
permutation a1 sp a2 br back b1 ac bc
permutation a1 sp a2 rel ac b1 bc
permutation sp a2 b2 back ar bc ac
