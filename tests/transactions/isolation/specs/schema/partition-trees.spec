# ATTACH and DETACH of a table that has partitions itself, beside the writers of those partitions.

setup {
  CREATE TABLE whole (id int PRIMARY KEY) PARTITION BY /* declarative */ RANGE (id);
  CREATE TABLE middle PARTITION OF whole FOR VALUES FROM (0) TO (10) PARTITION BY RANGE (id);
  CREATE TABLE leaf PARTITION OF middle DEFAULT;
  CREATE TABLE loose (id int PRIMARY KEY) PARTITION BY RANGE (id);
  CREATE TABLE loose_leaf PARTITION OF loose DEFAULT;
  INSERT INTO whole VALUES (1); INSERT INTO loose VALUES (11);
  CREATE TABLE note (id int REFERENCES whole);
}
teardown { DROP TABLE note; DROP TABLE whole; DROP TABLE IF EXISTS middle, loose; }
check { SELECT (SELECT count(*) FROM leaf), (SELECT count(*) FROM loose_leaf), (SELECT count(*) FROM note); }

session s1
setup { BEGIN; }
step anote { INSERT INTO note VALUES (1); }
step adetach { ALTER TABLE whole DETACH PARTITION middle; }
step aattach { ALTER TABLE whole ATTACH PARTITION loose FOR VALUES FROM (10) TO (20); }
step aloose { INSERT INTO note VALUES (11); }
step ac { COMMIT; }

session s2
step bdetach { DO $$ BEGIN ALTER TABLE whole DETACH PARTITION middle; EXCEPTION WHEN foreign_key_violation THEN RAISE 'referenced'; END $$; }
step bnote { INSERT INTO note VALUES (1); }
step binsert { INSERT INTO whole VALUES (2); }
step bdelete { DELETE FROM whole; }
step boutside { INSERT INTO loose_leaf VALUES (50); }
step bloose { DO $$ BEGIN DELETE FROM loose_leaf; EXCEPTION WHEN foreign_key_violation THEN RAISE 'referenced'; END $$; }

permutation anote bdetach ac
permutation adetach bnote ac
permutation adetach binsert ac
permutation adetach bdelete ac
permutation aattach boutside ac
permutation aattach aloose bloose ac
