# All parts of a statement read one snapshot, also after one of them has waited: its locking
# queries, the steps of its rules, and its STABLE functions. So none sees half of a transfer.

isolation "read committed"
setup {
    CREATE TABLE customer (id int PRIMARY KEY);
    CREATE TABLE checking (id int PRIMARY KEY, balance int);
    CREATE TABLE savings (id int PRIMARY KEY, balance int);
    CREATE TABLE request (id int);
    CREATE TABLE report (amount int);
    INSERT INTO customer VALUES (1);
    INSERT INTO checking VALUES (1, 100);
    INSERT INTO savings VALUES (1, 100);
    CREATE FUNCTION total() RETURNS int STABLE LANGUAGE plpgsql AS $$ DECLARE a int; b int; BEGIN
        SELECT balance INTO a FROM checking WHERE id = 1;
        PERFORM pg_advisory_xact_lock(1);
        SELECT balance INTO b FROM savings WHERE id = 1;
        RETURN a + b;
    END $$;
    CREATE FUNCTION checked() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN
        RETURN (SELECT balance FROM checking, pg_advisory_xact_lock(1));
    END $$;
    CREATE FUNCTION saved() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT balance FROM savings); END';
    CREATE PROCEDURE add_up(a int, b int) LANGUAGE sql AS 'INSERT INTO report VALUES (a + b)';
    CREATE RULE reported AS ON INSERT TO request DO INSTEAD (
        INSERT INTO report SELECT balance FROM checking, pg_advisory_xact_lock(1);
        INSERT INTO report SELECT balance FROM savings);
}
teardown { DROP TABLE customer, checking, savings, request, report; DROP ROUTINE total, checked, saved, add_up; }
check { SELECT sum(amount) FROM report; }

session s1
setup { BEGIN; }
step transfer {
    SELECT pg_advisory_xact_lock(1) FROM customer FOR UPDATE;
    UPDATE checking SET balance = balance - 10;
    UPDATE savings SET balance = balance + 10;
}
step commit { COMMIT; }

session s2
step with_query { WITH held AS (SELECT id, balance FROM customer JOIN checking USING (id) FOR UPDATE OF customer) SELECT held.balance + savings.balance AS total FROM held JOIN savings USING (id); }
step one_value { SELECT balance + (SELECT balance FROM customer JOIN checking USING (id) LIMIT 1 FOR UPDATE OF customer) AS total FROM savings WHERE id = 1; }
step two_locks { SELECT (SELECT balance FROM customer JOIN checking USING (id) FOR UPDATE OF customer) + (SELECT balance FROM customer JOIN savings USING (id) FOR SHARE OF customer) AS total; }
step lateral { SELECT sum(held.balance) AS total FROM (VALUES (1), (2)) v (n), LATERAL (SELECT CASE n WHEN 1 THEN c.balance ELSE s.balance END AS balance FROM customer, checking c, savings s WHERE n > 0 FOR UPDATE OF customer) held; }
step insert { INSERT INTO report SELECT held.balance + savings.balance FROM (SELECT balance FROM customer JOIN checking USING (id) FOR UPDATE OF customer) held, savings; }
step function { SELECT total(); }
step from_block { DO $$ DECLARE t int := total(); BEGIN INSERT INTO report VALUES (t); END $$; }
step two_calls { DO $$ DECLARE t int := checked() + saved(); BEGIN INSERT INTO report VALUES (t); END $$; }
step arguments { CALL add_up(checked(), saved()); }
step rule { INSERT INTO request VALUES (1); }

permutation transfer with_query commit
permutation transfer one_value commit
permutation transfer two_locks commit
permutation transfer lateral commit
permutation transfer insert commit
permutation transfer function commit
permutation transfer from_block commit
permutation transfer two_calls commit
permutation transfer arguments commit
permutation transfer rule commit
