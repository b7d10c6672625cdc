//! `partita import`: moves a running PostgreSQL database in, through a subscription.
//!
//! | module | contents |
//! | --- | --- |
//! | `side` | a session at either server, and the tables that it has |
//! | `check` | all that would make the import fail, before anything is changed |
//! | `schema` | roles and schema, through `pg_dump` and `psql` |
//! | `follow` | the publication and the subscription, and waiting for them |
//! | `compare` | the rows of both servers |
//! | `reverse` | the source's subscription to the target, after a cutover |
//! | `switch` | `--cutover` and `--rollback` |
//!
//! The command keeps no state. Each step is one transaction or can be repeated, and what the two
//! servers have shows which is next.

mod check;
mod compare;
mod follow;
mod reverse;
mod schema;
mod side;
mod switch;

use common::error::Report;
use common::sqlstate::SqlState;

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
}

pub(crate) async fn run(arguments: ImportArguments) -> Result<()> {
    let source = Side::connect("the source", &arguments.from).await?;
    let target = Side::connect("the target", arguments.to.as_deref().unwrap_or_default()).await?;
    if !target.holds("SELECT to_regclass('partita.subscriptions') IS NOT NULL").await? {
        return Err(refused("the target is no Partita cluster that has subscriptions"));
    }
    let database = source.value("SELECT oid FROM pg_database WHERE datname = current_database()");
    let slot = format!("{NAME}_{}", database.await?);
    let mut import = Import { arguments, source, target, slot };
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
    } else if import.arguments.check {
        return say("The import has begun already.");
    }
    import.start().await?;
    import.catch_up().await?;
    import.verify().await?;
    if import.arguments.cutover {
        import.cut_over().await
    } else {
        say("The target follows the source. To switch to it, run the command with --cutover.")
    }
}

fn say(line: &str) -> Result<()> {
    show(&format!("{line}\n"))
}

fn refused(why: impl Into<String>) -> ServerError {
    ServerError::part("cannot import")(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why))
}
