# A statement on a table reads and changes the temporary children of its own session, and no others. What depends on a temporary object is dropped with it.

setup { CREATE TABLE tp (id int PRIMARY KEY, v int); INSERT INTO tp VALUES (1, 0); CREATE VIEW tv AS SELECT * FROM tp; CREATE TABLE tu (id int); }
teardown { DROP VIEW tv; DROP TABLE tp, tu; }

session s1
setup { CREATE TEMP TABLE tc () INHERITS (tp); CREATE TEMP TABLE tg () INHERITS (tc); INSERT INTO tc VALUES (2, 0); INSERT INTO tg VALUES (3, 0); }
step own { SELECT * FROM tp ORDER BY id; }
step depend {
    CREATE TEMP SEQUENCE ts;
    CREATE FUNCTION pg_temp.refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    ALTER TABLE tu ADD COLUMN n bigint DEFAULT nextval('ts');
    CREATE TRIGGER refuse BEFORE INSERT ON tu FOR EACH ROW EXECUTE FUNCTION pg_temp.refuse();
    CREATE FUNCTION of_row(tc) RETURNS int LANGUAGE sql AS 'SELECT 1';
}
step discard { DISCARD TEMP; }
teardown { DISCARD TEMP; }

session s2
step read { SELECT * FROM tp ORDER BY id; SELECT * FROM tp WHERE id = 2; SELECT count(*), sum(id) FROM tv; }
step child { CREATE TEMP TABLE tc () INHERITS (tp); INSERT INTO tc VALUES (4, 0); }
step update { UPDATE tp SET v = v + 1; }
step merge { MERGE INTO tp USING (VALUES (2), (3)) s (id) ON tp.id = s.id WHEN MATCHED THEN DELETE; }
step lock { SELECT id FROM tp ORDER BY id FOR UPDATE; }
step delete { DELETE FROM tv WHERE id > 1; }
step truncate { TRUNCATE tp; }
step alter { ALTER TABLE tp ADD CHECK (v >= 0); }
step left { INSERT INTO tu VALUES (1); SELECT * FROM tu; SELECT count(*) FROM pg_proc WHERE proname = 'of_row'; }
teardown { DISCARD TEMP; }

permutation own read update merge lock delete own truncate own
permutation read child read own update own read delete own truncate own read
permutation alter
permutation depend discard left
