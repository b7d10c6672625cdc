//! The settings of the whole cluster. The catalog keeps them, ALTER SYSTEM changes them, and
//! sessions only show them.

use catalog::objects::{ClusterSettings, RebalanceMode, TimestampSource};
use catalog::rebalance::policies::parse_size;
use common::error::Report;
use types::format_settings::FormatSettings;

use super::registry::definition;
use super::values::{check, invalid, parse_duration, print_integer};
use super::{unknown, version};

const REPLICAS: &str = "partita.replicas";
const PREFERRED_ZONE: &str = "partita.preferred_zone";
const DEAD_AFTER: &str = "partita.dead_after";
const REBALANCE: &str = "partita.rebalance";
const REBALANCE_RATE: &str = "partita.rebalance_rate";
const GROUP_SIZE: &str = "partita.group_size";
const STREAM_SIZE: &str = "partita.stream_size";
const EXPIRY_RATE: &str = "partita.expiry_rate";
const MAX_CLOCK_OFFSET: &str = "partita.max_clock_offset";
const TIMESTAMPS: &str = "partita.timestamps";
const VERIFY_INTERVAL: &str = "partita.verify_interval";
/// A session may override this one.
pub(super) const LOG_MIN_DURATION: &str = "log_min_duration_statement";
const MODES: [(&str, RebalanceMode); 3] = [
    ("approve", RebalanceMode::Approve),
    ("auto", RebalanceMode::Auto),
    ("manual", RebalanceMode::Manual),
];
const SOURCES: [(&str, TimestampSource); 3] = [
    ("auto", TimestampSource::Auto),
    ("local", TimestampSource::Local),
    ("oracle", TimestampSource::Oracle),
];

fn word_for<T: PartialEq>(choices: &[(&str, T)], value: &T) -> Option<String> {
    choices.iter().find(|(_, choice)| choice == value).map(|(word, _)| (*word).to_owned())
}

fn choice<T: Copy>(choices: &[(&str, T)], name: &str, value: &str) -> Result<T, Report> {
    let found = choices.iter().find(|(word, _)| *word == value);
    found.map(|(_, choice)| *choice).ok_or_else(|| invalid(name, value))
}

/// Whether the setting with this listed name is one of the cluster's.
pub(super) fn has(name: &str) -> bool {
    matches!(
        name,
        REPLICAS
            | PREFERRED_ZONE
            | DEAD_AFTER
            | REBALANCE
            | REBALANCE_RATE
            | GROUP_SIZE
            | STREAM_SIZE
            | EXPIRY_RATE
            | MAX_CLOCK_OFFSET
            | TIMESTAMPS
            | VERIFY_INTERVAL
    )
}

/// What SHOW prints for the setting with this listed name, if it is one of the cluster's.
pub(super) fn shown(cluster: &ClusterSettings, name: &str) -> Option<String> {
    match name {
        REPLICAS => Some(cluster.replicas.to_string()),
        PREFERRED_ZONE => Some(cluster.preferred_zone.clone()),
        DEAD_AFTER => {
            Some(print_integer(i64::try_from(cluster.dead_after_ms).unwrap_or(i64::MAX), "ms"))
        }
        REBALANCE => word_for(&MODES, &cluster.rebalance),
        TIMESTAMPS => word_for(&SOURCES, &cluster.timestamps),
        MAX_CLOCK_OFFSET => Some(print_integer(cluster.max_clock_offset_ms.into(), "ms")),
        EXPIRY_RATE => Some(cluster.expiry_rate.to_string()),
        STREAM_SIZE => {
            Some(print_integer(i64::try_from(cluster.stream_size_kb).unwrap_or(i64::MAX), "kB"))
        }
        GROUP_SIZE => {
            Some(print_integer(i64::try_from(cluster.group_size_kb).unwrap_or(i64::MAX), "kB"))
        }
        REBALANCE_RATE => {
            Some(print_integer(i64::try_from(cluster.rebalance_rate_kb).unwrap_or(i64::MAX), "kB"))
        }
        VERIFY_INTERVAL => {
            Some(print_integer(i64::try_from(cluster.verify_interval_ms).unwrap_or(i64::MAX), "ms"))
        }
        LOG_MIN_DURATION => cluster
            .log_min_duration_ms
            .map(|millis| print_integer(i64::try_from(millis).unwrap_or(i64::MAX), "ms")),
        _ => None,
    }
}

/// The cluster's settings with one of them changed; without a value, to its default.
pub fn changed(
    mut cluster: ClusterSettings,
    name: &str,
    value: Option<&str>,
) -> Result<ClusterSettings, Report> {
    let known = definition(name).ok_or_else(|| unknown(name))?;
    let is_default = value.is_none();
    let value = check(known, name, value.unwrap_or(&known.default), &FormatSettings::default())?;
    match known.name {
        REPLICAS => cluster.replicas = value.parse().map_err(|_| invalid(name, &value))?,
        PREFERRED_ZONE => cluster.preferred_zone = value,
        DEAD_AFTER => {
            cluster.dead_after_ms = parse_duration(&value).ok_or_else(|| invalid(name, &value))?
        }
        REBALANCE => cluster.rebalance = choice(&MODES, name, &value)?,
        TIMESTAMPS => cluster.timestamps = choice(&SOURCES, name, &value)?,
        MAX_CLOCK_OFFSET => {
            let millis = parse_duration(&value).and_then(|millis| u32::try_from(millis).ok());
            cluster.max_clock_offset_ms = millis.ok_or_else(|| invalid(name, &value))?
        }
        EXPIRY_RATE => cluster.expiry_rate = value.parse().map_err(|_| invalid(name, &value))?,
        STREAM_SIZE => {
            cluster.stream_size_kb = parse_size(&value).ok_or_else(|| invalid(name, &value))? >> 10
        }
        GROUP_SIZE => {
            cluster.group_size_kb = parse_size(&value).ok_or_else(|| invalid(name, &value))? >> 10
        }
        REBALANCE_RATE => {
            cluster.is_rate_per_node = is_default;
            cluster.rebalance_rate_kb =
                parse_size(&value).ok_or_else(|| invalid(name, &value))? >> 10
        }
        VERIFY_INTERVAL => {
            cluster.verify_interval_ms =
                parse_duration(&value).ok_or_else(|| invalid(name, &value))?
        }
        version::SETTING => cluster.postgres_version = version::parse(&value)?,
        LOG_MIN_DURATION => cluster.log_min_duration_ms = parse_duration(&value),
        other => {
            let report = Report::unsupported(format!("ALTER SYSTEM for parameter \"{other}\""));
            return Err(report.with_hint("Use ALTER DATABASE ... SET or ALTER ROLE ... SET."));
        }
    }
    Ok(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_agrees_with_the_catalog() {
        let reset = |cluster, name| changed(cluster, name, None).unwrap();
        let new =
            ClusterSettings { replicas: ClusterSettings::REPLICAS, ..ClusterSettings::default() };
        let other = ClusterSettings {
            replicas: 5,
            preferred_zone: "a".to_owned(),
            dead_after_ms: 1,
            rebalance: RebalanceMode::Auto,
            rebalance_rate_kb: 0,
            is_rate_per_node: false,
            group_size_kb: 0,
            stream_size_kb: 1,
            expiry_rate: 1,
            max_clock_offset_ms: 1,
            timestamps: TimestampSource::Oracle,
            verify_interval_ms: 1,
            log_min_duration_ms: Some(1),
            revision: 0,
            postgres_version: common::version::PostgresVersion::V18,
        };
        assert_eq!(
            [
                REPLICAS,
                PREFERRED_ZONE,
                DEAD_AFTER,
                REBALANCE,
                REBALANCE_RATE,
                GROUP_SIZE,
                STREAM_SIZE,
                EXPIRY_RATE,
                MAX_CLOCK_OFFSET,
                TIMESTAMPS,
                VERIFY_INTERVAL,
                LOG_MIN_DURATION,
                version::SETTING
            ]
            .into_iter()
            .fold(other, reset),
            new
        );
        let accepts = |count: u32| changed(new.clone(), REPLICAS, Some(&count.to_string())).is_ok();
        assert!(
            accepts(ClusterSettings::REPLICAS_MAX) && !accepts(ClusterSettings::REPLICAS_MAX + 1)
        );
    }
}
