//! A value of a relation's partition columns as users write it: the text of one column, or a row
//! such as `(7,"a b")` of several.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use partition::key::KeySchema;
use types::format_settings::FormatSettings;
use types::value::{record_text, text_input, text_output, typmod};

use crate::objects::Partitioning;

/// The beginning of the keys with that value, hash prefix included. A row may go on with further
/// columns of the key.
pub fn parse(
    partitioning: &Partitioning,
    text: &str,
    format: &FormatSettings,
) -> Result<Vec<u8>, Report> {
    let fields = if partitioning.columns.len() == 1 {
        Some(vec![Some(text.to_owned())])
    } else {
        record_text::fields(text)
    };
    let fields = fields
        .filter(|fields| {
            (partitioning.columns.len()..=partitioning.key.columns.len()).contains(&fields.len())
        })
        .ok_or_else(|| {
            Report::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid partition key: \"{text}\""),
            )
            .with_hint(format!(
                "The key has {} columns. Write their values as a row, in parentheses.",
                partitioning.columns.len()
            ))
        })?;
    let mut values = Vec::with_capacity(fields.len());
    for (field, column) in fields.iter().zip(&partitioning.key.columns) {
        let value = field
            .as_deref()
            .map(|field| text_input::parse(field, column.ty, format))
            .transpose()
            .map_err(|error| error.report())?;
        values.push(
            typmod::apply_typmod(value.unwrap_or(Datum::Null), column.ty, false)
                .map_err(|error| error.report())?,
        );
    }
    partitioning.key.key(&values).map_err(|error| error.report())
}

/// The text of encoded columns that have no hash prefix; `None` for a single NULL.
pub fn show(
    partitioning: &Partitioning,
    encoded: &[u8],
    format: &FormatSettings,
) -> Option<String> {
    let plain = KeySchema { hash_columns: 0, ..partitioning.key.clone() };
    let texts = texts(&plain, encoded, format);
    if partitioning.columns.len() == 1 {
        texts.into_iter().next().flatten()
    } else {
        Some(record_text::of_fields(&texts))
    }
}

/// The columns of a whole key as a row.
pub fn show_key(key: &KeySchema, encoded: &[u8], format: &FormatSettings) -> String {
    record_text::of_fields(&texts(key, encoded, format))
}

fn texts(key: &KeySchema, encoded: &[u8], format: &FormatSettings) -> Vec<Option<String>> {
    let values = key.decode(encoded).0.into_iter().zip(&key.columns);
    values
        .map(|(value, column)| {
            (!value.is_null()).then(|| text_output::to_text(&value, column.ty, format))
        })
        .collect()
}
