# Both read what the other writes (G2-item). Who fails under SERIALIZABLE is not compared, that one fails is.

isolation "read committed" "repeatable read" "serializable"
outcome "serializable"
setup { CREATE TABLE ws (who text PRIMARY KEY, on_call boolean) PARTITION BY HASH (who) WITH (partitions = 8); INSERT INTO ws VALUES ('ann', true), ('bob', true); }
teardown { DROP TABLE ws; }
check { SELECT count(*) FROM ws WHERE on_call; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT count(*) FROM ws WHERE on_call; }
step ap { SELECT on_call FROM ws WHERE who = 'bob'; }
step aw { UPDATE ws SET on_call = false WHERE who = 'ann'; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step br { SELECT count(*) FROM ws WHERE on_call; }
step bp { SELECT on_call FROM ws WHERE who = 'ann'; }
step bw { UPDATE ws SET on_call = false WHERE who = 'bob'; }
step bc { COMMIT; }

permutation ar br aw bw ac bc
permutation ar br aw ac bw bc
permutation ap bp aw bw ac bc
permutation ap bp aw bw bc ac
permutation ar aw ac br bw bc
