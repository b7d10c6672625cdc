//! Builds this group's part of a synchronous global index: the entries of its own rows, wherever
//! their keys belong. Writers that know the index maintain it meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::Timestamp;
use rpc::locks::LockWait;
use storage::ReadOutcome;

use super::delivery::{Chunk, Duplicate, Outcome, Sender};
use super::scan::{Built, LOCKED_ATTEMPTS, LOCKED_PAUSE, Scanner, duplicate_in};
use crate::error::{Result, WorkerError};
use crate::index::entries::{EntryMaker, stored_key};
use crate::read::read;

#[derive(Clone)]
pub(super) struct Build {
    sender: Sender,
    maker: Arc<EntryMaker>,
    has_writers: bool,
    wait: Option<LockWait>,
}

impl Build {
    pub(super) fn new(
        scanner: Scanner,
        maker: Arc<EntryMaker>,
        has_writers: bool,
        wait: Option<LockWait>,
    ) -> Self {
        Self { sender: Sender::new(scanner, maker.storage), maker, has_writers, wait }
    }

    pub(super) async fn run(&self) -> Result<Built> {
        let sent = self.sender.send_all(true, |chunk, since| self.write(chunk, since)).await?;
        Ok(sent.map_err(|Duplicate| duplicate_in(Some(self.maker.oid), Bytes::new())))
    }

    /// Delivers a chunk, and then the present entries of the rows that were contested. Those
    /// wait for locks as their session does, so `lock_timeout` and deadlock detection apply.
    async fn write(&self, mut chunk: Chunk, mut since: Timestamp) -> Outcome<()> {
        for attempt in 0..LOCKED_ATTEMPTS {
            let wait = self.wait.filter(|_| attempt > 0);
            let contested =
                match self.sender.deliver(chunk, self.has_writers.then_some(since), wait).await? {
                    Ok(contested) if !contested.is_empty() => contested,
                    ended => return Ok(ended.map(drop)),
                };
            if attempt > 0 {
                tokio::time::sleep(LOCKED_PAUSE).await;
            }
            since = self.sender.settle().await?;
            chunk = self.read_again(contested).await?;
        }
        Err(WorkerError::LockTimeout)
    }

    /// The sorted entries that the rows of some others have now.
    async fn read_again(&self, values: Vec<Bytes>) -> Result<Chunk> {
        let Scanner { core, table, .. } = &self.sender.scanner;
        let (mut chunk, mut values) = (Chunk::new(), values);
        while !values.is_empty() {
            let build = self.clone();
            let table = *table;
            let undecided;
            (chunk, values, undecided) = read(false, move || {
                let scanner = &build.sender.scanner;
                while let Some(value) = values.last() {
                    let key = stored_key(value)?;
                    let source = scanner.source_of(key);
                    let view = scanner.core.engine.view(source.shard);
                    match view.get(table, key, Timestamp::MAX, None)? {
                        ReadOutcome::Missing => {}
                        ReadOutcome::Row { version, value } => {
                            let entry = build.maker.entry(source.id, key, &value)?;
                            chunk.extend(entry.map(|entry| (version, entry)));
                        }
                        ReadOutcome::Undecided(writer) => return Ok((chunk, values, Some(writer))),
                    }
                    values.pop();
                }
                chunk.sort_by(|(_, one), (_, other)| one.key.cmp(&other.key));
                Ok((chunk, values, None))
            })
            .await?;
            if let Some(writer) = undecided {
                core.resolve(writer).await?;
            }
        }
        Ok(chunk)
    }
}
