# A partition that is created beside DEFAULT, and rows that others put there meanwhile.

isolation "read committed" "repeatable read"
setup { CREATE TABLE pd (a int, v int) PARTITION BY /* declarative */ LIST (a); CREATE TABLE pd_rest PARTITION OF pd DEFAULT; CREATE TABLE pd1 PARTITION OF pd FOR VALUES IN (1); }
teardown { DROP TABLE pd; }
check { SELECT tableoid::regclass, * FROM pd WHERE a = 5; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step ainsert { INSERT INTO pd VALUES (5, 1); }
step aother { INSERT INTO pd VALUES (6, 1); }
step acreate { CREATE TABLE pd5 PARTITION OF pd FOR VALUES IN (5); }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bcreate { CREATE TABLE pd5 PARTITION OF pd FOR VALUES IN (5); }
step binsert { INSERT INTO pd VALUES (5, 2); }

permutation ainsert bcreate ac
permutation ainsert bcreate ar
permutation aother bcreate ac
permutation acreate binsert ac
permutation acreate binsert ar
