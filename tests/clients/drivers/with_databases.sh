#!/bin/bash
# Several databases: createdb, dropdb, psql -l and \c, pg_dump -C, templates; each has objects of its own. Takes a DSN.
set -euo pipefail
dsn=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
value() { sed -E "s/.*(^| )$1=([^ ]*).*/\2/" <<<"$dsn"; }
PGHOST=$(value host) PGPORT=$(value port) PGUSER=$(value user)
export PGHOST PGPORT PGUSER
own=$(value dbname)
sql() { local database=$1; shift; psql -X -q -At -v ON_ERROR_STOP=1 -d "$database" "$@"; }
is() { [ "$1" = "$2" ] || { echo "got: $1" >&2; echo "not: $2" >&2; exit 1; }; }
fails() { local words=$1; shift; if "$@" 2>"$work/error"; then echo "it went well: $*" >&2; exit 1; fi; grep -q -e "$words" "$work/error" || { cat "$work/error" >&2; exit 1; }; }

createdb --owner="$PGUSER" --encoding=UTF8 --template=template0 clients_a 'the first'
createdb 'Clients b'
psql -X -l -d "$own" | grep "clients_a *| *$PGUSER *| *UTF8" >/dev/null
psql -X -d "$own" -c '\l+ clients_a' | grep 'the first' >/dev/null
fails 'already exists' createdb clients_a
fails 'database "clients_c" does not exist' sql clients_c -c 'select 1'
fails 'not currently accepting connections' sql template0 -c 'select 1'

# The same names mean other things in each.
sql clients_a -c "create table t (id serial primary key, v text); insert into t (v) values ('a'); create type mood as enum ('ok'); create schema s; create view s.v as select v from t"
sql 'Clients b' -c "create table t (x int); insert into t values (7); create function f() returns int language sql as 'select 5'"
sql "$own" -c 'create table only_here (a int)'
is "$(sql clients_a -c 'select current_database(), v from t')" 'clients_a|a'
is "$(sql 'Clients b' -c 'select x + f() from t')" 12
is "$(sql clients_a -c "select string_agg(relname, ' ' order by relname) from pg_class where relnamespace = 'public'::regnamespace")" 't t_id_seq t_pkey'
is "$(sql 'Clients b' -c "select count(*) from pg_type where typname = 'mood'" -c "select to_regclass('only_here') is null, count(*) from pg_namespace where nspname = 's' group by 1")" '0'
fails 'function f() does not exist' sql clients_a -c 'select f()'
fails 'relation "only_here" does not exist' sql clients_a -c 'select * from only_here'
fails 'cross-database references are not implemented' sql clients_a -c "select * from \"$own\".public.only_here"
is "$(sql clients_a -c 'select pg_try_advisory_lock(1)' -c '\c "Clients b"' -c 'select pg_try_advisory_lock(1)')" $'t\nt'
is "$(printf '%s\n' '\c clients_a' 'select current_database()' '\g' '\c "Clients b"' 'select current_database();' | sql "$own")" $'clients_a\nClients b'

# Settings come with the connection.
sql "$own" -c "alter database clients_a set work_mem = '7MB'" -c "alter database clients_a set search_path = s, public"
is "$(sql clients_a -c 'show work_mem' -c 'select * from v')" $'7MB\na'
is "$(sql 'Clients b' -c 'show work_mem')" 4MB

# A dump makes its database again.
pg_dump -C clients_a >"$work/dump"
grep -q '^CREATE DATABASE clients_a ' "$work/dump"
pg_dump -Fc clients_a >"$work/custom"
fails 'cannot drop the currently open database' sql clients_a -c 'drop database clients_a'
dropdb clients_a
sql "$own" -f "$work/dump" >"$work/told"
is "$(sql clients_a -c 'show work_mem' -c 'select * from v' -c "insert into t (v) values ('b') returning id")" $'7MB\na\n2'
dropdb clients_a
pg_restore -C -d "$own" "$work/custom"
is "$(sql clients_a -c 'select * from v')" a

# Who is connected keeps it.
coproc psql -X -q -At -d clients_a
echo 'select 1;' >&"${COPROC[1]}"
read -r _ <&"${COPROC[0]}"
fails 'There is 1 other session using the database' dropdb clients_a
fails 'is being accessed by other users' sql "$own" -c 'alter database clients_a rename to clients_d'
dropdb --force clients_a
fails 'does not exist' sql clients_a -c 'select 1'
sql "$own" -c 'alter database "Clients b" rename to clients_b'
is "$(sql clients_b -c 'select current_database(), x from t')" 'clients_b|7'
dropdb clients_b
dropdb --if-exists clients_b
sql "$own" -c 'drop table only_here'
is "$(sql "$own" -c "select count(*) from pg_database where datname ilike 'clients%'")" 0
