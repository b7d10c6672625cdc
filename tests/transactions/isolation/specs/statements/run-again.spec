# A statement that meets a changed row runs again. Nothing of its first run stays: neither the rows
# of its functions and triggers, nor their deferred triggers, settings and cursors.

isolation "read committed"
setup {
    CREATE TABLE account (id int PRIMARY KEY, balance int);
    CREATE TABLE payment (account int);
    CREATE TABLE booked (account int);
    INSERT INTO account VALUES (1, 100), (2, 100), (3, 100);
    CREATE FUNCTION fee(i int) RETURNS int LANGUAGE plpgsql AS $$ DECLARE c refcursor := 'fee'; BEGIN
        IF i = 1 THEN
            OPEN c FOR SELECT 1;
            PERFORM set_config('my.fees', current_setting('my.fees') || '+', false);
        END IF;
        IF i < 3 THEN INSERT INTO payment VALUES (i); END IF;
        RETURN 5;
    END $$;
    CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO booked VALUES (new.account); RETURN NULL; END $$;
    CREATE CONSTRAINT TRIGGER book AFTER INSERT ON payment INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION book();
    CREATE VIEW pay AS SELECT account FROM payment;
    CREATE FUNCTION pay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO payment VALUES (new.account); RETURN new; END $$;
    CREATE TRIGGER pay INSTEAD OF INSERT ON pay FOR EACH ROW EXECUTE FUNCTION pay();
    CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO payment VALUES (0); RETURN NULL; END $$;
    CREATE TRIGGER announce BEFORE DELETE ON account EXECUTE FUNCTION announce();
}
teardown {
    DROP TABLE account, payment, booked CASCADE;
    DROP FUNCTION fee, book, pay, announce;
}
check {
    SELECT (SELECT array_agg(balance ORDER BY id) FROM account) AS balances,
        (SELECT array_agg(account ORDER BY account) FROM payment) AS paid,
        (SELECT array_agg(account ORDER BY account) FROM booked) AS booked;
}

session s1
setup { BEGIN; }
step change { UPDATE account SET balance = 200 WHERE id = 3; }
step commit1 { COMMIT; }

session s2
setup { SET my.fees = ''; }
step begin2 { BEGIN; INSERT INTO account VALUES (9, 9); }
step update { UPDATE account SET balance = balance - fee(id); }
step returning { WITH u AS (UPDATE account SET balance = balance - 1 RETURNING fee(id)) SELECT sum(fee) FROM u; }
step delete { DELETE FROM account WHERE fee(id) > 0 AND balance = 100; }
step merge { MERGE INTO account USING generate_series(1, 4) i ON id = i WHEN MATCHED THEN UPDATE SET balance = balance - fee(id) WHEN NOT MATCHED THEN INSERT VALUES (i, 0); }
step view { WITH p AS (INSERT INTO pay VALUES (3) RETURNING account) UPDATE account SET balance = balance + 7 FROM p WHERE id = p.account; }
step upsert { WITH u AS (INSERT INTO account VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET balance = account.balance + 1 RETURNING id) UPDATE account SET balance = balance + u.id FROM u WHERE account.id = 3; }
step lock { SELECT id, fee(id), balance FROM account ORDER BY id FOR UPDATE; }
step lock_where { SELECT id, balance FROM account WHERE fee(id) > 0 ORDER BY id FOR UPDATE; }
step fees { SHOW my.fees; }
step commit2 { COMMIT; }

permutation change update commit1 fees
permutation change begin2 update commit1 commit2 fees
permutation change returning commit1
permutation change delete commit1
permutation change merge commit1
permutation change view commit1
permutation change upsert commit1
permutation change lock commit1 fees
permutation change lock_where commit1 fees
