# A write by key counts from its statement on, although the row may stay at its coordinator until the commit: others wait for it, and a new index has it.

setup { CREATE TABLE bw (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO bw VALUES (1, 1), (2, 2); }
teardown { DROP TABLE bw; }
check { SELECT * FROM bw ORDER BY id; }

session s1
setup { BEGIN; }
step aupd { UPDATE bw SET n = 2 WHERE id = 1; }
step adel { DELETE FROM bw WHERE id = 2; }
step ains { INSERT INTO bw VALUES (3, 3); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bshare { BEGIN; LOCK TABLE bw IN SHARE MODE; COMMIT; }
step bins { INSERT INTO bw VALUES (3, 30); }
step bagain { INSERT INTO bw VALUES (2, 20); }
step bupd { UPDATE bw SET n = n + 10 WHERE id = 1; }
step bindex { CREATE INDEX ON bw (n); }
step bunique { CREATE UNIQUE INDEX bw_n ON bw (n); }
step bcheck { ALTER TABLE bw ADD CONSTRAINT small CHECK (n < 3); }
step bfind { SELECT id FROM bw WHERE n = 2 ORDER BY id; }

permutation aupd bshare ac
permutation ains bins ac
permutation ains bins ar
permutation adel bagain ac
permutation adel bagain ar
permutation aupd bupd ac
permutation aupd bindex ains ac bfind
permutation aupd bunique ac
permutation aupd adel bunique ac bfind
permutation ains bcheck ac
