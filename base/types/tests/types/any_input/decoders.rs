//! The decoders of values, rows and COPY data as functions of bytes: no input may panic. The
//! targets in `fuzz/` call them too.
//!
//! The first two bytes of an input choose the type or the options.

use std::sync::LazyLock;

use common::datum::Datum;
use common::row::{decode_row, encode_row};
use common::types::{SCALARS, Scalar, SqlType};
use types::copy::{CopyFormat, CopyOptions, CopyReader, CopyRow};
use types::format_settings::{DateOrder, FormatSettings};
use types::value::{binary, text_input, text_output};

/// Every built-in type, the arrays of them, and some with modifiers.
pub(crate) static TYPES: LazyLock<Vec<SqlType>> = LazyLock::new(|| {
    let scalars = SCALARS.iter().map(|row| SqlType::from(row.0));
    let arrays = scalars.clone().filter(|ty| ty.scalar.array_oid().0 != 0).map(SqlType::array_of);
    let modified = [
        (Scalar::Varchar, 7),
        (Scalar::Bpchar, 7),
        (Scalar::Bit, 3),
        (Scalar::Timestamptz, 0),
        (Scalar::Time, 1),
    ];
    let modified = modified.map(|(scalar, typmod)| SqlType::with_typmod(scalar, typmod));
    scalars
        .chain(arrays)
        .chain(modified)
        .chain([SqlType::numeric(10, 2), SqlType::numeric(60, -3)])
        .collect()
});

fn type_of(choice: u8) -> SqlType {
    TYPES[usize::from(choice) % TYPES.len()]
}

/// A value that was accepted can be printed and stored.
fn use_value(value: &Datum, ty: SqlType) {
    text_output::write(value, ty, &FormatSettings::default(), &mut Vec::new());
    binary::write(value, ty, &mut Vec::new());
    _ = encode_row(&[ty], std::slice::from_ref(value), &mut Vec::new());
}

pub(crate) fn text_value(input: &[u8]) {
    let [ty, order, text @ ..] = input else { return };
    let date_order = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd][usize::from(*order) % 3];
    let settings = FormatSettings { date_order, ..FormatSettings::default() };
    if let Ok(value) = text_input::parse(&String::from_utf8_lossy(text), type_of(*ty), &settings) {
        use_value(&value, type_of(*ty));
    }
}

pub(crate) fn binary_value(input: &[u8]) {
    let [ty, _, bytes @ ..] = input else { return };
    if let Ok(value) = binary::parse(bytes, type_of(*ty)) {
        use_value(&value, type_of(*ty));
    }
}

pub(crate) fn row(input: &[u8]) {
    let [first, second, bytes @ ..] = input else { return };
    _ = decode_row(&[type_of(*first), type_of(*second)], &[Datum::Null, Datum::Null], bytes);
}

pub(crate) fn copy(input: &[u8]) {
    let [options, chunk, bytes @ ..] = input else { return };
    let format =
        [CopyFormat::Text, CopyFormat::Csv, CopyFormat::Binary][usize::from(options & 3) % 3];
    let mut chosen = CopyOptions::new(format);
    chosen.header = format != CopyFormat::Binary && options & 4 != 0;
    if options & 8 != 0 {
        chosen.escape = b'\\';
    }
    let mut reader = CopyReader::new(chosen, usize::from(options >> 4) % 4);
    let read = |row: CopyRow<'_>| (0..row.len()).for_each(|field| _ = row.text(field));
    for chunk in bytes.chunks(usize::from(*chunk).max(1)) {
        reader.push(chunk);
        loop {
            match reader.next_row() {
                Ok(Some(row)) => read(row),
                Ok(None) => break,
                Err(_) => {
                    _ = reader.failed_line();
                    return;
                }
            }
        }
    }
    if let Ok(Some(row)) = reader.finish() {
        read(row);
    }
}
