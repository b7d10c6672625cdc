//! The elements of an array as a set, for `= ANY` and `<> ALL`.
//!
//! A kernel gets its constant array again with every batch, and on every partition. So the sets of
//! the latest long arrays are kept, and found by the arrays' bytes.

use std::sync::{Arc, Mutex, PoisonError};

use common::collations::Collation;
use common::columns::cell;
use common::datum::Datum;
use common::row::decode_array;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, AsArray, BooleanArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::HashSet;
use datafusion::error::Result;

use crate::error::{internal, raise, raise_row};
use crate::operators::keys::write_key_by;

/// An array of at least so many bytes is searched as a set, also for a single value.
pub(super) const LONG_BYTES: usize = 1 << 10;
/// The sets that a process keeps.
const KEPT_MAX: usize = 32;
/// The memory of those other than the latest.
const KEPT_BYTES_MAX: usize = 32 << 20;
/// A larger set is built for each batch.
const SET_BYTES_MAX: usize = 256 << 20;
/// About what a set needs for an element, beside the element's own bytes.
const ENTRY_BYTES: usize = 40;

/// The latest first.
static KEPT: Mutex<Vec<Arc<Members>>> = Mutex::new(Vec::new());

pub(super) struct Members {
    array: Box<[u8]>,
    ty: SqlType,
    collation: Option<Collation>,
    set: Set,
    has_null: bool,
    bytes: usize,
}

enum Set {
    Integers(HashSet<i64>),
    Texts(HashSet<String>),
    /// Comparison keys.
    Keys(HashSet<Vec<u8>>),
}

impl Members {
    /// Those of a long array, in its stored form, whose elements have a type.
    pub(super) fn of(array: &[u8], ty: SqlType, collation: Option<Collation>) -> Result<Arc<Self>> {
        let kept = || KEPT.lock().unwrap_or_else(PoisonError::into_inner);
        let is_alike =
            |it: &&Arc<Self>| (it.array.len(), it.ty, it.collation) == (array.len(), ty, collation);
        // The bytes are compared without the lock.
        let alike: Vec<_> = kept().iter().filter(is_alike).cloned().collect();
        if let Some(known) = alike.into_iter().find(|it| *it.array == *array) {
            return Ok(known);
        }
        let members = Arc::new(Self::new(array, ty, collation)?);
        // The keys of a row follow its type's definition, which may change.
        if members.bytes <= SET_BYTES_MAX && !ty.scalar.is_row() {
            let (mut kept, mut bytes) = (kept(), 0);
            kept.truncate(KEPT_MAX - 1);
            kept.retain(|it| {
                bytes += it.bytes;
                bytes <= KEPT_BYTES_MAX
            });
            kept.insert(0, Arc::clone(&members));
        }
        Ok(members)
    }

    fn new(array: &[u8], ty: SqlType, collation: Option<Collation>) -> Result<Self> {
        let elements = decode_array(ty.without_typmod(), array).map_err(raise_row)?.into_elements();
        let (count, has_null) = (elements.len(), elements.iter().any(Datum::is_null));
        let mut set = match ty.scalar {
            Scalar::Int2 | Scalar::Int4 | Scalar::Int8 => {
                Set::Integers(HashSet::with_capacity(count))
            }
            Scalar::Text | Scalar::Varchar if collation.is_none() => {
                Set::Texts(HashSet::with_capacity(count))
            }
            _ => Set::Keys(HashSet::with_capacity(count)),
        };
        for element in elements {
            interrupt::tick();
            match (&mut set, element) {
                (Set::Integers(set), Datum::Int2(value)) => set.insert(value.into()),
                (Set::Integers(set), Datum::Int4(value)) => set.insert(value.into()),
                (Set::Integers(set), Datum::Int8(value)) => set.insert(value),
                (Set::Texts(set), Datum::Text(text)) => set.insert(text),
                (_, Datum::Null) => continue,
                (Set::Keys(set), value) => {
                    let mut key = Vec::new();
                    write_key_by(&value, ty, collation, &mut key).map_err(raise)?;
                    set.insert(key)
                }
                _ => return Err(internal("an element is not of its array's type")),
            };
        }
        let bytes = 2 * array.len() + count * ENTRY_BYTES;
        Ok(Self { array: array.into(), ty, collation, set, has_null, bytes })
    }

    /// `found` for each value that is a member, and its opposite for one that surely is none.
    pub(super) fn test(&self, values: &dyn Array, found: bool) -> Result<BooleanArray> {
        let answer = |is_there: bool| (is_there || !self.has_null).then_some(is_there == found);
        match &self.set {
            Set::Integers(set) => {
                let values = cast(values, &DataType::Int64)?;
                let values = values.as_primitive::<Int64Type>().iter();
                Ok(values.map(|value| answer(set.contains(&value?))).collect())
            }
            Set::Texts(set) => {
                let values = cast(values, &DataType::Utf8)?;
                let values = values.as_string::<i32>().iter();
                Ok(values.map(|value| answer(set.contains(value?))).collect())
            }
            Set::Keys(set) => {
                let mut key = Vec::new();
                let test = |row| {
                    let value = cell(values, row, self.ty).map_err(raise_row)?;
                    key.clear();
                    write_key_by(&value, self.ty, self.collation, &mut key).map_err(raise)?;
                    Ok(answer(set.contains(&key)).filter(|_| !value.is_null()))
                };
                (0..values.len()).map(test).collect()
            }
        }
    }
}
