//! The typed state that is derived from the text values of settings.

use std::time::Duration;

use common::error::Report;
use types::settings_text;
use types::text::encodings::Charset;

use super::registry::definition;
use super::values::{invalid, parse_duration, without_unit};
use super::{FreshnessSetting, Revision, Settings, cluster};
use crate::isolation::Isolation;

/// See [`functions::context::SearchSettings::thresholds`].
const THRESHOLDS: [&str; 3] = [
    "pg_trgm.similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
];

impl Settings {
    /// Brings what is derived from a setting up to date.
    pub(super) fn refresh(&mut self, name: &str, value: &str) -> Result<(), Report> {
        self.revision = Revision::next();
        match name {
            "DateStyle" => {
                let (format, order) = settings_text::parse_date_style(value, &self.format)?;
                (self.format.date_format, self.format.date_order) = (format, order);
            }
            "TimeZone" => self.format.time_zone = settings_text::parse_time_zone(value)?,
            "IntervalStyle" => {
                self.format.interval_style = settings_text::parse_interval_style(value)?
            }
            "bytea_output" => self.format.bytea_output = settings_text::parse_bytea_output(value)?,
            "extra_float_digits" => self.format.extra_float_digits = value.parse().unwrap_or(1),
            "search_path" => {
                let names = split_identifiers(value).ok_or_else(|| invalid(name, value))?;
                let user = self.roles.current().name.to_string();
                self.search_path = names
                    .into_iter()
                    .map(|n| if n == "$user" { user.clone() } else { n })
                    .collect();
            }
            "partita.index_freshness" => {
                self.freshness = parse_freshness(value).ok_or_else(|| invalid(name, value))?
            }
            "partita.read_staleness" => self.read_staleness = bound(value),
            cluster::LOG_MIN_DURATION => {
                self.log_min_duration =
                    Some(parse_duration(value).map_or(Duration::MAX, Duration::from_millis))
            }
            "row_security" => self.row_security = value == "on",
            "array_nulls" => self.format.array_nulls = value == "on",
            "xmloption" => self.format.xml.reads_documents = value == "document",
            "xmlbinary" => self.format.xml.writes_hex = value == "hex",
            "transform_null_equals" => self.null_equals = value == "on",
            "default_text_search_config" => self.search.configuration = Some(value.into()),
            _ if let Some(at) = THRESHOLDS.iter().position(|known| *known == name) => {
                self.search.thresholds[at] = value.parse().unwrap_or(0.0)
            }
            "session_replication_role" => self.is_replica = value == "replica",
            "partita.replace_rows" => self.replaces_rows = value == "on",
            "partita.run_as_owner" => self.runs_as_owner = value == "on",
            "partita.sample_transactions" => self.is_sampled = value == "on",
            "restrict_nonsystem_relation_kind" => self.restricts_views = restricts_views(value)?,
            "exit_on_error" => self.exits_on_error = value == "on",
            "client_encoding" => {
                self.client_encoding =
                    Charset::named(value).ok_or_else(|| invalid(name, value))??
            }
            "tcp_keepalives_idle" => self.keepalive.idle = seconds(name, value),
            "tcp_keepalives_interval" => self.keepalive.interval = seconds(name, value),
            "tcp_keepalives_count" => {
                self.keepalive.count = value.parse().ok().filter(|count| *count > 0)
            }
            "tcp_user_timeout" => self.keepalive.user_timeout = bound(value),
            _ if let Some(timeout) = self.timeouts.named(name) => *timeout = bound(value),
            "default_transaction_isolation" => {
                self.default_modes.isolation = Isolation::named(value).unwrap_or_default()
            }
            "default_transaction_read_only" => self.default_modes.read_only = value == "on",
            "default_transaction_deferrable" => self.default_modes.deferrable = value == "on",

            _ if let Some(own) = name.strip_prefix("auto_explain.") => {
                self.auto_explain.set(own, value)
            }
            _ if self.planning.set(name, value) => {}
            _ => return Ok(()),
        }
        self.refresh_binding_key();
        Ok(())
    }

    /// The key has all formats, because a plan may hold a constant that was computed with any.
    pub(super) fn refresh_binding_key(&mut self) {
        self.binding_key = format!(
            "{}|{}|{}|{}|{}|{}|{}|{}|{:?}|{:?}|{:?}|{:?}",
            self.version.major(),
            self.roles.current().oid,
            self.row_security,
            self.null_equals,
            self.is_replica,
            self.replaces_rows,
            self.runs_as_owner,
            self.restricts_views,
            self.search_path,
            self.format,
            self.planning,
            self.search,
        )
        .into();
    }
}

/// A duration setting as a bound; 0 turns it off.
fn bound(value: &str) -> Option<Duration> {
    parse_duration(value).filter(|millis| *millis > 0).map(Duration::from_millis)
}

/// The same for a setting that counts seconds.
fn seconds(name: &str, value: &str) -> Option<Duration> {
    without_unit(definition(name)?, value)
        .parse()
        .ok()
        .filter(|seconds| *seconds > 0)
        .map(Duration::from_secs)
}

/// Whether a value of `restrict_nonsystem_relation_kind` lists views. There are no foreign tables
/// to restrict.
fn restricts_views(value: &str) -> Result<bool, Report> {
    let wrong =
        |detail: String| invalid("restrict_nonsystem_relation_kind", value).with_detail(detail);
    let kinds =
        split_identifiers(value).ok_or_else(|| wrong("List syntax is invalid.".to_owned()))?;
    match kinds
        .iter()
        .find(|kind| !matches!(kind.to_ascii_lowercase().as_str(), "view" | "foreign-table"))
    {
        Some(unknown) => Err(wrong(format!("Unrecognized key word: \"{unknown}\"."))),
        None => Ok(kinds.iter().any(|kind| kind.eq_ignore_ascii_case("view"))),
    }
}

pub(super) fn parse_freshness(text: &str) -> Option<FreshnessSetting> {
    match text.trim().to_ascii_lowercase().as_str() {
        "strong" => Some(FreshnessSetting::Strong),
        "session" => Some(FreshnessSetting::Session),
        "any" => Some(FreshnessSetting::Any),
        other => {
            parse_duration(other).map(|ms| FreshnessSetting::Within(Duration::from_millis(ms)))
        }
    }
}

/// The names of a list such as `"$user", public`; `None` when it is malformed.
pub fn split_identifiers(list: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        let name;
        if let Some(quoted) = rest.strip_prefix('"') {
            let end = quoted.find('"')?;
            name = quoted[..end].to_owned();
            rest = quoted[end + 1..].trim_start();
        } else {
            let end = rest.find(',').unwrap_or(rest.len());
            name = rest[..end].trim().trim_matches('\'').to_ascii_lowercase();
            rest = &rest[end..];
        }
        if !name.is_empty() {
            names.push(name);
        }
        if rest.is_empty() {
            break;
        }
        rest = rest.strip_prefix(',')?.trim_start();
    }
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists() {
        assert_eq!(
            split_identifiers("\"$user\", Public , \"A b\"").unwrap(),
            ["$user", "public", "A b"]
        );
        assert_eq!(split_identifiers("\"a"), None);
    }
}
