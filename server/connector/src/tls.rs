//! `sslmode`, and the certificate files of a client.

use std::fmt::Display;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use webpki::{CertRevocationList, OwnedCertRevocationList};

use crate::error::{Result, invalid};
use crate::parameters::Parameters;
use crate::verifier::Verifier;

/// From the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: [(&str, Mode); 6] = [
    ("disable", Mode::Disable),
    ("allow", Mode::Allow),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("verify-ca", Mode::VerifyCa),
    ("verify-full", Mode::VerifyFull),
];
const VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// What one attempt to log in asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encryption {
    Off,
    IfOffered,
    Required,
}

/// The contents of a file, or why it cannot be used.
type Loaded<T> = std::result::Result<T, String>;

/// The TLS parameters.
pub(crate) struct Tls {
    mode: Mode,
    /// A fault in the files fails only the attempts that need them.
    pub(crate) client: Loaded<ClientConfig>,
}

impl Tls {
    pub(crate) fn new(parameters: &Parameters) -> Result<Self> {
        let has_system_roots = parameters.get("sslrootcert") == Some("system");
        let mode = match parameters.choice("sslmode", &MODES)? {
            // Anybody can get a certificate from a public authority, so its name must be checked.
            Some(mode) if has_system_roots && mode != Mode::VerifyFull => {
                return Err(invalid("sslrootcert=system needs sslmode=verify-full"));
            }
            Some(mode) => mode,
            None if has_system_roots => Mode::VerifyFull,
            None if parameters.get("requiressl") == Some("1") => Mode::Require,
            None => Mode::Prefer,
        };
        parameters.choice("sslnegotiation", &[("postgres", ())])?;
        let allowed = parameters.choice("ssl_min_protocol_version", &VERSIONS)?.unwrap_or(2)
            ..=parameters.choice("ssl_max_protocol_version", &VERSIONS)?.unwrap_or(3);
        let versions: Vec<_> = [(2, &TLS12), (3, &TLS13)]
            .into_iter()
            .filter_map(|(minor, version)| allowed.contains(&minor).then_some(version))
            .collect();
        let provider = Arc::new(crypto_provider());
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|_| invalid("the TLS versions must include TLSv1.2 or TLSv1.3"))?;
        let client = roots(parameters, mode).and_then(|roots| {
            let (revoked, checks_name) = (revocation_lists(parameters)?, mode == Mode::VerifyFull);
            let verifier = Arc::new(Verifier { roots, revoked, checks_name, algorithms });
            let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
            let mut config = match identity(parameters)? {
                Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
                None => builder.with_no_client_auth(),
            };
            config.enable_sni = parameters.get("sslsni") != Some("0");
            Ok(config)
        });
        Ok(Self { mode, client })
    }

    /// The attempts at one TCP address, in their order.
    pub(crate) fn attempts(&self) -> &'static [Encryption] {
        match self.mode {
            Mode::Disable => &[Encryption::Off],
            Mode::Allow => &[Encryption::Off, Encryption::Required],
            Mode::Prefer => &[Encryption::IfOffered, Encryption::Off],
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => &[Encryption::Required],
        }
    }
}

/// If there are any, they are used in every mode.
fn roots(parameters: &Parameters, mode: Mode) -> Loaded<Option<Vec<CertificateDer<'static>>>> {
    match parameters.path("sslrootcert", ".postgresql/root.crt") {
        Some(path) if path == Path::new("system") => {
            Ok(Some(rustls_native_certs::load_native_certs().certs))
        }
        Some(path) if path.exists() => read_all(&path).map(Some),
        _ if mode < Mode::VerifyCa => Ok(None),
        path => Err(format!(
            "this sslmode needs root certificates (sslrootcert), and {:?} does not exist",
            path.unwrap_or_default()
        )),
    }
}

fn revocation_lists(parameters: &Parameters) -> Loaded<Vec<CertRevocationList<'static>>> {
    let Some(path) = existing(parameters, "sslcrl", ".postgresql/root.crl") else {
        return Ok(Vec::new());
    };
    read_all::<CertificateRevocationListDer<'static>>(&path)?
        .iter()
        .map(|list| match OwnedCertRevocationList::from_der(list) {
            Ok(list) => Ok(list.into()),
            Err(error) => Err(unusable(&path, error)),
        })
        .collect()
}

/// The client's certificate with its key.
fn identity(parameters: &Parameters) -> Loaded<Option<SingleCertAndKey>> {
    let Some(certificate) = existing(parameters, "sslcert", ".postgresql/postgresql.crt") else {
        return Ok(None);
    };
    let path =
        parameters.path("sslkey", ".postgresql/postgresql.key").ok_or("sslkey is missing")?;
    let metadata = path.metadata().map_err(|error| unusable(&path, error))?;
    // Root may share a key with a group.
    let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    if metadata.mode() & forbidden != 0 {
        return Err(unusable(&path, "other users have access to it; set its permissions to 0600"));
    }
    let bytes = std::fs::read(&path).map_err(|error| unusable(&path, error))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes)
        .ok()
        .or_else(|| PrivateKeyDer::try_from(bytes).ok())
        .and_then(|key| rustls::crypto::ring::sign::any_supported_type(&key).ok())
        .ok_or_else(|| unusable(&path, "it has no unencrypted RSA, ECDSA or Ed25519 key"))?;
    Ok(Some(CertifiedKey::new(read_all(&certificate)?, key).into()))
}

fn existing(parameters: &Parameters, key: &str, default: &str) -> Option<PathBuf> {
    parameters.path(key, default).filter(|path| path.exists())
}

/// The objects of a PEM file, at least one.
fn read_all<T: PemObject>(path: &Path) -> Loaded<Vec<T>> {
    let read: std::result::Result<Vec<T>, pem::Error> =
        T::pem_file_iter(path).and_then(Iterator::collect);
    match read {
        Ok(all) if all.is_empty() => Err(unusable(path, "it has nothing of that kind in PEM")),
        read => read.map_err(|error| unusable(path, error)),
    }
}

fn unusable(path: &Path, cause: impl Display) -> String {
    format!("cannot use {}: {cause}", path.display())
}

/// The cryptography of TLS, for clients and servers.
#[expect(deprecated, reason = "only a second library of cryptography is post-quantum")]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
