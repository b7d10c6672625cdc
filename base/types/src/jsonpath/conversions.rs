//! The methods that convert an item to an SQL type, such as `.integer()` and `.timestamp(3)`.

use std::borrow::Cow;

use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};

use super::items::{Item, number};
use crate::datetime::moment::Moment;
use crate::datetime::timetz::TimeTz;
use crate::datetime::{self, zone};
use crate::error::ValueError;
use crate::format_settings::{FormatSettings, TimeZone};
use crate::json::parse::Json;
use crate::numeric::decimal;
use crate::numeric::input::{parse_integer, parse_numeric};
use crate::text::booleans::parse_bool;
use crate::value::modified_types;
use crate::value::typmod::apply_typmod;

#[derive(Debug, Clone, Copy)]
pub(super) struct Conversion {
    pub(super) name: &'static str,
    to: Scalar,
}

const ALL: [(&str, Scalar); 11] = [
    ("bigint", Scalar::Int8),
    ("boolean", Scalar::Bool),
    ("date", Scalar::Date),
    ("decimal", Scalar::Numeric),
    ("integer", Scalar::Int4),
    ("number", Scalar::Numeric),
    ("string", Scalar::Text),
    ("time", Scalar::Time),
    ("time_tz", Scalar::Timetz),
    ("timestamp", Scalar::Timestamp),
    ("timestamp_tz", Scalar::Timestamptz),
];

impl Conversion {
    pub(super) fn named(name: &str) -> Option<Self> {
        ALL.into_iter()
            .find(|(own, _)| own.eq_ignore_ascii_case(name))
            .map(|(name, to)| Self { name, to })
    }

    pub(super) fn modifiers_max(self) -> usize {
        if self.name == "decimal" { 2 } else { usize::from(self.name.starts_with("time")) }
    }

    pub(super) fn apply(
        self,
        item: &Json,
        modifiers: &[i32],
        zone: Option<TimeZone>,
    ) -> Result<Item<'static>, ValueError> {
        Ok(Cow::Owned(match (self.to, item) {
            (Scalar::Text, Json::String(_)) | (Scalar::Bool, Json::Bool(_)) => item.clone(),
            (Scalar::Text, Json::Bool(_) | Json::Number(_)) => Json::String(item.to_text()),
            (Scalar::Text, Json::Moment(moment)) => Json::String(moment.text()),
            (Scalar::Text, _) => {
                return Err(self.only_for("boolean, string, numeric, or datetime value"));
            }
            (Scalar::Bool, Json::String(text)) => {
                Json::Bool(parse_bool(text).map_err(|_| self.invalid(text))?)
            }
            (Scalar::Bool, Json::Number(text)) => Json::Bool(
                parse_integer::<i32>(text, "integer").map_err(|_| self.invalid(text))? != 0,
            ),
            (Scalar::Bool, _) => return Err(self.only_for("boolean, string, or numeric value")),
            (
                Scalar::Int4 | Scalar::Int8 | Scalar::Numeric,
                Json::String(text) | Json::Number(text),
            ) => {
                return self.numeric(text, matches!(item, Json::String(_)), modifiers);
            }
            (Scalar::Int4 | Scalar::Int8 | Scalar::Numeric, _) => {
                return Err(self.only_for("string or numeric value"));
            }
            (_, Json::String(text)) => {
                Json::Moment(self.moment(text, modifiers.first().copied(), zone)?)
            }
            _ => return Err(self.only_for("string")),
        }))
    }

    fn sqlstate(self) -> SqlState {
        if self.to.category() == 'D' {
            SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION
        } else {
            SqlState::NON_NUMERIC_SQL_JSON_ITEM
        }
    }

    fn only_for(self, kinds: &str) -> ValueError {
        ValueError::new(
            self.sqlstate(),
            format!("jsonpath item method .{}() can only be applied to a {kinds}", self.name),
        )
    }

    fn invalid(self, text: &str) -> ValueError {
        let ty = SqlType::from(self.to);
        ValueError::new(
            self.sqlstate(),
            format!(
                "argument \"{text}\" of jsonpath item method .{}() is invalid for type {ty}",
                self.name
            ),
        )
    }

    /// A number is rounded to an integer, while a string must be one.
    fn numeric(
        self,
        text: &str,
        is_string: bool,
        modifiers: &[i32],
    ) -> Result<Item<'static>, ValueError> {
        let invalid = |_| self.invalid(text);
        let value = parse_numeric(text).map_err(invalid)?;
        if is_string && self.to != Scalar::Numeric {
            parse_integer::<i64>(text, "bigint").map_err(invalid)?;
        }
        match (self.to, modifiers) {
            (Scalar::Int4, _) => Ok(number(i64::from(decimal::to_int4(&value).map_err(invalid)?))),
            (Scalar::Int8, _) => Ok(number(decimal::to_int8(&value).map_err(invalid)?)),
            _ if !matches!(value, Numeric::Finite(_)) => Err(ValueError::new(
                self.sqlstate(),
                format!("NaN or Infinity is not allowed for jsonpath item method .{}()", self.name),
            )),
            (_, []) => Ok(number(value)),
            (_, [precision, scale @ ..]) => {
                let ty = modified_types::numeric(
                    u64::try_from(*precision).unwrap_or(0),
                    scale.first().copied().map_or(0, i64::from),
                );
                let ty =
                    ty.map_err(|report| ValueError::new(report.sqlstate, report.message.clone()))?;
                match apply_typmod(Datum::Numeric(value), ty, true).map_err(invalid)? {
                    Datum::Numeric(fitted) => Ok(number(fitted)),
                    _ => Err(self.invalid(text)),
                }
            }
        }
    }

    fn moment(
        self,
        text: &str,
        precision: Option<i32>,
        zone: Option<TimeZone>,
    ) -> Result<Moment, ValueError> {
        let unrecognized = || {
            ValueError::new(
                self.sqlstate(),
                format!("{} format is not recognized: \"{text}\"", self.name),
            )
        };
        let read = Moment::read(text, None).map_err(|_| unrecognized())?;
        let (value, from, offset) = match read {
            Moment::Date(days) => (Datum::Date(days), Scalar::Date, None),
            Moment::Time(time) => (Datum::Time(time), Scalar::Time, None),
            Moment::Timetz(time) => {
                (Datum::Bytea(time.to_bytes().to_vec().into()), Scalar::Timetz, None)
            }
            Moment::Timestamp(time) => (Datum::Timestamp(time), Scalar::Timestamp, None),
            Moment::Timestamptz(time, offset) => {
                (Datum::Timestamp(time), Scalar::Timestamptz, Some(offset))
            }
        };
        let settings = FormatSettings {
            time_zone: zone.unwrap_or(TimeZone::Fixed(0)),
            ..FormatSettings::default()
        };
        let converted =
            datetime::cast(&value, from.into(), self.to, &settings).ok_or_else(unrecognized)??;
        let has_zone = |scalar| matches!(scalar, Scalar::Timetz | Scalar::Timestamptz);
        if has_zone(from) != has_zone(self.to) {
            read.zone_for(self.to.internal_name(), zone)?;
        }
        let ty = SqlType::with_typmod(self.to, precision.map_or(-1, |digits| digits.min(6)));
        Ok(match apply_typmod(converted, ty, true)? {
            Datum::Date(days) => Moment::Date(days),
            Datum::Time(time) => Moment::Time(time),
            Datum::Timestamp(time) if self.to == Scalar::Timestamp => Moment::Timestamp(time),
            Datum::Timestamp(time) => Moment::Timestamptz(
                time,
                offset.unwrap_or_else(|| zone::offset_at(settings.time_zone, time)),
            ),
            Datum::Bytea(bytes) => {
                Moment::Timetz(TimeTz::from_bytes(&bytes).ok_or_else(unrecognized)?)
            }
            _ => return Err(unrecognized()),
        })
    }
}
