//! The sizes and offsets that a jsonb has in PostgreSQL's storage format, which `pg_column_size`
//! and `.keyvalue()` expose.

use crate::json::parse::Json;
use crate::numeric::decimal::stored_size;

/// The length word before a number.
const LENGTH: usize = 4;

/// A document: a scalar is kept as an array of one.
pub(crate) fn document(value: &Json) -> usize {
    match value {
        Json::Array(_) | Json::Object(_) => container(value),
        scalar => 8 + part(scalar, 0),
    }
}

fn container(value: &Json) -> usize {
    let (head, parts) = head_and_parts(value);
    parts.into_iter().fold(head, |end, value| end + part(value, end))
}

/// The bytes before the values in an array or object, and these.
fn head_and_parts(value: &Json) -> (usize, Vec<&Json>) {
    match value {
        Json::Array(elements) => (4 + 4 * elements.len(), elements.iter().collect()),
        Json::Object(members) => (
            members.iter().fold(4, |end, (key, _)| end + 8 + key.len()),
            members.iter().map(|(_, member)| member).collect(),
        ),
        _ => (0, Vec::new()),
    }
}

/// Reports the offset of each object in a document that begins at byte `start`; returns where the
/// document ends.
pub(crate) fn locate_objects(
    value: &Json,
    start: usize,
    report: &mut impl FnMut(&Json, usize),
) -> usize {
    match value {
        Json::Object(_) => report(value, start.next_multiple_of(4)),
        Json::Array(_) => {}
        scalar => return start + part(scalar, start),
    }
    let (head, parts) = head_and_parts(value);
    parts
        .into_iter()
        .fold(start.next_multiple_of(4) + head, |end, value| locate_objects(value, end, report))
}

/// What a value adds to the data after `from` bytes.
fn part(value: &Json, from: usize) -> usize {
    let padding = from.next_multiple_of(4) - from;
    match value {
        Json::Null | Json::Bool(_) => 0,
        Json::String(text) => text.len(),
        Json::Moment(moment) => moment.text().len(),
        Json::Number(_) => {
            padding + LENGTH + value.as_numeric().map_or(0, |number| stored_size(&number))
        }
        Json::Array(_) | Json::Object(_) => padding + container(value),
    }
}
