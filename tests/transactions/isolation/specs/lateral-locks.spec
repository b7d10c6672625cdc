# Two workers take the first free job of each queue, and get different ones.

isolation "read committed"
setup { CREATE TABLE jobs (id int PRIMARY KEY, queue int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO jobs SELECT i, i % 2 FROM generate_series(1, 5) i; }
teardown { DROP TABLE jobs; }
check { SELECT count(*) FROM jobs; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step at { SELECT j.id FROM generate_series(0, 1) q, LATERAL (SELECT id FROM jobs WHERE queue = q ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) j ORDER BY 1; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bt { SELECT j.id FROM generate_series(0, 1) q, LATERAL (SELECT id FROM jobs WHERE queue = q ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) j ORDER BY 1; }
step bf { DELETE FROM jobs WHERE id = 5; }
step bd { DELETE FROM jobs WHERE id = 1; }
step bc { COMMIT; }

permutation at bt bf bd ac bc
