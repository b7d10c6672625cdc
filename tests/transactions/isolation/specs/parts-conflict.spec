# An upsert beside an update in WITH, which has to wait for a row that then has changed: each part is carried out once.

isolation "read committed"
setup {
    CREATE TABLE counter (id int PRIMARY KEY, n int);
    CREATE TABLE seen (id int PRIMARY KEY, name text UNIQUE, times int) PARTITION BY HASH (id) WITH (partitions = 8);
    INSERT INTO counter VALUES (1, 0);
    INSERT INTO seen VALUES (1, 'a', 0);
}
teardown { DROP TABLE counter, seen; }
check { SELECT n, seen.* FROM counter, seen ORDER BY seen.id; }

session s1
setup { BEGIN ISOLATION LEVEL :isolation; }
step au { UPDATE counter SET n = n + 10; }
step ac { COMMIT; }

session s2
step bb { BEGIN ISOLATION LEVEL :isolation; }
step bu { WITH c AS (UPDATE counter SET n = n + 1) INSERT INTO seen VALUES (1, 'a', 1), (2, 'b', 1) ON CONFLICT (id) DO UPDATE SET times = seen.times + 1; }
step bc { COMMIT; }

permutation au bu ac
permutation au bb bu ac bc
