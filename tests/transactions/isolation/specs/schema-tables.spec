# A table that a transaction changes, and others that write it or change it too.

isolation "read committed"
setup { CREATE TABLE st (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO st SELECT g, g FROM generate_series(1, 20) g; }
teardown { DROP TABLE st; }
check { SELECT * FROM st WHERE id IN (1, 2, 30) ORDER BY id; }
check { SELECT count(*) FROM st; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step atype { ALTER TABLE st ALTER COLUMN v TYPE text USING 'v' || v; }
step aadd { ALTER TABLE st ADD COLUMN w int DEFAULT 7; }
step anull { ALTER TABLE st ALTER COLUMN v SET NOT NULL; }
step aindex { CREATE UNIQUE INDEX st_v ON st (v); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step binsert { INSERT INTO st (id, v) VALUES (30, 3); }
step bnull { INSERT INTO st (id, v) VALUES (30, NULL); }
step bdelete { DELETE FROM st WHERE id = 1; }
step badd { ALTER TABLE st ADD COLUMN x int DEFAULT 8; }
step bbegin { BEGIN; }
step bc { COMMIT; }

permutation atype binsert ac
permutation atype binsert ar
permutation atype bdelete ac
permutation aadd badd ac
permutation aadd badd ar
permutation aadd binsert ac
permutation anull bnull ac
permutation aindex binsert ac
permutation bbegin binsert atype bc ac
permutation bbegin bdelete atype bc ar
