//! The options of a subscription, and of the statements about one.

use catalog::objects::subscriptions::Subscription;
use common::error::Report;
use common::sqlstate::SqlState;
use publisher::Lsn;
use syntax::statement::extension::NamedOption;

/// Those that ALTER SUBSCRIPTION … SET takes. The last four occur in dumps of PostgreSQL 16 and
/// later, and are not kept.
pub(super) const SETTABLE: [&str; 10] = [
    "slot_name",
    "binary",
    "streaming",
    "synchronous_commit",
    "disable_on_error",
    "stop_at",
    "origin",
    "failover",
    "password_required",
    "run_as_owner",
];
const SLOT_BYTES_MAX: usize = 63;

/// What a statement has given.
pub(super) struct Options<'a>(&'a [NamedOption]);

impl<'a> Options<'a> {
    /// Refuses those that are not `known`, or are given twice.
    pub(super) fn new(given: &'a [NamedOption], known: &[&str]) -> Result<Self, Report> {
        for (at, (name, _)) in given.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                return Err(syntax_error(format!(
                    "unrecognized subscription parameter: \"{name}\""
                )));
            }
            if given[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(syntax_error("conflicting or redundant options".to_owned()));
            }
        }
        Ok(Self(given))
    }

    fn text(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, parts)| parts.join("."))
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, Report> {
        match self.text(name).map(|text| text.to_ascii_lowercase()).as_deref() {
            None => Ok(None),
            Some("" | "true" | "on" | "1") => Ok(Some(true)),
            Some("false" | "off" | "0") => Ok(Some(false)),
            Some(_) => Err(syntax_error(format!("{name} requires a Boolean value"))),
        }
    }

    /// One that is on by default, unless another, `against`, rules it out.
    pub(super) fn flag_unless(&self, name: &str, against: Option<&str>) -> Result<bool, Report> {
        match (self.flag(name)?, against) {
            (Some(true), Some(other)) => Err(syntax_error(format!(
                "{other} and {name} = true are mutually exclusive options"
            ))),
            (given, _) => Ok(given.unwrap_or(against.is_none())),
        }
    }

    /// The inner `None` is NONE.
    pub(super) fn position(&self, name: &str) -> Result<Option<Option<u64>>, Report> {
        let Some(text) = self.text(name) else { return Ok(None) };
        match (text != "none").then(|| text.parse()).transpose()? {
            Some(Lsn(0)) => Err(invalid(format!("invalid WAL location (LSN): {text}"))),
            position => Ok(Some(position.map(|Lsn(position)| position))),
        }
    }

    /// Sets those of [`SETTABLE`].
    pub(super) fn apply(&self, to: &mut Subscription) -> Result<(), Report> {
        if let Some(slot) = self.text("slot_name") {
            to.slot = Some(slot).filter(|slot| slot != "none");
        }
        to.slot.as_deref().map_or(Ok(()), check_slot_name)?;
        to.is_binary = self.flag("binary")?.unwrap_or(to.is_binary);
        let is_parallel =
            self.text("streaming").is_some_and(|it| it.eq_ignore_ascii_case("parallel"));
        to.is_streaming = is_parallel || self.flag("streaming")?.unwrap_or(to.is_streaming);
        if self.text("origin").is_some_and(|it| it != "any") || self.flag("failover")? == Some(true)
        {
            return Err(Report::unsupported("a subscription with origin = none or failover"));
        }
        self.flag("password_required").and_then(|_| self.flag("run_as_owner"))?;
        to.disables_on_error = self.flag("disable_on_error")?.unwrap_or(to.disables_on_error);
        to.stop_at = self.position("stop_at")?.unwrap_or(to.stop_at);
        if let Some(level) = self.text("synchronous_commit") {
            let levels = ["on", "off", "true", "false", "local", "remote_write", "remote_apply"];
            if !levels.contains(&level.to_ascii_lowercase().as_str()) {
                return Err(invalid(format!(
                    "invalid value for parameter \"synchronous_commit\": \"{level}\""
                )));
            }
            to.synchronous_commit = level;
        }
        Ok(())
    }
}

fn check_slot_name(slot: &str) -> Result<(), Report> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let (sqlstate, fault) = match slot.len() {
        0 => (SqlState::INVALID_NAME, "is too short"),
        length if length > SLOT_BYTES_MAX => (SqlState::NAME_TOO_LONG, "is too long"),
        _ if slot.bytes().all(is_allowed) => return Ok(()),
        _ => (SqlState::INVALID_NAME, "contains invalid character"),
    };
    Err(Report::new(sqlstate, format!("replication slot name \"{slot}\" {fault}"))
        .with_hint("Use lower-case letters, digits and underscores; slot_name sets the name."))
}

fn syntax_error(message: String) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, message)
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
