//! Operator tasks: backups, restores and dumps, tenants, the roles of jobs, metrics and statistics,
//! the console, and the demo.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backups;
mod connections;
mod console;
mod disk;
mod dump;
mod jobs;
mod manual;
pub(crate) mod monitoring;
mod object_store;
mod streams;
mod tenants;

use std::process::Command;

use tests::client::Address;
use tests::partita::command;

/// A command of the program as a client of that server.
pub(crate) fn operator(address: &Address, arguments: &[&str]) -> Command {
    let mut command = command(arguments);
    command.env("PARTITA_URL", format!("port={}", address.port));
    command
}

/// What a command has printed; `Err` has its error too.
pub(crate) fn outcome(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let [printed, error] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    if output.status.success() { Ok(printed) } else { Err(printed + &error) }
}

/// The status and the body of an answer; status 0 if none has come.
pub(crate) fn curl(url: &str, arguments: &[&str]) -> (u16, String) {
    let output = Command::new("curl")
        .args([
            "--silent",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--write-out",
            "\n%{http_code}",
            url,
        ])
        .args(arguments)
        .output();
    let printed = String::from_utf8(output.unwrap().stdout).unwrap();
    let (body, status) = printed.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}
