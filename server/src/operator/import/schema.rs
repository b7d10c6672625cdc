//! Creates the source's roles and schema at the target, with the subscription, in one transaction.
//! Passwords reach `pg_dump` and `psql` through their environment and input, never as arguments.

use std::process::{Output, Stdio};

use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use types::text::quoting::quote_literal;

use super::side::Side;
use super::{Import, NAME, Result, refused, say};
use crate::error::plain;

/// The roles of users, each with its definition. The placeholder is `pg_authid` or `pg_roles`.
const ROLES: &str = "
    SELECT rolname, format('CREATE ROLE %I %sSUPERUSER %sINHERIT %sCREATEROLE %sCREATEDB %sLOGIN
            %sREPLICATION %sBYPASSRLS CONNECTION LIMIT %s PASSWORD %L%s;',
        rolname, CASE WHEN NOT rolsuper THEN 'NO' END, CASE WHEN NOT rolinherit THEN 'NO' END,
        CASE WHEN NOT rolcreaterole THEN 'NO' END, CASE WHEN NOT rolcreatedb THEN 'NO' END,
        CASE WHEN NOT rolcanlogin THEN 'NO' END, CASE WHEN NOT rolreplication THEN 'NO' END,
        CASE WHEN NOT rolbypassrls THEN 'NO' END, rolconnlimit, nullif(rolpassword, '********'),
        ' VALID UNTIL ' || quote_literal(rolvaliduntil))
    FROM {} WHERE rolname !~ '^pg_' ORDER BY oid";
const MEMBERSHIPS: &str = "
    SELECT DISTINCT pg_get_userbyid(roleid), pg_get_userbyid(member), format('GRANT %I TO %I%s;',
        pg_get_userbyid(roleid), pg_get_userbyid(member),
        CASE WHEN admin_option THEN ' WITH ADMIN OPTION' END)
    FROM pg_auth_members";
/// Makes the target's database report PostgreSQL 18, for programs that know a newer source.
const REPORT_18: &str = "SELECT current_database() AS imported \\gset\n\
    ALTER DATABASE :\"imported\" SET partita.postgres_version = 18;\n";
/// What psql knows when no statement has failed.
const NO_ERROR: &str = "00000";

impl Import {
    /// The statements that create the roles which the target lacks, and make them members. Also
    /// whether they have the passwords.
    pub(super) async fn missing_roles(&self) -> Result<(String, bool)> {
        let has_passwords =
            self.source.holds("SELECT has_table_privilege('pg_authid', 'SELECT')").await?;
        let known = self.target.lines("SELECT rolname FROM pg_roles").await?;
        let sql = ROLES.replace("{}", if has_passwords { "pg_authid" } else { "pg_roles" });
        let mut roles = self.source.rows(&sql).await?;
        roles.retain(|[name, _]| !known.contains(name));
        let is_new = |role: &String| roles.iter().any(|[name, _]| name == role);
        let mut script: String = roles.iter().map(|[_, create]| format!("{create}\n")).collect();
        for [group, member, grant] in self.source.rows(MEMBERSHIPS).await? {
            if is_new(&member) && (is_new(&group) || known.contains(&group)) {
                script += &format!("{grant}\n");
            }
        }
        Ok((script, has_passwords))
    }

    pub(super) async fn dump(&self) -> Result<String> {
        let options = [
            "--schema-only",
            "--no-publications",
            "--no-subscriptions",
            "--no-tablespaces",
            "--no-security-labels",
            "--encoding=UTF8",
            "--no-password",
        ];
        let output = self.run_program("pg_dump", &options, &self.source, "").await?;
        if !output.status.success() {
            return Err(refused(String::from_utf8_lossy(&output.stderr).trim()));
        }
        let dump =
            String::from_utf8(output.stdout).map_err(|_| refused("the dump is not UTF-8"))?;
        let is_newer = self
            .source
            .holds("SELECT current_setting('server_version_num')::int >= 160000")
            .await?;
        Ok(format!("\\set ECHO errors\n{}{dump}", if is_newer { REPORT_18 } else { "" }))
    }

    /// Runs the script past all errors, and rolls it back. Returns them.
    pub(super) async fn try_schema(&self, script: &str) -> Result<Option<String>> {
        let input =
            format!("{}ROLLBACK;\n\\echo :LAST_ERROR_SQLSTATE\n", self.in_transaction(script));
        let output = self.psql("--set=ON_ERROR_ROLLBACK=on", &input).await?;
        let is_clean = output.status.success()
            && output.stdout.trim_ascii_end().ends_with(NO_ERROR.as_bytes());
        Ok((!is_clean).then(|| errors(&output)))
    }

    pub(super) async fn create_schema(&self, script: &str) -> Result<()> {
        say("Creating the roles and the schema.")?;
        let input = format!("{}COMMIT;\n", self.in_transaction(script));
        let output = self.psql("--set=ON_ERROR_STOP=on", &input).await?;
        if output.status.success() { Ok(()) } else { Err(refused(errors(&output))) }
    }

    /// Creating the subscription also shows that the cluster reaches the source.
    fn in_transaction(&self, script: &str) -> String {
        let (connection, slot) = (quote_literal(&self.source.connector.to_text()), &self.slot);
        format!(
            "BEGIN;\n{script}\n\\set ECHO none\nCREATE SUBSCRIPTION {NAME} CONNECTION {connection} \
             PUBLICATION {NAME} WITH (slot_name = {slot}, create_slot = false, enabled = false);\n"
        )
    }

    async fn psql(&self, on_error: &str, input: &str) -> Result<Output> {
        let options =
            ["--no-psqlrc", "--quiet", "--no-password", "--set=VERBOSITY=terse", on_error];
        let input = format!(
            "SET client_min_messages = error;\n{}",
            input.replacen("\nSET client_min_messages = warning;\n", "\n", 1)
        );
        self.run_program("psql", &options, &self.target, &input).await
    }

    async fn run_program(
        &self,
        name: &str,
        options: &[&str],
        side: &Side,
        input: &str,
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
                drop(stdin.write_all(input.as_bytes()).await);
            }
        };
        tokio::join!(writing, child.wait_with_output()).1.map_err(failed)
    }
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).lines().map(|line| format!("    {line}\n")).collect()
}
