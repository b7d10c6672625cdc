//! Classifies tokens into phrases, by their form and their neighbours alone.
//!
//! Labels such as the `J` of `J2451187` and the `T` of ISO 8601 are joined to their values here,
//! and words are looked up. What a bare number means depends on the fields before it, and is left
//! to `Draft`.

use chrono_tz::Tz;

use crate::datetime::lexer::{Shape, Token};
use crate::datetime::tokens::{Keyword, Unit, keyword};
use crate::datetime::zone::{self, ZoneWord};
use crate::datetime::zone_abbreviations::{self, Meaning};
use crate::format_settings::TimeZone;

/// A time zone in the text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Zone {
    /// Seconds east.
    Offset(i64),
    /// The same, from the abbreviation of a daylight saving time.
    SummerOffset(i64),
    Rules(TimeZone),
    /// An abbreviation whose meaning has changed over time, by its upper-case name.
    Abbreviation(Tz, &'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Phrase<'a> {
    /// `8`, `19990108`, `040506`
    Digits(&'a str),
    /// `1999.008`, `040506.789`
    Decimal(&'a str),
    /// `1999-01-08`; once the day is known, `europe/paris` or `040506-08`.
    Compound(&'a str),
    /// `04:05:06`
    Clock(&'a str),
    /// `-08:00`
    Offset(&'a str),
    /// `y1999`, `j2451187.5`, `t040506`
    Labelled(Unit, &'a str),
    /// `j2451187-08`
    JulianWithOffset(&'a str),
    /// `t040506-08`
    TimeWithOffset(&'a str),
    Keyword(Keyword),
    Zone(Zone),
    /// Reported when it is reached, so that an error further left comes first.
    Invalid,
}

/// One phrase for each token.
pub(super) fn phrases<'a>(tokens: &'a [Token<'_>]) -> impl Iterator<Item = Phrase<'a>> {
    // A label applies to the next unsigned value, even across words.
    let mut label = None;
    tokens.iter().enumerate().map(move |(at, token)| {
        let text: &'a str = &token.text;
        let applied = label.take_if(|_| is_unsigned_value(token));
        let phrase = match (token.shape, applied) {
            (Shape::Word, _) => word(text),
            (Shape::Signed, _) => Phrase::Offset(text),
            (Shape::Number, Some(unit)) => Phrase::Labelled(unit, text),
            (Shape::Number, None) if text.contains('.') => Phrase::Decimal(text),
            (Shape::Number, None) => Phrase::Digits(text),
            (Shape::Clock, None | Some(Unit::Time)) => Phrase::Clock(text),
            (Shape::Compound, None) => Phrase::Compound(text),
            (Shape::Compound, Some(Unit::Julian)) => Phrase::JulianWithOffset(text),
            (Shape::Compound, Some(Unit::Time)) => Phrase::TimeWithOffset(text),
            (Shape::Clock | Shape::Compound, Some(_)) => Phrase::Invalid,
        };
        match phrase {
            Phrase::Keyword(Keyword::IsoTime)
                if !tokens.get(at + 1).is_some_and(is_unsigned_value) =>
            {
                return Phrase::Invalid;
            }
            Phrase::Keyword(Keyword::IsoTime) => label = Some(Unit::Time),
            Phrase::Keyword(Keyword::Unit(unit)) => label = Some(unit),
            _ => {}
        }
        phrase
    })
}

fn is_unsigned_value(token: &Token<'_>) -> bool {
    !matches!(token.shape, Shape::Word | Shape::Signed)
}

/// Zone abbreviations take precedence over keywords, and keywords over zone names.
fn word(text: &str) -> Phrase<'static> {
    let named = || zone::named(text).map(|tz| Phrase::Zone(Zone::Rules(TimeZone::Named(tz))));
    abbreviation(text)
        .map(Phrase::Zone)
        .or_else(|| keyword(text).map(Phrase::Keyword))
        .or_else(named)
        .unwrap_or(Phrase::Invalid)
}

fn abbreviation(text: &str) -> Option<Zone> {
    match zone_abbreviations::find(text)? {
        Meaning::Offset(offset, false) => Some(Zone::Offset(i64::from(offset))),
        Meaning::Offset(offset, true) => Some(Zone::SummerOffset(i64::from(offset))),
        Meaning::Zone(_) => match zone::find(text)? {
            ZoneWord::Zone(tz) => Some(Zone::Abbreviation(tz, zone_abbreviations::name(text)?)),
            ZoneWord::Offset(_) => None,
        },
    }
}
