//! `partita certs`: the directory that `--cluster-tls` takes.
//!
//! `ca.crt` and `ca.key` are the cluster's certificate authority, created once and never
//! overwritten. `node.crt` and `node.key` are issued again by each run, for servers and clients
//! alike, since every node is both.

use std::error::Error;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use common::error::Report;
use common::sqlstate::SqlState;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, DnsName, UnixTime};
use rustls::server::WebPkiClientVerifier;

use crate::error::{ServerError, plain};
use crate::listeners;

const AUTHORITY_NAME: &str = "Partita cluster authority";
const NODE_NAME: &str = "Partita node";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const AUTHORITY_DAYS: u32 = 30 * 365;
const NODE_DAYS: u32 = 10 * 365;
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

type Failure = Box<dyn Error>;

/// Writes the certificates for these hosts.
pub(crate) fn run(directory: &Path, hosts: &[String]) -> Result<(), ServerError> {
    issue(directory, hosts).map_err(|cause| {
        let report = Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            cause.downcast_ref::<io::Error>().map_or_else(|| cause.to_string(), plain),
        );
        ServerError::part(format!("cannot create certificates in {}", directory.display()))(report)
    })?;
    listeners::say_ready(&format!(
        "{} is valid for {}",
        directory.join("node.crt").display(),
        hosts.join(", ")
    ));
    Ok(())
}

fn issue(directory: &Path, hosts: &[String]) -> Result<(), Failure> {
    let hosts: Vec<String> =
        hosts.iter().map(|host| checked_host(host)).collect::<Result<_, _>>()?;
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let issuer = authority(directory)?;
    let mut node = parameters(NODE_NAME, hosts, NODE_DAYS)?;
    node.is_ca = IsCa::ExplicitNoCa;
    node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    node.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    node.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    let certificate = node.signed_by(&key, &issuer)?;
    verify(certificate.der(), &directory.join("ca.crt")).map_err(|cause| {
        format!("ca.crt and ca.key are not an authority that this command has created ({cause})")
    })?;
    write(&directory.join("node.key"), &key.serialize_pem(), SECRET)?;
    Ok(write(&directory.join("node.crt"), &certificate.pem(), PUBLIC)?)
}

fn checked_host(host: &str) -> Result<String, Failure> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.parse::<IpAddr>().is_err()
        && DnsName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_err()
    {
        return Err(format!(
            "\"{host}\" is neither a host name nor an IP address; give it without a port"
        )
        .into());
    }
    Ok(host.to_owned())
}

/// The directory's authority; a new one if it has none.
fn authority(directory: &Path) -> Result<Issuer<'static, KeyPair>, Failure> {
    let mut authority = parameters(AUTHORITY_NAME, Vec::new(), AUTHORITY_DAYS)?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let (certificate_path, key_path) = (directory.join("ca.crt"), directory.join("ca.key"));
    let key = match (certificate_path.try_exists()?, key_path.try_exists()?) {
        (true, true) => KeyPair::from_pem(&fs::read_to_string(&key_path)?)?,
        (false, false) => {
            let key = KeyPair::generate()?;
            write(&key_path, &key.serialize_pem(), SECRET)?;
            write(&certificate_path, &authority.self_signed(&key)?.pem(), PUBLIC)?;
            key
        }
        _ => {
            return Err("it has only one of ca.crt and ca.key; an existing authority is never \
                        replaced"
                .into());
        }
    };
    Ok(Issuer::new(authority, key))
}

/// Valid from yesterday on, for machines whose clocks are behind.
fn parameters(name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams, Failure> {
    let now = rcgen::date_time_ymd(1970, 1, 1)
        + Duration::from_micros(u64::try_from(SystemClock::new().unix_micros())?);
    let mut parameters = CertificateParams::new(hosts)?;
    parameters.distinguished_name.push(DnType::CommonName, name);
    (parameters.not_before, parameters.not_after) = (now - DAY, now + DAY * days);
    Ok(parameters)
}

/// Checks a certificate as its peers will.
fn verify(certificate: &CertificateDer<'_>, authority: &Path) -> Result<(), Failure> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(
        Arc::new(roots),
        Arc::new(connector::crypto_provider()),
    )
    .build()?;
    verifier.verify_client_cert(certificate, &[], UnixTime::now())?;
    Ok(())
}

/// Replaces a file in one step; a key is at no time readable by others.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let temporary = path.with_extension("new");
    _ = fs::remove_file(&temporary);
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
    // The umask does not apply: certificates are public.
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)
}
