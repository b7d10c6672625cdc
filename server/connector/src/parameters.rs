//! The value of each parameter: from the connection string, or else from the service that it names,
//! or else from the environment.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::error::{ConnectError, Result, invalid};
use crate::syntax;

/// Each key, and its environment variable if it has one.
const KEYS: &[(&str, Option<&str>)] = &[
    ("host", Some("PGHOST")),
    ("hostaddr", Some("PGHOSTADDR")),
    ("port", Some("PGPORT")),
    ("dbname", Some("PGDATABASE")),
    ("user", Some("PGUSER")),
    ("password", Some("PGPASSWORD")),
    ("passfile", Some("PGPASSFILE")),
    ("service", Some("PGSERVICE")),
    ("options", Some("PGOPTIONS")),
    ("application_name", Some("PGAPPNAME")),
    ("fallback_application_name", None),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT")),
    ("target_session_attrs", Some("PGTARGETSESSIONATTRS")),
    ("load_balance_hosts", Some("PGLOADBALANCEHOSTS")),
    ("keepalives", None),
    ("keepalives_idle", None),
    ("keepalives_interval", None),
    ("keepalives_count", None),
    ("tcp_user_timeout", None),
    ("channel_binding", Some("PGCHANNELBINDING")),
    ("sslmode", Some("PGSSLMODE")),
    ("requiressl", Some("PGREQUIRESSL")),
    ("sslnegotiation", Some("PGSSLNEGOTIATION")),
    ("sslrootcert", Some("PGSSLROOTCERT")),
    ("sslcrl", Some("PGSSLCRL")),
    ("sslcert", Some("PGSSLCERT")),
    ("sslkey", Some("PGSSLKEY")),
    ("sslsni", Some("PGSSLSNI")),
    ("ssl_min_protocol_version", Some("PGSSLMINPROTOCOLVERSION")),
    ("ssl_max_protocol_version", Some("PGSSLMAXPROTOCOLVERSION")),
    ("gssencmode", Some("PGGSSENCMODE")),
    // These have no effect.
    ("client_encoding", None),
    ("sslcompression", None),
    ("sslpassword", None),
    ("krbsrvname", None),
    ("gsslib", None),
];
const UNSUPPORTED: &[(&str, Option<&str>)] = &[
    ("replication", None),
    ("requirepeer", Some("PGREQUIREPEER")),
    ("require_auth", Some("PGREQUIREAUTH")),
    ("sslcertmode", Some("PGSSLCERTMODE")),
    ("sslcrldir", Some("PGSSLCRLDIR")),
];

/// One parameter.
pub(crate) struct Given {
    pub(crate) key: &'static str,
    pub(crate) variable: Option<&'static str>,
    pub(crate) value: String,
}

/// The values that were given.
#[derive(Default)]
pub(crate) struct Parameters {
    values: HashMap<&'static str, String>,
    home: Option<PathBuf>,
}

impl Parameters {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut parameters = Self::default();
        for (key, value) in syntax::parse(text)? {
            parameters.values.insert(known(&key)?, value);
        }
        Ok(parameters)
    }

    /// Fills the gaps from the service file and the variables.
    pub(crate) fn with_environment(mut self) -> Result<Self> {
        self.home = std::env::home_dir();
        let service = self.values.get("service").cloned().or(variable("PGSERVICE")?);
        if let Some(name) = service.filter(|name| !name.is_empty()) {
            for (key, value) in self.service(&name)? {
                self.values.entry(key).or_insert(value);
            }
        }
        for &(key, name) in KEYS.iter().chain(UNSUPPORTED) {
            if let Some(value) = name.map(variable).transpose()?.flatten() {
                self.values.entry(key).or_insert(value);
            }
        }
        Ok(self)
    }

    /// The section `[name]` of the first service file that has one.
    fn service(&self, name: &str) -> Result<Vec<(&'static str, String)>> {
        let path = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let own = path("PGSERVICEFILE").or_else(|| self.in_home(".pg_service.conf"));
        let shared = path("PGSYSCONFDIR").map(|folder| folder.join("pg_service.conf"));
        let heading = format!("[{name}]");
        for path in own.into_iter().chain(shared) {
            let text = match std::fs::read_to_string(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read.map_err(|error| invalid(format!("{}: {error}", path.display())))?,
            };
            let mut lines = text.lines().map(str::trim_ascii);
            if !lines.any(|line| line == heading) {
                continue;
            }
            return lines
                .take_while(|line| !line.starts_with('['))
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .map(|line| match line.split_once('=') {
                    Some((key, value)) if key != "service" => Ok((known(key)?, value.to_owned())),
                    _ => Err(invalid(format!("{}: invalid line in {heading}", path.display()))),
                })
                .collect();
        }
        Err(invalid(format!("no service file has the section {heading}")))
    }

    /// Each key that has a value, with its variable, but for the service, whose values they have.
    pub(crate) fn given(&self) -> impl Iterator<Item = Given> {
        let keys = KEYS.iter().filter(|(key, _)| *key != "service");
        keys.filter_map(|&(key, variable)| {
            Some(Given { key, variable, value: self.get(key)?.to_owned() })
        })
    }

    pub(crate) fn refuse_unsupported(&self) -> Result<()> {
        self.choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
        match UNSUPPORTED.iter().find(|(key, _)| self.get(key).is_some()) {
            Some((key, _)) => Err(invalid(format!("{key} is not supported"))),
            None => Ok(()),
        }
    }

    /// An empty value selects the default, and hides the environment's.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn list(&self, key: &str) -> Vec<&str> {
        self.get(key).map_or_else(Vec::new, |value| value.split(',').collect())
    }

    /// A negative number counts as 0.
    pub(crate) fn number(&self, key: &str) -> Result<Option<u32>> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let number: i32 = value.trim().parse().map_err(|_| wrong(key, value, "an integer"))?;
        Ok(Some(number.max(0).unsigned_abs()))
    }

    pub(crate) fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let found = choices.iter().find(|(name, _)| *name == value);
        found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            wrong(key, value, &format!("one of {}", names.join(", ")))
        })
    }

    /// `default` is relative to the home directory.
    pub(crate) fn path(&self, key: &str, default: &str) -> Option<PathBuf> {
        self.get(key).map(PathBuf::from).or_else(|| self.in_home(default))
    }

    fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(path))
    }
}

pub(crate) fn wrong(key: &str, value: &str, expected: &str) -> ConnectError {
    invalid(format!("{key} must be {expected}, not {value:?}"))
}

fn known(key: &str) -> Result<&'static str> {
    let key = if key == "keepalives_retries" { "keepalives_count" } else { key };
    let mut names = KEYS.iter().chain(UNSUPPORTED).map(|(name, _)| *name);
    names.find(|name| *name == key).ok_or_else(|| invalid(format!("unknown parameter {key:?}")))
}

fn variable(name: &str) -> Result<Option<String>> {
    let value = std::env::var_os(name).map(|value| value.into_string());
    value.transpose().map_err(|_| invalid(format!("{name} is not UTF-8")))
}
