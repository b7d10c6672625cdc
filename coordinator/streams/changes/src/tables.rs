//! The tables that notes describe, each decoded once, and their rows.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use schema::notes::NotedTable;

/// Descriptions that a reader keeps.
const KEPT_MAX: usize = 4_096;

/// What a reader has made of each description.
pub struct Tables<T> {
    known: HashMap<Bytes, Arc<T>>,
    /// Most notes follow one of the same piece and table.
    last: Option<(Bytes, Arc<T>)>,
}

impl<T> Default for Tables<T> {
    fn default() -> Self {
        Self { known: HashMap::new(), last: None }
    }
}

impl<T> Tables<T> {
    /// What `make` has made of an encoded [`NotedTable`].
    pub fn get(
        &mut self,
        description: &Bytes,
        make: impl FnOnce(NotedTable) -> Result<T, Report>,
    ) -> Result<Arc<T>, Report> {
        if let Some((_, made)) = self.last.as_ref().filter(|(last, _)| last == description) {
            return Ok(Arc::clone(made));
        }
        if self.known.len() >= KEPT_MAX {
            self.known.clear();
        }
        // A copy, which does not keep the whole piece alive.
        let (description, made) = match self.known.get_key_value(description) {
            Some((description, made)) => (description.clone(), Arc::clone(made)),
            None => {
                let made = Arc::new(make(NotedTable::decode(description)?)?);
                let description = Bytes::copy_from_slice(description);
                self.known.insert(description.clone(), Arc::clone(&made));
                (description, made)
            }
        };
        self.last = Some((description, Arc::clone(&made)));
        Ok(made)
    }
}

/// The values of a note's row.
pub fn row_of(types: &[SqlType], row: &[u8]) -> Result<Vec<Datum>, Report> {
    common::row::decode_row(types, &[], row).map_err(|error| error.report())
}
