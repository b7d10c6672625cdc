//! Compares the rows of both servers as text, in no order and in bounded memory.
//!
//! The hash of its primary key puts each row into a bucket, which counts its rows and adds their
//! hashes. A second pass reads the keys of a few buckets that differ.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use xxhash_rust::xxh3::xxh3_64;

use super::side::Side;
use super::tables::{Table, Tables};
use super::{Import, Result, refused, say};
use crate::error::ServerError;

const BUCKETS: usize = 1 << 16;
/// Of each table.
const SHOWN_KEYS_MAX: usize = 10;
const SHOWN_BYTES_MAX: usize = 200;

/// Rows, and the sum of their hashes.
#[derive(Clone, Copy, Default, PartialEq)]
struct Sum(u64, u64);

impl Sum {
    fn add(&mut self, row: &[u8]) {
        *self = Self(self.0 + 1, self.1.wrapping_add(xxh3_64(row)));
    }
}

/// A table's rows, the key's columns first. Without a primary key the whole row is the key.
pub(super) struct Rows {
    copy: String,
    key_columns: usize,
}

fn bucket(key: &[u8]) -> usize {
    xxh3_64(key) as usize % BUCKETS
}

impl Rows {
    pub(super) fn of(name: &str, table: &Table) -> Self {
        let (key, rest): (Vec<_>, Vec<_>) = table.columns.iter().partition(|column| column.is_key);
        let columns: Vec<&str> =
            key.iter().chain(&rest).map(|column| column.name.as_str()).collect();
        let rows = table.rows_of(name);
        let copy = format!("COPY (SELECT {} FROM {rows}) TO STDOUT", columns.join(", "));
        Self { copy, key_columns: if key.is_empty() { columns.len() } else { key.len() } }
    }

    /// Calls `each` with every key and its row. Both servers send one row in a message.
    async fn read(&self, side: &Side, mut each: impl FnMut(&[u8], &[u8])) -> Result<()> {
        let mut rows =
            std::pin::pin!(side.client.copy_out(&self.copy).await.map_err(side.failed())?);
        while let Some(row) = rows.try_next().await.map_err(side.failed())? {
            let mut ends = row.iter().enumerate().filter(|(_, byte)| matches!(byte, b'\t' | b'\n'));
            let end = ends.nth(self.key_columns.saturating_sub(1)).map_or(row.len(), |(at, _)| at);
            each(&row[..end], &row);
        }
        Ok(())
    }

    async fn buckets(&self, side: &Side) -> Result<Vec<Sum>> {
        let mut sums = vec![Sum::default(); BUCKETS];
        self.read(side, |key, row| sums[bucket(key)].add(row)).await.map(|()| sums)
    }

    /// The number of rows on each side, and the buckets that differ.
    pub(super) async fn compare(
        &self,
        left: &Side,
        right: &Side,
    ) -> Result<([u64; 2], Vec<usize>)> {
        let (left, right) = tokio::try_join!(self.buckets(left), self.buckets(right))?;
        let counts = [&left, &right].map(|sums| sums.iter().map(|Sum(rows, _)| rows).sum());
        Ok((counts, (0..BUCKETS).filter(|at| left[*at] != right[*at]).collect()))
    }

    async fn keys(&self, side: &Side, buckets: &[usize]) -> Result<BTreeMap<Vec<u8>, Sum>> {
        let mut keys: BTreeMap<Vec<u8>, Sum> = BTreeMap::new();
        let note = |key: &[u8], row: &[u8]| {
            if buckets.contains(&bucket(key)) {
                keys.entry(key[..key.len().min(SHOWN_BYTES_MAX)].to_vec()).or_default().add(row);
            }
        };
        self.read(side, note).await.map(|()| keys)
    }

    async fn show_keys(&self, source: &Side, target: &Side, buckets: &[usize]) -> Result<()> {
        let buckets = &buckets[..buckets.len().min(SHOWN_KEYS_MAX)];
        let (theirs, ours) =
            tokio::try_join!(self.keys(source, buckets), self.keys(target, buckets))?;
        let keys = theirs.keys().chain(ours.keys().filter(|key| !theirs.contains_key(*key)));
        for key in keys.filter(|key| theirs.get(*key) != ours.get(*key)).take(SHOWN_KEYS_MAX) {
            let how = match (theirs.get(key), ours.get(key)) {
                (Some(_), Some(_)) => "differs",
                (Some(_), None) => "is missing at the target",
                (None, _) => "is only at the target",
            };
            say(&format!("  ({}) {how}", String::from_utf8_lossy(key).replace('\t', ", ")))?;
        }
        Ok(())
    }
}

/// Returns the number of tables that differ, and names some of their keys.
pub(super) async fn compare_all(source: &Side, target: &Side, listed: &Tables) -> Result<usize> {
    let (mut rows, mut tables, mut differing) = (0, 0, 0);
    for (name, table) in listed {
        let both = Rows::of(name, table);
        let ([theirs, ours], buckets) = both.compare(source, target).await?;
        if !buckets.is_empty() {
            say(&format!(
                "{name} differs. The source has {theirs} rows, and the target {ours}. Some keys:"
            ))?;
            both.show_keys(source, target, &buckets).await?;
            differing += 1;
        }
        (rows, tables) = (rows + theirs, tables + 1);
    }
    if differing == 0 {
        say(&format!("All {rows} rows of {tables} tables are equal."))?;
    }
    Ok(differing)
}

/// Fails if any tables differ.
pub(super) fn require_equal(differing: usize) -> Result<()> {
    if differing == 0 { Ok(()) } else { Err(refused(format!("{differing} table(s) differ"))) }
}

impl Import {
    /// Compares both at one position of the source's log, while its writers go on. Returns the
    /// number of tables that differ.
    pub(super) async fn verify(&mut self) -> Result<usize> {
        say("Comparing the rows.")?;
        let sessions = self.at_one_position().await;
        let resumed = self.alter("SET (stop_at = NONE)").await;
        let ((source, target), ()) = (sessions?, resumed?);
        let tables = source.same_tables(&target).await?;
        compare_all(&source, &target, &tables).await
    }

    /// A transaction at each server. The subscription is stopped before the position is chosen.
    async fn at_one_position(&mut self) -> Result<(Side, Side)> {
        self.alter("SET (stop_at = '0/1')").await?;
        let source = self.source.again().await?;
        let snapshot =
            self.publisher()?.snapshot().await.map_err(ServerError::part("the source"))?;
        snapshot.import(&source.client).await.map_err(ServerError::part("the source"))?;
        let at = snapshot.at;
        drop(snapshot);
        self.marker().await?;
        self.alter(&format!("SET (stop_at = '{at}')")).await?;
        self.reach(at).await?;
        let target = self.target.frozen().await?;
        if self.status().await?.applied != at {
            return Err(refused(
                "the subscription has passed the position to compare; run the command again",
            ));
        }
        Ok((source, target))
    }
}
