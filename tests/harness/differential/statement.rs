//! A statement, and how it is sent.

use super::random::Random;

/// How a statement is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Simple,
    /// Parse, Describe, Bind, Execute; the answer as text.
    Extended,
    /// The same, with the answer in binary.
    Binary,
}

/// The settings of the session that runs a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Settings {
    Default,
    /// Another time zone, order of days and months, and style of intervals and bytes.
    Other,
    /// A third choice of these.
    Third,
}

impl Settings {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Default, Self::Other, Self::Third];

    /// What a session does first.
    pub fn commands(self) -> &'static [&'static str] {
        match self {
            Self::Default => &[],
            Self::Other => &[
                "SET timezone = 'America/New_York'",
                "SET datestyle = 'SQL, DMY'",
                "SET intervalstyle = 'sql_standard'",
                "SET bytea_output = 'escape'",
                "SET extra_float_digits = 0",
            ],
            Self::Third => &[
                "SET timezone = 'Europe/Berlin'",
                "SET datestyle = 'German, YMD'",
                "SET intervalstyle = 'iso_8601'",
            ],
        }
    }
}

/// A statement.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The line of the table that it counts for.
    pub feature: String,
    pub sql: String,
    pub parameters: Vec<Option<String>>,
    pub protocol: Protocol,
    pub settings: Settings,
    /// Whether the order of the rows is part of the answer.
    pub ordered: bool,
}

impl Statement {
    /// A statement that is sent by a randomly chosen protocol.
    pub fn new(
        feature: &str,
        sql: String,
        parameters: Vec<Option<String>>,
        random: &mut Random,
    ) -> Self {
        let protocol = match random.below(20) {
            0..=7 if parameters.is_empty() => Protocol::Simple,
            // Arrays in binary hold the numbers of user types, which are the servers' own.
            8..=11 if !sql.contains("mood") => Protocol::Binary,
            _ => Protocol::Extended,
        };
        Self {
            feature: feature.to_owned(),
            sql,
            parameters,
            protocol,
            settings: Settings::Default,
            ordered: true,
        }
    }

    /// The same in a session of other settings.
    #[must_use]
    pub fn with(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }

    /// The same, with rows in any order.
    #[must_use]
    pub fn in_any_order(mut self) -> Self {
        self.ordered = false;
        self
    }

    /// As reports show it.
    pub fn shown(&self) -> String {
        let how = match self.protocol {
            Protocol::Simple => "simple",
            Protocol::Extended => "extended",
            Protocol::Binary => "binary",
        };
        let settings = if self.settings == Settings::Default {
            String::new()
        } else {
            format!(" {:?}", self.settings)
        };
        if self.parameters.is_empty() {
            format!("{} ({how}{settings})", self.sql)
        } else {
            format!("{} {:?} ({how}{settings})", self.sql, self.parameters)
        }
    }
}
