# A change of a partitioned table that has waited reaches the partitions that the table has then.

setup {
    CREATE TABLE whole (a int, b int) PARTITION BY /* declarative */ LIST (a);
    CREATE TABLE middle PARTITION OF whole FOR VALUES IN (1, 2) PARTITION BY /* declarative */ LIST (a);
    CREATE TABLE first PARTITION OF middle FOR VALUES IN (1);
    CREATE TABLE loose (a int, b int);
    CREATE UNIQUE INDEX loose_key ON loose (a, b);
    CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.b := 99; RETURN NEW; END';
}
teardown { DROP TABLE whole; DROP TABLE IF EXISTS first, loose; DROP FUNCTION stamp; }
check { SELECT * FROM whole ORDER BY a, b; }

session s1
setup { BEGIN; }
step grow { CREATE TABLE second PARTITION OF middle FOR VALUES IN (2); }
step detach { ALTER TABLE middle DETACH PARTITION first; }
step attach { ALTER TABLE middle ATTACH PARTITION loose FOR VALUES IN (2); }
step commit { COMMIT; }

session s2
step index { CREATE UNIQUE INDEX whole_key ON whole (a, b); }
step trigger { CREATE TRIGGER stamp BEFORE INSERT ON whole FOR EACH ROW EXECUTE FUNCTION stamp(); }
step drop_whole { DROP INDEX whole_key; }
step drop_loose { DO $$ BEGIN DROP INDEX loose_key; EXCEPTION WHEN dependent_objects_still_exist THEN RAISE 'needed'; END $$; }
step twice { DO $$ BEGIN INSERT INTO whole VALUES (2, 1), (2, 1); EXCEPTION WHEN unique_violation THEN RAISE 'duplicate'; END $$; }
step twice_detached { INSERT INTO first VALUES (1, 1), (1, 1); }

permutation grow index commit twice
permutation grow trigger commit twice
permutation detach index commit twice_detached
permutation index grow drop_whole commit twice
permutation index attach drop_loose commit twice
