# A write that began after another was acknowledged is never seen without it.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE cr (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO cr VALUES (1, 0), (2, 0); }
teardown { DROP TABLE cr; }

session w
step first { UPDATE cr SET v = 1 WHERE id = 1; }
step second { UPDATE cr SET v = 1 WHERE id = 2; }

session r
setup { BEGIN ISOLATION LEVEL :isolation; }
step both { SELECT id, v FROM cr ORDER BY id; }
step one { SELECT v FROM cr WHERE id = 1; }
step two { SELECT v FROM cr WHERE id = 2; }
step c { COMMIT; }

permutation first both second both c
permutation two first second one both c
permutation first second two one c
