//! The notes of the change stream ([`rpc::stream_api`]), as writers pack and readers unpack them.
//!
//! A piece is a series of entries: a kind (1 byte), the length of the rest (4), and the rest.
//! Numbers are big-endian, and rows are in the format of [`common::row`].
//!
//! | kind | rest |
//! | --- | --- |
//! | `T` | a [`NotedTable`] in MessagePack, for the entries that follow |
//! | `I`, `D` | the note's number (8), and the new or the old row |
//! | `U` | the number, the length of the old row (4; 0 without one), the old row, the new row |
//! | `X` | the number, and the flags of a TRUNCATE (1) |
//! | `M` | the number, whether the message is transactional (1), the length of its prefix (4), the prefix, the content |
//!
//! Each piece describes its tables as their writer saw them. So a reader needs no history of the
//! catalog.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, BufMut, Bytes};
use catalog::objects::streams::Actions;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{FIRST_USER_OID, GroupId, Oid, RelationId};
use common::msgpack;
use common::types::SqlType;
use common::user_types::UserTypes;
use common::user_types::extensions::Extension;
use rpc::stream_api::notes_part;
use rpc::worker_api::PartitionWrites;
use serde::{Deserialize, Serialize};

/// A piece ends with the note that takes it beyond this size.
const PIECE_BYTES: usize = 128 << 10;
const HEADER_BYTES: usize = 5;

/// Orders the notes of a transaction, which all come from one process.
static NUMBERS: AtomicU64 = AtomicU64::new(1);

/// A table as its notes describe it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotedTable {
    pub relation: NotedRelation,
    pub publications: Vec<NotedPublication>,
    /// Those of its columns' types that are not built in. Notes from before format 15 lack the
    /// field, and older nodes refuse it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<NotedType>,
}

/// The name under which consumers learn of a type.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotedType {
    pub oid: Oid,
    /// Empty for `pg_catalog`.
    pub schema: String,
    pub name: String,
}

/// What is sent to consumers about a table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotedRelation {
    pub oid: Oid,
    pub schema: String,
    pub name: String,
    /// As `pg_class.relreplident`.
    pub identity: u8,
    /// The visible ones, which each row of a note has.
    pub columns: Vec<NotedColumn>,
}

/// One of those columns.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotedColumn {
    pub attnum: i16,
    pub name: String,
    pub ty: SqlType,
    /// Whether it is part of the replica identity.
    pub is_key: bool,
    pub is_generated: bool,
}

/// What a publication says of the table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NotedPublication {
    pub name: String,
    pub actions: Actions,
    /// The ancestor that the changes are sent as, with its number of levels above the table.
    pub root: Option<(u8, NotedRelation)>,
    /// `None` for all that are not generated.
    pub columns: Option<Vec<String>>,
    pub filter: Option<Stored>,
}

/// What a note says. A writer has slices, and a reader has [`Bytes`].
#[derive(Clone, PartialEq, Debug)]
pub enum Note<B> {
    Insert(B),
    /// Without the old row if the replica identity stays, and no view needs it.
    Update {
        old: Option<B>,
        new: B,
    },
    Delete(B),
    Truncate(Truncation),
    Message {
        is_transactional: bool,
        prefix: B,
        content: B,
    },
}

/// One table's part in a TRUNCATE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Truncation {
    pub cascades: bool,
    pub restarts_identity: bool,
    /// The statement has no further table.
    pub is_last: bool,
}

/// A note as it is read.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    pub number: u64,
    /// The bytes that it takes in its piece.
    pub length: u64,
    /// An encoded [`NotedTable`]; empty for a message.
    pub table: Bytes,
    pub note: Note<Bytes>,
}

/// The notes of some writes.
#[derive(Debug)]
pub struct Notes {
    /// Where they go: a group that gets rows of this key space, if there are any.
    pub(crate) group: GroupId,
    pub(crate) rows: RelationId,
    database: Oid,
    /// Each with the number of its first note.
    pieces: Vec<(u64, Vec<u8>)>,
    /// The table that the last piece has described last.
    described: Bytes,
    bytes: usize,
}

impl NotedTable {
    /// As notes have it.
    pub fn encode(&self) -> Bytes {
        rmp_serde::to_vec(self).expect("plain data always serialises").into()
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Result<Self, Report> {
        msgpack::decode(bytes).map_err(|_| damaged())
    }
}

impl NotedType {
    /// `None` for a built-in type. A domain has the name of the type that it is made over.
    pub fn of(ty: SqlType, types: &UserTypes) -> Option<Self> {
        let (oid, extension) = (ty.oid(), Extension::of_type(ty.scalar));
        if oid < FIRST_USER_OID && extension.is_none() {
            return None;
        }
        let is_domain = ty.alias.is_some_and(|alias| alias.definition().oid == oid);
        let shown = if is_domain { ty.without_alias() } else { ty };
        let user_defined = types
            .by_either_oid(shown.oid())
            .and_then(|(known, is_array)| Some((types.name_of(known.oid)?, is_array)));
        let ((schema, name), is_array) = user_defined.unwrap_or_else(|| {
            let schema = extension.and_then(|it| types.schema_of(it)).unwrap_or_default();
            ((schema, shown.scalar.internal_name()), shown.is_array)
        });
        Some(Self {
            oid,
            schema: if schema == "pg_catalog" { "" } else { schema }.to_owned(),
            name: [if is_array { "_" } else { "" }, name].concat(),
        })
    }
}

impl NotedRelation {
    /// The types of a note's rows.
    pub fn types(&self) -> Vec<SqlType> {
        self.columns.iter().map(|column| column.ty).collect()
    }
}

impl Notes {
    pub(crate) fn new((group, rows): (GroupId, RelationId), database: Oid) -> Self {
        Self { group, rows, database, pieces: Vec::new(), described: Bytes::new(), bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// `table` is an encoded [`NotedTable`].
    pub(crate) fn add(&mut self, table: &Bytes, note: &Note<&[u8]>) {
        let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
        if self.pieces.last().is_none_or(|(_, piece)| piece.len() > PIECE_BYTES) {
            self.pieces.push((number, Vec::with_capacity(2 * table.len() + 256)));
            self.described = Bytes::new();
        }
        let Some((_, piece)) = self.pieces.last_mut() else { return };
        let (before, number) = (piece.len(), &number.to_be_bytes()[..]);
        if !table.is_empty() && table.as_ptr() != self.described.as_ptr() {
            put_entry(piece, b'T', &[table]);
            self.described = table.clone();
        }
        match *note {
            Note::Insert(new) => put_entry(piece, b'I', &[number, new]),
            Note::Delete(old) => put_entry(piece, b'D', &[number, old]),
            Note::Update { old, new } => {
                let old = old.unwrap_or_default();
                put_entry(piece, b'U', &[number, &length_of(old.len()), old, new]);
            }
            Note::Truncate(Truncation { cascades, restarts_identity, is_last }) => {
                let flags = [cascades, restarts_identity, is_last].map(u8::from);
                put_entry(piece, b'X', &[number, &[flags[0] | flags[1] << 1 | flags[2] << 2]]);
            }
            Note::Message { is_transactional, prefix, content } => {
                let (flag, length) = ([u8::from(is_transactional)], length_of(prefix.len()));
                put_entry(piece, b'M', &[number, &flag, &length, prefix, content]);
            }
        }
        self.bytes += piece.len() - before;
    }

    /// Takes the first pieces, up to about so many bytes.
    pub(crate) fn split(&mut self, bytes_max: usize) -> Self {
        let mut first = Self::new((self.group, self.rows), self.database);
        let fits = self.pieces.iter().take_while(|(_, piece)| {
            let fits = first.bytes < bytes_max;
            first.bytes += if fits { piece.len() } else { 0 };
            fits
        });
        let count = fits.count();
        first.pieces = self.pieces.drain(..count).collect();
        self.bytes -= first.bytes;
        first
    }

    pub(crate) fn into_part(self) -> PartitionWrites {
        let pieces = self.pieces.into_iter().map(|(number, piece)| (number, piece.into()));
        notes_part(self.database, pieces)
    }
}

fn length_of(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes()
}

fn put_entry(piece: &mut Vec<u8>, kind: u8, parts: &[&[u8]]) {
    piece.put_u8(kind);
    piece.put_slice(&length_of(parts.iter().map(|part| part.len()).sum()));
    parts.iter().for_each(|part| piece.put_slice(part));
}

fn damaged() -> Report {
    Report::internal("a piece of the change stream cannot be read")
}

/// The notes of a piece.
pub fn unpack(mut piece: Bytes) -> Result<Vec<Entry>, Report> {
    let (mut entries, mut table) = (Vec::new(), Bytes::new());
    while let Ok(kind) = piece.try_get_u8() {
        let rest = counted(&mut piece).ok_or_else(damaged)?;
        if kind == b'T' {
            table = rest;
            continue;
        }
        let length = (HEADER_BYTES + rest.len()) as u64;
        let (number, note) = note_of(kind, rest).ok_or_else(damaged)?;
        let table = if kind == b'M' { Bytes::new() } else { table.clone() };
        entries.push(Entry { number, length, table, note });
    }
    Ok(entries)
}

fn counted(input: &mut Bytes) -> Option<Bytes> {
    let length = input.try_get_u32().ok()? as usize;
    (length <= input.len()).then(|| input.split_to(length))
}

fn note_of(kind: u8, mut rest: Bytes) -> Option<(u64, Note<Bytes>)> {
    let number = rest.try_get_u64().ok()?;
    let note = match kind {
        b'I' => Note::Insert(rest),
        b'D' => Note::Delete(rest),
        b'U' => {
            Note::Update { old: Some(counted(&mut rest)?).filter(|it| !it.is_empty()), new: rest }
        }
        b'X' => {
            let flags = rest.try_get_u8().ok()?;
            let [cascades, restarts_identity, is_last] = [1, 2, 4].map(|bit| flags & bit != 0);
            Note::Truncate(Truncation { cascades, restarts_identity, is_last })
        }
        b'M' => {
            let is_transactional = rest.try_get_u8().ok()? != 0;
            Note::Message { is_transactional, prefix: counted(&mut rest)?, content: rest }
        }
        _ => return None,
    };
    Some((number, note))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_piece_can_be_read_by_itself() {
        let (table, row) = (Bytes::from_static(b"table"), vec![7; PIECE_BYTES / 3]);
        let mut notes = Notes::new((GroupId(1), RelationId(9)), Oid(5));
        (0..10).for_each(|_| notes.add(&table, &Note::Update { old: Some(b"old"), new: &row }));
        let parts = [notes.split(PIECE_BYTES).into_part(), notes.into_part()];
        let pieces = parts.into_iter().flat_map(|part| part.writes).filter_map(|write| write.row);
        let pieces: Vec<Bytes> = pieces.collect();
        assert!(pieces.len() > 2 && unpack(pieces[0].slice(..100)).is_err());
        let read: Vec<Entry> = pieces.into_iter().flat_map(|it| unpack(it).unwrap()).collect();
        let expected = Note::Update { old: Some(Bytes::from("old")), new: row.into() };
        assert!(read.len() == 10 && read.is_sorted_by_key(|entry| entry.number));
        assert!(read.iter().all(|entry| entry.table == table && entry.note == expected));
    }
}
