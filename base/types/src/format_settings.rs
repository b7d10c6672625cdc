//! The session settings that the text forms of values depend on.

use chrono_tz::Tz;
use serde::{Deserialize, Serialize};

use crate::datetime::posix_zone::PosixZone;

/// The first part of DateStyle.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum DateFormat {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// The second part of DateStyle: how ambiguous dates are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// IntervalStyle.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum IntervalStyle {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

/// TimeZone: a zone of the IANA database, one in the words of POSIX, or a fixed offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeZone {
    Named(Tz),
    Posix(PosixZone),
    /// Seconds east of Greenwich.
    Fixed(i32),
}

/// bytea_output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ByteaOutput {
    #[default]
    Hex,
    Escape,
}

/// xmloption and xmlbinary.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct XmlSettings {
    /// Text is read as a document, and not as content.
    pub reads_documents: bool,
    /// `bytea` is written in hexadecimal digits, and not in base64.
    pub writes_hex: bool,
}

/// All of them. Cheap to copy.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct FormatSettings {
    pub date_format: DateFormat,
    pub date_order: DateOrder,
    pub interval_style: IntervalStyle,
    pub time_zone: TimeZone,
    pub extra_float_digits: i32,
    pub bytea_output: ByteaOutput,
    /// array_nulls: whether a bare `NULL` in the text of an array is no text.
    pub array_nulls: bool,
    pub xml: XmlSettings,
    /// When the transaction began, microseconds since 1970 UTC: what 'now', 'today' mean in a
    /// literal.
    pub transaction_micros: i64,
}

impl Default for FormatSettings {
    fn default() -> Self {
        Self {
            date_format: DateFormat::Iso,
            date_order: DateOrder::Mdy,
            interval_style: IntervalStyle::Postgres,
            time_zone: TimeZone::Named(Tz::UTC),
            extra_float_digits: 1,
            bytea_output: ByteaOutput::Hex,
            array_nulls: true,
            xml: XmlSettings::default(),
            transaction_micros: 0,
        }
    }
}

impl FormatSettings {
    /// Whether a text that names no moment, as `now` does, means the same under both.
    pub fn reads_like(&self, other: &Self) -> bool {
        let input = |it: &Self| {
            let xml = it.xml.reads_documents;
            (it.time_zone, it.date_order, it.interval_style, it.array_nulls, xml)
        };
        input(self) == input(other)
    }
}
