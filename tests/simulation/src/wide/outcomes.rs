//! A stream of commits in one group or two, none of which waits for another. Their rows are large,
//! so the groups run checkpoints and forget outcomes while some coordinators have yet to ask.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::user::User;
use crate::cluster::Cluster;
use crate::scenario::Probe;

const COMMITS: u32 = 70;
const PAUSE: Duration = Duration::from_millis(400);
/// A few rows of this size fill a memtable.
const ROW_BYTES: usize = 3_000;
/// Each group has so many ids.
const IDS: u32 = 1_000;

/// The rows of a transaction, and whether it has committed, if its client knows.
pub(super) struct Commit {
    ids: Vec<u32>,
    effect: Option<bool>,
}

pub(super) fn table() -> String {
    format!(
        "create table entries (id int primary key, v text) partition by range (id) split at \
         values (({IDS}), ({}))",
        2 * IDS
    )
}

pub(super) async fn run(user: &User) -> Vec<Commit> {
    join_all((0..COMMITS).map(|number| Box::pin(commit(user, number)))).await
}

async fn commit(user: &User, number: u32) -> Commit {
    tokio::time::sleep(PAUSE * number).await;
    let groups = 1 + u32::from(user.random().permille(400));
    let ids: Vec<u32> = (0..groups).map(|step| (number + step) % 3 * IDS + number).collect();
    let value = "x".repeat(ROW_BYTES);
    let inserts = ids.iter().map(|id| format!("insert into entries values ({id}, '{value}')"));
    let connection = user.connect().await;
    for text in std::iter::once("begin".to_owned()).chain(inserts) {
        if !matches!(connection.run(&text).await, Some(Ok(_))) {
            return Commit { ids: ids.clone(), effect: Some(false) };
        }
    }
    let effect = user.run(&connection, &format!("commit /* entry {number} */")).await.effect();
    Commit { ids, effect }
}

/// The rows that are there.
pub(super) async fn rows(cluster: &Arc<Cluster>) -> Result<BTreeSet<u32>, String> {
    let rows = Probe::new(cluster)?.run("select id from entries").await?;
    Ok(rows.iter().filter_map(|row| row.first()?.parse().ok()).collect())
}

/// Each transaction is there whole or not at all, and as its client has learned.
pub(super) fn check(commits: &[Commit], rows: &BTreeSet<u32>) -> Result<(), String> {
    for Commit { ids, effect } in commits {
        let found: Vec<bool> = ids.iter().map(|id| rows.contains(id)).collect();
        if found.iter().any(|is_there| *is_there != effect.unwrap_or(found[0])) {
            return Err(format!(
                "the commit of {ids:?} was reported as {effect:?}, but the entries are {found:?}"
            ));
        }
    }
    Ok(())
}
