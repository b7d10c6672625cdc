//! The mark of a stored row that has taken the key of another row in one commit.
//!
//! Without it, such a version would look like an update of the other row. The mark follows the
//! columns, where the readers of all releases ignore it, and precedes a
//! [stamp](common::row::stamp). Columns that happen to end in the same bytes are taken for a mark,
//! so a mark may only be a reason to refuse a statement.

use bytes::Bytes;

/// No text ends in these bytes.
const MARK: &[u8] = &[0xF9, 0x52, 0xC1, 0x9E, 0xB7, 0xF5];

/// Splits a row before its stamp.
fn split(row: &[u8]) -> (&[u8], &[u8]) {
    let stamp = if row.first() == Some(&common::row::VERSION) { 0 } else { size_of::<u32>() };
    row.split_at(row.len().saturating_sub(stamp))
}

/// Whether a row has the mark.
pub fn is_marked(row: &[u8]) -> bool {
    split(row).0.ends_with(MARK)
}

/// Returns the row with the mark.
pub fn marked(row: &[u8]) -> Bytes {
    let (columns, stamp) = split(row);
    [columns, MARK, stamp].concat().into()
}
