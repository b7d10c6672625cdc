//! Finds all that would make an import fail, harm the source or widen a privilege, and names what
//! is not copied. It changes nothing.

use super::schema::Script;
use super::side::{EVENT_TRIGGERS, OWN_DATABASE, Side};
use super::tables::{HASHED_ANCESTORS, IS_HASHED, identity_index, lacks_identity};
use super::{Import, NAME, Result, broken_rows, refused, say, warn};

/// A condition on the source's tables, what it means, and the remedy.
const TABLE_PROBLEMS: [(&str, &str, &str); 5] = [
    (
        "relkind = 'r' AND relpersistence = 'u'",
        "are unlogged, and cannot be published",
        "Run ALTER TABLE … SET LOGGED.",
    ),
    (
        "relkind IN ('r', 'p') AND NOT pg_has_role(relowner, 'USAGE')",
        "belong to other roles",
        "Log in as a superuser, or as a member of their owners.",
    ),
    (
        "relkind IN ('r', 'p') AND row_security_active(c.oid)",
        "hide rows from this role",
        "Give it BYPASSRLS.",
    ),
    (
        "CASE WHEN relkind IN ('r', 'p') THEN NOT has_table_privilege(c.oid, 'SELECT')
            WHEN relkind = 'S' THEN NOT has_sequence_privilege(c.oid, 'SELECT') END",
        "cannot be read by this role",
        "Grant it SELECT on them.",
    ),
    (
        "relkind = 'r' AND relreplident = 'f'
            AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v')",
        "have a virtual column in their replica identity, so publishing them would make their \
         updates and deletes fail",
        "Give each a primary key, and run ALTER TABLE … REPLICA IDENTITY DEFAULT.",
    ),
];

/// What an import leaves out, and a query of the source for the names. `{}` is the database's oid.
const NOT_COPIED: [(&str, &str); 7] = [
    (
        "the server's time zone; the target uses UTC unless the source's database sets one",
        "SELECT reset_val FROM pg_settings
        WHERE name = 'TimeZone' AND reset_val !~* '^(Etc/)?(UTC|GMT)$' AND NOT EXISTS (
            SELECT FROM pg_db_role_setting, unnest(setconfig) entry
            WHERE entry ILIKE 'timezone=%' AND setrole = 0 AND setdatabase IN (0, {}))",
    ),
    ("subscriptions", "SELECT subname FROM pg_subscription WHERE subdbid = {} ORDER BY 1"),
    (
        "replication slots, whose consumers must start again",
        "SELECT slot_name FROM pg_replication_slots WHERE datoid = {} ORDER BY 1",
    ),
    (
        "the assignment to tablespaces",
        "SELECT spcname FROM pg_tablespace WHERE spcname !~ '^pg_' AND oid IN (
            SELECT reltablespace FROM pg_class UNION SELECT dattablespace FROM pg_database
            WHERE oid = {}) ORDER BY 1",
    ),
    ("the labels of security providers", "SELECT DISTINCT provider FROM pg_seclabel ORDER BY 1"),
    (
        "the comments on roles and on the database",
        "SELECT coalesce(rolname, datname) FROM pg_shdescription
            LEFT JOIN pg_roles r ON (classoid, objoid) = ('pg_authid'::regclass, r.oid)
            LEFT JOIN pg_database d ON (classoid, objoid) = ('pg_database'::regclass, d.oid)
        WHERE objoid >= 16384 AND (r.oid IS NOT NULL OR d.oid = {}) ORDER BY 1",
    ),
    (
        "tables that belong to an extension, with their rows",
        "SELECT objid::regclass::text FROM pg_depend JOIN pg_class c ON c.oid = objid
        WHERE deptype = 'e' AND classid = 'pg_class'::regclass AND relkind IN ('r', 'p')
        ORDER BY 1",
    ),
];

/// A query of the source that is true for a problem, the problem, and the remedy.
const SERVER_PROBLEMS: [(&str, &str, &str); 9] = [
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
        "current_setting('synchronous_standby_names') LIKE '%*%'",
        "would take the import for a synchronous standby, so that its commits would wait for it",
        "Name its standbys in synchronous_standby_names, in place of *.",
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
pub(super) struct Findings {
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Findings {
    pub(super) fn problem(&mut self, what: &str, remedy: &str) {
        self.problems.push(format!("Problem: {what}.\n  {remedy}"));
    }

    pub(super) fn warning(&mut self, line: impl Into<String>) {
        self.warnings.push(line.into());
    }

    pub(super) fn not_copied(&mut self, what: &str, names: &[String]) {
        if !names.is_empty() {
            self.warning(format!("Not copied: {what} ({}).", names.join(", ")));
        }
    }

    /// Prints all, and fails if there is a problem. `effect` ends the error's message.
    fn report(&self, effect: &str) -> Result<()> {
        self.warnings.iter().try_for_each(|warning| warn(warning))?;
        self.problems.iter().try_for_each(|problem| say(problem))?;
        match self.problems.len() {
            0 => Ok(()),
            count => Err(refused(format!("{count} problem(s) found; {effect}"))),
        }
    }
}

/// As [`TABLE_PROBLEMS`], for the conditions that involve a replica identity or hash partitions.
fn identity_problems() -> [(String, &'static str, &'static str); 4] {
    let key = |alias: &str| {
        let index = identity_index(alias);
        format!(
            "FROM pg_attribute WHERE attrelid = {alias}.oid AND attnum IN (
                SELECT unnest((indkey::int2[])[0:indnkeyatts - 1]) FROM {index})"
        )
    };
    let identity = |alias: &str| {
        let key = key(alias);
        format!("({alias}.relreplident = 'f', ARRAY(SELECT attname {key} ORDER BY attname))")
    };
    let (own, above) = (identity("c"), identity("above"));
    [
        (
            lacks_identity(),
            "have no replica identity, so publishing them would make their updates and deletes \
             fail",
            "Give each a primary key, or run ALTER TABLE … REPLICA IDENTITY FULL.",
        ),
        (
            format!("relkind = 'r' AND EXISTS (SELECT {} AND attgenerated <> '')", key("c")),
            "have a generated column in the key that identifies their rows",
            "Run ALTER TABLE … REPLICA IDENTITY FULL, or USING INDEX with another unique index.",
        ),
        (
            format!("c.relkind = 'r' AND EXISTS (SELECT {HASHED_ANCESTORS} AND {own} <> {above})"),
            "are hash partitions whose replica identity is not that of their table",
            "Give the table a primary key, or REPLICA IDENTITY FULL to it and all its partitions.",
        ),
        (
            format!(
                "c.relkind IN ('r', 'p') AND EXISTS (SELECT {HASHED_ANCESTORS} AND (
                    EXISTS (SELECT FROM aclexplode(c.relacl) WHERE grantee <> c.relowner
                        AND (grantee, privilege_type) NOT IN (
                            SELECT grantee, privilege_type FROM aclexplode(above.relacl)))
                    OR EXISTS (SELECT FROM pg_constraint WHERE c.oid IN (conrelid, confrelid)
                        AND contype IN ('c', 'f', 'x') AND conparentid = 0 AND coninhcount = 0)))"
            ),
            "are hash partitions with privileges or constraints that their table lacks, and would \
             get other rows at the target",
            "Move those to the table.",
        ),
    ]
}

impl Import {
    /// Prints what it finds. Returns the script that creates the schema, if nothing is in the way.
    pub(super) async fn check(&self) -> Result<Script> {
        say("Checking the source and the target.")?;
        let mut found = Findings::default();
        self.check_source(&mut found).await?;
        self.check_tables(&mut found).await?;
        self.name_differences(&mut found).await?;
        let is_ready = self.check_target(&mut found).await?;
        let mut script = self.dump().await;
        match &mut script {
            Ok(script) if is_ready => {
                script.before_copy.insert_str(0, &self.roles_script(&mut found).await?);
                if let Some(errors) = self.try_schema(script).await? {
                    let what =
                        format!("the target refuses these statements:\n{}", errors.trim_end());
                    found.problem(&what, "Remove or replace what they need, at the source");
                }
            }
            Ok(_) => {}
            Err(error) => found.problem(
                &error.to_string(),
                "Give --pg-bin the folder of the source's version of pg_dump, pg_restore and psql.",
            ),
        }
        // This takes the longest.
        if found.problems.is_empty() {
            broken_rows::check(&self.source, &mut found).await?;
        }
        found.report("nothing was changed")?;
        script
    }

    /// Checks the tables again, which may have changed since an interrupted run checked them.
    pub(super) async fn require_publishable(&self) -> Result<()> {
        let mut found = Findings::default();
        self.check_tables(&mut found).await?;
        found.report("the source's tables were not published")
    }

    async fn check_tables(&self, found: &mut Findings) -> Result<()> {
        let plain = TABLE_PROBLEMS.map(|(condition, what, how)| (condition.to_owned(), what, how));
        for (condition, what, remedy) in identity_problems().into_iter().chain(plain) {
            let names = self.source.relations(&condition).await?.join(", ");
            if !names.is_empty() {
                found.problem(&format!("these relations {what}: {names}"), remedy);
            }
        }
        Ok(())
    }

    /// Warns of what the target will not have, or will have in another way.
    async fn name_differences(&self, found: &mut Findings) -> Result<()> {
        let source = &self.source;
        for (what, names) in NOT_COPIED {
            found.not_copied(what, &source.lines(&names.replace("{}", OWN_DATABASE)).await?);
        }
        if source.version().await? >= 15 {
            let names = source.lines("SELECT parname FROM pg_parameter_acl ORDER BY 1").await?;
            found.not_copied("privileges on settings", &names);
        }
        let hashed = source.relations(IS_HASHED).await?.join(", ");
        if !hashed.is_empty() {
            found.warning(format!(
                "The target assigns rows to other hash partitions. Until the cutover, do not \
                 truncate a single partition of these tables: {hashed}."
            ));
        }
        let firing =
            format!("SELECT evtname {EVENT_TRIGGERS} AND NOT pg_has_role(evtowner, 'USAGE')");
        let firing = source.lines(&firing).await?.join(", ");
        if !firing.is_empty() {
            found.warning(format!(
                "These event triggers will fire for the command's own statements, because this \
                 role cannot disable them: {firing}."
            ));
        }
        Ok(())
    }

    async fn check_source(&self, found: &mut Findings) -> Result<()> {
        let Self { source, slot, .. } = self;
        for (condition, what, remedy) in SERVER_PROBLEMS {
            if source.holds(&format!("SELECT {condition}")).await? {
                found.problem(&format!("the source {what}"), remedy);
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
        if !source.is_superuser().await? {
            found.warning("A rollback after the cutover needs a superuser at the source.");
        }
        Ok(())
    }

    /// Returns whether the schema can be tried there.
    async fn check_target(&self, found: &mut Findings) -> Result<bool> {
        let (Self { source, target, .. }, before) = (self, found.problems.len());
        if !target.is_superuser().await? {
            found.problem("the role at the target is no superuser", "Log in as one.");
        }
        if !target.relations("true").await?.is_empty() {
            found.problem("the target database is not empty", "Import into a new one.");
        }
        if target.holds("SELECT count(*) > 0 FROM pg_default_acl").await? {
            let what = "the target database has default privileges, which the tables would get";
            found.problem(what, "Import into a new one.");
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
            found.warning(format!(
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
