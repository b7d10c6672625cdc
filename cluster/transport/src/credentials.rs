//! What all connections of one node share: the cluster that it belongs to, and its certificates.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rpc::error::RpcError;
use rpc::identity::{ClusterId, Membership};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::{CONNECT_TIMEOUT, root_cause};

/// What TLS negotiates for a [socket](crate::socket), and for gRPC.
pub(crate) const SOCKET_PROTOCOL: &[u8] = b"partita";
const GRPC_PROTOCOL: &[u8] = b"h2";

/// Who a node is to the others. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    pub membership: Membership,
    tls: Option<Arc<ClusterTls>>,
}

struct ClusterTls {
    server: Arc<ServerConfig>,
    socket_client: Arc<ClientConfig>,
    grpc_client: ClientTlsConfig,
}

impl std::fmt::Debug for ClusterTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterTls").finish_non_exhaustive()
    }
}

impl Credentials {
    /// For a node that uses mutual TLS, with `ca.crt`, `node.crt` and `node.key` of a directory.
    pub fn with_tls(directory: &Path) -> Result<Self, RpcError> {
        let failed = |path: &Path, error: &(dyn Error + 'static)| RpcError::Certificates {
            path: path.display().to_string(),
            cause: root_cause(error),
        };
        let read = |name: &str| {
            let path = directory.join(name);
            std::fs::read(&path).map_err(|error| failed(&path, &error))
        };
        let tls = ClusterTls::new(&read("ca.crt")?, &read("node.crt")?, &read("node.key")?);
        let tls = tls.map_err(|error| failed(directory, &*error))?;
        Ok(Self { membership: Membership::default(), tls: Some(Arc::new(tls)) })
    }

    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.membership.cluster()
    }

    /// Admits only holders of the cluster's certificates.
    pub(crate) fn acceptor(&self) -> Option<TlsAcceptor> {
        self.tls.as_ref().map(|tls| Arc::clone(&tls.server).into())
    }

    /// For a socket to `host:port`, with the name that its certificate must have.
    pub(crate) fn connector(
        &self,
        address: &str,
    ) -> io::Result<Option<(TlsConnector, ServerName<'static>)>> {
        let Some(tls) = &self.tls else { return Ok(None) };
        let name = ServerName::try_from(host(address).to_owned()).map_err(io::Error::other)?;
        Ok(Some((Arc::clone(&tls.socket_client).into(), name)))
    }

    /// gRPC's endpoint at `host:port`, whose certificate must name that host.
    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .ok()
            .filter(|endpoint| endpoint.uri().port().is_some() && endpoint.uri().path() == "/")
            .ok_or("not of the form host:port")?;
        let Some(tls) = &self.tls else { return Ok(endpoint) };
        endpoint
            .tls_config(tls.grpc_client.clone().domain_name(host(address)))
            .map_err(|error| root_cause(&error))
    }
}

impl ClusterTls {
    fn new(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, Box<dyn Error>> {
        #[expect(deprecated, reason = "only a second library of cryptography is post-quantum")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let chain = |pem| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain(authority)?);
        let roots = Arc::new(roots);
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(chain(certificate)?, PrivateKeyDer::from_pem_slice(key)?)?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain(certificate)?, PrivateKeyDer::from_pem_slice(key)?)?;
        server.alpn_protocols = vec![SOCKET_PROTOCOL.to_vec(), GRPC_PROTOCOL.to_vec()];
        client.alpn_protocols.clone_from(&server.alpn_protocols);
        let grpc_client = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(authority))
            .identity(Identity::from_pem(certificate, key))
            .timeout(CONNECT_TIMEOUT);
        Ok(Self { server: Arc::new(server), socket_client: Arc::new(client), grpc_client })
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}
