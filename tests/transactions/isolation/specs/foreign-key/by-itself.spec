# An INSERT that is a transaction by itself locks its parent first and sends its row with the commit. It must not hold the parent while it waits for its own key.

setup { CREATE TABLE ip (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 8); CREATE TABLE ic (id int PRIMARY KEY, code int UNIQUE, p int REFERENCES ip) PARTITION BY HASH (id) WITH (partitions = 8); INSERT INTO ip VALUES (1), (2); }
teardown { DROP TABLE ic; DROP TABLE ip; }
check { SELECT id, code, p FROM ic ORDER BY id; }

session s1
setup { BEGIN; }
step ains { INSERT INTO ic VALUES (1, 1, 2); }
step alock { LOCK TABLE ic; }
step adel { DELETE FROM ip WHERE id = 1; }
step ac { COMMIT; }
step ar { ROLLBACK; }

session s2
step bkey { INSERT INTO ic VALUES (1, 2, 1); }
step bcode { INSERT INTO ic VALUES (2, 1, 1); }
step borphan { INSERT INTO ic VALUES (1, 3, 9); }

permutation ains bkey adel ac
permutation ains bkey adel ar
permutation ains bcode adel ac
permutation ains bcode adel ar
permutation alock bkey adel ac
permutation adel bkey ar
permutation ains ac bkey bcode borphan
