CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');

CREATE TABLE g (id int PRIMARY KEY, k int, a int4, b int8, s int2, n numeric, f float8, r float4, t text, d date, ts timestamp, tz timestamptz, iv interval,
  ok bool, j jsonb, js json, arr int4[], m mood, bits varbit, fix bit(4), ip inet, by bytea, tm time, ttz timetz, u uuid, rg int4range, vc varchar(10), ch char(5), o oid);

INSERT INTO g VALUES
  (1, 1, 5, 50, 5, 1.50, 0.5, 1.5, 'apple', '2024-01-15', '2024-01-15 10:00', '2024-01-15 10:00+00', '1 day', true, '{"a": 1}', '{"a": 1}', '{1,2}', 'sad', '101', '1010', '10.0.0.1', '\x01', '10:00', '10:00+01', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '[1,5)', 'one', 'abc', 1),
  (2, 1, 3, 30, 3, 2.25, 1.25, 2.5, 'banana', '2024-02-29', '2024-02-29 12:30', '2024-02-29 12:30+00', '2 hours', false, '[1, 2]', '[1, 2]', '{3}', 'ok', '11', '1100', '10.0.0.2/24', '\x02ff', '12:30', '12:30+00', '00000000-0000-0000-0000-000000000001', '[3,8)', 'two', 'de', 2),
  (3, 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
  (4, 2, 3, -30, -3, 0, -2.5, 0, 'Cherry', '2023-12-31', '2023-12-31 23:59:59.5', '2023-12-31 23:59:59.5+00', '1 month', true, '"x"', '"x"', '{}', 'happy', '0', '0000', '::1', '\x', '23:59:59.5', '23:59:59.5-05', 'ffffffff-ffff-ffff-ffff-ffffffffffff', 'empty', 'three', '', 3),
  (5, 2, 10, 100, 10, 100.125, 8, -4.25, 'apple', '2024-01-15', '2024-01-15 10:00', '2024-01-15 10:00+00', '-3 days', true, 'null', 'null', '{1,2}', 'ok', '101', '1111', '10.0.0.1', '\x01', '10:00', '10:00+01', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '[5,)', 'Four', 'abc', 1),
  (6, 2, 7, 70, 7, -7.5, 0.5, 1.5, '', '2000-01-01', '2000-01-01 00:00', '2000-01-01 00:00+00', '0', false, '{"b": [1]}', '{"b": [1]}', '{NULL,4}', 'sad', '1', '0001', '192.168.0.0/16', '\x00', '00:00', '00:00+00', NULL, '(,3)', '', 'zz', NULL),
  (7, 3, 7, 7000000000, 700, 12345678901234567890, 16.75, 3.5, '日本', '2024-12-25', '2024-12-25 06:00', '2024-12-25 06:00+00', '1 year 2 months', NULL, '3.5', '3.5', '{9,8,7}', 'happy', '10', '0110', '2001:db8::1', '\xdeadbeef', '06:00', '06:00+09', '11111111-2222-3333-4444-555555555555', '[1,100)', 'seven', 'xyz', 7),
  (8, 3, 0, 0, 0, 0.00, 0, 0, 'date', '1999-12-31', '1999-12-31 00:00', '1999-12-31 00:00+00', '12:00:00', true, 'true', 'true', '{0}', 'sad', '', '1000', '0.0.0.0/0', '\x30', '12:00', '12:00+00', '22222222-2222-3333-4444-555555555555', '[0,1)', 'eight', 'e', 0),
  (9, NULL, 4, 40, 4, 4.4, 4.5, 4.5, 'eggs', '2024-03-01', '2024-03-01 08:15', '2024-03-01 08:15+00', '5 minutes', false, '{"a": {"c": 2}}', '{"a": {"c": 2}}', '{4,4}', 'ok', '111', '0011', '10.1.2.3', '\x6566', '08:15', '08:15+00', '33333333-2222-3333-4444-555555555555', '[2,4]', 'nine', 'i', 9),
  (10, NULL, 4, 40, 4, 4.40, 4.5, 4.5, 'eggs', '2024-03-01', '2024-03-01 08:15', '2024-03-01 08:15+00', '5 minutes', false, '{"a": {"c": 2}}', '{"a": {"c": 2}}', '{4,4}', 'ok', '111', '0011', '10.1.2.3', '\x6566', '08:15', '08:15+00', '33333333-2222-3333-4444-555555555555', '[2,4]', 'nine', 'i', 9);

CREATE TABLE h (id int PRIMARY KEY, k int, name text, score numeric(8,2), at date);

INSERT INTO h VALUES (1, 1, 'north', 10.50, '2024-01-15'), (2, 2, 'south', 20.25, '2024-02-29'), (3, 2, 'east', NULL, NULL), (4, 4, 'west', -3.75, '1999-12-31'), (5, NULL, NULL, 0, '2024-03-01');

CREATE TABLE hashed (x int PRIMARY KEY, y int, z int NOT NULL) PARTITION BY HASH (x) WITH (partitions = 16);

INSERT INTO hashed VALUES (0, 1, 1), (1, 1, 2), (2, NULL, 2), (3, 3, 0), (5, 2, 5);

CREATE TABLE ranged (x int, y int, z int UNIQUE, PRIMARY KEY (x, y)) PARTITION BY RANGE (x) SPLIT AT VALUES ((2), (3));

INSERT INTO ranged VALUES (1, 1, NULL), (1, 2, 3), (2, 0, NULL), (2, 2, 2), (4, 3, 1);

CREATE TABLE heap (x int, y int, z int);

INSERT INTO heap VALUES (1, 2, 3), (NULL, NULL, NULL), (1, 2, 3), (3, NULL, 0), (2, 2, 1);

CREATE TABLE mixed (x bigint PRIMARY KEY, y numeric(4), z float8) PARTITION BY HASH (x) WITH (partitions = 16);

CREATE INDEX ON mixed (y);

INSERT INTO mixed VALUES (0, 2, 1), (1, NULL, 1), (2, 2, NULL), (4, 1, 3);

CREATE TABLE vacant (x int PRIMARY KEY, y int, z int);

CREATE TYPE pair AS (a numeric(4,1), b char(3));

CREATE TYPE span AS RANGE (subtype = interval);

CREATE DOMAIN positive AS int CHECK (VALUE > 0);

CREATE DOMAIN code AS varchar(3) COLLATE "en-x-icu";

CREATE DOMAIN numbers AS int[];

CREATE TABLE made (id int PRIMARY KEY, p pair, ps pair[], s span, ss span_multirange, n positive, ns positive[], c code, nn numbers[], t regtype, ts regtype[]);

INSERT INTO made VALUES
  (1, '(1,a)', '{"(1,a)"}', '[1 day,2 days)', '{}', 1, '{1}', 'B', '{"{1}"}', 'int4', '{int4}'),
  (2, '(-2.55,)', '{"(2,)",NULL}', '[20 hours,)', '{[3 days,)}', 2, '{2,3}', 'a', '{"{2,3}",NULL}', 'mood', '{pair,text}'),
  (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);

CREATE DOMAIN small AS int CHECK (VALUE < 1000000);

CREATE VIEW paired AS WITH w AS (SELECT x, y, z, (ARRAY['a', 'B', 'c', 'D'])[x % 4 + 1]::code AS t FROM hashed)
  SELECT a.x, b.y::small AS y, a.z, b.t FROM w a JOIN w b ON a.z = b.x;

CREATE VIEW paired_again AS WITH w AS MATERIALIZED (SELECT * FROM paired)
  SELECT x, y, z, t COLLATE "C" AS t FROM w WHERE z IN (SELECT x FROM w) OR y IS NULL;

CREATE VIEW guarded WITH (security_barrier) AS
  SELECT x, y, z, (ARRAY['a', 'B', 'c', 'D'])[y + 1] COLLATE "en-x-icu" AS t FROM ranged WHERE y > 0 OFFSET 0;

CREATE FUNCTION calls_after(rows_read bigint) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
  RETURN coalesce(nullif(current_setting('differential.calls', true), '')::int, 0); END $$;

CREATE FUNCTION counted(value int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
  PERFORM set_config('differential.calls', (calls_after(0) + 1)::text, true); RETURN value; END $$;
