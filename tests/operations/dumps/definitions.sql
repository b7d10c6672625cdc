-- Definitions that need schema names, or another order than that of their names. PostgreSQL runs this file too.
CREATE SCHEMA z;
SET search_path = z, public;
CREATE TYPE public.mood AS ENUM ('sad', 'ok');
CREATE TYPE public.pair AS (a int, m mood);
CREATE COLLATION german (provider = icu, locale = 'de');
CREATE SEQUENCE numbers;
CREATE FUNCTION is_small(int) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT $1 < 100';
CREATE DOMAIN small AS int DEFAULT nextval('numbers') CHECK (is_small(VALUE));
CREATE DOMAIN feeling AS mood DEFAULT 'ok' CHECK (VALUE <> 'sad');
CREATE FUNCTION close_to(int, int) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT abs($1 - $2) < 2';
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = close_to);
CREATE OPERATOR !! (RIGHTARG = int, FUNCTION = is_small);
CREATE FUNCTION plus(int, int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1 + $2';
CREATE AGGREGATE total(int) (SFUNC = plus, STYPE = int, INITCOND = '0');
CREATE FUNCTION pick(n int DEFAULT 1, m mood DEFAULT 'ok', VARIADIC more int[] DEFAULT '{}') RETURNS mood LANGUAGE plpgsql AS 'BEGIN RETURN m; END';
CREATE FUNCTION named(n int DEFAULT 1, m mood DEFAULT 'ok') RETURNS mood LANGUAGE plpgsql AS 'BEGIN RETURN m; END';
CREATE FUNCTION unchanged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';

CREATE TABLE t (
    id int PRIMARY KEY, m mood DEFAULT 'ok' CHECK (m IN ('sad', 'ok')), ms mood[] DEFAULT '{ok}', none mood[] DEFAULT ARRAY[]::mood[], s small, f feeling,
    p pair DEFAULT ROW(1, 'ok'), name text COLLATE german, day date, is_ok boolean GENERATED ALWAYS AS (m = 'ok' AND id === 1) STORED);
CREATE INDEX ON t ((name COLLATE german), plus(id, 1)) WHERE m = 'sad';
CREATE TABLE u (id int, old int, words text COLLATE "C");
CREATE TABLE checked (n int, v varchar(5) CHECK (v IN ('a', 'b')), CHECK (n BETWEEN 1 AND 9 AND v <> ''));
CREATE INDEX ON u (words COLLATE german);
CREATE POLICY own ON t USING (m = 'ok' AND name <> 't.x' AND EXISTS (SELECT FROM u WHERE u.id === t.id));
CREATE TRIGGER moody BEFORE UPDATE ON t FOR EACH ROW WHEN (NEW.m = 'sad') EXECUTE FUNCTION unchanged();
INSERT INTO t (id, name, day) VALUES (1, 'b', '2024-01-01'), (2, 'a', '2024-01-02');
INSERT INTO u VALUES (1, 2, 'x');
CREATE TABLE by_mood (m mood) PARTITION BY LIST (m);
CREATE TABLE sad PARTITION OF by_mood FOR VALUES IN ('sad');
CREATE TABLE public.typed OF pair;

-- These sort before what they need.
CREATE FUNCTION public.name_of(t) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN $1.name; END';
CREATE FUNCTION public.all_u() RETURNS SETOF u LANGUAGE plpgsql AS 'BEGIN RETURN QUERY SELECT * FROM z.u; END';
CREATE TABLE public.holder (row u, rows u[]);
CREATE VIEW public.next AS SELECT 'numbers'::regclass AS sequence, NULL::u AS nothing;
CREATE VIEW public.by_key AS SELECT t.id, t.name, count(*) FROM t GROUP BY t.id;
COMMENT ON FUNCTION plus(int, int) IS 'a sum';
COMMENT ON POLICY own ON t IS 'who sees what';

CREATE VIEW public.user_defined AS
    SELECT total(id) FILTER (WHERE !! id) AS a, bool_or(id === 1) AS b, named(m => 'sad') AS c, pick(1, 'ok', VARIADIC ARRAY[1]) AS d,
        max(name COLLATE german) AS e, max(CASE WHEN id = 1 THEN m END) AS f, 3::small AS g FROM t;
CREATE VIEW public.rows_from AS
    SELECT * FROM ROWS FROM (generate_series(1, 2), json_to_record('{"a": 1}') AS (a int)) WITH ORDINALITY r, CAST(1 AS text) c, current_schema s;
CREATE VIEW public.whole_rows AS SELECT a.* = b.* AS same, a AS row, row_to_json(b) AS json, b.*::text AS text, ROW(a.*, 1)::text AS longer FROM u a, u b;
CREATE VIEW public.fields AS SELECT (p).*, (public.all_u()).* FROM t;
CREATE VIEW public.same_names AS SELECT count(s.*) FROM (SELECT id, id FROM u) s, (t JOIN u ON true) j;
CREATE VIEW public.frames AS
    SELECT count(*) OVER (ORDER BY day RANGE '1 day' PRECEDING) AS a, count(*) OVER (ROWS '1' PRECEDING) AS b, lag(id, 1, '7') OVER (ORDER BY id) AS c FROM t;
CREATE VIEW public.words AS
    SELECT substring(name FOR 1) AS a, name IS NOT NFC NORMALIZED AS b, normalize(name, NFD) AS c, trim(name, 'b') AS d, (id, NULL) = ('1', 2) AS e, 1 AS f
    FROM t ORDER BY 6, 1;
CREATE VIEW public.joined AS SELECT * FROM u JOIN (SELECT 2 AS old) s USING (old) NATURAL JOIN (SELECT 1 AS other) o;
CREATE VIEW public.join_alias AS SELECT j.old, ROW(1, 'ok')::pair AS p, ARRAY[ROW(1, 'sad')]::pair[] AS ps FROM (u CROSS JOIN (SELECT 1 AS one) s) j;
ALTER TABLE u RENAME old TO new;
CREATE VIEW public.locking AS SELECT id FROM t FOR KEY SHARE;
ALTER VIEW public.locking ALTER id SET DEFAULT nextval('numbers');
