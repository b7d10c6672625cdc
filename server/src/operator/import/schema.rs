//! Creates the source's schema at the target in two transactions, one before the copy and one after
//! it. These are the pre-data and post-data sections of a dump, as in a restore. But the keys that
//! identify rows come early, because the subscription needs them, and so does row security, because
//! the privileges do.
//!
//! Passwords reach the programs through their environment and input, never as arguments.

use std::collections::BTreeSet;
use std::process::{Output, Stdio};

use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use types::text::quoting::quote_literal;

use super::side::{Side, settings};
use super::suspended::Suspended;
use super::{Import, NAME, Result, refused, say};
use crate::error::plain;

/// This empty schema exists at the target between the two transactions.
const COPYING: &str = "partita_import_copying";
/// The post-data entries that come before the copy, each as its catalog and oid. An entry for row
/// security has no catalog.
const EARLY_ENTRIES: &str = "
    SELECT k.tableoid, k.oid FROM pg_constraint k JOIN pg_index ON indexrelid = conindid
        WHERE contype = 'p' OR contype = 'u' AND indisreplident
    UNION ALL SELECT 'pg_class'::regclass::oid, indexrelid FROM pg_index WHERE indisreplident
    UNION ALL SELECT 0, oid FROM pg_class WHERE relrowsecurity";
/// The same for the entries of the import's own publication.
const OWN_ENTRIES: &str = "
    SELECT tableoid, oid FROM pg_publication WHERE pubname = 'partita_import'
    UNION ALL SELECT r.tableoid, r.oid FROM pg_publication_rel r
        JOIN pg_publication p ON p.oid = prpubid WHERE pubname = 'partita_import'";
/// Makes the target's database report PostgreSQL 18, for programs that know a newer source.
const REPORT_18: &str = "SELECT current_database() AS imported \\gset\n\
    ALTER DATABASE :\"imported\" SET partita.postgres_version = 18;\n";
/// What psql knows when no statement has failed.
const NO_ERROR: &str = "00000";

/// The two parts of the schema, as input for psql.
pub(super) struct Script {
    pub(super) before_copy: String,
    after_copy: String,
}

impl Import {
    pub(super) async fn dump(&self) -> Result<Script> {
        let options = [
            "--format=custom",
            "--schema-only",
            "--no-subscriptions",
            "--no-security-labels",
            "--encoding=UTF8",
            "--no-password",
        ];
        let archive = succeeded(self.run_program("pg_dump", &options, &self.source, b"").await?)?;
        let early: BTreeSet<[String; 2]> =
            BTreeSet::from_iter(self.source.rows(EARLY_ENTRIES).await?);
        let own: BTreeSet<[String; 2]> = BTreeSet::from_iter(self.source.rows(OWN_ENTRIES).await?);
        let [mut early_list, mut late_list] = [String::new(), String::new()];
        for line in self.restore(&archive, &["--list", "--section=post-data"]).await?.lines() {
            // An entry's line begins with its number, its catalog and its oid.
            let mut words = line.split(' ').skip(1);
            let object = [(); 2].map(|()| words.next().unwrap_or_default().to_owned());
            if !own.contains(&object) {
                let list = if early.contains(&object) { &mut early_list } else { &mut late_list };
                list.extend([line, "\n"]);
            }
        }
        let version = if self.source.version().await? >= 16 { REPORT_18 } else { "" };
        let pre_data = self.restore(&archive, &["--section=pre-data"]).await?;
        let early = self.restore_listed(&archive, &early_list).await?;
        let late = self.restore_listed(&archive, &late_list).await?;
        let suspended = Suspended::of(&self.source).await?;
        Ok(Script {
            before_copy: format!("\\set ECHO errors\n{version}{pre_data}{early}"),
            after_copy: format!("\\set ECHO errors\n{late}{}", suspended.disable),
        })
    }

    async fn restore(&self, archive: &[u8], options: &[&str]) -> Result<String> {
        let options = [&["--file=-", "--no-tablespaces"][..], options].concat();
        let output = self.run_program("pg_restore", &options, &self.source, archive).await?;
        let script =
            String::from_utf8(succeeded(output)?).map_err(|_| refused("the dump is not UTF-8"))?;
        Ok(script.replacen("\nSET client_min_messages = warning;\n", "\n", 1))
    }

    async fn restore_listed(&self, archive: &[u8], list: &str) -> Result<String> {
        let failed = |error| refused(format!("cannot write a temporary file: {}", plain(&error)));
        let file = tempfile::NamedTempFile::new().map_err(failed)?;
        std::fs::write(file.path(), list).map_err(failed)?;
        self.restore(archive, &[&format!("--use-list={}", file.path().display())]).await
    }

    /// Runs both parts past all errors, and rolls them back. Returns the errors.
    pub(super) async fn try_schema(&self, script: &Script) -> Result<Option<String>> {
        let input = format!(
            "{}{}ROLLBACK;\n\\echo :LAST_ERROR_SQLSTATE\n",
            self.with_subscription(script),
            script.after_copy
        );
        let output = self.psql("--set=ON_ERROR_ROLLBACK=on", &input).await?;
        let is_clean = output.status.success()
            && output.stdout.trim_ascii_end().ends_with(NO_ERROR.as_bytes());
        Ok((!is_clean).then(|| errors(&output)))
    }

    pub(super) async fn create_schema(&self, script: &Script) -> Result<()> {
        say("Creating the roles and the schema.")?;
        self.commit_script(&self.with_subscription(script)).await
    }

    /// Whether the part of the schema that follows the copy is still missing.
    pub(super) async fn is_copying(&self) -> Result<bool> {
        self.target.holds(&format!("SELECT to_regnamespace('{COPYING}') IS NOT NULL")).await
    }

    pub(super) async fn finish_schema(&self) -> Result<()> {
        say("Creating the indexes, constraints and triggers.")?;
        self.commit_script(&format!("DROP SCHEMA {COPYING};\n{}", self.dump().await?.after_copy))
            .await
    }

    async fn commit_script(&self, script: &str) -> Result<()> {
        let output = self.psql("--set=ON_ERROR_STOP=on", &format!("{script}COMMIT;\n")).await?;
        if output.status.success() { Ok(()) } else { Err(refused(errors(&output))) }
    }

    /// The first part. Creating the subscription also shows that the cluster reaches the source.
    fn with_subscription(&self, script: &Script) -> String {
        let (connection, slot) = (quote_literal(&self.source.connector.to_text()), &self.slot);
        format!(
            "{}\n\\set ECHO none\nCREATE SCHEMA {COPYING};
            CREATE SUBSCRIPTION {NAME} CONNECTION {connection} PUBLICATION {NAME}
            WITH (slot_name = {slot}, create_slot = false, enabled = false);\n",
            script.before_copy
        )
    }

    /// Runs the input in a transaction, which it must end.
    async fn psql(&self, on_error: &str, input: &str) -> Result<Output> {
        let options =
            ["--no-psqlrc", "--quiet", "--no-password", "--set=VERBOSITY=terse", on_error];
        let input = format!("{}\nBEGIN;\n{input}", settings());
        self.run_program("psql", &options, &self.target, input.as_bytes()).await
    }

    async fn run_program(
        &self,
        name: &str,
        options: &[&str],
        side: &Side,
        input: &[u8],
    ) -> Result<Output> {
        let program = self.arguments.pg_bin.clone().unwrap_or_default().join(name);
        let failed =
            |error| refused(format!("cannot run {}: {}", program.display(), plain(&error)));
        let inherited =
            std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"PG"));
        let mut child = Command::new(&program)
            .args(options)
            .env_clear()
            .envs(inherited)
            .envs(side.connector.variables())
            .env("PGCLIENTENCODING", "UTF8")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        let stdin = child.stdin.take();
        let writing = async move {
            // A program that stops reading says why.
            if let Some(mut stdin) = stdin {
                drop(stdin.write_all(input).await);
            }
        };
        tokio::join!(writing, child.wait_with_output()).1.map_err(failed)
    }
}

/// What a program has printed, or else its error.
fn succeeded(output: Output) -> Result<Vec<u8>> {
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(refused(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).lines().map(|line| format!("    {line}\n")).collect()
}
