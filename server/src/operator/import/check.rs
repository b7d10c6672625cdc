//! Finds all that would make an import fail, and changes nothing.

use super::side::Side;
use super::{Import, NAME, Result, refused, say};

/// A condition on the source's tables, what it means, and the remedy.
const TABLE_PROBLEMS: [(&str, &str, &str); 5] = [
    (
        "relkind = 'r' AND relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index
            WHERE indrelid = c.oid AND indimmediate AND indisvalid
                AND (relreplident = 'd' AND indisprimary OR relreplident = 'i' AND indisreplident))",
        "have no replica identity, so publishing them would make their updates and deletes fail",
        "Give each a primary key, or run ALTER TABLE … REPLICA IDENTITY FULL.",
    ),
    ("relkind = 'r' AND relpersistence = 'u'", "are unlogged, and cannot be published", "Run ALTER TABLE … SET LOGGED."),
    (
        "relkind IN ('r', 'p') AND NOT pg_has_role(relowner, 'USAGE')",
        "belong to other roles",
        "Log in as a superuser, or as a member of their owners.",
    ),
    ("relkind = 'r' AND row_security_active(c.oid)", "hide rows from this role", "Give it BYPASSRLS."),
    (
        "CASE WHEN relkind = 'S' THEN NOT has_sequence_privilege(c.oid, 'SELECT') END",
        "are sequences that this role cannot read",
        "Grant it SELECT on them.",
    ),
];

/// A query of the source that is true for a problem, the problem, and the remedy.
const SERVER_PROBLEMS: [(&str, &str, &str); 8] = [
    (
        "current_setting('server_version_num')::int < 130000",
        "is older than PostgreSQL 13",
        "Upgrade it, or move with a dump.",
    ),
    ("pg_is_in_recovery()", "is a standby", "Import from the primary."),
    (
        "current_setting('wal_level') <> 'logical'",
        "does not have wal_level = logical",
        "Run ALTER SYSTEM SET wal_level = logical, and restart it.",
    ),
    (
        "current_setting('max_replication_slots')::int < 2 + (SELECT count(*) FROM pg_replication_slots)",
        "has fewer than two free replication slots",
        "Raise max_replication_slots, and restart it.",
    ),
    (
        "current_setting('max_wal_senders')::int < 2 + (SELECT count(*) FROM pg_stat_replication)",
        "has fewer than two free WAL senders",
        "Raise max_wal_senders, and restart it.",
    ),
    (
        "NOT has_database_privilege(current_database(), 'CREATE')",
        "does not let this role create a publication",
        "Grant it CREATE on the database.",
    ),
    (
        "EXISTS (SELECT FROM pg_largeobject_metadata)",
        "has large objects, which Partita lacks",
        "Move them into bytea columns.",
    ),
    (
        "to_regnamespace('partita_import') IS NOT NULL",
        "has been cut over to another target",
        "Run that import with --rollback first.",
    ),
];

/// Each is a line or two for the operator.
#[derive(Default)]
struct Findings {
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Findings {
    fn problem(&mut self, what: &str, remedy: &str) {
        self.problems.push(format!("Problem: {what}.\n  {remedy}"));
    }
}

impl Import {
    /// Prints what it finds. Returns the script that creates the schema, if nothing is in the way.
    pub(super) async fn check(&self) -> Result<String> {
        say("Checking the source and the target.")?;
        let mut found = Findings::default();
        self.check_source(&mut found).await?;
        let is_ready = self.check_target(&mut found).await?;
        let (roles, has_passwords) = self.missing_roles().await?;
        if !has_passwords && !roles.is_empty() {
            found.warnings.push(
                "This role cannot read the passwords of roles; set them at the target.".to_owned(),
            );
        }
        let script = self.dump().await.map(|dump| roles + &dump);
        match &script {
            Ok(script) if is_ready => {
                if let Some(errors) = self.try_schema(script).await? {
                    let what =
                        format!("the target refuses these statements:\n{}", errors.trim_end());
                    found.problem(&what, "Remove or replace what they need, at the source");
                }
            }
            Ok(_) => {}
            Err(error) => found.problem(
                &error.to_string(),
                "Give --pg-bin the folder of the source's version of pg_dump and psql.",
            ),
        }
        found.warnings.iter().try_for_each(|warning| say(&format!("Warning: {warning}")))?;
        found.problems.iter().try_for_each(|problem| say(problem))?;
        match found.problems.len() {
            0 => script,
            count => Err(refused(format!("{count} problem(s) found; nothing was changed"))),
        }
    }

    async fn check_source(&self, found: &mut Findings) -> Result<()> {
        let Self { source, slot, .. } = self;
        for (condition, what, remedy) in SERVER_PROBLEMS {
            if source.holds(&format!("SELECT {condition}")).await? {
                found.problem(&format!("the source {what}"), remedy);
            }
        }
        for (condition, what, remedy) in TABLE_PROBLEMS {
            let names = source.relations(condition).await?.join(", ");
            if !names.is_empty() {
                found.problem(&format!("these relations {what}: {names}"), remedy);
            }
        }
        if let Err(error) = source.connector.connect_for_replication().await {
            found.problem(
                &format!("this role cannot replicate: {error}"),
                "Run ALTER ROLE … REPLICATION.",
            );
        }
        if self.has_slot().await? || self.has_publication().await? {
            let remedy = format!(
                "Run that one with --rollback. If its target is gone: DROP PUBLICATION {NAME}; \
                 SELECT pg_drop_replication_slot('{slot}')."
            );
            found.problem("the source is being imported elsewhere", &remedy);
        }
        if !source.holds("SELECT rolsuper FROM pg_roles WHERE rolname = current_user").await? {
            found
                .warnings
                .push("A rollback after the cutover needs a superuser at the source.".to_owned());
        }
        let settings = "SELECT DISTINCT split_part(unnest(setconfig), '=', 1) FROM pg_db_role_setting
            WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))";
        let settings = source.lines(settings).await?.join(", ");
        if !settings.is_empty() {
            found
                .warnings
                .push(format!("Settings of roles and of the database are not copied: {settings}."));
        }
        Ok(())
    }

    /// Returns whether the schema can be tried there.
    async fn check_target(&self, found: &mut Findings) -> Result<bool> {
        let (Self { source, target, .. }, before) = (self, found.problems.len());
        if !target.holds("SELECT rolsuper FROM pg_roles WHERE rolname = current_user").await? {
            found.problem("the role at the target is no superuser", "Log in as one.");
        }
        if !target.relations("true").await?.is_empty() {
            found.problem("the target database is not empty", "Import into a new one.");
        }
        let is_ready = found.problems.len() == before;
        let available = target.lines("SELECT name FROM pg_available_extensions").await?;
        for name in source.lines("SELECT extname FROM pg_extension ORDER BY 1").await? {
            if !available.contains(&name) {
                let remedy = "Drop it at the source, with what depends on it.";
                found.problem(&format!("Partita lacks the extension {name}"), remedy);
            }
        }
        let (theirs, ours) = (locale(source).await?, locale(target).await?);
        if theirs != ours {
            found.warnings.push(format!(
                "Text sorts by {theirs} at the source, and by {ours} at the target. To keep the \
                 order, create the target database with that locale."
            ));
        }
        Ok(is_ready)
    }
}

async fn locale(side: &Side) -> Result<String> {
    let sql =
        "SELECT coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale', datcollate)
        FROM pg_database d WHERE datname = current_database()";
    let locale = side.value(sql).await?;
    Ok(if locale == "POSIX" || locale.starts_with("C.") { "C".to_owned() } else { locale })
}
