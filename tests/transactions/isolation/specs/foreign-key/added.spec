# A constraint is added while others write to its tables.

isolation "read committed"
setup { CREATE TABLE gp (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE gc (id int PRIMARY KEY, p int) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO gp VALUES (1), (2); INSERT INTO gc VALUES (50, 2); }
teardown { DROP TABLE gc; DROP TABLE gp; }
check { SELECT id FROM gp ORDER BY id; }
check { SELECT id, p FROM gc ORDER BY id; }
check { SELECT conname, convalidated FROM pg_constraint WHERE contype = 'f'; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step abad { INSERT INTO gc VALUES (1, 9); }
step agood { INSERT INTO gc VALUES (1, 1); }
step adel { DELETE FROM gp WHERE id = 2; }
step ac { COMMIT; }

session s2
step badd { ALTER TABLE gc ADD CONSTRAINT gc_p FOREIGN KEY (p) REFERENCES gp; }
step bbegin { BEGIN; }
step bc { COMMIT; }
step br { ROLLBACK; }

permutation abad badd ac
permutation agood badd ac
permutation adel badd ac
permutation bbegin badd abad bc ac
permutation bbegin badd agood bc ac
permutation bbegin badd adel bc ac
permutation bbegin badd abad br ac
