//! The messages of PostgreSQL's output plugin `pgoutput`, version 1, with values as text.
//!
//! A transaction comes whole and after its commit: `Begin`, its changes, `Commit`. A `Relation`
//! precedes the first change of a table, and the first after its definition has changed.

use bytes::{Buf, Bytes, TryGetError};
use common::error::Report;
use common::sqlstate::SqlState;

use crate::lsn::Lsn;

/// One message. A relation is named by its oid at the publisher.
#[derive(Debug, PartialEq)]
pub enum Message {
    /// With the position where its commit begins.
    Begin {
        commit: Lsn,
    },
    /// With the position after it, and its time in microseconds since 2000.
    Commit {
        end: Lsn,
        micros: i64,
    },
    Relation(Relation),
    Change {
        relation: u32,
        change: Change,
    },
    Truncate {
        relations: Vec<u32>,
        restarts_identity: bool,
    },
    /// The name of a type or of an origin.
    Other,
}

/// A table as it is published.
#[derive(Debug, PartialEq)]
pub struct Relation {
    pub id: u32,
    pub schema: String,
    pub name: String,
    /// Each with whether it is part of the replica identity.
    pub columns: Vec<(String, bool)>,
}

/// What happens to a row. An old row has at least the columns of the replica identity.
#[derive(Debug, PartialEq)]
pub enum Change {
    Insert(Row),
    /// Without the old row if the new one has the same identity.
    Update {
        old: Option<Row>,
        new: Row,
    },
    Delete(Row),
}

/// A value for each column of the relation.
pub type Row = Vec<Value>;

/// A column of a row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Value {
    Null,
    /// A long value that an update has not changed.
    Unchanged,
    Text(Bytes),
}

pub(crate) fn malformed() -> Report {
    Report::new(SqlState::PROTOCOL_VIOLATION, "the publisher has sent a malformed message")
}

struct Malformed;

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Self
    }
}

impl Message {
    /// Its values share the bytes.
    pub fn decode(mut bytes: Bytes) -> Result<Self, Report> {
        message(&mut bytes).map_err(|Malformed| malformed())
    }
}

fn message(input: &mut Bytes) -> Result<Message, Malformed> {
    const RESTARTS_IDENTITY: u8 = 2;
    Ok(match input.try_get_u8()? {
        b'B' => Message::Begin { commit: Lsn(input.try_get_u64()?) },
        b'C' => {
            let (_flags, _commit) = (input.try_get_u8()?, input.try_get_u64()?);
            Message::Commit { end: Lsn(input.try_get_u64()?), micros: input.try_get_i64()? }
        }
        b'R' => Message::Relation(relation(input)?),
        kind @ (b'I' | b'U' | b'D') => {
            let (relation, is_new, first) =
                (input.try_get_u32()?, input.try_get_u8()? == b'N', row(input)?);
            let change = match (kind, is_new) {
                (b'I', true) => Change::Insert(first),
                (b'U', true) => Change::Update { old: None, new: first },
                (b'U', false) if input.try_get_u8()? == b'N' => {
                    Change::Update { old: Some(first), new: row(input)? }
                }
                (b'D', false) => Change::Delete(first),
                _ => return Err(Malformed),
            };
            Message::Change { relation, change }
        }
        b'T' => {
            let (count, options) = (input.try_get_u32()?, input.try_get_u8()?);
            let relations = (0..count).map(|_| input.try_get_u32()).collect::<Result<_, _>>()?;
            Message::Truncate { relations, restarts_identity: options & RESTARTS_IDENTITY != 0 }
        }
        b'Y' | b'O' => Message::Other,
        _ => return Err(Malformed),
    })
}

fn relation(input: &mut Bytes) -> Result<Relation, Malformed> {
    let (id, schema, name, _identity) =
        (input.try_get_u32()?, string(input)?, string(input)?, input.try_get_u8()?);
    let columns = (0..input.try_get_u16()?).map(|_| {
        let (flags, name, _type_and_modifier) =
            (input.try_get_u8()?, string(input)?, input.try_get_u64()?);
        Ok((name, flags & 1 != 0))
    });
    Ok(Relation { id, schema, name, columns: columns.collect::<Result<_, Malformed>>()? })
}

fn string(input: &mut Bytes) -> Result<String, Malformed> {
    let length = input.iter().position(|byte| *byte == 0).ok_or(Malformed)?;
    String::from_utf8(input.split_to(length + 1)[..length].to_vec()).map_err(|_| Malformed)
}

fn row(input: &mut Bytes) -> Result<Row, Malformed> {
    let values = (0..input.try_get_u16()?).map(|_| match input.try_get_u8()? {
        b'n' => Ok(Value::Null),
        b'u' => Ok(Value::Unchanged),
        b't' => match input.try_get_u32()? as usize {
            length if length <= input.len() => Ok(Value::Text(input.split_to(length))),
            _ => Err(Malformed),
        },
        _ => Err(Malformed),
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_whole_or_refused() {
        let text = |text: &'static str| Value::Text(text.into());
        let (old, new) = (vec![text("1"), Value::Null], vec![text("22"), Value::Unchanged]);
        let columns = vec![("id".to_owned(), true)];
        let cases: [(&[u8], Message); 3] = [
            (
                b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x0222u",
                Message::Change { relation: 7, change: Change::Update { old: Some(old), new } },
            ),
            (
                b"R\0\0\0\x07s\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff",
                Message::Relation(Relation {
                    id: 7,
                    schema: "s".into(),
                    name: "t".into(),
                    columns,
                }),
            ),
            (
                b"T\0\0\0\x02\x03\0\0\0\x07\0\0\0\x08",
                Message::Truncate { relations: vec![7, 8], restarts_identity: true },
            ),
        ];
        for (bytes, expected) in cases {
            assert_eq!(Message::decode(bytes.into()).unwrap(), expected);
            assert!((0..bytes.len()).all(|end| Message::decode(bytes[..end].into()).is_err()));
        }
    }
}
