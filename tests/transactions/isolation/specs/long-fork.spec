# Two writers of two rows, two readers: the readers must not see them in different orders.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE lf (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO lf VALUES (1, 0), (2, 0); }
teardown { DROP TABLE lf; }

session w1
step x { UPDATE lf SET v = 1 WHERE id = 1; }

session w2
step y { UPDATE lf SET v = 1 WHERE id = 2; }

session r1
setup { BEGIN ISOLATION LEVEL :isolation; }
step r1x { SELECT v FROM lf WHERE id = 1; }
step r1y { SELECT v FROM lf WHERE id = 2; }
step r1c { COMMIT; }

session r2
setup { BEGIN ISOLATION LEVEL :isolation; }
step r2x { SELECT v FROM lf WHERE id = 1; }
step r2y { SELECT v FROM lf WHERE id = 2; }
step r2c { COMMIT; }

permutation r1x x r2x y r1y r2y r1c r2c
permutation x r1x r2y y r1y r2x r1c r2c
