//! The new rows of a large transaction keep their tags after it has committed: taking these off
//! would write every row again, and a reader looks the transaction up once for all neighbours. It
//! is remembered for as long as one of them is there.
//!
//! Such rows have no notes of their own in `stale`. One note stands for all that a transaction has
//! loaded into a relation. If it aborts or is partly undone, the relation is searched for its
//! versions, a piece with each sweep.
//!
//! | bytes of a note | content |
//! | --- | --- |
//! | 8 | all bits set: a timestamp that no snapshot passes |
//! | 8 | the transaction, big-endian |
//! | 4 | the relation, big-endian |
//! | rest | the key at which the search goes on |

use std::collections::BTreeMap;
use std::ops::Bound;

use common::ids::{RelationId, TransactionId};
use redb::{ReadableTable, Table, WriteTransaction};

use super::Rules;
use crate::base::{self, Base, BaseView, STALE, guarded};
use crate::error::StorageError;
use crate::transactions::State;
use crate::version::{Content, VersionKey};

const MARK: [u8; 8] = [0xff; 8];
/// A transaction is large once it has one in so many of the rows that a flush may write at a time.
const LARGE_PART: usize = 256;

/// The new rows of undecided transactions in one transaction of a flush.
pub(super) struct Counts {
    rows: BTreeMap<(TransactionId, RelationId), usize>,
    small_max: usize,
}

impl Counts {
    pub(super) fn new(rules: &Rules<'_>) -> Self {
        Self { rows: BTreeMap::new(), small_max: rules.rows_in_memory() / LARGE_PART }
    }

    /// Counts a row. Answers whether it needs no note.
    pub(super) fn add(&mut self, transaction: TransactionId, relation: RelationId) -> bool {
        let rows = self.rows.entry((transaction, relation)).or_default();
        *rows += 1;
        *rows > self.small_max
    }

    pub(super) fn note(
        &self,
        stale: &mut Table<'_, &'static [u8], ()>,
    ) -> Result<(), redb::StorageError> {
        let mut large = self.rows.iter().filter(|(_, rows)| **rows > self.small_max);
        large.try_for_each(|((transaction, relation), _)| {
            stale.insert(note(*transaction, *relation, &[]).as_slice(), ()).map(drop)
        })
    }
}

fn note(transaction: TransactionId, relation: RelationId, key: &[u8]) -> Vec<u8> {
    [&MARK, &transaction.0.to_be_bytes(), &relation.0.to_be_bytes()[..], key].concat()
}

fn parts(note: &[u8]) -> Option<(TransactionId, RelationId, &[u8])> {
    let (transaction, rest) = note.strip_prefix(&MARK)?.split_first_chunk()?;
    let (relation, key) = rest.split_first_chunk()?;
    Some((
        TransactionId(u64::from_be_bytes(*transaction)),
        RelationId(u32::from_be_bytes(*relation)),
        key,
    ))
}

/// Removes the notes of decided transactions, and adds some keys that have void versions to `keys`,
/// each after its relation. Answers whether there is more to search; `None` if nothing has
/// changed.
pub(super) fn settle(
    base: &Base,
    view: &BaseView,
    transaction: &WriteTransaction,
    rules: &Rules<'_>,
    keys: &mut Vec<Vec<u8>>,
) -> Result<Option<bool>, StorageError> {
    let path = &*base.path;
    let mut stale = transaction.open_table(STALE).map_err(StorageError::base(path))?;
    let notes = stale
        .range::<&[u8]>(&MARK[..]..)
        .and_then(|notes| notes.map(|note| Ok(note?.0.value().to_vec())).collect());
    let (notes, mut settled): (Vec<Vec<u8>>, _) = (notes.map_err(StorageError::base(path))?, None);
    for old in notes {
        let (id, relation, from) = parts(&old)
            .ok_or_else(|| StorageError::malformed(path, "a short note of loaded rows"))?;
        let entry = rules
            .transactions
            .entry(id)
            .filter(|entry| entry.decided().is_some_and(|decided| decided <= rules.position));
        let is_whole = entry.as_ref().is_some_and(|entry| {
            matches!(entry.state, State::Committed { .. }) && entry.undone.spans().is_empty()
        });
        let is_needed = !is_whole && view.has_any_tag(std::iter::once(id))?;
        if is_needed && entry.is_none() {
            continue;
        }
        stale.remove(old.as_slice()).map_err(StorageError::base(path))?;
        settled = Some(false);
        if is_needed
            && let Some(next) =
                guarded(|| search(view, id, relation, from, rules.limits().rows, keys))?
        {
            stale
                .insert(note(id, relation, &next).as_slice(), ())
                .map_err(StorageError::base(path))?;
            return Ok(Some(true));
        }
    }
    Ok(settled)
}

/// Looks at about so many versions, and answers the key at which to go on.
fn search(
    view: &BaseView,
    id: TransactionId,
    relation: RelationId,
    from: &[u8],
    versions_max: usize,
    keys: &mut Vec<Vec<u8>>,
) -> Result<Option<Vec<u8>>, StorageError> {
    let (lower, upper) = base::bounds(relation, from, None);
    let versions = view
        .versions
        .range::<&[u8]>((Bound::Included(&*lower), upper.as_ref().map(|upper| &**upper)));
    for (seen, version) in versions.map_err(StorageError::base(&view.path))?.enumerate() {
        let (position, content) = version.map_err(StorageError::base(&view.path))?;
        let key = VersionKey::key(position.value());
        if seen >= versions_max && key != from {
            return Ok(Some(key.to_vec()));
        }
        if Content::decode(content.value()).is_some_and(|content| content.tag == Some(id)) {
            keys.push(VersionKey::without_timestamp(position.value()).to_vec());
        }
    }
    Ok(None)
}
