-- Every way to partition a table or an index, with names and values that need quoting.
CREATE SCHEMA a;
CREATE SCHEMA "Z z";
CREATE TYPE "Z z".mood AS ENUM ('sad', 'it''s ok', 'happy');

CREATE TABLE hashed (id int PRIMARY KEY, mail text UNIQUE, nick text, n int) PARTITION BY HASH (id) WITH (partitions = 5, fillfactor = 70);
ALTER TABLE hashed ADD UNIQUE (nick);
ALTER TABLE hashed ADD UNIQUE (id, n) INCLUDE (mail);
CREATE INDEX hashed_local ON hashed (n);
CREATE INDEX hashed_async ON hashed (n, mail) INCLUDE (nick) PARTITION BY HASH (n) WITH (maintenance = async, partitions = 3);
CREATE INDEX hashed_range ON hashed (mail DESC) PARTITION BY RANGE (mail) SPLIT AT VALUES (('z'), ('m''7, "x"'), ('k'), ('j'), ('i'), ('h'), ('g'), ('f'), ('e'), ('a\b'));
CREATE INDEX hashed_computed ON hashed (lower(nick)) PARTITION BY RANGE (nick) SPLIT AT VALUES (('n5')) WHERE n > 0;
CREATE UNIQUE INDEX hashed_adopted ON hashed (mail, nick) PARTITION BY RANGE (mail) SPLIT AT VALUES (('m5'));
ALTER TABLE hashed ADD CONSTRAINT hashed_adopted UNIQUE USING INDEX hashed_adopted;
INSERT INTO hashed SELECT g, 'm' || g, 'n' || g, g % 7 FROM generate_series(1, 60) g;

-- The primary key lacks the partition column.
CREATE TABLE by_tenant (id int PRIMARY KEY, tenant int) PARTITION BY HASH (tenant) WITH (partitions = 3);
INSERT INTO by_tenant SELECT g, nullif(g % 5, 0) FROM generate_series(1, 30) g;

CREATE TABLE no_key (x int) WITH (partitions = 2, policy = dynamic);
ALTER TABLE no_key ADD COLUMN added text;
INSERT INTO no_key SELECT g % 3, 'same' FROM generate_series(1, 9) g;

CREATE TABLE ranged (old text, at timestamptz, n numeric, PRIMARY KEY (old, at, n)) PARTITION BY RANGE (old, at)
    SPLIT AT VALUES ((''), ('a, (b)', '2024-01-01 12:00+02'), ('it''s', 'infinity', -1.5), ('{"x"}=\'));
ALTER TABLE ranged RENAME old TO "a, ""b"" 'c'";
INSERT INTO ranged VALUES ('a', '2020-01-01', 1), ('it''s', 'infinity', -2), ('it''s', 'infinity', 0), ('~', '2020-01-01', 1);

CREATE TABLE by_mood (m "Z z".mood, i bigint) PARTITION BY RANGE (m, i) SPLIT AT VALUES (('sad', -9000000000), ('happy'), (NULL));
ALTER TYPE "Z z".mood RENAME VALUE 'happy' TO 'glad';
INSERT INTO by_mood VALUES ('sad', 1), ('glad', 2), (NULL, 3);

-- It can still get declarative partitions.
CREATE TABLE declared (d date PRIMARY KEY) PARTITION BY RANGE (d);
CREATE TABLE whole (k int, r int, PRIMARY KEY (k), UNIQUE (k, r)) PARTITION BY LIST (k);
CREATE TABLE part PARTITION OF whole FOR VALUES IN (1, 2, 3) WITH (partitions = 2);
INSERT INTO whole SELECT g, g FROM generate_series(1, 3) g;

CREATE MATERIALIZED VIEW summary WITH (partitions = 2) AS SELECT count(*) FROM hashed;

-- Co-location: with a partner that sorts later, is in another schema, is renamed, is dropped, or has no clause.
CREATE TABLE "Z z".first_name (id int PRIMARY KEY) PARTITION BY HASH (id) WITH (partitions = 4);
CREATE TABLE spacer_1 (id int PRIMARY KEY);
CREATE TABLE a.lines (id int REFERENCES "Z z".first_name, n int, PRIMARY KEY (id, n)) WITH (colocate_with = '"Z z".first_name');
CREATE TABLE a.notes (text text, id int) PARTITION BY HASH (id) WITH (colocate_with = 'a.lines');
ALTER TABLE "Z z".first_name RENAME TO "Orders";
INSERT INTO "Z z"."Orders" SELECT generate_series(1, 20);
INSERT INTO a.lines SELECT g % 20 + 1, g FROM generate_series(1, 40) g;

CREATE TABLE gone (k text PRIMARY KEY) PARTITION BY RANGE (k) SPLIT AT VALUES (('m'));
CREATE TABLE left_1 (k text PRIMARY KEY) PARTITION BY RANGE (k) WITH (colocate_with = 'gone');
CREATE TABLE left_2 (k text) PARTITION BY RANGE (k) WITH (colocate_with = 'gone');
DROP TABLE gone;

CREATE TABLE unsplit_2 (id int PRIMARY KEY);
CREATE TABLE unsplit_1 (id int, n int, PRIMARY KEY (id, n)) WITH (colocate_with = 'unsplit_2');

-- Without clauses, the scope of a unique index depends on whether the primary key was there first.
CREATE TABLE key_first (id int PRIMARY KEY, x int, CONSTRAINT a_unique UNIQUE (id, x));
CREATE TABLE key_last (id int, x int, CONSTRAINT z_unique UNIQUE (id, x));
ALTER TABLE key_last ADD PRIMARY KEY (id);
