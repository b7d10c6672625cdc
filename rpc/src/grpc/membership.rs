//! What all connections of one node share: the cluster that it belongs to, and its certificates.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig};

use crate::error::RpcError;
use crate::grpc::{CONNECT_TIMEOUT, root_cause};
use crate::identity::ClusterId;

/// A node's membership of a cluster. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    cluster: Arc<OnceLock<ClusterId>>,
    tls: Option<ClusterTls>,
}

#[derive(Clone)]
struct ClusterTls {
    authority: Certificate,
    node: Identity,
}

impl std::fmt::Debug for ClusterTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterTls").finish_non_exhaustive()
    }
}

impl Membership {
    /// For a node that uses mutual TLS, with `ca.crt`, `node.crt` and `node.key` of a directory.
    pub fn with_tls(directory: &Path) -> Result<Self, RpcError> {
        let failed = |path: &Path, error: &(dyn std::error::Error + 'static)| {
            RpcError::Certificates { path: path.display().to_string(), cause: root_cause(error) }
        };
        let read = |name: &str| {
            let path = directory.join(name);
            std::fs::read(&path).map_err(|error| failed(&path, &error))
        };
        let tls = ClusterTls {
            authority: Certificate::from_pem(read("ca.crt")?),
            node: Identity::from_pem(read("node.crt")?, read("node.key")?),
        };
        let membership = Self { cluster: Arc::default(), tls: Some(tls) };
        membership.server().map_err(|error| failed(directory, &error))?;
        Ok(membership)
    }

    /// The cluster; `None` until the node has joined one.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// Joins a cluster for good, unless the node belongs to one; returns the one that it belongs
    /// to.
    pub fn join(&self, cluster: ClusterId) -> ClusterId {
        *self.cluster.get_or_init(|| cluster)
    }

    /// A server that admits only holders of the cluster's certificates, if it has any.
    pub(super) fn server(&self) -> Result<Server, tonic::transport::Error> {
        let Some(tls) = &self.tls else { return Ok(Server::builder()) };
        let config = ServerTlsConfig::new()
            .identity(tls.node.clone())
            .client_ca_root(tls.authority.clone())
            .timeout(CONNECT_TIMEOUT);
        Server::builder().tls_config(config)
    }

    /// The endpoint at `host:port`, whose certificate must name that host.
    pub(super) fn endpoint(&self, address: &str) -> Result<Endpoint, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .ok()
            .filter(|endpoint| endpoint.uri().port().is_some() && endpoint.uri().path() == "/")
            .ok_or("not of the form host:port")?;
        let Some(tls) = &self.tls else { return Ok(endpoint) };
        let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let config =
            ClientTlsConfig::new().ca_certificate(tls.authority.clone()).identity(tls.node.clone());
        endpoint
            .tls_config(config.domain_name(host).timeout(CONNECT_TIMEOUT))
            .map_err(|error| root_cause(&error))
    }
}
