//! The rows that a statement has written, by table and key: it changes none of them again.

use batch::memory::KeySet;
use common::error::Report;
use common::ids::Oid;

/// A set of any number of rows.
pub(crate) struct Touched(KeySet);

impl Default for Touched {
    fn default() -> Self {
        Self(KeySet::new("the keys of the changed rows"))
    }
}

impl Touched {
    /// Notes a row; `false`: it was noted before.
    pub(crate) fn insert(&mut self, table: Oid, key: &[u8]) -> Result<bool, Report> {
        self.0.insert((table.0, key))
    }

    /// Forgets a row that was not written after all.
    pub(crate) fn remove(&mut self, table: Oid, key: &[u8]) -> Result<(), Report> {
        self.0.remove((table.0, key))
    }

    pub(crate) fn contains(&self, table: Oid, key: &[u8]) -> Result<bool, Report> {
        self.0.contains((table.0, key))
    }
}
