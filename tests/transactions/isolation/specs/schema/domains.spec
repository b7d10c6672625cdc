# A new constraint of a domain holds for the rows of open transactions, and for those of statements that have waited.

setup {
  CREATE DOMAIN amount AS int;
  CREATE DOMAIN price AS amount;
  CREATE TABLE line (id int PRIMARY KEY, n amount) PARTITION BY HASH (id) WITH (partitions = 4);
  CREATE TABLE offer (id int PRIMARY KEY, n price);
}
teardown { DROP TABLE IF EXISTS line, offer; DROP DOMAIN price; DROP DOMAIN amount; }
check { SELECT (SELECT count(*) FROM line), (SELECT count(*) FROM offer); }

session s1
setup { BEGIN ISOLATION LEVEL REPEATABLE READ; }
step asnap { SELECT 1 AS one; }
step acheck { ALTER DOMAIN amount ADD CONSTRAINT positive CHECK (VALUE > 0); }
step anull { ALTER DOMAIN amount SET NOT NULL; }
step ac { COMMIT; }

session s2
step bbegin { BEGIN; }
step bline { INSERT INTO line VALUES (1, -1); }
step boffer { INSERT INTO offer VALUES (1, -1); }
step bnull { INSERT INTO line VALUES (1, NULL); }
step bc { COMMIT; }

permutation bbegin bline acheck bc ac
permutation bbegin boffer acheck bc ac
permutation bbegin bnull anull bc ac
permutation acheck bline ac
permutation acheck boffer ac
permutation anull bnull ac
permutation asnap bline acheck ac
