# Locks belong to the table: a change waits for locked rows, and a lock or a statement that has waited finds what the table has become.

setup {
  CREATE TYPE entry AS (id int, n int);
  CREATE TABLE typed OF entry (PRIMARY KEY (id));
  CREATE TABLE ti (id int PRIMARY KEY, n int) PARTITION BY HASH (id) WITH (partitions = 4);
  INSERT INTO ti VALUES (1, 1), (2, 2);
}
teardown { DROP TABLE IF EXISTS ti, former, typed, heir; DROP TYPE entry; }
check { SELECT * FROM ti ORDER BY id; }
check { SELECT * FROM typed ORDER BY id; }

session s1
setup { BEGIN; }
step arow { SELECT n FROM ti WHERE id = 1 FOR UPDATE; }
step arows { SELECT count(*) FROM (SELECT FROM ti FOR KEY SHARE) r; }
step asave { SAVEPOINT s; }
step aback { ROLLBACK TO s; }
step aupdate { UPDATE ti SET n = 5 WHERE id = 1; }
step arewrite { ALTER TABLE ti ALTER n TYPE bigint; }
step aswap { ALTER TABLE ti RENAME TO former; CREATE TABLE ti (id int PRIMARY KEY, n int); }
step aheir { LOCK ti; CREATE TABLE heir () INHERITS (ti); INSERT INTO heir VALUES (8, 8); }
step arule { CREATE RULE nothing AS ON INSERT TO ti DO INSTEAD NOTHING; }
step atyped { INSERT INTO typed VALUES (1, 1); }
step ainsert { INSERT INTO ti VALUES (4, 4); }
step ac { COMMIT; }

session s2
step bbegin { BEGIN; }
step bsnap { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 AS one; }
step brewrite { ALTER TABLE ti ALTER n TYPE bigint; }
step btruncate { TRUNCATE ti; }
step block { LOCK ti IN EXCLUSIVE MODE; }
step bshare { LOCK ti IN SHARE MODE; }
step binsert { INSERT INTO ti VALUES (3, 3); }
step bcascade { ALTER TYPE entry ALTER ATTRIBUTE n TYPE bigint CASCADE; }
step bc { COMMIT; }

permutation arow brewrite aupdate ac
permutation arows btruncate ac
permutation arow bbegin block ac bc
permutation arow bbegin bshare aupdate bc ac
permutation asave arow bbegin block aback bc ac
permutation arewrite bbegin block ac ainsert bc
permutation aswap bbegin block ac ainsert bc
permutation aswap binsert ac
permutation arewrite bbegin btruncate ac ainsert bc
permutation aheir btruncate ac
permutation arule binsert ac
permutation bsnap atyped ac bcascade bc
