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
/// checks the rows, whether the search path may matter, and what follows FROM in a query of the
/// broken rows. The path does not matter to a check that only the clock or the time zone changes. A
/// check may call any role's code, so no superuser evaluates it. The casts make a key's own
/// operator the only match.
const SCANS: &str = r"
    WITH RECURSIVE changeable AS (
        SELECT conname, conrelid, contypid, pg_get_expr(conbin, conrelid) AS test,
            conbin::text ~ 'COERCEVIAIO|COERCETODOMAIN '
            OR pg_get_expr(conbin, conrelid) ~ 'CURRENT_SCHEMA'
            OR EXISTS (SELECT FROM regexp_matches(conbin::text, 'funcid (\d+)', 'g') m
                JOIN pg_proc p ON p.oid = m[1]::oid WHERE p.oid >= 16384 OR provolatile <> 'i'
                    AND 'timestamptz'::regtype <> ALL (proargtypes::oid[] || prorettype))
            AS uses_path
        FROM pg_constraint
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
    SELECT conname, name, reader, zone, uses_path, format('%s WHERE NOT (%s)', own_rows, test)
    FROM changeable JOIN stored s ON s.oid = conrelid WHERE relkind = 'r'
    UNION ALL
    SELECT conname, name, reader, zone, uses_path, format('(SELECT %I::%s AS value FROM %s) v
        WHERE NOT (%s)', attname, format_type(base, -1), own_rows, test)
    FROM changeable JOIN typed ON own = contypid JOIN stored s ON s.oid = attrelid
    WHERE relkind = 'r'
    UNION ALL
    SELECT conname, s.name, s.relowner, s.zone, false, format('%s c WHERE %s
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

/// The search path under which the names in a scan surely mean what they did.
const PINNED: &str = "pg_catalog, pg_temp";

pub(super) async fn check(source: &Side, found: &mut Findings) -> Result<()> {
    let is_superuser = source.is_superuser().await?;
    let scans = source.rows(&SCANS.replace("{}", RELATIONS)).await?;
    for [constraint, table, role, zone, uses_path, rows] in scans {
        let begin = format!("BEGIN; SET LOCAL TimeZone = {}", quote_literal(&zone));
        source.execute(&begin).await?;
        let mut is_broken = has_rows(source, &rows, &role, PINNED, is_superuser).await;
        source.execute("ROLLBACK").await?;
        let mut left_out = String::new();
        // The functions of a check may need the schemas of the database's search path.
        if uses_path == "t" && !matches!(is_broken, Ok(false)) {
            source.execute("BEGIN").await?;
            let divided = divide_path(source, &role).await;
            source.execute("ROLLBACK").await?;
            match divided {
                Ok((path, others)) => {
                    left_out = others;
                    source.execute(&begin).await?;
                    is_broken = has_rows(source, &rows, &role, &path, is_superuser).await;
                    source.execute("ROLLBACK").await?;
                }
                Err(error) => is_broken = Err(error),
            }
        }
        match is_broken {
            Ok(false) => {}
            Ok(true) if left_out.is_empty() => found.problem(
                &format!("rows of {table} break {constraint}, although it is marked valid"),
                "Repair them, or drop the constraint and add it again as NOT VALID.",
            ),
            Ok(true) => found.warning(format!(
                "Rows of {table} seem to break {constraint}, which would stop the import. The \
                 search path lacked the schemas that other roles can change: {left_out}."
            )),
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

/// Divides the database's search path into a path that is safe for `role`, and a list of the other
/// schemas. In a safe one, no role without the privileges of `role` has or can create an object
/// that a name might resolve to. The open transaction must be rolled back.
async fn divide_path(source: &Side, role: &str) -> Result<(String, String)> {
    source.execute(&format!("SET LOCAL ROLE {role}; SET LOCAL search_path TO DEFAULT")).await?;
    let names = quote_literal(&source.value("SELECT pg_catalog.current_schemas(false)").await?);
    source.execute(&format!("SET LOCAL search_path TO {PINNED}")).await?;
    let schemas = format!(
        "SELECT quote_ident(nspname), EXISTS (
            SELECT FROM pg_roles r WHERE NOT pg_has_role(r.oid, current_user, 'USAGE') AND (
                rolname !~ '^pg_' AND (has_schema_privilege(r.oid, n.oid, 'CREATE')
                    OR pg_has_role(r.oid, nspowner, 'MEMBER'))
                OR r.oid IN (SELECT proowner FROM pg_proc WHERE pronamespace = n.oid
                    UNION ALL SELECT oprowner FROM pg_operator WHERE oprnamespace = n.oid
                    UNION ALL SELECT typowner FROM pg_type WHERE typnamespace = n.oid)))
        FROM unnest({names}::name[]) WITH ORDINALITY u (nspname, place)
            JOIN pg_namespace n USING (nspname)
        WHERE nspname !~ '^pg_' ORDER BY place"
    );
    let (mut safe, mut others) = (String::new(), Vec::new());
    for [schema, is_shared] in source.rows(&schemas).await? {
        if is_shared == "t" {
            others.push(schema);
        } else {
            safe += &format!("{schema}, ");
        }
    }
    Ok((format!("pg_catalog, {safe}pg_temp"), others.join(", ")))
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
