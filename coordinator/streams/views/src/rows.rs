//! Finds the stored copies of a view's rows, which have no key but their row ids.
//!
//! Under `r` and a row's digest, the state has the number of its copies and the id of the first.
//! The id of each further copy is under that key and the copy's number.

use catalog::objects::Table;
use changes::tables::row_of;
use common::datum::Datum;
use common::error::Report;

use crate::store::{Access, Entries, damaged, digest, packed, unpacked};
use crate::weighted::Weighted;

/// What is to change in a view's table and its state. Each row has its id.
#[derive(Default)]
pub(crate) struct Correction {
    pub(crate) removed: Vec<(Vec<Datum>, i64)>,
    /// Their ids count from the one that [`Correction::add_rows`] was given.
    pub(crate) added: Vec<(Vec<Datum>, i64)>,
    pub(crate) entries: Entries,
}

fn copy_key(head: &[u8], number: i64) -> Vec<u8> {
    [head, &number.to_be_bytes()].concat()
}

impl Correction {
    pub(crate) async fn add_rows(
        &mut self,
        (access, store): (&Access<'_>, &Table),
        rows: &Weighted,
        first_id: i64,
    ) -> Result<(), Report> {
        let heads: Vec<Vec<u8>> =
            rows.rows.keys().map(|row| [b"r", &digest(row)[..]].concat()).collect();
        let (found, mut ids) = (access.get(store, &heads).await?, first_id..);
        let (mut further_keys, mut further_rows) = (Vec::new(), Vec::new());
        for ((row, weight), head) in rows.rows.iter().zip(heads) {
            let known = found.get(head.as_slice()).map(|(value, _)| unpacked(value)).transpose()?;
            let ((before, mut first), row): ((i64, i64), _) =
                (known.unwrap_or_default(), row_of(&rows.types, row)?);
            let after = Some(before + weight).filter(|after| *after >= 0).ok_or_else(damaged)?;
            for (number, id) in (before..after).zip(&mut ids) {
                self.added.push((row.clone(), id));
                match number {
                    0 => first = id,
                    _ => _ = self.entries.insert(copy_key(&head, number), Some(packed(&id))),
                }
            }
            for number in after.max(1)..before {
                further_keys.push(copy_key(&head, number));
                further_rows.push(row.clone());
            }
            if after == 0 {
                self.removed.push((row, first));
            }
            self.entries.insert(head, (after > 0).then(|| packed(&(after, first))));
        }
        let found = access.get(store, &further_keys).await?;
        for (key, row) in further_keys.into_iter().zip(further_rows) {
            self.removed.push((row, unpacked(&found.get(key.as_slice()).ok_or_else(damaged)?.0)?));
            self.entries.insert(key, None);
        }
        Ok(())
    }
}
