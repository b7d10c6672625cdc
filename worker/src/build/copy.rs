//! Copies this group's rows of a table into a new one, for a rewrite or a template. The transaction
//! that has created the copy builds its indexes afterwards.

use std::sync::Arc;

use batch::row_conversion::RowConversion;
use batch::row_expression::RowExpression;
use bytes::Bytes;
use common::error::Report;
use common::ids::{PartitionId, Timestamp};
use common::sqlstate::SqlState;
use rpc::build_api::CopyRows;
use storage::RowLayout;

use super::delivery::{Duplicate, Sender};
use super::scan::{Scanner, duplicate_in};
use super::sorted_run::{Collector, Maker, Row};
use crate::core::Core;
use crate::error::{Result, WorkerError};

/// Gives each row one entry: its new key and its new form.
struct Copier {
    conversion: Option<RowConversion<RowExpression>>,
    at: Timestamp,
}

impl Maker for Copier {
    fn columns(&self) -> Option<RowLayout> {
        None
    }

    fn add_row(&self, entries: &mut Collector, _: PartitionId, row: Row<'_>) -> Result<()> {
        let (key, _, row) = row;
        entries.add(self.at, |out| match &self.conversion {
            Some(conversion) => Ok((conversion.run(row, out)?, true)),
            None => {
                out.extend_from_slice(key);
                out.extend_from_slice(row);
                Ok((key.len(), false))
            }
        })
    }
}

impl Core {
    /// See [`CopyRows`].
    pub(crate) async fn copy_rows(self: &Arc<Self>, request: CopyRows) -> Result<u64> {
        let CopyRows { version, from, partitions, to, conversion, at } = request;
        let sources = self.owned(&*self.state(version).await?, from);
        if !sources.iter().map(|source| source.id).eq(partitions) {
            return Err(WorkerError::StaleMap);
        }
        let conversion = conversion.as_deref().map(RowConversion::decode).transpose()?;
        let scanner = Scanner::new(self, from, sources, Arc::new(Copier { conversion, at }));
        // Most copies keep the order of the keys, so their runs need not be long.
        let copy = |scanner| async move {
            let sender = &Sender::new(scanner, to);
            let write =
                |chunk, _| async move { Ok(sender.deliver(chunk, None, None).await?.map(drop)) };
            let sent = sender.send_all(false, write).await?;
            Ok(sent.map_err(|Duplicate| duplicate_in(None, Bytes::new())))
        };
        scanner.each_partition(copy).await?.map_err(|_| {
            Report::new(SqlState::UNIQUE_VIOLATION, "two rewritten rows have the same key").into()
        })
    }
}
