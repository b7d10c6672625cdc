//! Finds the rows of the source that the target would refuse: those that break a constraint which
//! is marked valid, and texts that are not UTF-8.
//!
//! A foreign key is broken where its triggers were disabled. A check is broken if it depends on the
//! time or a setting, or if a function of it was replaced. Other checks need no scan.

use common::error::SqlError;
use common::sqlstate::SqlState;
use types::text::quoting::quote_literal;

use super::Result;
use super::check::Findings;
use super::side::Side;
use super::tables::RELATIONS;

/// Each constraint and table to scan, the role that does so, the time zone in which the target
/// checks the rows, and what follows FROM in a query of the broken rows. A check may call any
/// role's code, so no superuser evaluates it. The casts make a key's own operator the only match.
/// Their types have a schema, because a superuser may scan for a foreign key.
const SCANS: &str = r"
    WITH RECURSIVE changeable AS (
        SELECT conname, conrelid, contypid, pg_get_expr(conbin, conrelid) AS test FROM pg_constraint
        WHERE contype = 'c' AND convalidated AND (conbin::text ~ 'SQLVALUEFUNCTION|COERCEVIAIO'
            OR EXISTS (SELECT FROM regexp_matches(conbin::text, 'funcid (\d+)', 'g') m
                JOIN pg_proc p ON p.oid = m[1]::oid WHERE provolatile <> 'i' OR p.oid >= 16384))),
    typed AS (
        SELECT attrelid, attname, t.oid AS own, typbasetype AS base FROM pg_attribute
            JOIN pg_type t ON t.oid = atttypid WHERE typtype = 'd'
        UNION ALL SELECT attrelid, attname, t.oid, typbasetype FROM typed
            JOIN pg_type t ON t.oid = base WHERE typtype = 'd'),
    stored AS (
        SELECT c.oid, name, relkind, relowner::regrole,
            coalesce((SELECT to_regrole('pg_read_all_data') FROM pg_roles r
                WHERE r.oid = relowner AND rolsuper), relowner::regrole) AS reader,
            coalesce((SELECT substr(entry, 10) FROM pg_db_role_setting, unnest(setconfig) entry
                WHERE entry ILIKE 'timezone=%' AND setrole IN (0, relowner) AND setdatabase IN (
                    0, (SELECT oid FROM pg_database WHERE datname = current_database()))
                ORDER BY setrole DESC, setdatabase DESC LIMIT 1), 'UTC') AS zone,
            CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || name AS own_rows
        FROM {} WHERE relkind IN ('r', 'p'))
    SELECT conname, name, reader, zone, format('%s WHERE NOT (%s)', own_rows, test)
    FROM changeable JOIN stored s ON s.oid = conrelid WHERE relkind = 'r'
    UNION ALL
    SELECT conname, name, reader, zone, format('(SELECT %I::%s AS value FROM %s) v
        WHERE NOT (%s)', attname, format_type(base, -1), own_rows, test)
    FROM changeable JOIN typed ON own = contypid JOIN stored s ON s.oid = attrelid
    WHERE relkind = 'r'
    UNION ALL
    SELECT conname, s.name, s.relowner, s.zone, format('%s c WHERE %s
        AND NOT EXISTS (SELECT FROM %s p WHERE %s)', s.own_rows, is_given, r.own_rows, is_equal)
    FROM pg_constraint k JOIN stored s ON s.oid = conrelid JOIN stored r ON r.oid = confrelid,
    LATERAL (
        SELECT string_agg(format('c.%I IS DISTINCT FROM NULL', c.attname), ' AND '),
            string_agg(format('p.%I::%s.%I OPERATOR(%s.%s) c.%I::%s.%I',
                p.attname, pt.typnamespace::regnamespace, pt.typname, oprnamespace::regnamespace,
                oprname, c.attname, ct.typnamespace::regnamespace, ct.typname), ' AND ')
        FROM unnest(conkey, confkey, conpfeqop) u (child, parent, equals)
            JOIN pg_attribute c ON (c.attrelid, c.attnum) = (conrelid, child)
            JOIN pg_attribute p ON (p.attrelid, p.attnum) = (confrelid, parent)
            JOIN pg_operator o ON o.oid = equals JOIN pg_type pt ON pt.oid = oprleft
            JOIN pg_type ct ON ct.oid = oprright) columns (is_given, is_equal)
    WHERE contype = 'f' AND convalidated AND conparentid = 0
        AND to_jsonb(k) ->> 'conperiod' IS DISTINCT FROM 'true'
    ORDER BY 2, 1";

/// The search paths of a scan, until one finds nothing. Only under the first do the names in a
/// check surely mean what they did, but its functions may need the database's.
const PATHS: [&str; 2] = ["pg_catalog, pg_temp", "DEFAULT"];

pub(super) async fn check(source: &Side, found: &mut Findings) -> Result<()> {
    let is_superuser = source.is_superuser().await?;
    let scans = source.rows(&SCANS.replace("{}", RELATIONS)).await?;
    for [constraint, table, role, zone, rows] in scans {
        let begin = format!("BEGIN; SET LOCAL TimeZone = {}", quote_literal(&zone));
        let mut is_broken = Ok(false);
        for path in PATHS {
            source.execute(&begin).await?;
            is_broken = has_rows(source, &rows, &role, path, is_superuser).await;
            source.execute("ROLLBACK").await?;
            if matches!(is_broken, Ok(false)) {
                break;
            }
        }
        match is_broken {
            Ok(false) => {}
            Ok(true) => found.problem(
                &format!("rows of {table} break {constraint}, although it is marked valid"),
                "Repair them, or drop the constraint and add it again as NOT VALID.",
            ),
            Err(error) => found.warning(format!(
                "A row of {table} that breaks {constraint} would stop the import. That cannot be \
                 checked at {error}"
            )),
        }
    }
    if source.holds("SELECT current_setting('server_encoding') = 'SQL_ASCII'").await? {
        check_texts(source, found).await?;
    }
    Ok(())
}

/// Looks in the open transaction, which must be rolled back. The code cannot write, and within a
/// SECURITY DEFINER function it cannot change its role.
async fn has_rows(
    source: &Side,
    rows: &str,
    role: &str,
    path: &str,
    is_superuser: bool,
) -> Result<bool> {
    let body = quote_literal(&format!("SELECT EXISTS (SELECT FROM {rows})"));
    source
        .change_schema(&format!(
            "SET LOCAL check_function_bodies = off;
            CREATE FUNCTION pg_temp.has_rows() RETURNS bool LANGUAGE sql SECURITY DEFINER AS {body};
            ALTER FUNCTION pg_temp.has_rows() OWNER TO {role}"
        ))
        .await?;
    if is_superuser {
        source.execute(&format!("SET LOCAL SESSION AUTHORIZATION {role}")).await?;
    }
    source.execute(&format!("SET LOCAL search_path TO {path}; SET TRANSACTION READ ONLY")).await?;
    source.holds("SELECT pg_temp.has_rows()").await
}

/// A database without an encoding stores any bytes.
async fn check_texts(source: &Side, found: &mut Findings) -> Result<()> {
    for table in source.relations("relkind = 'r'").await? {
        let scan = format!("SELECT count(convert_to(ROW(t.*)::text, 'UTF8')) FROM ONLY {table} t");
        match source.execute(&scan).await {
            Err(error) if error.sqlstate() == SqlState::CHARACTER_NOT_IN_REPERTOIRE => {
                found.problem(&format!("{table} has text that is not UTF-8"), "Convert it.");
            }
            scanned => scanned?,
        }
    }
    Ok(())
}
