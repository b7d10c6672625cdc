//! Clients that take turns with advisory locks, over connections that they keep as a pool would.
//!
//! A client has held a lock from the answer that granted it until it sent the unlock or COMMIT that
//! succeeded. No two such spans of one key overlap, and in the end every key is free.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::user::{Done, User};
use crate::cluster::Cluster;
use crate::scenario::Probe;
use crate::session::Connection;

/// The first key is always in use. Each of the others has its time, so that a lock that is left
/// behind is not released by a later round.
const KEYS: Range<u64> = 0..9;
const KEY_SECONDS: u64 = 4;
const CLIENTS: u32 = 4;
/// For how long the clients begin new rounds.
const BUSY: Duration = Duration::from_secs(28);
const PAUSE_MS_MAX: u64 = 1_500;
/// How long a lock is held at most: briefly, or beyond the time in which a node is forgotten.
const HOLD_MS_MAX: [u64; 3] = [500, 3_000, 25_000];
/// A holder whose clock has stood still learns of a loss only from its next report, or its lease.
const SUSPENSION_GRACE: Duration = Duration::from_secs(9);
const TRUE: &str = "Bool(true)";

/// The spans in which clients have held each key.
#[derive(Default)]
pub(super) struct Holdings(Mutex<Vec<(u64, Range<Instant>)>>);

impl Holdings {
    /// Runs the clients, and returns their connections, idle.
    pub(super) async fn run(&self, user: &User) -> Vec<Option<Connection>> {
        join_all((0..CLIENTS).map(|number| self.client(user, number))).await
    }

    async fn client(&self, user: &User, number: u32) -> Option<Connection> {
        let (began, mut pooled) = (Instant::now(), None);
        while began.elapsed() < BUSY {
            user.think(PAUSE_MS_MAX).await;
            let connection = match pooled.take() {
                Some(connection) => connection,
                None => {
                    // With a lock of its own, the keeper goes on hearing of the session.
                    let own = format!("select pg_try_advisory_lock({})", 100 + number);
                    let connection = user.connect().await;
                    if !user.run_all(&connection, &["set lock_timeout = '2s'", &own]).await {
                        continue;
                    }
                    connection
                }
            };
            let latest = (1 + began.elapsed().as_secs() / KEY_SECONDS).min(KEYS.end - 1);
            let key = *user.random().pick(&[KEYS.start, latest]);
            pooled = self.round(user, &connection, key).await.then_some(connection);
        }
        pooled
    }

    /// Takes a lock and lets it go. Returns whether the session is sure to hold it no longer.
    async fn round(&self, user: &User, connection: &Connection, key: u64) -> bool {
        let is_of_session = user.random().permille(500);
        let (lock, unlock, unlocked) = match is_of_session {
            true => ("pg_advisory_lock", format!("select pg_advisory_unlock({key})"), TRUE),
            false => ("pg_advisory_xact_lock", "commit".to_owned(), "COMMIT"),
        };
        if !is_of_session && !user.run_all(connection, &["begin"]).await {
            return false;
        }
        if !matches!(user.run(connection, &format!("select {lock}({key})")).await, Done::Yes(_)) {
            return user.run_all(connection, &["rollback"]).await;
        }
        let granted = Instant::now();
        user.think(*user.random().pick(&HOLD_MS_MAX)).await;
        let span = granted..Instant::now();
        let has_held = user.run(connection, &unlock).await.is(unlocked);
        self.0.lock().extend(has_held.then_some((key, span)));
        has_held
    }

    /// No key has had two holders at once, unless the clock of one had stood still.
    pub(super) fn check(&self, suspensions: &[Range<Instant>]) -> Result<(), String> {
        let mut spans = self.0.lock().clone();
        spans.retain(|(_, span)| {
            let ends_soon_after =
                |it: &Range<Instant>| (it.end..it.end + SUSPENSION_GRACE).contains(&span.end);
            let ends_during = |it: &Range<Instant>| it.contains(&span.end);
            !suspensions.iter().any(|it| ends_during(it) || ends_soon_after(it))
        });
        spans.sort_by_key(|(key, span)| (*key, span.start));
        for ((key, first), (next, second)) in spans.iter().zip(spans.iter().skip(1)) {
            if key == next && second.start < first.end {
                let both = first.end.min(second.end) - second.start;
                return Err(format!("the advisory lock {key} has had two holders for {both:?}"));
            }
        }
        Ok(())
    }
}

/// Every key can be locked.
pub(super) async fn are_free(cluster: &Arc<Cluster>) -> Result<(), String> {
    let probe = Probe::new(cluster)?;
    for key in KEYS {
        if probe.run(&format!("select pg_try_advisory_xact_lock({key})")).await? != [[TRUE]] {
            return Err(format!("the advisory lock {key} outlives its scope"));
        }
    }
    Ok(())
}
