//! Runs psql, to test how libpq connects: passwords, TLS, Unix sockets.

use std::process::Command;

/// Runs one statement as `connection` says, without the environment's settings. Returns the rows,
/// or else the error.
pub fn run(connection: &str, statement: &str) -> Result<String, String> {
    let mut command = Command::new(crate::postgres::program("psql"));
    command.env_clear().env("LC_ALL", "C");
    command.args([
        "--no-psqlrc",
        "--no-password",
        "--tuples-only",
        "--no-align",
        "--quiet",
        "--command",
        statement,
    ]);
    let output =
        command.arg(format!("dbname=postgres user=postgres {connection}")).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Asserts that a login succeeds.
#[track_caller]
pub fn admitted(connection: &str) {
    assert_eq!(run(connection, "SELECT 1").as_deref(), Ok("1"), "{connection}");
}

/// Asserts that a login fails with these words.
#[track_caller]
pub fn refused(connection: &str, words: &str) {
    let outcome = run(connection, "SELECT 1");
    assert!(
        outcome.as_ref().is_err_and(|error| error.contains(words)),
        "{connection}: expected {words:?}, got {outcome:?}"
    );
}
