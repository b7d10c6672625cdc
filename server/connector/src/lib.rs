//! Opens SQL connections for the commands of `partita` and for subscriptions, with libpq's
//! parameters and their meaning. `tokio-postgres` speaks the protocol. It reads no environment or
//! file, knows no certificates, and has no time limit for a login, so those parts are here.
//!
//! | module | contents |
//! | --- | --- |
//! | `syntax` | URLs and `key=value` strings |
//! | `parameters` | the keys, and their values from the string, a service and the environment |
//! | `hosts` | the list of hosts, and sockets |
//! | [`passwords`] | the password file, and the forms in which a password is tried |
//! | `tls`, `verifier` | `sslmode` and its files; the check of the server's certificate |
//! | `certificate` | a certificate's subject and its hash for channel binding |
//! | `connect` | the attempts, host by host |
//! | `replication` | the connection that reads a replication slot |
//!
//! Invariants: no error quotes a password. A parameter that asks for protection either has its
//! effect or is refused.

mod certificate;
mod connect;
pub mod error;
mod hosts;
mod parameters;
pub mod passwords;
mod replication;
mod syntax;
mod tls;
mod verifier;

pub use certificate::{CertificateSubject, end_point};
pub use connect::Connector;
pub use replication::Replication;
pub use tls::crypto_provider;
