//! TLS for clients: the server's certificate, the authorities that sign client certificates, and
//! what a handshake has established.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use connector::{CertificateSubject, end_point};
use rpc::coordinator_api::SessionTls;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ProtocolVersion, RootCertStore, ServerConfig, ServerConnection};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::wire::socket::Socket;

/// PEM files.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The server's certificate, then those of intermediate authorities.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The authorities whose client certificates are accepted; without it none is asked for.
    pub client_authorities: Option<PathBuf>,
}

/// The contents of [`TlsFiles`], ready for handshakes.
pub struct Tls {
    acceptor: TlsAcceptor,
    /// For clients that begin with the handshake, which must name the protocol.
    direct: TlsAcceptor,
    end_point: Option<Vec<u8>>,
}

/// What a handshake has established.
pub(super) struct Handshake {
    /// The hash of the certificate that the server presented, for SCRAM's channel binding; `None`
    /// if its algorithm defines none.
    pub(super) end_point: Option<Vec<u8>>,
    /// Whether the client presented a certificate. One that does not verify fails the handshake.
    pub(super) has_client_certificate: bool,
    pub(super) common_name: Option<String>,
    pub(super) shown: SessionTls,
}

impl Tls {
    /// Reads and checks the files.
    pub fn load(files: &TlsFiles) -> Result<Self, Report> {
        let provider = Arc::new(connector::crypto_provider());
        let chain = certificates(&files.certificate)?;
        let key = PrivateKeyDer::from_pem_file(&files.key)
            .map_err(|error| unusable(&files.key, error))?;
        let key = provider
            .key_provider
            .load_private_key(key)
            .map_err(|error| unusable(&files.key, error))?;
        // rustls' own check refuses X.509 version 1, which `openssl x509 -req` makes and clients
        // accept.
        if key.public_key().is_some_and(|public| memchr::memmem::find(&chain[0], &public).is_none())
        {
            return Err(unusable(
                &files.key,
                format!("it is not the key of {}", files.certificate.display()),
            ));
        }
        let end_point = end_point(&chain[0]);
        let verifier = client_verifier(files.client_authorities.as_deref(), &provider)?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Report::internal(error.to_string()))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key))));
        // PostgreSQL's clients do not resume sessions, and each login checks the client's
        // certificate again.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let mut direct = config.clone();
        direct.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(Self { acceptor: Arc::new(config).into(), direct: Arc::new(direct).into(), end_point })
    }

    /// For another port with the same certificate.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }

    pub(super) async fn accept(
        &self,
        socket: Socket,
        is_direct: bool,
    ) -> io::Result<(Box<TlsStream<Socket>>, Handshake)> {
        let acceptor = if is_direct { &self.direct } else { &self.acceptor };
        let stream = Box::new(acceptor.accept(socket).await?);
        let connection = stream.get_ref().1;
        if is_direct && connection.alpn_protocol().is_none() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "direct TLS without ALPN"));
        }
        let presented = connection.peer_certificates().and_then(<[_]>::first);
        let client = presented.and_then(|certificate| CertificateSubject::of(certificate));
        let client_dn = client.as_ref().and_then(CertificateSubject::distinguished_name);
        let handshake = Handshake {
            end_point: self.end_point.clone(),
            has_client_certificate: presented.is_some(),
            common_name: client.and_then(|client| client.common_name()),
            shown: shown(connection, client_dn),
        };
        Ok((stream, handshake))
    }
}

fn unusable(path: &Path, cause: impl std::fmt::Display) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, format!("{}: {cause}", path.display()))
}

/// The certificates of a file, at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Report> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let read = read.map_err(|error| unusable(path, error))?;
    if read.is_empty() {
        Err(unusable(path, "it has no certificate in PEM format"))
    } else {
        Ok(read)
    }
}

/// A client may come without a certificate: the authentication rules decide who needs one.
fn client_verifier(
    authorities: Option<&Path>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, Report> {
    let Some(path) = authorities else { return Ok(WebPkiClientVerifier::no_client_auth()) };
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| unusable(path, error))?;
    }
    let builder =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
    builder.allow_unauthenticated().build().map_err(|error| unusable(path, error))
}

/// The row of pg_stat_ssl.
fn shown(connection: &ServerConnection, client_dn: Option<String>) -> SessionTls {
    let version = if connection.protocol_version() == Some(ProtocolVersion::TLSv1_3) {
        "TLSv1.3"
    } else {
        "TLSv1.2"
    };
    let cipher = connection
        .negotiated_cipher_suite()
        .and_then(|suite| suite.suite().as_str())
        .unwrap_or_default();
    let bits = if cipher.contains("AES_128") { 128 } else { 256 };
    SessionTls {
        version: version.to_owned(),
        cipher: cipher.replace("TLS13_", "TLS_"),
        bits,
        client_dn,
    }
}
