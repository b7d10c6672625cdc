# FOR KEY SHARE overlooks a committed update that has kept the row's keys, and no other change.

isolation "read committed" "repeatable read"
setup { CREATE TABLE ks (id int PRIMARY KEY, code int UNIQUE, note text) PARTITION BY HASH (id) WITH (partitions = 4); INSERT INTO ks VALUES (1, 1, 'old'), (2, 2, 'old'); }
teardown { DROP TABLE ks; }

session s1
step note { UPDATE ks SET note = note || '+' WHERE id = 1; }
step code { UPDATE ks SET code = 3 WHERE id = 1; }
step delete { DELETE FROM ks WHERE id = 1; }
step replace { BEGIN; DELETE FROM ks WHERE id = 1; INSERT INTO ks VALUES (1, 1, 'new'); COMMIT; }

session s2
setup { BEGIN ISOLATION LEVEL :isolation; SELECT count(*) FROM ks; }
step key_share { SELECT * FROM ks ORDER BY id FOR KEY SHARE; }
step share { SELECT * FROM ks ORDER BY id FOR SHARE; }
step end { ROLLBACK; }

permutation note key_share end
permutation note note key_share code end
permutation note share end
permutation note code key_share end
permutation delete key_share end
permutation replace key_share end
