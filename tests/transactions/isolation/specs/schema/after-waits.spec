# A schema change that has waited takes into account what the other transaction has added.

setup {
  CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1);
  CREATE TABLE child (id int); INSERT INTO child VALUES (1);
  ALTER TABLE child ADD CONSTRAINT f FOREIGN KEY (id) REFERENCES parent NOT VALID;
  CREATE TABLE pair (a int, b int);
}
teardown { DROP TABLE IF EXISTS keyed; DROP TABLE child, parent, pair; }

session s1
setup { BEGIN; }
step aretype { ALTER TABLE parent ALTER id TYPE int USING id + 1; }
step avalidate { ALTER TABLE child VALIDATE CONSTRAINT f; }
step akeyed { LOCK pair IN ACCESS SHARE MODE; CREATE TABLE keyed (k pair PRIMARY KEY); INSERT INTO keyed VALUES ('(1,1)'); }
step ac { COMMIT; }

session s2
step bretype { ALTER TABLE parent ALTER id TYPE int USING id + 1; }
step bvalidate { ALTER TABLE child VALIDATE CONSTRAINT f; }
step badd { ALTER TABLE pair ADD c int; }
step bagain { INSERT INTO keyed VALUES ('(1,1,)'); }

permutation aretype bvalidate ac
permutation avalidate bretype ac
permutation akeyed badd ac bagain
