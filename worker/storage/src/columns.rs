//! Rows as columns: what a scan wants of them, and the builder that collects it.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryBuilder, UInt32Builder, UInt64Builder};
use arrow::datatypes::{Field, Schema};
use common::columns::BatchBuilder;
use common::datum::Datum;
use common::ids::Timestamp;
use common::row::RowError;
use common::types::SqlType;
use table_files::{Decoded, PlainRows, Projection, Width};

/// A builder has room for so many rows at first, unless their number is known.
const FIRST_ROWS: usize = 1_024;

/// A column of a scan's output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RowColumn {
    /// Position in the stored row.
    Stored(usize),
    /// The key, as Binary.
    Key,
    /// The version, as UInt64.
    Version,
    /// [`common::row::xmin`], as UInt32.
    Xmin,
}

/// What stored rows are, and which columns of them are wanted.
#[derive(Clone, PartialEq, Debug)]
pub struct RowLayout {
    /// Types and missing values of the stored row (see [`common::row::decode_row`]).
    pub types: Vec<SqlType>,
    pub missing: Vec<Datum>,
    /// The output columns; a position is one of `types`.
    pub columns: Vec<RowColumn>,
}

impl RowLayout {
    /// The same rows with other columns wanted.
    pub(crate) fn with_columns(&self, columns: Vec<RowColumn>) -> Self {
        Self { types: self.types.clone(), missing: self.missing.clone(), columns }
    }

    /// About how much memory its columns take for a row that is stored in so many bytes.
    pub(crate) fn column_bytes(&self, row_bytes: f64) -> f64 {
        let varying = size_of::<i32>() as f64 + row_bytes / self.types.len().max(1) as f64;
        let width = |column: &RowColumn| match column {
            RowColumn::Stored(position) => self.types[*position].arrow().primitive_width(),
            RowColumn::Version | RowColumn::Xmin => Some(size_of::<u64>()),
            RowColumn::Key => None,
        };
        self.columns.iter().map(|column| width(column).map_or(varying, |it| it as f64)).sum()
    }

    /// The columns that table files must give.
    pub(crate) fn projection(&self) -> Projection {
        let mut columns: Vec<_> = self.types.iter().map(|ty| (Width::of(*ty), false)).collect();
        for column in &self.columns {
            if let RowColumn::Stored(position) = column {
                columns[*position].1 = true;
            }
        }
        Projection { columns }
    }

    /// What decides how a stored column reads: its type, and what stands for it in rows that are
    /// too short.
    pub(crate) fn reading(&self, position: usize) -> (SqlType, &Datum) {
        (self.types[position], self.missing.get(position).unwrap_or(&Datum::Null))
    }
}

/// Collects rows into the columns of a layout.
pub struct RowColumns {
    columns: Vec<RowColumn>,
    /// For each of `columns` that is stored, its position in `stored`.
    positions: Vec<usize>,
    stored: BatchBuilder,
    keys: Option<BinaryBuilder>,
    versions: Option<UInt64Builder>,
    xmins: Option<UInt32Builder>,
    stored_bytes: usize,
    /// Buffers for the keys and values of a table file.
    key: Vec<u8>,
    decoded: Decoded,
}

impl std::fmt::Debug for RowColumns {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowColumns")
            .field("columns", &self.columns)
            .field("rows", &self.stored.len())
            .finish_non_exhaustive()
    }
}

impl RowColumns {
    /// A builder without rows.
    pub fn new(layout: &RowLayout) -> Self {
        Self::with_capacity(layout, FIRST_ROWS)
    }

    /// The same with room for so many.
    pub(crate) fn with_capacity(layout: &RowLayout, rows: usize) -> Self {
        let (mut projection, mut fields) = (Vec::new(), Vec::new());
        let mut position_of = |column: &RowColumn| match *column {
            RowColumn::Stored(stored) => {
                projection.iter().position(|p| *p == stored).unwrap_or_else(|| {
                    projection.push(stored);
                    fields.push(Field::new(stored.to_string(), layout.types[stored].arrow(), true));
                    projection.len() - 1
                })
            }
            RowColumn::Key | RowColumn::Version | RowColumn::Xmin => 0,
        };
        let positions = layout.columns.iter().map(&mut position_of).collect();
        let stored = BatchBuilder::new(
            (&layout.types, &layout.missing),
            &projection,
            Arc::new(Schema::new(fields)),
            rows,
        );
        let keys = layout.columns.contains(&RowColumn::Key).then(BinaryBuilder::new);
        let versions = layout.columns.contains(&RowColumn::Version).then(UInt64Builder::new);
        let xmins = layout.columns.contains(&RowColumn::Xmin).then(UInt32Builder::new);
        let (columns, (stored_bytes, key, decoded)) = (layout.columns.clone(), Default::default());
        Self { columns, positions, stored, keys, versions, xmins, stored_bytes, key, decoded }
    }

    /// Rows collected since the last [`Self::finish`].
    pub fn rows(&self) -> usize {
        self.stored.len()
    }

    /// About how many bytes of values it has ever taken, apart from integers in columns.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// Takes a row.
    #[inline]
    pub fn append(&mut self, key: &[u8], version: Timestamp, row: &[u8]) -> Result<(), RowError> {
        self.stored.append(row)?;
        self.stored_bytes += row.len();
        if let Some(keys) = &mut self.keys {
            keys.append_value(key);
        }
        if let Some(versions) = &mut self.versions {
            versions.append_value(version.0);
        }
        if let Some(xmins) = &mut self.xmins {
            xmins.append_value(common::row::xmin(row, version.0));
        }
        Ok(())
    }

    /// Whether it can take rows without their stored form.
    pub(crate) fn takes_columns(&self) -> bool {
        self.xmins.is_none()
    }

    /// Takes rows of a table file, or only the `picked` ones. Each of all has one of `versions`.
    #[inline]
    pub(crate) fn append_plain(
        &mut self,
        plain: &PlainRows<'_>,
        picked: Option<&[usize]>,
        versions: &[u64],
    ) -> Result<(), RowError> {
        let (rows, decoded) = (&plain.rows, &mut self.decoded);
        let count = picked.map_or(rows.len(), <[usize]>::len);
        if count == 0 {
            return Ok(());
        }
        self.stored.append_columns(count, |position, mut sink| {
            let Some(column) = plain.column(position) else {
                return (0..count).try_for_each(|_| sink.append_missing());
            };
            let has_numbers = match picked {
                Some(picked) => column.pick_numbers(picked, decoded),
                None => column.decode_numbers(rows.clone(), decoded),
            };
            if has_numbers && sink.append_integers(&decoded.numbers, &decoded.present) {
                return Ok(());
            }
            let read_key = |row, key: &mut _| plain.read_key(row, key);
            match picked {
                Some(picked) => column.pick_cells(picked, read_key, decoded),
                None => column.decode_cells(rows.clone(), read_key, decoded),
            }
            self.stored_bytes += decoded.cells.bytes.len();
            sink.append_cells((&mut decoded.cells.bytes, &decoded.cells.ends), &decoded.present)
        })?;
        let taken = || (0..count).map(|at| picked.map_or(rows.start + at, |picked| picked[at]));
        if let Some(keys) = &mut self.keys {
            for row in taken() {
                plain.read_key(row, &mut self.key);
                keys.append_value(&self.key);
            }
        }
        if let Some(own) = &mut self.versions {
            taken().for_each(|row| own.append_value(versions[row - rows.start]));
        }
        Ok(())
    }

    /// The columns, and how many rows they have; the builder is empty then.
    pub fn finish(&mut self) -> Result<(Vec<ArrayRef>, usize), RowError> {
        let stored =
            self.stored.finish().map_err(|_| RowError::Malformed("columns do not fit together"))?;
        let keys: Option<ArrayRef> =
            self.keys.as_mut().map(|keys| Arc::new(keys.finish()) as ArrayRef);
        let versions: Option<ArrayRef> =
            self.versions.as_mut().map(|versions| Arc::new(versions.finish()) as ArrayRef);
        let xmins: Option<ArrayRef> =
            self.xmins.as_mut().map(|xmins| Arc::new(xmins.finish()) as ArrayRef);
        let column = |(column, position): (&RowColumn, &usize)| match column {
            RowColumn::Stored(_) => Arc::clone(stored.column(*position)),
            RowColumn::Key => keys.clone().expect("made with the columns"),
            RowColumn::Version => versions.clone().expect("made with the columns"),
            RowColumn::Xmin => xmins.clone().expect("made with the columns"),
        };
        Ok((self.columns.iter().zip(&self.positions).map(column).collect(), stored.num_rows()))
    }
}
