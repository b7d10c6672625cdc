//! The beginning of a connection: encryption, a cancel request or the startup packet,
//! authentication.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::roles::Role;
use common::error::Report;
use common::sqlstate::SqlState;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::SslResponse;
use pgwire::messages::startup::{Authentication, NegotiateProtocolVersion};
use rpc::coordinator_api::SessionTls;
use txn::coordinator::Coordinator;
use types::value::text_input::truncate_name;

use crate::wire::authentication::Access;
use crate::wire::connection::{Connection, ConnectionError};
use crate::wire::policy::Attempt;

const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
/// The protocol's version, 3.0: the major number in the upper half.
const PROTOCOL: u32 = 3 << 16;

/// 3.2, which differs only in that a cancel key may have any length.
const NEWEST_PROTOCOL: u32 = PROTOCOL + 2;

/// A client that has proved who it is.
pub(super) struct Login {
    pub(super) role: Arc<Role>,
    pub(super) database: String,
    /// Whether it has proved that with a password.
    pub(super) has_password: bool,
    /// Of the startup packet.
    pub(super) parameters: BTreeMap<String, String>,
    pub(super) tls: Option<SessionTls>,
    /// Whether the server has a certificate.
    pub(super) offers_tls: bool,
}

/// Takes a new connection to an authenticated client; `None` when it was a cancel request, or gave
/// up.
pub(super) async fn start(
    coordinator: &Coordinator,
    access: &Access,
    connection: &mut Connection,
) -> Result<Option<Login>, ConnectionError> {
    let (mut asked_for_ssl, mut asked_for_gss, mut handshake) = (false, false, None);
    if let Some(tls) = access.tls.load_full()
        && connection.socket().begins_with_tls().await?
    {
        (asked_for_ssl, handshake) =
            (true, Some(Box::pin(connection.shake_hands(&tls, true)).await?));
    }
    let parameters = loop {
        let Some(packet) = connection.receive_startup().await? else { return Ok(None) };
        match packet[4..].first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes)) {
            SSL_REQUEST if !asked_for_ssl => {
                asked_for_ssl = true;
                match access.tls.load_full().filter(|_| connection.socket().client().is_some()) {
                    Some(tls) => handshake = Some(Box::pin(connection.start_tls(&tls)).await?),
                    None => decline(connection).await?,
                }
            }
            GSS_REQUEST if !asked_for_gss && handshake.is_none() => {
                asked_for_gss = true;
                decline(connection).await?;
            }
            CANCEL_REQUEST => {
                let number = |at: usize| {
                    packet.get(at..at + 4).and_then(|b| b.try_into().ok()).map(i32::from_be_bytes)
                };
                if let (Some(pid), Some(secret), 16) = (number(8), number(12), packet.len()) {
                    coordinator.cancel_any(pid, secret).await;
                }
                return Ok(None);
            }
            version => break negotiate(connection, version, &packet[8..])?,
        }
    };
    let given = |name: &str| {
        parameters.get(name).map(|value| truncate_name(value)).filter(|value| !value.is_empty())
    };
    let user = given("user").ok_or_else(|| {
        Report::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        )
    })?;
    let database = given("database").unwrap_or(user).to_owned();
    let is_encrypted = handshake.is_some() || connection.socket().is_encrypted;
    let attempt =
        Attempt { address: connection.socket().client(), is_encrypted, user, database: &database };
    let (role, has_password) =
        access.authenticate(coordinator, connection, &attempt, handshake.as_ref()).await?;
    connection.put(&PgWireBackendMessage::Authentication(Authentication::Ok));
    let (tls, offers_tls) =
        (handshake.map(|handshake| handshake.shown), access.tls.load().is_some());
    Ok(Some(Login { role, database, has_password, parameters, tls, offers_tls }))
}

async fn decline(connection: &mut Connection) -> std::io::Result<()> {
    connection.put(&PgWireBackendMessage::SslResponse(SslResponse::Refuse));
    connection.flush().await
}

/// Reads the startup packet. A client that asks for a later minor version, or for extensions, is
/// sent what the server supports.
fn negotiate(
    connection: &mut Connection,
    version: u32,
    body: &[u8],
) -> Result<BTreeMap<String, String>, ConnectionError> {
    if version >> 16 != PROTOCOL >> 16 {
        let message = format!(
            "unsupported frontend protocol {}.{}: server supports 3.0 to 3.0",
            version >> 16,
            version & 0xffff
        );
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).into());
    }
    let (extensions, parameters): (BTreeMap<_, _>, BTreeMap<_, _>) =
        parameters(body)?.into_iter().partition(|(name, _)| name.starts_with("_pq_."));
    let spoken = if version >= NEWEST_PROTOCOL { NEWEST_PROTOCOL } else { PROTOCOL };
    if version != spoken || !extensions.is_empty() {
        let message =
            NegotiateProtocolVersion::new(spoken.cast_signed(), extensions.into_keys().collect());
        connection.put(&PgWireBackendMessage::NegotiateProtocolVersion(message));
    }
    Ok(parameters)
}

/// Names and values up to an empty name. They have no declared encoding, and are read as UTF-8.
fn parameters(body: &[u8]) -> Result<BTreeMap<String, String>, ConnectionError> {
    let invalid = || {
        ConnectionError::violation(
            "invalid startup packet layout: expected terminator as last byte",
        )
    };
    if body.last() != Some(&0) {
        return Err(invalid());
    }
    let mut texts = body[..body.len() - 1].split(|b| *b == 0);
    let mut parameters = BTreeMap::new();
    while let Some(name) = texts.next().filter(|name| !name.is_empty()) {
        let value = texts.next().ok_or_else(invalid)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        parameters.insert(text(name), text(value));
    }
    Ok(parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_without_its_end_is_refused() {
        assert!(parameters(b"user\0x").is_err());
        assert_eq!(parameters(b"user\0x\0\0").unwrap().len(), 1);
    }
}
