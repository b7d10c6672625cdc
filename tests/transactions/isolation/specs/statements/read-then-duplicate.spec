# A serializable transaction that has found a key free, and then cannot insert it, gets a serialization failure if the other one had looked too. Without those reads, or if it has seen the row, it gets a unique violation.

isolation "repeatable read" "serializable"
setup {
    CREATE TABLE rd (id int PRIMARY KEY, email text UNIQUE, code int) PARTITION BY HASH (id) WITH (partitions = 4);
    CREATE TABLE rl (email text UNIQUE);
}
teardown { DROP TABLE rd, rl; }

session s1
step blind { BEGIN ISOLATION LEVEL :isolation; INSERT INTO rd VALUES (1, 'a', 1); COMMIT; }
step first { BEGIN ISOLATION LEVEL :isolation; SET LOCAL enable_seqscan = off; SELECT * FROM rd WHERE id = 1; SELECT * FROM rd WHERE email = 'a'; SELECT * FROM rl WHERE email = 'a'; INSERT INTO rd VALUES (1, 'a', 1); INSERT INTO rl VALUES ('a'); COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; SET LOCAL enable_seqscan = off; }
step snapshot { SELECT 1; }
step by_key { SELECT * FROM rd WHERE id = 1; }
step by_email { SELECT * FROM rd WHERE email = 'a'; }
step scan { SELECT count(*) FROM rd WHERE id > 0; }
step local { SELECT * FROM rl WHERE email = 'a'; }
step same_key { INSERT INTO rd VALUES (1, 'b', 2); }
step same_email { INSERT INTO rd VALUES (2, 'a', 2); }
step same_local { INSERT INTO rl VALUES ('a'); }
step end { ROLLBACK; }

permutation by_key first same_key end
permutation by_email first same_email end
permutation scan first same_key end
permutation local first same_local end
permutation by_key blind same_key end
permutation snapshot first same_key end
permutation first by_key same_key end
permutation first scan same_email end
