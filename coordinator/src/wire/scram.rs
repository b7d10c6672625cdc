//! The server's side of SCRAM-SHA-256 and SCRAM-SHA-256-PLUS (RFC 5802, RFC 7677): messages in,
//! messages out, no I/O.
//!
//! ```text
//! client   n,,n=,r=CLIENT    the header says whether it binds the exchange to the TLS channel
//! server   r=CLIENTSERVER,s=salt,i=iterations
//! client   c=base64(header ++ channel),r=CLIENTSERVER,p=proof
//! server   v=signature
//! ```

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use common::error::Report;
use common::sqlstate::SqlState;
use schema::passwords::{Key, ScramVerifier, hash, sign};
use subtle::ConstantTimeEq;

const PLAIN: &str = "SCRAM-SHA-256";
const PLUS: &str = "SCRAM-SHA-256-PLUS";
const NONCE_BYTES: usize = 18;

/// The mechanisms to offer; `end_point` is the channel's binding data, if it has any.
pub(super) fn mechanisms(end_point: Option<&[u8]>) -> Vec<String> {
    end_point.map(|_| PLUS).into_iter().chain([PLAIN]).map(str::to_owned).collect()
}

/// An exchange after the client's first message.
pub(super) struct Exchange {
    verifier: ScramVerifier,
    /// What the client's `c=` must be.
    binding: String,
    nonce: String,
    /// The client's first message without its header.
    client_first: String,
    server_first: String,
}

impl Exchange {
    /// Reads the client's first message. The user name in it is ignored: the startup packet has
    /// named the role.
    pub(super) fn start(
        verifier: ScramVerifier,
        mechanism: &[u8],
        message: &[u8],
        end_point: Option<&[u8]>,
    ) -> Result<Self, Report> {
        let channel = match end_point {
            Some(end_point) if mechanism == PLUS.as_bytes() => Some(end_point),
            _ if mechanism == PLAIN.as_bytes() => None,
            _ => {
                return Err(Report::new(
                    SqlState::PROTOCOL_VIOLATION,
                    "client selected an invalid SASL authentication mechanism",
                ));
            }
        };
        let message = text(message)?;
        let [flag, identity, bare] = message.splitn(3, ',').collect::<Vec<_>>()[..] else {
            return Err(malformed("The header is missing."));
        };
        match (flag, channel) {
            ("p=tls-server-end-point", Some(_)) | ("n", None) => {}
            ("y", None) if end_point.is_none() => {}
            // The client could bind, and believes that the server cannot: an intermediary has
            // removed the mechanism from the offer.
            ("y", None) => {
                let report = Report::new(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    "SCRAM channel binding negotiation error",
                );
                return Err(report.with_detail(
                    "The client supports channel binding but thinks that the server does not.",
                ));
            }
            _ => return Err(malformed("The channel binding does not fit the selected mechanism.")),
        }
        if !identity.is_empty() || bare.starts_with("m=") {
            return Err(Report::unsupported(
                "a SCRAM authorization identity or mandatory extension",
            ));
        }
        let mut attributes = bare.split(',');
        attribute(attributes.next(), "n=")?;
        let client_nonce = attribute(attributes.next(), "r=")?;
        if !client_nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(malformed("The nonce has characters that are not printable."));
        }
        let nonce = format!("{client_nonce}{}", BASE64.encode(rand::random::<[u8; NONCE_BYTES]>()));
        let server_first =
            format!("r={nonce},s={},i={}", BASE64.encode(&verifier.salt), verifier.iterations);
        let binding = BASE64.encode([flag.as_bytes(), b",,", channel.unwrap_or_default()].concat());
        Ok(Self { verifier, binding, nonce, client_first: bare.to_owned(), server_first })
    }

    /// The server's first message.
    pub(super) fn challenge(&self) -> &str {
        &self.server_first
    }

    /// Reads the client's last message. Returns the server's last one, or `None` for a wrong
    /// password.
    pub(super) fn finish(&self, message: &[u8]) -> Result<Option<String>, Report> {
        let (signed, proof) =
            text(message)?.rsplit_once(",p=").ok_or_else(|| malformed("The proof is missing."))?;
        let mut attributes = signed.split(',');
        if attribute(attributes.next(), "c=")? != self.binding {
            return Err(Report::new(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                "SCRAM channel binding check failed",
            ));
        }
        if attribute(attributes.next(), "r=")? != self.nonce {
            return Err(malformed("The nonce does not match."));
        }
        let proof = BASE64.decode(proof).ok().and_then(|proof| Key::try_from(proof).ok());
        let proof = proof.ok_or_else(|| malformed("The proof is not 32 bytes in base64."))?;
        let transcript = format!("{},{},{signed}", self.client_first, self.server_first);
        let signature = sign(&self.verifier.stored_key, transcript.as_bytes());
        let client_key: Key = std::array::from_fn(|at| proof[at] ^ signature[at]);
        let is_proven = bool::from(hash(&client_key).ct_eq(&self.verifier.stored_key));
        Ok(is_proven.then(|| {
            format!("v={}", BASE64.encode(sign(&self.verifier.server_key, transcript.as_bytes())))
        }))
    }
}

fn text(message: &[u8]) -> Result<&str, Report> {
    types::text::utf8::read_text(message).map_err(|_| malformed("The message is not text."))
}

fn attribute<'a>(found: Option<&'a str>, prefix: &str) -> Result<&'a str, Report> {
    found
        .and_then(|found| found.strip_prefix(prefix))
        .ok_or_else(|| malformed(&format!("Expected attribute \"{prefix}\".")))
}

fn malformed(detail: &str) -> Report {
    Report::new(SqlState::PROTOCOL_VIOLATION, "malformed SCRAM message").with_detail(detail)
}
