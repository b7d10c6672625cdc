//! The output plugin `test_decoding`: each change as a line of text.

use std::io::Write;

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use schema::names::qualified;
use schema::notes::{Entry, Note, NotedTable};
use types::text::quoting::quote_ident;
use types::value::text_output::to_text;

use crate::output::{Options, Output, Plugin, Transaction, flag, invalid};
use crate::round::{Commit, Event};
use crate::tables::{Tables, row_of};

pub(crate) struct TestDecoding {
    settings: SessionSettings,
    shows_xids: bool,
    shows_times: bool,
    tables: Tables<Shown>,
    transaction: Transaction,
    /// The tables of a TRUNCATE so far.
    truncated: Vec<String>,
}

struct Shown {
    name: String,
    types: Vec<SqlType>,
    /// What precedes each value, and whether it identifies the row.
    columns: Vec<(String, bool)>,
    is_full: bool,
}

impl TestDecoding {
    pub(crate) fn new(
        settings: SessionSettings,
        Options(options): &Options,
    ) -> Result<Self, Report> {
        let (mut shows_xids, mut shows_times) = (true, false);
        for (name, value) in options {
            let value = value.as_deref();
            match name.as_str() {
                "include-xids" => shows_xids = flag(name, value)?,
                "include-timestamp" => shows_times = flag(name, value)?,
                "skip-empty-xacts" | "stream-changes" | "force-binary" => _ = flag(name, value)?,
                "only-local" | "include-rewrites" if !flag(name, value)? => {}
                "only-local" | "include-rewrites" => {
                    return Err(Report::unsupported(format!("test_decoding with {name}")));
                }
                _ => {
                    let value = value.unwrap_or("(null)");
                    return Err(invalid(format!("option \"{name}\" = \"{value}\" is unknown")));
                }
            }
        }
        let (tables, transaction, truncated) = Default::default();
        Ok(Self { settings, shows_xids, shows_times, tables, transaction, truncated })
    }

    fn word(&self, word: &str, commit: Commit) -> String {
        if self.shows_xids { format!("{word} {}", commit.xid()) } else { word.to_owned() }
    }

    /// Begins a line of the transaction.
    fn line<'a>(&mut self, lsn: u64, output: &'a mut Output<'_>) -> &'a mut Vec<u8> {
        if let Some(commit) = self.transaction.begin() {
            output.add(commit.first, commit.xid()).extend(self.word("BEGIN", commit).bytes());
        }
        output.add(lsn, self.transaction.xid())
    }

    fn note(&mut self, lsn: u64, entry: &Entry, output: &mut Output<'_>) -> Result<(), Report> {
        if let Note::Message { is_transactional, prefix, content } = &entry.note {
            let data = match self.transaction.commit.filter(|_| !is_transactional) {
                Some(alone) => output.add(alone.end, 0),
                None => self.line(lsn, output),
            };
            let (flag, prefix) = (u8::from(*is_transactional), String::from_utf8_lossy(prefix));
            let size = content.len();
            _ = write!(
                data,
                "message: transactional: {flag} prefix: {prefix}, sz: {size} content:"
            );
            data.extend_from_slice(content);
            return Ok(());
        }
        let table = self.tables.get(&entry.table, |table| Ok(Shown::of(&table, &self.settings)))?;
        let row = |bytes: &Bytes| row_of(&table.types, bytes);
        let text = match &entry.note {
            Note::Insert(new) => format!("INSERT:{}", self.row(&table, &row(new)?, false)),
            Note::Update { old, new } => {
                let (old, new) = (old.as_ref().map(row).transpose()?, row(new)?);
                let old = old.filter(|old| table.shows_old(old, &new));
                let old =
                    old.map(|old| format!(" old-key:{} new-tuple:", self.row(&table, &old, true)));
                format!("UPDATE:{}{}", old.unwrap_or_default(), self.row(&table, &new, false))
            }
            Note::Delete(_) if !table.columns.iter().any(|(_, is_key)| *is_key) => {
                "DELETE: (no-tuple-data)".to_owned()
            }
            Note::Delete(old) => format!("DELETE:{}", self.row(&table, &row(old)?, true)),
            Note::Truncate(what) => {
                self.truncated.push(table.name.clone());
                if what.is_last {
                    let names = std::mem::take(&mut self.truncated).join(", ");
                    let flags = match (what.restarts_identity, what.cascades) {
                        (false, false) => "(no-flags)",
                        (true, false) => "restart_seqs",
                        (false, true) => "cascade",
                        (true, true) => "restart_seqs cascade",
                    };
                    _ = write!(self.line(lsn, output), "table {names}: TRUNCATE: {flags}");
                }
                return Ok(());
            }
            Note::Message { .. } => return Ok(()),
        };
        _ = write!(self.line(lsn, output), "table {}: {text}", table.name);
        Ok(())
    }

    fn row(&self, table: &Shown, row: &[Datum], is_old: bool) -> String {
        let mut line = String::new();
        for ((value, ty), (label, is_key)) in row.iter().zip(&table.types).zip(&table.columns) {
            if is_old && (value.is_null() || !is_key) {
                continue;
            }
            let text = || to_text(value, *ty, &self.settings.format);
            line.push_str(label);
            line.push_str(&match (value, ty.scalar) {
                (Datum::Null, _) => "null".to_owned(),
                _ if ty.is_array || ty.alias.is_some() => quoted(&text()),
                (Datum::Bool(value), _) => value.to_string(),
                (_, Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Oid) => text(),
                (_, Scalar::Float4 | Scalar::Float8 | Scalar::Numeric) => text(),
                (_, Scalar::Bit | Scalar::Varbit) => format!("B'{}'", text()),
                _ => quoted(&text()),
            });
        }
        line
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl Plugin for TestDecoding {
    fn take(&mut self, event: Event, output: &mut Output<'_>) -> Result<(), Report> {
        match event {
            Event::Begin(commit) => {
                self.transaction = Transaction { commit: Some(commit), is_begun: false }
            }
            Event::Note(lsn, entry) => self.note(lsn, &entry, output)?,
            Event::End(commit) if self.transaction.is_begun => {
                let mut line = self.word("COMMIT", commit);
                if self.shows_times {
                    let (at, ty) = (Datum::Timestamp(commit.micros()), Scalar::Timestamptz.into());
                    line += &format!(" (at {})", to_text(&at, ty, &self.settings.format));
                }
                output.add(commit.end, commit.xid()).extend(line.bytes());
            }
            Event::End(_) => {}
        }
        Ok(())
    }
}

impl Shown {
    fn of(NotedTable { relation, .. }: &NotedTable, settings: &SessionSettings) -> Self {
        let type_name =
            |ty: SqlType| match ty.alias_oid().and_then(|oid| settings.types.by_either_oid(oid)) {
                Some((domain, is_array)) => {
                    quote_ident(&domain.name) + if is_array { "[]" } else { "" }
                }
                None => ty.plain_name(),
            };
        let columns = relation.columns.iter().map(|column| {
            (format!(" {}[{}]:", quote_ident(&column.name), type_name(column.ty)), column.is_key)
        });
        Self {
            name: qualified(&relation.schema, &relation.name),
            types: relation.types(),
            columns: columns.collect(),
            is_full: relation.identity == b'f',
        }
    }

    fn shows_old(&self, old: &[Datum], new: &[Datum]) -> bool {
        let mut columns = self.columns.iter().zip(old.iter().zip(new));
        self.is_full || columns.any(|((_, is_key), (old, new))| *is_key && old != new)
    }
}
