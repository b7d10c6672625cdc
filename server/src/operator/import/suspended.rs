//! The parts of a schema that must not act on replicated rows, although they would. They are
//! disabled at the target until the cutover, and at the source while a rollback copies rows.
//!
//! - A trigger or rule that is enabled for replicas would repeat its effects, which are replicated
//!   themselves.
//! - A domain's NOT VALID constraint would refuse an old value, which the application may keep in a
//!   row that it updates.

use super::Result;
use super::side::Side;
use super::tables::RELATIONS;

/// The statements that drop and add each such constraint.
const DOMAIN_CONSTRAINTS: &str = "
    SELECT format('ALTER DOMAIN %s DROP CONSTRAINT IF EXISTS %I;', contypid::regtype, conname),
        format('ALTER DOMAIN %1$s ADD CONSTRAINT %2$I %3$s;', contypid::regtype, conname,
            pg_get_constraintdef(oid))
        || CASE WHEN obj_description(oid, 'pg_constraint') IS NULL THEN ''
            ELSE format('COMMENT ON CONSTRAINT %I ON DOMAIN %s IS %L;', conname, contypid::regtype,
                obj_description(oid, 'pg_constraint')) END
    FROM pg_constraint WHERE contypid <> 0 AND NOT convalidated";

/// Statements for either side. Both can be repeated.
#[derive(Default)]
pub(super) struct Suspended {
    pub(super) disable: String,
    /// These restore what the source has.
    pub(super) enable: String,
}

impl Suspended {
    pub(super) async fn of(source: &Side) -> Result<Self> {
        let sql = format!(
            "SELECT name, action, mode FROM {RELATIONS} JOIN (
                SELECT tgrelid, format('TRIGGER %I', tgname), tgenabled FROM pg_trigger
                WHERE NOT tgisinternal OR tgparentid <> 0 AND tgconstraint = 0
                UNION ALL SELECT ev_class, format('RULE %I', rulename), ev_enabled FROM pg_rewrite
            ) a (relation, action, mode) ON relation = c.oid
            WHERE relkind IN ('r', 'p') AND mode IN ('A', 'R')"
        );
        let mut all = Self::default();
        for [table, action, mode] in source.rows(&sql).await? {
            let mode = if mode == "A" { "ALWAYS" } else { "REPLICA" };
            all.disable += &format!("ALTER TABLE ONLY {table} DISABLE {action};\n");
            all.enable += &format!("ALTER TABLE ONLY {table} ENABLE {mode} {action};\n");
        }
        for [drop, add] in source.rows(DOMAIN_CONSTRAINTS).await? {
            all.disable += &format!("{drop}\n");
            all.enable += &format!("{drop} {add}\n");
        }
        Ok(all)
    }
}
