//! What is known of a file without reading its index. The fields are stored in their order.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};

use crate::codec::{Input, put_bytes, put_count, put_number};
use crate::error::{FileError, Result};

/// No file has more versions, so sums of their numbers do not overflow.
const VERSIONS_MAX: u64 = 1 << 40;

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileSummary {
    pub first_key: Vec<u8>,
    pub last_key: Vec<u8>,
    pub versions: u64,
    pub deletions: u64,
    /// The versions that follow a newer one of their key in this file.
    pub superseded: u64,
    /// The size of the keys and rows before they were encoded.
    pub row_bytes: u64,
    /// The bounds of the timestamps at which the versions were written.
    pub oldest: Timestamp,
    pub newest: Timestamp,
    /// How many columns its shape has.
    pub columns: usize,
    /// How many write intents of each transaction it has.
    pub tags: BTreeMap<TransactionId, u64>,
}

impl FileSummary {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut page = Vec::new();
        put_bytes(&self.first_key, &mut page);
        put_bytes(&self.last_key, &mut page);
        for number in [
            self.versions,
            self.deletions,
            self.superseded,
            self.row_bytes,
            self.oldest.0,
            self.newest.0,
        ] {
            put_number(number, &mut page);
        }
        put_count(self.columns, &mut page);
        put_count(self.tags.len(), &mut page);
        for (tag, intents) in &self.tags {
            put_number(tag.0, &mut page);
            put_number(*intents, &mut page);
        }
        page
    }

    pub(super) fn parse(page: &Bytes) -> Result<Self> {
        let mut input = Input::new(page);
        let summary = Self {
            first_key: input.bytes()?.into(),
            last_key: input.bytes()?.into(),
            versions: input.number()?,
            deletions: input.number()?,
            superseded: input.number()?,
            row_bytes: input.number()?,
            oldest: Timestamp(input.number()?),
            newest: Timestamp(input.number()?),
            columns: input.count(usize::MAX)?,
            tags: (0..input.items()?)
                .map(|_| Ok((TransactionId(input.number()?), input.number()?)))
                .collect::<Result<_>>()?,
        };
        let fits = summary.first_key <= summary.last_key
            && summary.versions <= VERSIONS_MAX
            && summary.deletions.max(summary.superseded) <= summary.versions
            && summary
                .tags
                .values()
                .try_fold(summary.versions, |left, it| left.checked_sub(*it))
                .is_some();
        fits.then_some(summary).ok_or(FileError::Malformed("the summary contradicts itself"))
    }
}
