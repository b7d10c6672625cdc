#!/bin/bash
# pg_dump: a schema and its rows are dumped, dropped, restored from the dump, and dumped again: both dumps are the same. Takes a DSN.
set -euo pipefail
dsn=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
run() { psql -X -q -v ON_ERROR_STOP=1 "$dsn" "$@"; }
dump() { pg_dump --no-comments --schema=store "$@" "$dsn" | grep -v '^-- Dumped\|^$\|^\\\(un\)\?restrict '; }

run <<'SQL'
DROP SCHEMA IF EXISTS store CASCADE;
CREATE SCHEMA store;
CREATE TYPE store.mood AS ENUM ('sad', 'ok');
CREATE DOMAIN store.positive AS integer CHECK (VALUE > 0);
CREATE SEQUENCE store.numbers START 5 INCREMENT 2;
CREATE TABLE store.items (
    id serial PRIMARY KEY, name varchar(30) NOT NULL DEFAULT 'none', price numeric(8,2), m store.mood DEFAULT 'ok', p store.positive,
    tags text[], made timestamptz DEFAULT now(), "Odd name" jsonb, big bigint GENERATED ALWAYS AS IDENTITY,
    twice int GENERATED ALWAYS AS (id * 2) STORED, CONSTRAINT items_price CHECK (price >= 0), UNIQUE (name, price));
CREATE INDEX items_made ON store.items (made DESC, name);
CREATE VIEW store.cheap AS SELECT id, name FROM store.items WHERE price < 3;
COMMENT ON TABLE store.items IS 'what''s there';
CREATE TABLE store.plain (a int, b text);
INSERT INTO store.items (name, price, m, p, tags, "Odd name")
    SELECT 'n' || n, n / 4.0, CASE WHEN n % 2 = 0 THEN 'sad'::store.mood END, n, ARRAY['t' || n, 'a,b'], '{"a": 1}' FROM generate_series(1, 20) n;
INSERT INTO store.plain VALUES (1, E'tab\there'), (2, NULL), (3, E'\\back');
SELECT nextval('store.numbers'), nextval('store.numbers');
SQL

dump >"$work/first"
for words in 'CREATE TYPE store.mood AS ENUM' 'CREATE DOMAIN store.positive AS integer' 'ADD CONSTRAINT items_pkey PRIMARY KEY (id)' \
    'CREATE INDEX items_made ON store.items' 'CREATE VIEW store.cheap AS' 'COPY store.items (id, name, price, m, p, tags, made, "Odd name", big) FROM stdin;' \
    "SELECT pg_catalog.setval('store.numbers', 7, true);" 'GENERATED ALWAYS AS ((id \* 2)) STORED'; do
    grep -q -e "$words" "$work/first" || { echo "the dump has no: $words" >&2; cat "$work/first" >&2; exit 1; }
done
run -c 'DROP SCHEMA store CASCADE'
run -o /dev/null -f "$work/first"
dump >"$work/second"
diff "$work/first" "$work/second"
[ "$(run -At -c 'SELECT count(*), sum(id), sum(twice) FROM store.items')" = '20|210|420' ]
[ "$(run -At -c "INSERT INTO store.items (name) VALUES ('next') RETURNING id, big")" = '21|21' ]
[ "$(run -At -c 'SELECT count(*) FROM store.cheap')" = 11 ]

# The parts one by one, and the form that pg_restore reads.
dump --schema-only >"$work/schema"
dump --data-only --inserts >"$work/inserts"
run -c 'DROP SCHEMA store CASCADE'
run -o /dev/null -f "$work/schema"
run -o /dev/null -f "$work/inserts"
[ "$(run -At -c 'SELECT count(*) FROM store.items')" = 21 ]
pg_dump -Fc --schema=store "$dsn" >"$work/custom"
run -c 'DROP SCHEMA store CASCADE'
pg_restore --exit-on-error -d "$dsn" "$work/custom"
[ "$(run -At -c 'SELECT count(*) FROM store.items')" = 21 ]
run -c 'DROP SCHEMA store CASCADE'
