//! Values of settings: reading, checking and printing them.

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use types::format_settings::FormatSettings;
use types::settings_text;
use types::text::encodings::Charset;

use super::auto_explain::is_built_in_library;
use super::derived::parse_freshness;
use super::registry::{Definition, Kind};

/// Units of memory in bytes, and of time in microseconds, from the smallest.
const MEMORY: [(&str, f64); 5] = [
    ("B", 1.0),
    ("kB", 1_024.0),
    ("MB", 1_048_576.0),
    ("GB", 1_073_741_824.0),
    ("TB", 1_099_511_627_776.0),
];
const TIME: [(&str, f64); 6] =
    [("us", 1.0), ("ms", 1e3), ("s", 1e6), ("min", 6e7), ("h", 3.6e9), ("d", 8.64e10)];

/// The units that a setting's number may have, with how many of the setting's own each is.
fn units(unit: &str) -> Vec<(&'static str, f64)> {
    let of = |family: &[(&'static str, f64)], own: f64| {
        family.iter().map(|(name, size)| (*name, size / own)).collect()
    };
    let named = |family: &[(&'static str, f64)]| {
        family.iter().find(|(name, _)| *name == unit).map(|(_, size)| of(family, *size))
    };
    match unit {
        "8kB" => of(&MEMORY, 8_192.0),
        _ => named(&MEMORY).or_else(|| named(&TIME)).unwrap_or_default(),
    }
}

pub(super) fn invalid(name: &str, value: &str) -> Report {
    Report::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{name}\": \"{value}\""),
    )
}

pub(super) fn fixed(known: &Definition) -> Report {
    let when = match known.context {
        "postmaster" => " without restarting the server",
        "sighup" => " now",
        _ => "",
    };
    Report::new(
        SqlState::CANT_CHANGE_RUNTIME_PARAM,
        format!("parameter \"{}\" cannot be changed{when}", known.name),
    )
}

/// The value in the form in which SHOW prints it. What it leaves open stays as in `current`. `name`
/// is the setting's as the statement has it.
pub(super) fn check(
    known: &Definition,
    name: &str,
    value: &str,
    current: &FormatSettings,
) -> Result<String, Report> {
    let value = normalized(known, name, value, current)?;
    let needs_an_effect = match known.name {
        "default_with_oids" | "ignore_checksum_failure" | "zero_damaged_pages" => value == "on",
        "backslash_quote" => value == "off",
        "session_preload_libraries" => value
            .split(',')
            .map(|library| library.trim().trim_matches('"'))
            .any(|library| !library.is_empty() && !is_built_in_library(library)),
        "local_preload_libraries" => !value.is_empty(),
        _ => false,
    };
    if needs_an_effect {
        Err(Report::unsupported(format!("the value \"{value}\" of parameter \"{}\"", known.name)))
    } else {
        Ok(value)
    }
}

fn normalized(
    known: &Definition,
    name: &str,
    value: &str,
    current: &FormatSettings,
) -> Result<String, Report> {
    match &known.kind {
        Kind::Text if known.name == "timezone_abbreviations" && value != known.default => {
            Err(Report::unsupported(format!("the set of time zone abbreviations \"{value}\"")))
        }
        Kind::Text if known.name == "default_text_search_config" => {
            let built_in = types::system::object_names::search_objects(Scalar::Regconfig)
                .find(|known| known.name.eq_ignore_ascii_case(value));
            Ok(built_in
                .map_or_else(|| value.to_owned(), |known| format!("pg_catalog.{}", known.name)))
        }
        Kind::Text => Ok(value.to_owned()),
        Kind::Bool => {
            parse_bool(value).map(|on| if on { "on" } else { "off" }.to_owned()).ok_or_else(|| {
                Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("parameter \"{name}\" requires a Boolean value"),
                )
            })
        }
        Kind::Integer(low, high) => {
            let number = number(known, name, value)?.round_ties_even();
            if number.abs() > f64::from(i32::MAX) + 1.0 {
                return Err(invalid(name, value).with_hint("Value exceeds integer range."));
            }
            let number = number as i64;
            let range = || format!("({low} .. {high})");
            if (*low..=*high).contains(&number) {
                Ok(print_integer(number, known.unit))
            } else {
                Err(outside(known, name, number, &range()))
            }
        }
        Kind::Real(low, high) => {
            let number = number(known, name, value)?;
            let range = || format!("({} .. {})", general(*low), general(*high));
            if (*low..=*high).contains(&number) {
                Ok(print_real(number, known.unit))
            } else {
                Err(outside(known, name, general(number), &range()))
            }
        }
        Kind::Word(words) => word(words, value).ok_or_else(|| {
            let hint = format!("Available values: {}.", words.join(", "));
            invalid(name, value).with_hint(hint)
        }),
        Kind::DateStyle => {
            let (format, order) = settings_text::parse_date_style(value, current)?;
            Ok(settings_text::print_date_style(format, order))
        }
        Kind::TimeZone => {
            Ok(settings_text::print_time_zone(settings_text::parse_time_zone(value)?))
        }
        Kind::IndexFreshness => {
            parse_freshness(value).map(|_| value.to_ascii_lowercase()).ok_or_else(|| {
                invalid(name, value).with_hint(
                    "Available values: strong, session, any, or a duration such as \"500ms\".",
                )
            })
        }
        Kind::Encoding => {
            Ok(Charset::named(value).ok_or_else(|| invalid(known.name, value))??.name().to_owned())
        }
    }
}

fn outside(known: &Definition, name: &str, number: impl std::fmt::Display, range: &str) -> Report {
    let unit = if known.unit.is_empty() { String::new() } else { format!(" {}", known.unit) };
    let message =
        format!("{number}{unit} is outside the valid range for parameter \"{name}\" {range}");
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The word that a value means; `yes` and `1` mean `on` where there is such a word.
fn word(words: &[&str], value: &str) -> Option<String> {
    let switch = || parse_bool(value).map(|on| if on { "on" } else { "off" });
    let found = words.iter().copied().find(|word| word.eq_ignore_ascii_case(value));
    found.or_else(|| switch().filter(|switch| words.contains(switch))).map(str::to_owned)
}

/// A number with its unit, counted in the setting's own.
fn number(known: &Definition, name: &str, value: &str) -> Result<f64, Report> {
    let text = value.trim();
    let (number, rest) = leading_number(text).ok_or_else(|| invalid(name, value))?;
    let unit = rest.trim_start();
    if unit.is_empty() {
        return Ok(number);
    }
    let units = units(known.unit);
    match units.iter().find(|(name, _)| *name == unit) {
        Some((_, size)) => Ok(number * size),
        None if units.is_empty() => Err(invalid(name, value)),
        None => {
            let names: Vec<String> = units.iter().map(|(name, _)| format!("\"{name}\"")).collect();
            let (last, others) = names.split_last().expect("it is not empty");
            Err(invalid(name, value).with_hint(format!(
                "Valid units for this parameter are {}, and {last}.",
                others.join(", ")
            )))
        }
    }
}

/// The number that a text begins with, decimal or `0x…`, and what follows.
fn leading_number(text: &str) -> Option<(f64, &str)> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1.0, digits),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };
    if let Some(hex) = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        let end = hex.find(|c: char| !c.is_ascii_hexdigit()).unwrap_or(hex.len());
        return Some((sign * i64::from_str_radix(&hex[..end], 16).ok()? as f64, &hex[end..]));
    }
    let end = digits.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(digits.len());
    let exponent = digits[end..].strip_prefix(['e', 'E']).map(|rest| {
        let rest = rest.strip_prefix(['+', '-']).unwrap_or(rest);
        rest.find(|c: char| !c.is_ascii_digit())
            .map_or(digits.len(), |length| digits.len() - rest.len() + length)
    });
    let longest =
        exponent.and_then(|end| digits[..end].parse::<f64>().ok().map(|number| (number, end)));
    let (number, end) =
        longest.or_else(|| digits[..end].parse().ok().map(|number| (number, end)))?;
    Some((sign * number, &digits[end..]))
}

/// A whole number with the largest unit that it is a multiple of.
pub(super) fn print_integer(number: i64, unit: &str) -> String {
    let units = units(unit);
    let whole = |size: f64| (number as f64 / size).fract() == 0.0;
    match units.iter().rev().find(|(_, size)| number > 0 && whole(*size)) {
        Some((name, size)) => format!("{}{name}", number as f64 / size),
        None => number.to_string(),
    }
}

/// A number with the largest unit of which it is a whole number.
pub(super) fn print_real(number: f64, unit: &str) -> String {
    let units = units(unit);
    let whole = |size: f64| ((number / size).round() / (number / size) - 1.0).abs() <= 1e-8;
    match units.iter().rev().find(|(_, size)| number > 0.0 && whole(*size)) {
        Some((name, size)) => format!("{}{name}", general(number / size)),
        None => general(number),
    }
}

/// With six digits at most, as `%g` prints.
pub(super) fn general(number: f64) -> String {
    let exponent = if number == 0.0 { 0 } else { number.abs().log10().floor() as i32 };
    if (-4..6).contains(&exponent) {
        let digits = usize::try_from(5 - exponent).unwrap_or(0);
        let text = format!("{number:.digits$}");
        return if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text
        };
    }
    let text = format!("{number:.5e}");
    let (mantissa, power) = text.split_once('e').unwrap_or((&text, "0"));
    let power: i32 = power.parse().unwrap_or(0);
    let sign = if power < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", mantissa.trim_end_matches('0').trim_end_matches('.'), power.abs())
}

/// The number that a printed value stands for, without its unit, as pg_settings lists it.
pub(super) fn without_unit(known: &Definition, shown: &str) -> String {
    if known.unit.is_empty() {
        return shown.to_owned();
    }
    number(known, known.name, shown).map_or_else(|_| shown.to_owned(), general_or_whole)
}

fn general_or_whole(number: f64) -> String {
    if number.fract() == 0.0 { format!("{number}") } else { general(number) }
}

/// PostgreSQL's spellings of booleans: any beginning of true, false, yes, no; on, off; 1, 0.
pub fn parse_bool(text: &str) -> Option<bool> {
    let text = text.trim().to_ascii_lowercase();
    match text.as_str() {
        "" | "o" => None,
        "1" | "on" => Some(true),
        "0" | "of" | "off" => Some(false),
        _ if "true".starts_with(&text) || "yes".starts_with(&text) => Some(true),
        _ if "false".starts_with(&text) || "no".starts_with(&text) => Some(false),
        _ => None,
    }
}

/// Milliseconds of `5s`, `100 ms`, `250` ….
pub(super) fn parse_duration(text: &str) -> Option<u64> {
    let (number, rest) = leading_number(text.trim())?;
    let unit = rest.trim_start();
    let size = if unit.is_empty() {
        1.0
    } else {
        units("ms").into_iter().find(|(name, _)| *name == unit)?.1
    };
    let total = (number * size).round();
    (0.0..=f64::from(i32::MAX)).contains(&total).then_some(total as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_with_units() {
        assert_eq!(
            (print_integer(4096, "kB"), print_integer(1536, "kB")),
            ("4MB".into(), "1536kB".into())
        );
        assert_eq!(
            (print_integer(1024, "8kB"), print_integer(0, "ms"), print_integer(-1, "ms")),
            ("8MB".into(), "0".into(), "-1".into())
        );
        assert_eq!(
            (print_real(1.5, "ms"), print_real(40.0, "ms"), print_real(0.005, "")),
            ("1500us".into(), "40ms".into(), "0.005".into())
        );
        assert_eq!((general(1.79769e308), general(1e6)), ("1.79769e+308".into(), "1e+06".into()));
        assert_eq!(
            (parse_duration("1.5 s"), parse_duration("x"), print_integer(60_000, "ms")),
            (Some(1500), None, "1min".into())
        );
    }
}
