//! The `id` by which `.keyvalue()` distinguishes objects: the number of a document, and the
//! object's offset in PostgreSQL's stored form of it.
//!
//! The path's document has the number 0, its variables 1, and each pair that `.keyvalue()` makes
//! the next.

use std::collections::HashMap;

use crate::json::parse::Json;
use crate::json::stored_size::locate_objects;

/// What a document's number counts for.
const DOCUMENT: u64 = 10_000_000_000;

/// The ids in one application of a path.
pub(super) struct ObjectIds<'a> {
    given: [&'a Json; 2],
    /// Those in the given documents, by address; filled when the first is asked for.
    known: HashMap<*const Json, u64>,
    /// The pairs that the path is in, with their numbers.
    pairs: Vec<(Json, u64)>,
    last_number: u64,
}

impl<'a> ObjectIds<'a> {
    pub(super) fn new(root: &'a Json, variables: &'a Json) -> Self {
        Self {
            given: [root, variables],
            known: HashMap::new(),
            pairs: Vec::new(),
            last_number: u64::from(!matches!(variables, Json::Null)),
        }
    }

    pub(super) fn of(&mut self, object: &Json) -> u64 {
        if self.known.is_empty() {
            for (number, document) in (0..).zip(self.given) {
                locate_objects(document, 0, &mut |found, at| {
                    _ = self.known.insert(found, number * DOCUMENT + at as u64)
                });
            }
        }
        let mut id = self.known.get(&std::ptr::from_ref(object)).copied();
        // The parts of a pair are copies, and known by what is in them.
        if let (None, Some((pair, number))) = (id, self.pairs.last()) {
            locate_objects(pair, 0, &mut |found, at| {
                id = id.or_else(|| {
                    (found.to_text() == object.to_text()).then_some(number * DOCUMENT + at as u64)
                })
            });
        }
        id.unwrap_or_default()
    }

    /// The path goes on in a new pair, until [`Self::leave`].
    pub(super) fn enter(&mut self, pair: Json) {
        self.last_number += 1;
        self.pairs.push((pair, self.last_number));
    }

    pub(super) fn leave(&mut self) {
        self.pairs.pop();
    }
}
