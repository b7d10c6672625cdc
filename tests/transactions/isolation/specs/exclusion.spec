# Overlapping rows on different partitions, written by two at once: the second waits for the first's outcome.

isolation "read committed" "repeatable read"
setup { CREATE TABLE spans (id int PRIMARY KEY, during int4range, EXCLUDE USING gist (during WITH &&)) PARTITION BY HASH (id) WITH (partitions = 8); }
teardown { DROP TABLE spans; }
check { SELECT id FROM spans ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ai { INSERT INTO spans VALUES (1, '[1,5)'); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bs { SELECT count(*) FROM spans; }
step bi { INSERT INTO spans VALUES (2, '[4,9)'); }
step bc { COMMIT; }

permutation ai bi ac bc
permutation ai bi ar bc
permutation bs ai ac bi bc
