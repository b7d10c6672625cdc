#!/bin/bash
# COPY from and to psql: formats, options of both lists, conditions, and what is wrong with data and statements. Takes a DSN.
set -euo pipefail
dsn=$1
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT

cat >"$directory/script.sql" <<'SQL'
\echo - formats and options
COPY copied (id, t, n) FROM STDIN;
1	a	1.5
2	\N	\N
3	tab\there\nline\\	2
\.
COPY copied (id, t) FROM STDIN WITH (FORMAT csv, HEADER);
id,t
4,"quoted, ""x"""
5,
6,""
\.
COPY copied (id, t) FROM STDIN CSV NULL 'NIL' QUOTE '|' DELIMITER ';';
7;|a;b|
8;NIL
9;|NIL|
\.
COPY copied (id, t) FROM STDIN (FORMAT csv, FORCE_NULL (t));
10,""
\.
COPY copied (id, t) FROM STDIN WITH CSV FORCE NOT NULL t;
11,
\.
COPY copied (id, t) FROM STDIN WITH (FORMAT csv, HEADER match) WHERE id > 12 AND t <> 'no';
id,t
12,less
13,yes
14,no
15,
\.
COPY copied (id, t) FROM STDIN USING DELIMITERS '|';
16|old
\.
COPY (SELECT id, t, n FROM copied ORDER BY id) TO STDOUT;
COPY (SELECT t, id FROM copied ORDER BY id DESC) TO STDOUT CSV QUOTE AS '|' HEADER FORCE QUOTE t;
COPY (SELECT id, t FROM copied WHERE id < 6 ORDER BY id) TO STDOUT WITH (FORMAT csv, FORCE_QUOTE *, NULL 'N', DELIMITER E'\t');
\echo - mistakes in the data
COPY copied (id, t, n) FROM STDIN;
20	a	1.5
21	a	x
\.
COPY copied (id, t, n) FROM STDIN;
20	a
\.
COPY copied (id, t, n) FROM STDIN;
20	a	1	2
\.
COPY copied (id, t, n) FROM STDIN;
20	a	1
21	a	12345678
\.
COPY copied (id, t) FROM STDIN WITH (FORMAT csv, HEADER match);
id,tt
20,a
\.
COPY copied (id, t) FROM STDIN WITH (FORMAT csv, HEADER match);
id
20
\.
COPY copied (id, t) FROM STDIN WITH (FORMAT csv);
30,"unterminated
\.
\echo - mistakes in the statement
COPY copied (id, nope) FROM STDIN;
COPY copied (id, id) FROM STDIN;
COPY copied FROM STDIN WITH (FORMAT xml);
COPY copied FROM STDIN WITH (foo);
COPY copied FROM STDIN WITH (FORMAT csv, FORMAT text);
COPY copied FROM STDIN WITH (FORMAT csv, DELIMITER 'ab');
COPY copied FROM STDIN WITH (FORMAT text, QUOTE 'a');
COPY copied FROM STDIN WITH (FORMAT binary, DELIMITER ',');
COPY copied FROM STDIN WITH (FORMAT csv, FORCE_QUOTE (t));
COPY copied FROM STDIN WITH (FORMAT csv, FORCE_NULL t);
COPY copied FROM STDIN WITH (HEADER maybe);
COPY copied TO STDOUT WITH (HEADER match);
COPY copied TO STDOUT WITH (FORCE_QUOTE *);
COPY copied (id) TO STDOUT WITH (FORMAT csv, FORCE_QUOTE (t));
COPY copied TO STDOUT WITH (FORMAT csv, FORCE_QUOTE (nope));
COPY copied TO STDOUT WITH (DELIMITER);
COPY copied TO STDOUT WHERE id > 5;
COPY copied TO STDOUT foo;
COPY copied FROM STDIN WHERE nope = 1;
SQL
cat >"$directory/expected" <<'TEXT'
- formats and options
1	a	1.50
2	\N	\N
3	tab\there\nline\\	2.00
4	quoted, "x"	\N
5	\N	\N
6		\N
7	a;b	\N
8	\N	\N
9	NIL	\N
10	\N	\N
11		\N
13	yes	\N
16	old	\N
t,id
|old|,16
|yes|,13
||,11
,10
|NIL|,9
,8
|a;b|,7
||,6
,5
|quoted, "x"|,4
|tab	here
line\|,3
,2
|a|,1
"1"	"a"
"2"	N
"3"	"tab	here
line\"
"4"	"quoted, ""x"""
"5"	N
- mistakes in the data
ERROR:  invalid input syntax for type numeric: "x"
CONTEXT:  COPY copied, line 2, column n: "x"
ERROR:  missing data for column "n"
CONTEXT:  COPY copied, line 1: "20	a"
ERROR:  extra data after last expected column
CONTEXT:  COPY copied, line 1: "20	a	1	2"
ERROR:  numeric field overflow
DETAIL:  A field with precision 6, scale 2 must round to an absolute value less than 10^4.
CONTEXT:  COPY copied, line 2, column n: "12345678"
ERROR:  column name mismatch in header line field 2: got "tt", expected "t"
CONTEXT:  COPY copied, line 1: "id,tt"
ERROR:  wrong number of fields in header line: got 1, expected 2
CONTEXT:  COPY copied, line 1: "id"
ERROR:  unterminated CSV quoted field
CONTEXT:  COPY copied, line 1: "30,"unterminated
\.
"
- mistakes in the statement
ERROR:  column "nope" of relation "copied" does not exist
ERROR:  column "id" specified more than once
ERROR:  COPY format "xml" not recognized
LINE 1: COPY copied FROM STDIN WITH (FORMAT xml);
                                     ^
ERROR:  option "foo" not recognized
LINE 1: COPY copied FROM STDIN WITH (foo);
                                     ^
ERROR:  conflicting or redundant options
LINE 1: COPY copied FROM STDIN WITH (FORMAT csv, FORMAT text);
                                                 ^
ERROR:  COPY delimiter must be a single one-byte character
ERROR:  COPY quote available only in CSV mode
ERROR:  cannot specify DELIMITER in BINARY mode
ERROR:  COPY force quote only available using COPY TO
ERROR:  argument to option "force_null" must be a list of column names
LINE 1: COPY copied FROM STDIN WITH (FORMAT csv, FORCE_NULL t);
                                                 ^
ERROR:  header requires a Boolean value or "match"
ERROR:  cannot use "match" with HEADER in COPY TO
ERROR:  COPY force quote available only in CSV mode
ERROR:  FORCE_QUOTE column "t" not referenced by COPY
ERROR:  column "nope" of relation "copied" does not exist
ERROR:  delimiter requires a parameter
ERROR:  WHERE clause not allowed with COPY TO
LINE 1: COPY copied TO STDOUT WHERE id > 5;
                              ^
ERROR:  syntax error at or near "foo"
LINE 1: COPY copied TO STDOUT foo;
                              ^
ERROR:  column "nope" does not exist
LINE 1: COPY copied FROM STDIN WHERE nope = 1;
                                     ^
TEXT
psql -X -q "$dsn" -c "SET client_min_messages = warning" -c 'DROP TABLE IF EXISTS copied' -c 'CREATE TABLE copied (id int PRIMARY KEY, t text, n numeric(6,2))'
psql -X -q "$dsn" <"$directory/script.sql" >"$directory/found" 2>&1 || true
diff "$directory/expected" "$directory/found" >&2

# What was written in binary comes back the same.
psql -X -q -v ON_ERROR_STOP=1 "$dsn" -c "\\copy copied TO '$directory/rows' WITH (FORMAT binary)" -c 'CREATE TABLE copied_again (LIKE copied)' \
    -c "\\copy copied_again FROM '$directory/rows' BINARY"
[ "$(psql -X -At "$dsn" -c 'SELECT count(*) FROM (SELECT * FROM copied EXCEPT SELECT * FROM copied_again) AS lost')" = 0 ]
[ "$(psql -X -At "$dsn" -c 'SELECT count(*) > 10 FROM copied_again')" = t ]
psql -X -q "$dsn" -c 'DROP TABLE copied, copied_again'

# Generated columns stay out, unless a query names them.
psql -X -q "$dsn" -c 'CREATE TABLE copied_computed (a int, b int GENERATED ALWAYS AS (a * 2) STORED, c int)'
printf '1\t5\n' | psql -X -q -v ON_ERROR_STOP=1 "$dsn" -c 'COPY copied_computed FROM STDIN'
[ "$(psql -X -At "$dsn" -c 'COPY copied_computed TO STDOUT')" = $'1\t5' ]
[ "$(psql -X -At "$dsn" -c 'COPY (SELECT * FROM copied_computed) TO STDOUT')" = $'1\t2\t5' ]
[[ "$(psql -X "$dsn" -c 'COPY copied_computed (b) TO STDOUT' 2>&1)" == *'column "b" is a generated column'* ]]
psql -X -q "$dsn" -c 'DROP TABLE copied_computed'

# The detail of an error shows no value that the role may not read, other than those that it gave.
psql -X -q -v ON_ERROR_STOP=1 "$dsn" <<'SQL'
CREATE ROLE copy_writer;
CREATE TABLE copied_blind (id int PRIMARY KEY CHECK (id > 0), secret text DEFAULT 'hidden');
INSERT INTO copied_blind VALUES (1);
GRANT INSERT ON copied_blind TO copy_writer;
SQL
copy_blind() {
    psql -X -q "$dsn" -c 'SET ROLE copy_writer' -c 'COPY copied_blind (id) FROM STDIN' <<<"$1" 2>&1
}
[[ "$(copy_blind 0)" == *'DETAIL:  Failing row contains (id) = (0).'* ]]
duplicate=$(copy_blind 1 || true)
[[ $duplicate == *'duplicate key value'* && $duplicate != *DETAIL* ]]
psql -X -q "$dsn" -c 'DROP TABLE copied_blind' -c 'DROP ROLE copy_writer'

# Defaults of the columns that the data lack: sequences over several batches, and functions.
sql() { psql -X -q -At -v ON_ERROR_STOP=1 "$dsn" "$@"; }
sql <<'SQL'
CREATE TABLE copied_serial (id serial PRIMARY KEY, other bigserial, n int CHECK (n > 0));
CREATE FUNCTION copied_tag() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN 't' || lastval(); END $$;
CREATE TABLE copied_called (id serial, tag text DEFAULT upper(copied_tag()), n int);
SQL
seq 2500 | sql -c 'COPY copied_serial (n) FROM STDIN'
[ "$(sql -c 'SELECT count(*) FROM copied_serial WHERE id = n AND other = n')" = 2500 ]
[ "$(sql -c "SELECT nextval('copied_serial_id_seq')")" = 2501 ]
[[ "$(printf '1\n0\nx\n' | sql -c 'COPY copied_serial (n) FROM STDIN' 2>&1)" == *'line 2: "0"'* ]]
seq 2 | sql -c 'COPY copied_called (n) FROM STDIN'
[ "$(sql -c "SELECT string_agg(tag, ' ' ORDER BY n) FROM copied_called")" = 'T1 T2' ]
sql -c 'DROP TABLE copied_serial, copied_called' -c 'DROP FUNCTION copied_tag'
