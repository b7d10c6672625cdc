//! `partita backup`, `partita backup verify` and `partita restore`: their defaults and their
//! progress.

use std::io::IsTerminal;
use std::time::Duration;

use backup::location::Location;
use backup::pace::Pace;
use backup::tenant::{self, Rewind, Wanted};
use tokio::time::Instant;

use super::session::{bar, confirm, connector, printable, show};
use crate::arguments::{BackupArguments, BackupCommand, RestoreArguments};
use crate::error::ServerError;

const JOBS: u16 = 4;
const BACKUP_RATE_MB: u32 = 64;
/// Bytes a second from groups that have clients, unless a rate is given.
const BUSY_RATE: u64 = 16_000_000;
const HOLD_HOURS: u64 = 4;
/// Between two reports of progress on a terminal, and elsewhere.
const TERMINAL_PAUSE: Duration = Duration::from_millis(250);
const LOG_PAUSE: Duration = Duration::from_secs(5);

fn pace(jobs: Option<u16>, rate_mb: u32) -> Pace {
    Pace::new(jobs.unwrap_or(JOBS).into(), u64::from(rate_mb) * 1_000_000)
}

pub(super) async fn backup(arguments: BackupArguments) -> Result<(), ServerError> {
    if let Some(BackupCommand::Verify { from }) = &arguments.command {
        let pace = pace(None, 0);
        return with_progress(
            &pace,
            backup::verify::run(&Location::open(from, false)?, &pace, &say),
        )
        .await;
    }
    let connector = connector(&arguments.connection)?;
    let pace = match arguments.rate_mb {
        Some(rate_mb) => pace(arguments.jobs, rate_mb),
        None => pace(arguments.jobs, BACKUP_RATE_MB).beside_clients(BUSY_RATE),
    };
    let (location, hours) = (
        Location::open(&arguments.to.unwrap_or_default(), true)?,
        arguments.hold_hours.unwrap_or(HOLD_HOURS),
    );
    let options = backup::take::Options {
        is_incremental: arguments.incremental,
        hold: Duration::from_secs(3_600 * hours),
    };
    with_progress(&pace, backup::take::run(connector, &location, &options, &pace, &say)).await?;
    if hours > 0 {
        say(format!(
            "For {hours} hour(s) the cluster keeps all changes for an incremental backup; \
             partita.backup_holds shows that."
        ));
    }
    Ok(())
}

pub(super) async fn restore(arguments: RestoreArguments) -> Result<(), ServerError> {
    let (location, until) = (&Location::open(&arguments.from, false)?, arguments.until);
    let pace = pace(arguments.jobs, arguments.rate_mb.unwrap_or(0));
    let Some((table, key)) = &arguments.key else {
        let connector = connector(&arguments.connection)?;
        return with_progress(&pace, backup::restore::run(connector, location, until, &pace, &say))
            .await;
    };
    let wanted = Wanted { location, table, key, until };
    match &arguments.to_file {
        Some(file) => {
            let database = arguments.database.as_deref();
            with_progress(&pace, tenant::export(&wanted, database, file, &pace, &say)).await
        }
        None => {
            let connector = connector(&arguments.connection)?;
            let preparing = Rewind::prepare(connector, &wanted, &pace, &say);
            let rewind = with_progress(&pace, preparing).await?;
            let is_attended = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
            if is_attended && !arguments.yes {
                rewind.preview(&say).await?;
                if !confirm().await? {
                    return Ok(());
                }
            }
            with_progress(&pace, rewind.run(&say)).await
        }
    }
}

/// The work goes on if nobody listens.
fn say(line: String) {
    let erase = if std::io::stdout().is_terminal() { "\x1b[K" } else { "" };
    _ = show(&format!("{erase}{}\n", printable(&line)));
}

async fn with_progress<T>(
    pace: &Pace,
    work: impl Future<Output = backup::error::Result<T>>,
) -> Result<T, ServerError> {
    let (mut work, began, is_terminal) =
        (Box::pin(work), Instant::now(), std::io::stdout().is_terminal());
    loop {
        if let Ok(done) =
            tokio::time::timeout(if is_terminal { TERMINAL_PAUSE } else { LOG_PAUSE }, &mut work)
                .await
        {
            _ = show(if is_terminal { "\x1b[K" } else { "" });
            return Ok(done?);
        }
        let (percent, bytes) = pace.progress();
        let (megabytes, end) = (bytes as f64 / 1e6, if is_terminal { "\x1b[K\r" } else { "\n" });
        _ = show(&format!(
            "{} {megabytes:.0} MB, {:.0} MB/s{end}",
            bar(percent),
            megabytes / began.elapsed().as_secs_f64()
        ));
    }
}
