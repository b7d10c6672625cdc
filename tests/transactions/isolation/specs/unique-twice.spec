# The same key inserted by two at once, on the key's own partition and through a unique global index: the second waits for the first's outcome.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE ut (id int PRIMARY KEY, email text UNIQUE) PARTITION BY HASH (id) WITH (partitions = 8); }
teardown { DROP TABLE ut; }
check { SELECT count(*) FROM ut; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ak { INSERT INTO ut VALUES (1, 'a'); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bk { INSERT INTO ut VALUES (1, 'b'); }
step be { INSERT INTO ut VALUES (2, 'a'); }
step bn { INSERT INTO ut VALUES (1, 'b') ON CONFLICT DO NOTHING; }
step bu { INSERT INTO ut VALUES (1, 'b') ON CONFLICT (id) DO UPDATE SET email = 'c'; }
step bc { COMMIT; }

permutation ak bk ac bc
permutation ak bk ar bc
permutation ak be ac bc
permutation ak be ar bc
permutation ak bn ar bc
permutation ak bu ar bc
