//! The settings that there are: a line of `registry.tsv` for each, with the columns of
//! `pg_settings`.

use std::collections::HashMap;
use std::sync::LazyLock;

use common::version::PostgresVersion;

use super::values::{print_integer, print_real};

/// A setting.
pub(super) struct Definition {
    pub name: &'static str,
    /// As SHOW prints it.
    pub default: String,
    pub kind: Kind,
    /// What a number counts: `kB`, `8kB`, `ms`; nothing for most.
    pub unit: &'static str,
    pub context: &'static str,
    pub category: &'static str,
    pub description: &'static str,
}

/// How a value is checked.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Kind {
    Text,
    Bool,
    /// Between two bounds.
    Integer(i64, i64),
    Real(f64, f64),
    /// One of these words.
    Word(Vec<&'static str>),
    DateStyle,
    TimeZone,
    IndexFreshness,
    Encoding,
}

/// Reported to the client when they change, in ParameterStatus.
const REPORTED: [&str; 11] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "server_encoding",
    "server_version",
    "standard_conforming_strings",
    "TimeZone",
];

/// All of them, in order of name without regard to case.
pub(super) static REGISTRY: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    include_str!("registry.tsv")
        .lines()
        .filter_map(|line| read(&line.split('\t').collect::<Vec<_>>()))
        .collect()
});

static BY_NAME: LazyLock<HashMap<String, &'static Definition>> = LazyLock::new(|| {
    REGISTRY.iter().map(|known| (known.name.to_ascii_lowercase(), known)).collect()
});

/// A setting by its name in any case.
pub(super) fn definition(name: &str) -> Option<&'static Definition> {
    BY_NAME.get(&name.to_ascii_lowercase()).copied()
}

fn read(fields: &[&'static str]) -> Option<Definition> {
    let &[name, default, unit, ty, low, high, words, context, category, description] = fields
    else {
        return None;
    };
    let kind = match (name, ty) {
        ("DateStyle", _) => Kind::DateStyle,
        ("TimeZone", _) => Kind::TimeZone,
        ("partita.index_freshness", _) => Kind::IndexFreshness,
        ("client_encoding", _) => Kind::Encoding,
        (_, "bool") => Kind::Bool,
        (_, "integer") => Kind::Integer(low.parse().ok()?, high.parse().ok()?),
        (_, "real") => Kind::Real(low.parse().ok()?, high.parse().ok()?),
        (_, "enum") => Kind::Word(words.split(',').collect()),
        _ => Kind::Text,
    };
    let default = match kind {
        Kind::Integer(..) => print_integer(default.parse().ok()?, unit),
        Kind::Real(..) => print_real(default.parse().ok()?, unit),
        _ if name == "server_version" => PostgresVersion::V15.server_version().to_owned(),
        _ => default.to_owned(),
    };
    Some(Definition { name, default, kind, unit, context, category, description })
}

impl Definition {
    /// Whether sessions cannot change it.
    pub(super) fn is_fixed(&self) -> bool {
        !matches!(self.context, "user" | "superuser")
    }

    /// Whether a change is reported to the client.
    pub(super) fn is_reported(&self) -> bool {
        REPORTED.contains(&self.name)
    }

    /// pg_settings.vartype.
    pub(super) fn type_name(&self) -> &'static str {
        match self.kind {
            Kind::Bool => "bool",
            Kind::Integer(..) => "integer",
            Kind::Real(..) => "real",
            Kind::Word(_) => "enum",
            _ => "string",
        }
    }
}
