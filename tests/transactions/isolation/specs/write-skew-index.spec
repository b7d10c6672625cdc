# As write skew, with what was read found through a local index and through a global one.

isolation "repeatable read" "serializable"
outcome "serializable"
setup { CREATE TABLE wi (id int PRIMARY KEY, team int, pager int, busy boolean) PARTITION BY HASH (id) WITH (partitions = 8); }
setup { CREATE INDEX ON wi (team); }
setup { CREATE INDEX wi_pager ON wi (pager) WITH (scope = global, maintenance = sync); }
setup { INSERT INTO wi VALUES (1, 7, 9, false), (2, 7, 9, false), (3, 8, 10, false); }
teardown { DROP TABLE wi; }
check { SELECT count(*) FROM wi WHERE busy; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step al { SELECT count(*) FROM wi WHERE team = 7 AND busy; }
step ag { SELECT count(*) FROM wi WHERE pager = 9 AND busy; }
step aw { UPDATE wi SET busy = true WHERE id = 1; }
step ac { COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; }
step bl { SELECT count(*) FROM wi WHERE team = 7 AND busy; }
step bg { SELECT count(*) FROM wi WHERE pager = 9 AND busy; }
step bw { UPDATE wi SET busy = true WHERE id = 2; }
step bother { UPDATE wi SET busy = true WHERE id = 3; }
step bc { COMMIT; }

permutation al bl aw bw ac bc
permutation ag bg aw bw ac bc
permutation al bg aw bw bc ac
