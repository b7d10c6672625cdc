# CASCADE and SET NULL against those who change the referencing rows meanwhile; NO ACTION against those who delete them.

isolation "read committed" "repeatable read" "serializable"
setup { CREATE TABLE ap (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE ac (id int PRIMARY KEY, p int REFERENCES ap ON DELETE CASCADE ON UPDATE CASCADE, n int) PARTITION BY HASH (id) WITH (partitions = 4); CREATE TABLE an (id int PRIMARY KEY, p int REFERENCES ap, n int); INSERT INTO ap VALUES (1), (2), (3); INSERT INTO ac VALUES (1, 1, 0), (2, 1, 0); INSERT INTO an VALUES (1, 3, 0); }
teardown { DROP TABLE ac; DROP TABLE an; DROP TABLE ap; }
check { SELECT id FROM ap ORDER BY id; }
check { SELECT id, p, n FROM ac ORDER BY id; }
check { SELECT id, p, n FROM an ORDER BY id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step adel { DELETE FROM ap WHERE id = 1; }
step aupd { UPDATE ap SET id = 100 WHERE id = 1; }
step adel3 { DELETE FROM ap WHERE id = 3; }
step acom { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bn { UPDATE ac SET n = 1 WHERE id = 1; }
step bmove { UPDATE ac SET p = 2 WHERE id = 1; }
step bdel { DELETE FROM ac WHERE id = 2; }
step bgone { DELETE FROM an WHERE id = 1; }
step bstay { UPDATE an SET n = 5 WHERE id = 1; }
step bother { UPDATE an SET p = 2 WHERE id = 1; }
step bc { COMMIT; }
step br { ROLLBACK; }

permutation bn adel bc acom
permutation bmove adel bc acom
permutation bdel adel bc acom
permutation adel bn acom bc
permutation bn aupd bc acom
permutation aupd bmove acom bc
permutation bgone adel3 bc acom
permutation bgone adel3 br acom
permutation bstay adel3 bc acom
permutation bother adel3 bc acom
