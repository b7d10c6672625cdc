//! Writing neighbouring versions together, which fills the base's pages.

use std::ops::Bound;

use redb::{CursorError, Table};

use crate::version::{Content, VersionKey};

/// Bytes of new versions that are written together, about.
pub(crate) const RUN_BYTES: usize = 1 << 20;
/// Fewer new versions than this are written one by one.
const RUN_MIN: usize = 4;

/// New versions between two stored ones, in order: keys and contents, one after the other, with
/// their ends.
#[derive(Default)]
pub(crate) struct Run {
    bytes: Vec<u8>,
    ends: Vec<(usize, usize)>,
}

impl Run {
    /// Adds a version after the others.
    pub(crate) fn push(&mut self, position: &[u8], content: Content<'_>) {
        self.bytes.extend_from_slice(position);
        let middle = self.bytes.len();
        content.encode(&mut self.bytes);
        self.ends.push((middle, self.bytes.len()));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Writes them, and begins again.
    pub(crate) fn write(
        &mut self,
        versions: &mut Table<'_, VersionKey, &'static [u8]>,
    ) -> Result<(), redb::Error> {
        let begins = std::iter::once(0).chain(self.ends.iter().map(|(_, end)| *end));
        let pairs: Vec<(&[u8], &[u8])> = begins
            .zip(&self.ends)
            .map(|(begin, &(middle, end))| (&self.bytes[begin..middle], &self.bytes[middle..end]))
            .collect();
        let mut rest = pairs.as_slice();
        while let Some((&(position, content), tail)) = rest.split_first() {
            if rest.len() < RUN_MIN {
                versions.insert(position, content)?;
                rest = tail;
                continue;
            }
            let mut cursor = versions.lower_bound_mut(Bound::Included(position))?;
            let mut written = 0;
            for (position, content) in rest {
                match cursor.insert_before(position, content) {
                    Ok(()) => written += 1,
                    Err(CursorError::UnorderedKey) => break,
                    Err(error) => return Err(error.into()),
                }
            }
            cursor.close()?;
            rest = &rest[written..];
            // A stored version is here after all, that of the same position or one that the next
            // go after.
            if let Some((&(position, content), tail)) = rest.split_first() {
                versions.insert(position, content)?;
                rest = tail;
            }
        }
        self.bytes.clear();
        self.ends.clear();
        Ok(())
    }
}
