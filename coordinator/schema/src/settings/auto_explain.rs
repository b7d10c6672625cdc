//! The settings of `auto_explain`, which is built in.

use std::time::Duration;

use common::error::Severity;
use compiler::bound::ExplainFormat;

use super::values::parse_duration;

/// Which plans are logged, and how.
#[derive(Clone, Copy, Debug)]
pub struct AutoExplain {
    /// `None` logs no plan.
    pub min_duration: Option<Duration>,
    pub analyzes: bool,
    pub logs_nested: bool,
    pub format: ExplainFormat,
    pub level: Severity,
    pub sample_rate: f64,
}

impl AutoExplain {
    pub(super) const DEFAULT: Self = Self {
        min_duration: None,
        analyzes: false,
        logs_nested: false,
        format: ExplainFormat::Text,
        level: Severity::Log,
        sample_rate: 1.0,
    };

    /// Takes over a checked value; `name` is without the prefix.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        match (name, value) {
            ("log_min_duration", _) => {
                self.min_duration = parse_duration(value).map(Duration::from_millis)
            }
            ("log_analyze", _) => self.analyzes = value == "on",
            ("log_nested_statements", _) => self.logs_nested = value == "on",
            ("sample_rate", _) => self.sample_rate = value.parse().unwrap_or(1.0),
            ("log_format", "json") => self.format = ExplainFormat::Json,
            ("log_format", "xml") => self.format = ExplainFormat::Xml,
            ("log_format", "yaml") => self.format = ExplainFormat::Yaml,
            ("log_format", _) => self.format = ExplainFormat::Text,
            ("log_level", "info") => self.level = Severity::Info,
            ("log_level", "notice") => self.level = Severity::Notice,
            ("log_level", "warning") => self.level = Severity::Warning,
            ("log_level", "log") => self.level = Severity::Log,
            ("log_level", _) => self.level = Severity::Debug,
            _ => {}
        }
    }
}

/// Whether LOAD and `session_preload_libraries` may name this library of PostgreSQL.
pub fn is_built_in_library(name: &str) -> bool {
    let name = name.strip_prefix("$libdir/").unwrap_or(name);
    ["auto_explain", "pg_stat_statements", "plpgsql"]
        .contains(&name.strip_suffix(".so").unwrap_or(name))
}
