//! What a client meets first: authentication, TLS and the wire protocol.

pub(crate) mod authentication;
mod protocol;
mod tls;
mod wire;
