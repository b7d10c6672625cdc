# What is not committed is not seen (G1a, G1b), neither through the key nor through a scan nor through an index.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE dr (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); CREATE INDEX ON dr (v); INSERT INTO dr VALUES (1, 0), (2, 0); }
teardown { DROP TABLE dr; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step w1 { UPDATE dr SET v = 1 WHERE id = 1; }
step w2 { UPDATE dr SET v = 2 WHERE id = 1; }
step wi { INSERT INTO dr VALUES (3, 1); }
step c { COMMIT; }
step r { ROLLBACK; }

session s2
step point { SELECT v FROM dr WHERE id = 1; }
step scan { SELECT count(*), sum(v) FROM dr; }
step index { SELECT id FROM dr WHERE v = 1 ORDER BY id; }

permutation w1 wi point scan index r point scan index
permutation w1 point w2 scan c point scan index
