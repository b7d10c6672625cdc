# A condition that found nothing is read again, or relied on, after another transaction has added a row that it finds (G2).

isolation "read committed" "repeatable read" "serializable"
outcome "serializable"
setup { CREATE TABLE ph (id int PRIMARY KEY, room int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO ph VALUES (1, 1), (2, 1); }
teardown { DROP TABLE ph; }
check { SELECT count(*) FROM ph WHERE room = 5; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT count(*) FROM ph WHERE room = 5; }
step ak { SELECT room FROM ph WHERE id = 20; }
step aw { INSERT INTO ph VALUES (10, 5); }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM ph WHERE room = 5; }
step bk { SELECT room FROM ph WHERE id = 10; }
step bw { INSERT INTO ph VALUES (20, 5); }
step bc { COMMIT; }

permutation ar bw bc ar ac
permutation ar br aw bw ac bc
permutation ak bk aw bw bc ac
