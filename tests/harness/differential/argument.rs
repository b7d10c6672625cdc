//! The forms that a value takes in a statement: a literal of no type, a typed one, a parameter, a
//! column.

use super::random::Random;
use super::values::{TABLE, Values, column, quote, sql_name};

/// A statement that is being written: its parameters, and whether it reads the table of values.
#[derive(Debug)]
pub struct Draft<'a> {
    pub values: &'a Values,
    pub parameters: Vec<Option<String>>,
    /// The row of the table that is read, once a column was taken.
    row: Option<usize>,
    /// Whether columns may be taken.
    columns: bool,
}

impl<'a> Draft<'a> {
    /// With columns of the table of values.
    pub fn new(values: &'a Values) -> Self {
        Self { values, parameters: Vec::new(), row: None, columns: true }
    }

    /// Without columns, for a statement that reads other tables.
    pub fn without_columns(values: &'a Values) -> Self {
        Self { columns: false, ..Self::new(values) }
    }

    /// A value of a type in some form.
    pub fn argument(&mut self, ty: &str, random: &mut Random) -> String {
        if self.columns && random.percent(15) {
            let rows = self.values.rows();
            self.row.get_or_insert_with(|| random.below(rows));
            return format!("{TABLE}.{}", column(ty));
        }
        let value = self.values.pick(ty, random).map(str::to_owned);
        self.form(ty, value, random)
    }

    /// This value in some form.
    pub fn form(&mut self, ty: &str, value: Option<String>, random: &mut Random) -> String {
        let text = value.as_deref().map_or_else(|| "NULL".to_owned(), quote);
        match random.below(20) {
            0..=8 => format!("{text}::{}", sql_name(ty)),
            9..=12 => text,
            13..=15 => self.parameter(value),
            16 => format!("{}::{}", self.parameter(value), sql_name(ty)),
            17 => format!("CAST({text} AS {})", sql_name(ty)),
            _ => match value {
                Some(value) if is_plain(ty, &value) => value,
                _ => format!("{text}::{}", sql_name(ty)),
            },
        }
    }

    /// A typed literal.
    pub fn typed(&mut self, ty: &str, random: &mut Random) -> String {
        let text = self.values.pick(ty, random).map_or_else(|| "NULL".to_owned(), quote);
        format!("{text}::{}", sql_name(ty))
    }

    /// A new parameter with a value.
    pub fn parameter(&mut self, value: Option<String>) -> String {
        self.parameters.push(value);
        format!("${}", self.parameters.len())
    }

    /// What follows the output columns: the table, if it is read.
    pub fn from(&self) -> String {
        self.row.map(|row| format!(" FROM {TABLE} WHERE id = {row}")).unwrap_or_default()
    }
}

/// Whether a value can be written without quotes.
fn is_plain(ty: &str, value: &str) -> bool {
    let number = || {
        !value.starts_with('-')
            && value.starts_with(|c: char| c.is_ascii_digit())
            && value.bytes().all(|b| b.is_ascii_digit() || b == b'.' || b == b'e')
    };
    match ty {
        "bool" => true,
        "int2" | "int4" | "int8" | "numeric" | "float4" | "float8" | "oid" => number(),
        _ => false,
    }
}
