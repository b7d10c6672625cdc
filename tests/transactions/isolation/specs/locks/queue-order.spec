# A cycle of waits in which a request is only queued behind another one has no victim: the request overtakes the queue.

setup { CREATE TABLE qa (id int PRIMARY KEY); CREATE TABLE qb (id int); }
teardown { DROP TABLE qa, qb; }

session reader
setup { BEGIN; SET LOCAL deadlock_timeout = '1min'; }
step ra { LOCK TABLE qa IN ACCESS SHARE MODE; }
step rb { LOCK TABLE qb IN SHARE MODE; }
step rc { COMMIT; }

session owner
setup { BEGIN; SET LOCAL deadlock_timeout = '1min'; }
step oa { LOCK TABLE qa IN ACCESS EXCLUSIVE MODE; }
step oc { COMMIT; }

session writer
setup { BEGIN; SET LOCAL deadlock_timeout = '1s'; }
step wb { LOCK TABLE qb IN EXCLUSIVE MODE; }
step wa { LOCK TABLE qa IN ROW SHARE MODE; }
step wi { INSERT INTO qa VALUES (1); }
step wc { COMMIT; }

permutation ra wb oa rb wi wc rc oc
permutation ra wb oa rb wa wc rc oc
