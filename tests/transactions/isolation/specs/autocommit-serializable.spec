# Statements by themselves under default_transaction_isolation, against a transaction.

isolation "repeatable read" "serializable"
outcome "serializable"
setup { CREATE TABLE au (id int PRIMARY KEY, v int) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO au VALUES (1, 0), (2, 0); }
teardown { DROP TABLE au; }
check { SELECT sum(v) FROM au; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ar { SELECT sum(v) FROM au; }
step aw { UPDATE au SET v = 1 WHERE id = 1; }
step ac { COMMIT; }

session s2
setup { SET default_transaction_isolation = ':isolation'; }
step bs { SHOW transaction_isolation; }
step bw { UPDATE au SET v = v + 1 WHERE id = 2; }
step b1 { UPDATE au SET v = v + 1 WHERE id = 1; }

permutation bs ar aw ac bw
permutation ar aw b1 ac
