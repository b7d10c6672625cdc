//! Passes the right to write from one side to the other, for `--cutover` and `--rollback`.
//!
//! **Two transactions make a switch.** The first, a [`Hold`], closes the old side. While it is open
//! the writers there wait, and all steps that can fail are done. The second opens the new side.
//! They commit last, in that order. So if a step fails or the command is killed, both are rolled
//! back, and the old side goes on. If only the second commit fails, the old side is opened again.
//! The sides are never both open, and are both closed only if the command is killed between the
//! commits or cannot learn the second one's outcome. Running it again ends that. A first
//! SIGINT or SIGTERM takes effect only once a side is open.
//!
//! | state | the source's token | the target's token |
//! | --- | --- | --- |
//! | before the cutover | none | none |
//! | between its commits | random | none |
//! | cut over, or between the commits of a rollback | random | the same |
//! | rolled back | [`rolled_back`], and none after the cleanup | the random one |
//!
//! So a rollback knows which side has the newer rows, and never copies from another database.

use std::time::Duration;

use tokio::time::Instant;

use super::follow::{FAILING_TIME_MAX, LOOK_PAUSE};
use super::side::Side;
use super::{Import, Result, fence, refused, say, step};
use crate::error::ServerError;

/// Both transactions hold this lock. Whoever gets it after them sees their outcome.
const LOCK: &str = "SELECT pg_advisory_xact_lock(x'7061727469746121'::bigint)";
/// A server ends a hold whose command has hung, or whose machine is gone.
const SILENCE_MAX: &str = "SET LOCAL idle_in_transaction_session_timeout = '30s'";
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Cutover,
    Rollback,
}

/// An open transaction that has closed a side. Dropping it lets the writers go on.
pub(super) struct Hold(Side);

/// The source's token after the cutover with this one was rolled back.
pub(super) fn rolled_back(token: &str) -> String {
    format!("rolled back from {token}")
}

/// A new session in the transaction that will open its side.
pub(super) async fn begin_opening(side: &Side) -> Result<Side> {
    let side = side.again().await?;
    side.execute(&format!("SET lock_timeout = '30s'; BEGIN; {LOCK}")).await.map(|()| side)
}

impl Hold {
    /// Runs the statements that close a side, once its open writers have ended.
    pub(super) async fn begin(side: &Side, closing: &str) -> Result<Self> {
        let side = side.again().await?;
        side.begin_patiently(&format!("{SILENCE_MAX}; {LOCK}; {closing}")).await?;
        Ok(Self(side))
    }

    /// Does some work, and fails as soon as the hold is lost.
    pub(super) async fn during<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            done = work => done,
            Err(error) = self.keep_alive() => Err(error),
        }
    }

    async fn keep_alive(&self) -> Result<!> {
        loop {
            self.0.execute("SELECT 1").await?;
            tokio::time::sleep(HEARTBEAT_PAUSE).await;
        }
    }
}

impl Import {
    /// Whether the cutover has happened, and was not rolled back.
    pub(super) async fn is_cut_over(&self) -> Result<bool> {
        match (fence::token(&self.source).await?, fence::token(&self.target).await?) {
            (_, None) => Ok(false),
            (theirs, ours) if theirs == ours => Ok(true),
            _ => Err(refused("the target was rolled back, or imported from another database")),
        }
    }

    /// Commits the two transactions.
    pub(super) async fn commit_switch(&mut self, hold: Hold, opening: Side) -> Result<()> {
        step()?;
        opening.execute("SELECT 1").await?;
        self.is_switching.send_replace(true);
        if common::fail_point::is_due("import.interrupted") {
            self.stop.cancel();
        }
        hold.0.execute("COMMIT").await?;
        self.may_have_switched = true;
        step()?;
        opening.execute("COMMIT").await
    }

    /// Takes the result of an attempt to switch. After a failure it leaves the old side open, and
    /// says so, unless the new side turns out to have been opened.
    pub(super) async fn settle(&mut self, direction: Direction, done: Result<()>) -> Result<()> {
        let settled = match done {
            Ok(()) => Ok(()),
            Err(error) => self.settle_failure(direction, error).await,
        };
        self.is_switching.send_replace(false);
        settled
    }

    async fn settle_failure(&mut self, direction: Direction, error: ServerError) -> Result<()> {
        let (old, new) = match direction {
            Direction::Cutover => (self.source.label, self.target.label),
            Direction::Rollback => (self.target.label, self.source.label),
        };
        match self.recover(direction).await {
            Ok(true) => return Ok(()),
            Ok(false) => {
                say(&format!("Nothing was switched: {old} takes writes, and {new} is not in use."))?
            }
            Err(cause) => say(&format!(
                "Cannot make sure that {old} or {new} takes writes: {cause}. Run the command again."
            ))?,
        }
        Err(error)
    }

    /// Returns whether the switch has happened. If not, it opens the old side.
    async fn recover(&mut self, direction: Direction) -> Result<bool> {
        let (old, new) = match direction {
            Direction::Cutover => (&mut self.source, &mut self.target),
            Direction::Rollback => (&mut self.target, &mut self.source),
        };
        *old = after_switch(old).await?;
        let token = fence::token(old).await?;
        if self.may_have_switched {
            *new = after_switch(new).await?;
            let is_same = token.is_some() && fence::token(new).await? == token;
            if is_same == (direction == Direction::Cutover) {
                return Ok(true);
            }
        }
        let opening = match direction {
            Direction::Cutover if token.is_some() => fence::gate(false, None),
            Direction::Rollback if fence::exists(old).await? => {
                fence::opening_target(token.as_deref())
            }
            _ => return Ok(false),
        };
        old.change_schema_patiently(&opening).await.map(|()| false)
    }
}

/// A new session, once the side's transaction of the switch has ended.
async fn after_switch(side: &Side) -> Result<Side> {
    let began = Instant::now();
    loop {
        let attempt = async {
            let side = side.again().await?;
            side.execute(&format!("BEGIN; SET LOCAL lock_timeout = '40s'; {LOCK}; COMMIT")).await?;
            Result::Ok(side)
        };
        match attempt.await {
            Err(_) if began.elapsed() < FAILING_TIME_MAX => tokio::time::sleep(LOOK_PAUSE).await,
            done => return done,
        }
    }
}
