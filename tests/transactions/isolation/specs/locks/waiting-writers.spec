# A write that has waited for a table's lock sees what the lock's holder has done: its rows, and its
# changes of views, functions and privileges.

isolation "read committed"
setup {
    CREATE TABLE ticket (n int, is_open bool) PARTITION BY HASH (n) WITH (partitions = 4);
    CREATE TABLE archive (n int, is_open bool);
    INSERT INTO ticket VALUES (1, true);
    CREATE VIEW inbox AS TABLE ticket;
    CREATE FUNCTION scaled() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER scaled BEFORE INSERT ON archive FOR EACH ROW EXECUTE FUNCTION scaled();
    CREATE ROLE iso_porter;
    GRANT INSERT ON ticket TO iso_porter;
}
teardown { DROP TABLE ticket, archive CASCADE; DROP FUNCTION scaled; DROP ROLE iso_porter; }
check { SELECT 'ticket' AS place, * FROM ticket UNION ALL SELECT 'archive', * FROM archive ORDER BY 1, 2, 3; }

session s1
setup { BEGIN; }
step lock { LOCK ticket, archive IN SHARE ROW EXCLUSIVE MODE; }
step exclude { LOCK ticket IN EXCLUSIVE MODE; }
step add { INSERT INTO ticket VALUES (2, true); }
step reload { TRUNCATE ticket; INSERT INTO ticket VALUES (2, true); }
step redirect { CREATE OR REPLACE VIEW inbox AS TABLE archive; }
step scale { CREATE OR REPLACE FUNCTION scaled() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n * 100; RETURN NEW; END'; }
step revoke { REVOKE INSERT ON ticket FROM iso_porter; }
step commit { COMMIT; }
step shut { SELECT pg_advisory_lock(1); }
step admit { SELECT pg_advisory_unlock(1); }

session s2
step begin { BEGIN; }
step next { INSERT INTO ticket SELECT max(n) + 1, false FROM ticket; }
step once { INSERT INTO ticket SELECT 2, false WHERE NOT EXISTS (SELECT FROM ticket WHERE n = 2); }
step close { UPDATE ticket SET is_open = false; }
step purge { WITH gone AS (DELETE FROM ticket RETURNING *) INSERT INTO archive TABLE gone; }
step merge { MERGE INTO ticket t USING (SELECT 2 AS n) s ON t.n = s.n WHEN MATCHED THEN UPDATE SET is_open = false WHEN NOT MATCHED THEN INSERT VALUES (2, false); }
step nested { DO $$ BEGIN INSERT INTO ticket SELECT max(n) + 1, false FROM ticket; EXCEPTION WHEN OTHERS THEN NULL; END $$; }
step hold { SELECT * FROM ticket ORDER BY n FOR UPDATE; }
step open { BEGIN; DECLARE c CURSOR FOR SELECT * FROM ticket; FETCH c; }
step current { DELETE FROM ticket WHERE CURRENT OF c; }
step by_view { INSERT INTO inbox VALUES (7, true); }
step store { INSERT INTO archive VALUES (7, true); }
step slow_next { INSERT INTO ticket SELECT max(n) + 1, false FROM ticket, pg_advisory_xact_lock(1); }
step slow_close { UPDATE ticket SET is_open = false FROM pg_advisory_xact_lock(1); }
step slow_hold { SELECT t.* FROM ticket t, pg_advisory_xact_lock(1) ORDER BY n FOR UPDATE OF t; }
step slow_by_view { INSERT INTO inbox SELECT 7, true FROM pg_advisory_xact_lock(1); }
step open_locking { BEGIN; DECLARE c CURSOR FOR SELECT * FROM ticket ORDER BY n FOR UPDATE; }
step fetch { FETCH ALL c; }
step become { SET ROLE iso_porter; }
step plain { INSERT INTO ticket VALUES (7, true); }
step leave { RESET ROLE; }
step end { COMMIT; }

permutation lock add next commit
permutation lock add begin next commit next end
permutation lock add once commit
permutation lock add close commit
permutation lock add purge commit
permutation lock add nested commit
permutation reload merge commit
permutation lock redirect by_view commit
permutation lock scale store commit
permutation become lock revoke plain commit leave
permutation exclude add close commit
permutation exclude add hold commit
permutation lock open current commit end
permutation lock add redirect by_view commit
permutation become lock add revoke plain commit leave

# The holder commits before the statement's first row arrives.
permutation shut lock add slow_next commit admit
permutation shut lock add slow_close commit admit
permutation shut exclude add slow_hold commit admit
permutation shut lock redirect slow_by_view commit admit
permutation shut lock add redirect slow_by_view commit admit

permutation exclude add open_locking commit fetch end
