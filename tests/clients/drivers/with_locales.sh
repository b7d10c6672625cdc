#!/bin/bash
# A database with a locale sorts by it, and so do its copy and its restored dump. Takes a DSN.
set -euo pipefail
dsn=$1
files=$(dirname "$0")/locales
sql() { local database=$1; shift; psql -X -q -At -v ON_ERROR_STOP=1 -d "$dsn dbname=$database" "$@"; }

# PostgreSQL has a libc locale only if the machine has it.
locale="LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"
if [ "$(sql postgres -c "SELECT to_regnamespace('partita') IS NOT NULL")" = t ]; then
    sql postgres -c "CREATE DATABASE swedish TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE sv"
    sql swedish -c "SELECT 'a' < 'Z', 'Z' < 'ä', upper('ß')" | diff - <(echo 't|t|SS')
    locale="LOCALE 'en_US.UTF-8'"
fi
sql postgres -c "CREATE DATABASE english TEMPLATE template0 $locale"
sql english -f "$files/statements.sql" | diff - "$files/expected.txt"

dump=$(pg_dump --create --clean -d "$dsn dbname=english")
sql postgres <<<"$dump"
sql postgres -c 'CREATE DATABASE copied TEMPLATE english'
sql copied -c "SELECT string_agg(w, ' ' ORDER BY w) FROM volume_1" | diff - <(echo 'a A ab b B')
