//! A tenant's rows of a past moment, as COPY data in a temporary file.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use catalog::backup::tenancy::{Member, Tenancy};
use catalog::objects::{Column, Partitioning, Table};
use catalog::partition_value;
use common::datum::Datum;
use common::error::SqlError;
use common::row::decode_row;
use futures::TryStreamExt;
use partition::key::{KeyColumn, KeySchema};
use partition::range::KeyRange;
use types::copy::{CopyFormat, CopyOptions, CopyWriter};
use types::format_settings::FormatSettings;
use types::text::quoting::{quote_ident, quote_literal};
use types::value::text_output::to_text;

use super::matching::{changed, qualified, written_columns};
use super::refused;
use crate::error::{BackupError, Result};
use crate::pace::Pace;
use crate::past::Past;

const CHUNK_BYTES: u64 = 1 << 20;

/// The rows of one table.
pub(super) struct Part {
    pub(super) name: String,
    /// The COPY that takes them.
    pub(super) statement: String,
    pub(super) bytes: Range<u64>,
    pub(super) rows: u64,
}

pub(super) struct Spool {
    file: File,
    /// The values of the partition columns, as SQL conditions without their subjects.
    pub(super) tests: Vec<String>,
    /// Parents first.
    pub(super) parts: Vec<Part>,
}

/// A table of the past, as the rows for one of today are taken from it.
struct Source<'a> {
    table: &'a Table,
    member: &'a Member,
    /// Today's partition columns in it, and their encoding.
    key: Vec<&'a Column>,
    schema: KeySchema,
    written: Vec<&'a Column>,
}

fn failed(cause: std::io::Error) -> BackupError {
    BackupError::Store {
        action: "use",
        file: "a temporary file".to_owned(),
        cause: cause.to_string(),
    }
}

impl<'a> Source<'a> {
    fn new(table: &'a Table, member: &'a Member) -> Result<Self> {
        let written = written_columns(table, member)?;
        let of_key =
            |name: &String| table.column_named(name).ok_or_else(|| changed(member, name, "is new"));
        let key: Vec<&Column> = member.key.iter().map(of_key).collect::<Result<_>>()?;
        let columns = key.iter().map(|column| KeyColumn::ascending(column.ty)).collect();
        let schema = KeySchema { columns, hash_columns: 0, hash_buckets: 0, salts: Vec::new() };
        Ok(Self { table, member, key, schema, written })
    }

    /// The values that a tenant's key as text stands for.
    fn parse(&self, key: &str) -> Result<Vec<Datum>> {
        let columns: Vec<i16> = self.key.iter().map(|column| column.attnum).collect();
        let by =
            Partitioning { columns, key: self.schema.clone(), ..self.table.partitioning.clone() };
        let encoded = partition_value::parse(&by, key, &FormatSettings::default());
        Ok(self.schema.decode(&encoded.map_err(refused)?).0)
    }

    /// Where the tenant's rows are: anywhere, if the table had another key then.
    fn ranges(&self, tenant: &[Datum]) -> Vec<KeyRange> {
        let Partitioning { key_columns, key, .. } = &self.table.partitioning;
        let leads = key_columns.iter().take(tenant.len()).eq(self.key.iter().map(|it| &it.attnum));
        match key.key(tenant).ok().filter(|_| leads && key.hash_columns <= tenant.len()) {
            Some(prefix) => {
                let prefixes = key.spread(vec![prefix], tenant.len());
                prefixes.into_iter().map(KeyRange::owned_prefix).collect()
            }
            None => vec![KeyRange::all()],
        }
    }

    /// Appends those of the stored rows that are the tenant's, and returns how many.
    fn write(&self, rows: &[(Bytes, Bytes)], tenant: &[Datum], out: &mut Vec<u8>) -> Result<u64> {
        let (types, missing) = (self.table.row_types(), self.table.missing_values());
        let (format, wanted) = (FormatSettings::default(), self.schema.key(tenant).ok());
        let (mut writer, mut count) = (CopyWriter::new(CopyOptions::new(CopyFormat::Text)), 0);
        for (_, row) in rows {
            let row = decode_row(&types, &missing, row).map_err(|error| refused(error.report()))?;
            let value = |column: &Column| &row[usize::from(column.attnum.unsigned_abs()) - 1];
            let own: Vec<Datum> = self.key.iter().map(|column| value(column).clone()).collect();
            if self.schema.key(&own).ok() == wanted {
                let text = |column: &&Column| {
                    Some(value(column))
                        .filter(|it| !it.is_null())
                        .map(|it| to_text(it, column.ty, &format))
                };
                let texts: Vec<Option<String>> = self.written.iter().map(text).collect();
                writer.row(texts.iter().map(|text| text.as_deref().map(str::as_bytes)), out);
                count += 1;
            }
        }
        Ok(count)
    }
}

impl Spool {
    /// `tables` has for each member what it was at that moment, if it existed.
    pub(super) async fn read(
        past: &Past<'_>,
        pace: &Pace,
        tenancy: &Tenancy,
        tables: &[Option<Arc<Table>>],
        key: &str,
    ) -> Result<Self> {
        let existing = tenancy.members.iter().zip(tables);
        let sources =
            existing.filter_map(|(member, table)| Some(Source::new(table.as_ref()?, member)));
        let sources: Vec<Source<'_>> = sources.collect::<Result<_>>()?;
        let named = sources.iter().find(|source| source.member.oid == tenancy.table);
        let absent = || BackupError::Tenant("the table did not exist at that moment".to_owned());
        let named = named.ok_or_else(absent)?;
        let tenant = named.parse(key)?;
        let test = |(value, column): (&Datum, &&Column)| match value {
            Datum::Null => "IS NULL".to_owned(),
            _ => format!(
                "= {}",
                quote_literal(&to_text(value, column.ty, &FormatSettings::default()))
            ),
        };
        let tests = tenant.iter().zip(&named.key).map(test).collect();
        let mut spool =
            Self { file: tempfile::tempfile().map_err(failed)?, tests, parts: Vec::new() };
        let bytes = |it: &Source<'_>| -> u64 {
            it.ranges(&tenant).iter().map(|keys| past.bytes(it.table.storage, keys)).sum()
        };
        pace.total.store(sources.iter().map(bytes).sum(), Ordering::Relaxed);
        for source in &sources {
            spool.add(past, source, &tenant).await?;
        }
        Ok(spool)
    }

    async fn add(&mut self, past: &Past<'_>, source: &Source<'_>, tenant: &[Datum]) -> Result<()> {
        let (name, start) =
            (qualified(source.member), self.parts.last().map_or(0, |it| it.bytes.end));
        let columns: Vec<String> = source.written.iter().map(|it| quote_ident(&it.name)).collect();
        let statement = format!("COPY {name} ({}) FROM stdin", columns.join(", "));
        let mut part = Part { name, statement, bytes: start..start, rows: 0 };
        for keys in source.ranges(tenant) {
            let mut batches = past.batches(source.table.storage, keys);
            while let Some(batch) = batches.try_next().await? {
                let mut data = Vec::new();
                part.rows += source.write(&batch.rows, tenant, &mut data)?;
                part.bytes.end += data.len() as u64;
                self.file.write_all(&data).map_err(failed)?;
            }
        }
        self.parts.push(part);
        Ok(())
    }

    /// Takes the first bytes of a range of the file.
    pub(super) fn chunk(&self, left: &mut Range<u64>) -> Result<Option<Vec<u8>>> {
        let mut chunk = vec![0; (left.end - left.start).min(CHUNK_BYTES) as usize];
        self.file.read_exact_at(&mut chunk, left.start).map_err(failed)?;
        left.start += chunk.len() as u64;
        Ok(Some(chunk).filter(|chunk| !chunk.is_empty()))
    }

    /// The number of rows in all tables.
    pub(super) fn rows(&self) -> u64 {
        self.parts.iter().map(|part| part.rows).sum()
    }
}
