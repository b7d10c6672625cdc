# The lock of an update follows from the values that change. It waits for a transaction that
# references the row if a unique key changes, by whatever means, and otherwise it does not.

isolation "read committed"
setup {
    CREATE TABLE folder (id int PRIMARY KEY);
    CREATE TABLE page (id int PRIMARY KEY, title text, slug text UNIQUE, views int,
        folder int REFERENCES folder ON UPDATE CASCADE);
    CREATE TABLE item (id int PRIMARY KEY, n int, views int,
        code int GENERATED ALWAYS AS (n * 10) STORED UNIQUE);
    CREATE TABLE link (page text REFERENCES page (slug), item int REFERENCES item (code));
    CREATE TABLE tag (id int PRIMARY KEY, views int);
    CREATE TABLE tagged (tag int REFERENCES tag);
    INSERT INTO folder VALUES (1);
    INSERT INTO page VALUES (1, 'Old', 'old1', 0, 1), (2, 'Other', 'other', 0, NULL);
    INSERT INTO item VALUES (1, 1, 0);
    INSERT INTO tag VALUES (1, 0), (2, 0);
    CREATE FUNCTION set_slug() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        new.slug := lower(new.title) || coalesce(new.folder::text, ''); RETURN new; END $$;
    CREATE TRIGGER set_slug BEFORE UPDATE ON page FOR EACH ROW EXECUTE FUNCTION set_slug();
}
teardown { DROP TABLE link, page, item, folder, tagged, tag; DROP FUNCTION set_slug; }
check {
    SELECT count(*) AS orphans FROM link
    WHERE page NOT IN (SELECT slug FROM page) OR item NOT IN (SELECT code FROM item);
}

session s1
setup { BEGIN; }
step reference { INSERT INTO link VALUES ('old1', 10); INSERT INTO tagged VALUES (1); }
step commit { COMMIT; }

session s2
step by_trigger { UPDATE page SET title = 'New' WHERE id = 1; }
step by_merge { MERGE INTO page USING (VALUES (1)) v (i) ON id = i WHEN MATCHED THEN UPDATE SET title = 'New'; }
step by_upsert { INSERT INTO page (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET title = 'New'; }
step by_with { WITH u AS (UPDATE page SET title = 'New' WHERE id = 1) SELECT; }
step by_action { UPDATE folder SET id = 2; }
step generated_by_key { UPDATE item SET n = 2 WHERE id = 1; }
step generated_by_plan { UPDATE item SET n = 2; }
step keep_keys { UPDATE page SET views = 1; UPDATE item SET views = 1, n = 1 WHERE id = 1; }
step keep_by_merge { MERGE INTO tag USING (VALUES (1), (2)) v (i) ON id = i WHEN MATCHED AND i = 2 THEN DELETE WHEN MATCHED THEN UPDATE SET views = 1; }
step keep_by_upsert { INSERT INTO tag VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET views = 2; INSERT INTO tag VALUES (1, 0) ON CONFLICT DO NOTHING; }
step keep_by_index { INSERT INTO page (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET views = 2; INSERT INTO page (id, slug) VALUES (3, 'old1') ON CONFLICT (slug) DO UPDATE SET views = 3; }
step keep_one { UPDATE tag SET id = id * id; }

permutation reference by_trigger commit
permutation reference by_merge commit
permutation reference by_upsert commit
permutation reference by_with commit
permutation reference by_action commit
permutation reference generated_by_key commit
permutation reference generated_by_plan commit
permutation reference keep_keys keep_by_upsert keep_by_index keep_one keep_by_merge commit
