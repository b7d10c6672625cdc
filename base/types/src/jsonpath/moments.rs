//! What `.datetime()` makes of a text: a date, a time or both, with or without a zone.

use std::cmp::Ordering;

use common::sqlstate::SqlState;

use crate::datetime;
use crate::datetime::moment::Moment;
use crate::datetime::timetz::TimeTz;
use crate::error::ValueError;
use crate::format::dates_parse::to_moment;
use crate::format_settings::{FormatSettings, TimeZone};

/// The forms that are tried when no template says how the text is written.
const TEMPLATES: [&str; 19] = [
    "yyyy-mm-dd",
    "HH24:MI:SS.USTZH:TZM",
    "HH24:MI:SS.USTZH",
    "HH24:MI:SS.US",
    "HH24:MI:SSTZH:TZM",
    "HH24:MI:SSTZH",
    "HH24:MI:SS",
    "yyyy-mm-dd HH24:MI:SS.USTZH:TZM",
    "yyyy-mm-dd HH24:MI:SS.USTZH",
    "yyyy-mm-dd HH24:MI:SS.US",
    "yyyy-mm-dd HH24:MI:SSTZH:TZM",
    "yyyy-mm-dd HH24:MI:SSTZH",
    "yyyy-mm-dd HH24:MI:SS",
    "yyyy-mm-dd\"T\"HH24:MI:SS.USTZH:TZM",
    "yyyy-mm-dd\"T\"HH24:MI:SS.USTZH",
    "yyyy-mm-dd\"T\"HH24:MI:SS.US",
    "yyyy-mm-dd\"T\"HH24:MI:SSTZH:TZM",
    "yyyy-mm-dd\"T\"HH24:MI:SSTZH",
    "yyyy-mm-dd\"T\"HH24:MI:SS",
];

impl Moment {
    /// Reads a text, by a template or in one of the usual forms.
    pub(super) fn read(text: &str, template: Option<&str>) -> Result<Self, ValueError> {
        if let Some(template) = template {
            return to_moment(text, template);
        }
        TEMPLATES.iter().find_map(|template| to_moment(text, template).ok()).ok_or_else(|| {
            ValueError::Other {
                sqlstate: SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                message: format!("datetime format is not recognized: \"{text}\""),
                detail: None,
                hint: Some(
                    "Use a datetime template argument to specify the input data format.".to_owned(),
                ),
            }
        })
    }

    /// What `.type()` answers.
    pub(super) fn type_name(self) -> &'static str {
        match self {
            Self::Date(_) => "date",
            Self::Time(_) => "time without time zone",
            Self::Timetz(_) => "time with time zone",
            Self::Timestamp(_) => "timestamp without time zone",
            Self::Timestamptz(..) => "timestamp with time zone",
        }
    }

    /// The name in errors.
    fn short_name(self) -> &'static str {
        match self {
            Self::Date(_) => "date",
            Self::Time(_) => "time",
            Self::Timetz(_) => "timetz",
            Self::Timestamp(_) => "timestamp",
            Self::Timestamptz(..) => "timestamptz",
        }
    }

    /// The zone for a conversion that needs one.
    pub(super) fn zone_for(self, to: &str, zone: Option<TimeZone>) -> Result<TimeZone, ValueError> {
        zone.ok_or_else(|| ValueError::Other {
            sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
            message: format!(
                "cannot convert value from {} to {to} without time zone usage",
                self.short_name()
            ),
            detail: None,
            hint: Some("Use *_tz() function for time zone support.".to_owned()),
        })
    }

    /// The order of two; `None` where they cannot be compared. Only with a zone is one without an
    /// offset compared to one with it.
    pub(super) fn order(
        self,
        other: Self,
        zone: Option<TimeZone>,
    ) -> Result<Option<Ordering>, ValueError> {
        let in_zone = |from: Self, to: &str| from.zone_for(to, zone);
        Ok(Some(match (self, other) {
            (Self::Date(a), Self::Date(b)) => a.cmp(&b),
            (Self::Time(a), Self::Time(b)) | (Self::Timestamp(a), Self::Timestamp(b)) => a.cmp(&b),
            (Self::Timetz(a), Self::Timetz(b)) => a.to_bytes().cmp(&b.to_bytes()),
            (Self::Timestamptz(a, _), Self::Timestamptz(b, _)) => a.cmp(&b),
            (Self::Date(a), Self::Timestamp(b)) => datetime::date_to_timestamp(a)?.cmp(&b),
            (Self::Date(a), Self::Timestamptz(b, _)) => {
                datetime::date_to_timestamptz(a, in_zone(self, "timestamptz")?)?.cmp(&b)
            }
            (Self::Timestamp(a), Self::Timestamptz(b, _)) => {
                datetime::timestamp_to_timestamptz(a, in_zone(self, "timestamptz")?)?.cmp(&b)
            }
            (Self::Time(a), Self::Timetz(b)) => {
                let settings = FormatSettings {
                    time_zone: in_zone(self, "timetz")?,
                    ..FormatSettings::default()
                };
                TimeTz::of_time(a, &settings).to_bytes().cmp(&b.to_bytes())
            }
            (Self::Timestamp(_) | Self::Timestamptz(..), Self::Date(_))
            | (Self::Timestamptz(..), Self::Timestamp(_))
            | (Self::Timetz(_), Self::Time(_)) => {
                return Ok(other.order(self, zone)?.map(Ordering::reverse));
            }
            _ => return Ok(None),
        }))
    }
}
