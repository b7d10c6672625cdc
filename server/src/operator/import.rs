//! `partita import`: moves a running PostgreSQL database in, through a subscription.
//!
//! | module | contents |
//! | --- | --- |
//! | `side` | a session at either server |
//! | `tables` | the relations of users, and the tables whose rows move |
//! | `check` | all that would make the import fail or harm the source, before anything is changed |
//! | `broken_rows` | the part of the check that reads rows |
//! | `roles` | roles, memberships, the database's privileges, and settings |
//! | `schema` | the schema before and after the copy, through `pg_dump`, `pg_restore` and `psql` |
//! | `follow` | the publication and the subscription, and waiting for them |
//! | `compare` | the rows of both servers |
//! | `unstreamed` | sequences and materialized views |
//! | `suspended` | the triggers, rules and constraints that must not act on replicated rows |
//! | `fence` | the triggers that keep writers out of a side |
//! | `switch` | the two transactions that pass the right to write, and recovery from a failure |
//! | `cutover`, `rollback` | the steps of those options |
//! | `reverse` | the source's subscription to the target, after a cutover |
//! | `replace` | the rows that a rollback has to copy |
//!
//! The command keeps no state. Each step is one transaction or can be repeated, and what the two
//! servers have shows which is next.

mod broken_rows;
mod check;
mod compare;
mod cutover;
mod fence;
mod follow;
mod replace;
mod reverse;
mod roles;
mod rollback;
mod schema;
mod side;
mod suspended;
mod switch;
mod tables;
mod unstreamed;

use common::error::Report;
use common::sqlstate::SqlState;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::side::Side;
use crate::arguments::ImportArguments;
use crate::error::ServerError;
use crate::operator::session::show;

/// Of the publication, the subscription, and the schema that blocks writers.
const NAME: &str = "partita_import";

type Result<T> = std::result::Result<T, ServerError>;

/// Both servers.
struct Import {
    arguments: ImportArguments,
    source: Side,
    target: Side,
    /// Slots are named for a whole server.
    slot: String,
    /// Whether the old side was closed in this run, so that the new one may have been opened.
    may_have_switched: bool,
    stop: CancellationToken,
    /// Whether both sides may be closed. The command does not stop meanwhile.
    is_switching: watch::Sender<bool>,
}

/// Returns `None` if it was stopped.
pub(crate) async fn run(
    arguments: ImportArguments,
    stop: &CancellationToken,
) -> Option<Result<()>> {
    let (is_switching, mut watched) = watch::channel(false);
    let stopped = async {
        stop.cancelled().await;
        drop(watched.wait_for(|is_switching| !is_switching).await);
    };
    tokio::select! {
        biased;
        done = Box::pin(carry_out(arguments, stop.clone(), is_switching)) => Some(done),
        () = stopped => None,
    }
}

async fn carry_out(
    arguments: ImportArguments,
    stop: CancellationToken,
    is_switching: watch::Sender<bool>,
) -> Result<()> {
    let source = Side::connect("the source", &arguments.from).await?;
    let target = Side::connect("the target", arguments.to.as_deref().unwrap_or_default()).await?;
    if !target.holds("SELECT to_regclass('partita.subscriptions') IS NOT NULL").await? {
        return Err(refused("the target is no Partita cluster that has subscriptions"));
    }
    let database = source.value("SELECT oid FROM pg_database WHERE datname = current_database()");
    let slot = format!("{NAME}_{}", database.await?);
    let mut import =
        Import { arguments, source, target, slot, may_have_switched: false, stop, is_switching };
    if import.arguments.rollback {
        return import.roll_back().await;
    }
    match import.is_cut_over().await? {
        true if import.arguments.check => return say("The import has been cut over already."),
        true => return import.end_cutover().await,
        false => {}
    }
    if !import.is_subscribed().await? {
        if import.arguments.cutover {
            return Err(refused("no import has begun: run the command without --cutover first"));
        }
        let script = import.check().await?;
        if import.arguments.check {
            return say("Nothing is in the way. Nothing was changed.");
        }
        import.create_schema(&script).await?;
        // Only a new session has the settings that the database has just got.
        import.target = import.target.again().await?;
    } else if import.arguments.check {
        return say("The import has begun already.");
    }
    if import.arguments.cutover {
        return import.cut_over().await;
    }
    import.follow().await?;
    compare::require_equal(import.verify().await?)?;
    import.copy_unstreamed().await?;
    say("The target follows the source. To switch to it, run the command with --cutover.")
}

impl Import {
    /// Gives the target the source's sequences and materialized views as they are now. A view that
    /// would stop the cutover is only reported.
    async fn copy_unstreamed(&self) -> Result<()> {
        let Self { source, target, .. } = self;
        unstreamed::copy_sequences(source, target).await?;
        for view in unstreamed::views(source, source, target).await? {
            unstreamed::warn_of(&view, unstreamed::refresh(target, &view).await)?;
        }
        Ok(())
    }
}

/// Stands between two steps of a cutover or a rollback. A test can make the command fail or die.
fn step() -> Result<()> {
    common::fail_point::reached("import.killed");
    if common::fail_point::is_due("import.failed") {
        return Err(refused("a fail point was reached"));
    }
    Ok(())
}

fn warn(line: &str) -> Result<()> {
    say(&format!("Warning: {line}"))
}

fn say(line: &str) -> Result<()> {
    show(&format!("{line}\n"))
}

fn refused(why: impl Into<String>) -> ServerError {
    ServerError::part("cannot import")(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why))
}
