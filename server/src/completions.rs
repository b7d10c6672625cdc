//! `partita completions`: a shell's completion script, generated from the definition of the command
//! line.

use std::io::Write;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::arguments::Arguments;
use crate::error::ServerError;

/// Prints the script to stdout.
pub(crate) fn run(shell: Shell) -> Result<(), ServerError> {
    // The generator panics on a write error, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "partita", &mut script);
    let mut out = std::io::stdout().lock();
    out.write_all(&script).and_then(|()| out.flush()).map_err(ServerError::Output)
}
