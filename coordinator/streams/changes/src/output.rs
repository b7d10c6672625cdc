//! What the output plugins have in common.

use common::error::Report;
use common::sqlstate::SqlState;
use schema::settings::parse_bool;

use crate::round::{Commit, Event};

/// One message for a consumer.
#[derive(Debug)]
pub struct Message {
    /// 0 for one that only prepares the next.
    pub lsn: u64,
    pub xid: u32,
    pub data: Vec<u8>,
}

/// The options of a plugin, each with its value if it has one.
#[derive(Debug, Default)]
pub struct Options(pub Vec<(String, Option<String>)>);

/// Turns events into messages.
pub(crate) trait Plugin: Send + Sync {
    fn take(&mut self, event: Event, output: &mut Output<'_>) -> Result<(), Report>;
}

pub(crate) struct Output<'a>(pub(crate) &'a mut Vec<Message>);

/// The transaction that a plugin is in. Its begin is sent with its first change.
#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) commit: Option<Commit>,
    pub(crate) is_begun: bool,
}

impl Transaction {
    /// The transaction, if its begin must be sent now.
    pub(crate) fn begin(&mut self) -> Option<Commit> {
        self.commit.filter(|_| !std::mem::replace(&mut self.is_begun, true))
    }

    pub(crate) fn xid(&self) -> u32 {
        self.commit.map_or(0, Commit::xid)
    }
}

impl Output<'_> {
    /// Adds a message, and gives its data to fill.
    pub(crate) fn add(&mut self, lsn: u64, xid: u32) -> &mut Vec<u8> {
        let at = self.0.len();
        self.0.push(Message { lsn, xid, data: Vec::with_capacity(160) });
        &mut self.0[at].data
    }
}

pub(crate) fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The value of a boolean option. Without one it is on.
pub(crate) fn flag(name: &str, value: Option<&str>) -> Result<bool, Report> {
    let Some(value) = value else { return Ok(true) };
    let refused = || invalid(format!("could not parse value \"{value}\" for parameter \"{name}\""));
    parse_bool(value).ok_or_else(refused)
}
