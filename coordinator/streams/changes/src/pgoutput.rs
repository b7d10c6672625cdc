//! The output plugin `pgoutput`, in versions 1 to 3 of its protocol. Transactions are sent whole
//! after their commit, whatever `streaming` says.

use std::collections::HashMap;

use batch::row_expression::RowExpression;
use bytes::{BufMut, Bytes};
use catalog::objects::streams::Actions;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use schema::notes::{
    Note, NotedColumn, NotedPublication, NotedRelation, NotedTable, NotedType, Truncation,
};
use types::value::{binary, text_output};

use crate::EPOCH_MICROS;
use crate::output::{Options, Output, Plugin, Transaction, flag, invalid};
use crate::round::Event;
use crate::tables::{Tables, row_of};

pub(crate) struct PgOutput {
    settings: SessionSettings,
    publications: Vec<String>,
    is_binary: bool,
    sends_messages: bool,
    tables: Tables<Sent>,
    /// The last Relation message of each table.
    described: HashMap<Oid, Bytes>,
    transaction: Transaction,
    /// The tables of a TRUNCATE so far.
    truncated: Vec<Oid>,
}

/// How the consumer's publications send a table's changes.
struct Sent {
    oid: Oid,
    is_via_root: bool,
    /// The Type messages, and the Relation message.
    types: Vec<Vec<u8>>,
    relation: Bytes,
    row_types: Vec<SqlType>,
    /// The position of each column in a note's rows, and whether it identifies the row.
    columns: Vec<(usize, bool)>,
    is_full: bool,
    /// Whether every update has its old row. That is for the partition's own identity to say.
    always_shows_old: bool,
    /// Of each publication.
    filters: Vec<(Actions, Option<RowExpression>)>,
}

impl PgOutput {
    pub(crate) fn new(
        state: &CatalogState,
        settings: SessionSettings,
        Options(options): &Options,
    ) -> Result<Self, Report> {
        let (mut version, mut publications) = (0, Vec::new());
        let (mut is_binary, mut sends_messages) = (false, false);
        for (name, value) in options {
            let (value, text) = (value.as_deref(), value.as_deref().unwrap_or_default());
            match name.as_str() {
                "proto_version" => {
                    version = text.parse().map_err(|_| invalid("invalid proto_version".into()))?
                }
                "publication_names" => publications = names(text)?,
                "binary" => is_binary = flag(name, value)?,
                "messages" => sends_messages = flag(name, value)?,
                "streaming" if text == "parallel" => {}
                "streaming" => _ = flag(name, value)?,
                "origin" if text == "any" => {}
                "two_phase" if !flag(name, value)? => {}
                "two_phase" | "origin" => {
                    return Err(Report::unsupported(format!("pgoutput with {name} = {text}")));
                }
                _ => return Err(invalid(format!("unrecognized pgoutput option: {name}"))),
            }
        }
        if !(1..=4_u32).contains(&version) {
            let message = format!("client sent proto_version={version} but we support 1 to 4");
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if publications.is_empty() {
            return Err(invalid("publication_names parameter missing".into()));
        }
        if let Some(name) =
            publications.iter().find(|it| state.publications().all(|p| p.name != **it))
        {
            let message = format!("publication \"{name}\" does not exist");
            return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
        }
        let (tables, described, transaction, truncated) = Default::default();
        Ok(Self {
            settings,
            publications,
            is_binary,
            sends_messages,
            tables,
            described,
            transaction,
            truncated,
        })
    }

    fn begin(&mut self, output: &mut Output<'_>) {
        if let Some(commit) = self.transaction.begin() {
            let data = output.add(commit.first, commit.xid());
            data.put_u8(b'B');
            data.put_u64(commit.lsn);
            data.put_i64(commit.micros() - EPOCH_MICROS);
            data.put_u32(commit.xid());
        }
    }

    /// Sends what must precede a change of a table.
    fn introduce(&mut self, sent: &Sent, output: &mut Output<'_>) {
        self.begin(output);
        if self.described.get(&sent.oid) != Some(&sent.relation) {
            for message in sent.types.iter().map(Vec::as_slice).chain([&sent.relation[..]]) {
                output.add(0, self.transaction.xid()).extend_from_slice(message);
            }
            self.described.insert(sent.oid, sent.relation.clone());
        }
    }

    fn change(
        &mut self,
        sent: &Sent,
        (lsn, note): (u64, &Note<Bytes>),
        output: &mut Output<'_>,
    ) -> Result<(), Report> {
        let (old, new, is_published): (_, _, fn(Actions) -> bool) = match note {
            Note::Insert(new) => (None, Some(new), |actions| actions.insert),
            Note::Update { old, new } => (old.as_ref(), Some(new), |actions| actions.update),
            Note::Delete(old) => (Some(old), None, |actions| actions.delete),
            Note::Truncate(_) | Note::Message { .. } => return Ok(()),
        };
        if !sent.filters.iter().any(|(actions, _)| is_published(*actions)) {
            return Ok(());
        }
        let decoded = |row: Option<&Bytes>| row.map(|row| row_of(&sent.row_types, row)).transpose();
        let (old, new) = (decoded(old)?, decoded(new)?);
        let passes = |row: &Option<Vec<Datum>>| match row {
            Some(row) => sent.passes(row, is_published),
            None => Ok(false),
        };
        let (had, has) = (passes(&old)?, passes(&new)?);
        let (kind, old, new) = match (had, has) {
            (false, false) => return Ok(()),
            (true, false) => (b'D', old, None),
            (false, true) if old.is_some() || matches!(note, Note::Insert(_)) => (b'I', None, new),
            _ => (b'U', old.filter(|old| sent.shows_old(old, new.as_deref())), new),
        };
        self.introduce(sent, output);
        let data = output.add(lsn, self.transaction.xid());
        data.put_u8(kind);
        data.put_u32(sent.oid.0);
        if let Some(old) = &old {
            data.put_u8(if sent.is_full { b'O' } else { b'K' });
            self.put_row(sent, old, true, data);
        }
        if let Some(new) = &new {
            data.put_u8(b'N');
            self.put_row(sent, new, false, data);
        }
        Ok(())
    }

    fn put_row(&self, sent: &Sent, row: &[Datum], is_old: bool, data: &mut Vec<u8>) {
        data.put_u16(u16::try_from(sent.columns.len()).unwrap_or(u16::MAX));
        for &(at, is_key) in &sent.columns {
            if row[at].is_null() || (is_old && !is_key) {
                data.put_u8(b'n');
                continue;
            }
            data.put_u8(if self.is_binary { b'b' } else { b't' });
            data.put_u32(0);
            let (start, ty) = (data.len(), sent.row_types[at]);
            match self.is_binary {
                true => binary::write(&row[at], ty, data),
                false => text_output::write(&row[at], ty, &self.settings.format, data),
            }
            let length = u32::try_from(data.len() - start).unwrap_or(u32::MAX);
            data[start - 4..start].copy_from_slice(&length.to_be_bytes());
        }
    }

    fn truncate(&mut self, sent: &Sent, lsn: u64, what: Truncation, output: &mut Output<'_>) {
        // A partition's own TRUNCATE is not that of the table which it is sent as.
        if !sent.is_via_root && sent.filters.iter().any(|(actions, _)| actions.truncate) {
            self.introduce(sent, output);
            self.truncated.push(sent.oid);
        }
        if what.is_last && !self.truncated.is_empty() {
            let data = output.add(lsn, self.transaction.xid());
            data.put_u8(b'T');
            data.put_u32(u32::try_from(self.truncated.len()).unwrap_or(u32::MAX));
            data.put_u8(u8::from(what.cascades) | u8::from(what.restarts_identity) << 1);
            self.truncated.drain(..).for_each(|table| data.put_u32(table.0));
        }
    }
}

impl Plugin for PgOutput {
    fn take(&mut self, event: Event, output: &mut Output<'_>) -> Result<(), Report> {
        match event {
            Event::Begin(commit) => {
                self.transaction = Transaction { commit: Some(commit), is_begun: false }
            }
            Event::End(commit) if self.transaction.is_begun => {
                let data = output.add(commit.end, commit.xid());
                data.put_slice(b"C\0");
                data.put_u64(commit.lsn);
                data.put_u64(commit.end);
                data.put_i64(commit.micros() - EPOCH_MICROS);
            }
            Event::End(_) => {}
            Event::Note(lsn, entry) => match &entry.note {
                Note::Message { .. } if !self.sends_messages => {}
                Note::Message { is_transactional, prefix, content } => {
                    // Confirming one that stands alone confirms its end.
                    let alone = self.transaction.commit.filter(|_| !is_transactional);
                    if alone.is_none() {
                        self.begin(output);
                    }
                    let lsn = alone.map_or(lsn, |commit| commit.end);
                    let data = output.add(lsn, alone.map_or(self.transaction.xid(), |_| 0));
                    data.put_slice(&[b'M', u8::from(*is_transactional)]);
                    data.put_u64(lsn);
                    put_text(data, prefix);
                    data.put_u32(u32::try_from(content.len()).unwrap_or(u32::MAX));
                    data.put_slice(content);
                }
                note => {
                    let make = |table| Sent::of(&table, &self.publications, &self.settings);
                    let sent = self.tables.get(&entry.table, make)?;
                    match note {
                        Note::Truncate(what) => self.truncate(&sent, lsn, *what, output),
                        _ => self.change(&sent, (lsn, note), output)?,
                    }
                }
            },
        }
        Ok(())
    }
}

impl Sent {
    fn of(
        table: &NotedTable,
        names: &[String],
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let level = |it: &NotedPublication| it.root.as_ref().map_or(0, |(levels, _)| *levels);
        let mut own: Vec<_> =
            table.publications.iter().filter(|it| names.contains(&it.name)).collect();
        let highest = own.iter().map(|it| level(it)).max();
        own.retain(|it| Some(level(it)) == highest);
        let (leaf, first) = (&table.relation, own.first());
        let shown = first.and_then(|it| it.root.as_ref()).map_or(leaf, |(_, root)| root);
        let listed = |publication: Option<&&NotedPublication>| {
            let list = publication.and_then(|it| it.columns.as_ref());
            let is_sent =
                |it: &&NotedColumn| list.map_or(!it.is_generated, |list| list.contains(&it.name));
            shown.columns.iter().filter(is_sent).cloned().collect()
        };
        let relation = NotedRelation { columns: listed(first), ..shown.clone() };
        if own.iter().any(|other| listed(Some(other)) != relation.columns) {
            let (schema, name) = (&shown.schema, &shown.name);
            let message = format!(
                "cannot use different column lists for table \"{schema}.{name}\" in different \
                 publications"
            );
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let position = |name: &String| leaf.columns.iter().position(|column| column.name == *name);
        let positions = relation.columns.iter().filter_map(|column| position(&column.name));
        let filter = |it: &&NotedPublication| {
            Ok((it.actions, it.filter.as_ref().map(|it| compile(it, leaf, settings)).transpose()?))
        };
        // The notes of earlier releases name no types.
        let named = |column: &NotedColumn| {
            let noted = table.types.iter().find(|it| it.oid == column.ty.oid()).cloned();
            noted.or_else(|| NotedType::of(column.ty, &settings.types))
        };
        Ok(Self {
            oid: shown.oid,
            is_via_root: highest > Some(0),
            types: relation.columns.iter().filter_map(named).map(|it| type_message(&it)).collect(),
            relation: relation_message(&relation),
            row_types: leaf.types(),
            columns: positions.map(|at| (at, leaf.columns[at].is_key)).collect(),
            is_full: shown.identity == b'f',
            always_shows_old: leaf.identity == b'f',
            filters: own.iter().map(filter).collect::<Result<_, Report>>()?,
        })
    }

    fn passes(&self, row: &[Datum], is_published: fn(Actions) -> bool) -> Result<bool, Report> {
        for (_, filter) in self.filters.iter().filter(|(actions, _)| is_published(*actions)) {
            if filter.as_ref().map_or(Ok(true), |filter| filter.holds(&[row], &[]))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an update is sent with its old row, which a note may have for a view's sake alone.
    fn shows_old(&self, old: &[Datum], new: Option<&[Datum]>) -> bool {
        let is_changed = |at: usize| new.is_none_or(|new| new[at] != old[at]);
        self.always_shows_old || self.columns.iter().any(|&(at, is_key)| is_key && is_changed(at))
    }
}

fn compile(
    filter: &Stored,
    relation: &NotedRelation,
    settings: &SessionSettings,
) -> Result<RowExpression, Report> {
    let named: Vec<_> = relation.columns.iter().map(|it| (it.name.clone(), it.ty, None)).collect();
    let (ty, reader) = (Scalar::Bool.into(), settings.for_definition());
    let bound = compiler::bind_stored(filter, &named, ty, &reader).map_err(|e| e.report())?;
    RowExpression::compile(&bound.expr, &[("t", &relation.types())], &[], ty, settings)
}

fn put_text(data: &mut Vec<u8>, text: &[u8]) {
    data.put_slice(text);
    data.put_u8(0);
}

fn relation_message(relation: &NotedRelation) -> Bytes {
    let mut data = vec![b'R'];
    data.put_u32(relation.oid.0);
    put_text(&mut data, relation.schema.as_bytes());
    put_text(&mut data, relation.name.as_bytes());
    data.put_u8(relation.identity);
    data.put_u16(u16::try_from(relation.columns.len()).unwrap_or(u16::MAX));
    for column in &relation.columns {
        data.put_u8(column.is_key.into());
        put_text(&mut data, column.name.as_bytes());
        data.put_u32(column.ty.alias_oid().unwrap_or(column.ty.oid()).0);
        data.put_i32(column.ty.declared_typmod());
    }
    data.into()
}

fn type_message(ty: &NotedType) -> Vec<u8> {
    let mut data = vec![b'Y'];
    data.put_u32(ty.oid.0);
    put_text(&mut data, ty.schema.as_bytes());
    put_text(&mut data, ty.name.as_bytes());
    data
}

/// A list of identifiers.
fn names(list: &str) -> Result<Vec<String>, Report> {
    let refused = || Report::new(SqlState::INVALID_NAME, "invalid publication_names syntax");
    let (mut names, mut name, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut chars = list.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => name.push(c),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => name.push(c),
            ',' => names.push(std::mem::take(&mut name)),
            _ if c.is_whitespace() => {}
            _ => name.push(c.to_ascii_lowercase()),
        }
    }
    names.push(name);
    if is_quoted || names.iter().any(String::is_empty) { Err(refused()) } else { Ok(names) }
}
