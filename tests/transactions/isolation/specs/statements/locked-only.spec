# A wait for a row that was only locked gives no newer snapshot. Neither does a wait inside of a
# STABLE function.

isolation "read committed"
setup {
    CREATE TABLE a (id int PRIMARY KEY, v bigint);
    CREATE TABLE b (id int PRIMARY KEY);
    INSERT INTO a VALUES (1, -1), (2, -1);
    CREATE FUNCTION counted() RETURNS bigint STABLE LANGUAGE plpgsql AS $$ BEGIN
        RETURN (SELECT count(*) FROM b); END $$;
    CREATE FUNCTION growth() RETURNS bigint STABLE LANGUAGE plpgsql AS $$
        DECLARE before bigint := counted(); BEGIN
        PERFORM pg_advisory_xact_lock(1); RETURN counted() - before; END $$;
    CREATE PROCEDURE await_waiter() LANGUAGE plpgsql AS $$ BEGIN
        WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP
            PERFORM pg_sleep(0.01); END LOOP; END $$;
}
teardown { DROP TABLE a, b; DROP ROUTINE counted, growth, await_waiter; }
check { SELECT * FROM a ORDER BY id; }

session s1
setup { BEGIN; }
step lock { SELECT id FROM a WHERE id = 1 FOR UPDATE; INSERT INTO b VALUES (1), (2); }
step advisory { SELECT 1 AS one FROM pg_advisory_xact_lock(1); INSERT INTO b VALUES (1), (2); }
step commit { CALL await_waiter(); COMMIT; }

session s2
step by_key { UPDATE a SET v = (SELECT count(*) FROM b) WHERE id = 1; }
step begin { BEGIN; INSERT INTO b VALUES (10); }
step end { COMMIT; }
step correlated { UPDATE a SET v = (SELECT count(*) FROM b WHERE b.id >= a.id) WHERE id = 1 RETURNING v; }
step by_plan { UPDATE a SET v = (SELECT count(*) FROM b); }
step by_function { UPDATE a SET v = counted() WHERE id = 1 RETURNING counted(); }
step by_upsert { INSERT INTO a VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET v = (SELECT count(*) FROM b); }
step by_merge { MERGE INTO a USING (VALUES (1)) s (i) ON id = i WHEN MATCHED THEN UPDATE SET v = (SELECT count(*) FROM b); }
step by_locked_key { UPDATE a SET v = (SELECT count(*) FROM b) WHERE id = (SELECT id FROM a ORDER BY id LIMIT 1 FOR UPDATE); }
step by_delete { DELETE FROM a WHERE id = 1 RETURNING (SELECT count(*) FROM b); }
step by_select { SELECT (SELECT count(*) FROM b), counted() FROM a WHERE id = 1 FOR UPDATE; }
step in_function { SELECT growth(); }

permutation lock by_key commit
permutation lock begin by_key commit end
permutation lock correlated commit
permutation lock by_plan commit
permutation lock by_function commit
permutation lock by_upsert commit
permutation lock by_merge commit
permutation lock by_locked_key commit
permutation lock by_delete commit
permutation lock by_select commit
permutation advisory in_function commit
