//! TLS for clients, and `partita certs`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Read;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;
use tests::client::psql::{self, admitted, refused};
use tests::client::raw::{Raw, SSL_REQUEST, message, query};
use tests::partita::{Partita, command};
use tests::process::{PROCESS_LIMIT, Signal};
use tests::wait;

fn certs(directory: &Path, hosts: &[&str]) -> bool {
    command(&["certs", directory.to_str().unwrap()]).args(hosts).output().unwrap().status.success()
}

/// A directory with certificates for 127.0.0.1.
fn directory() -> TempDir {
    let directory = tempfile::Builder::new().prefix("partita-tls-").tempdir().unwrap();
    assert!(certs(directory.path(), &["127.0.0.1"]));
    directory
}

fn path(directory: &TempDir, name: &str) -> String {
    directory.path().join(name).to_str().unwrap().to_owned()
}

/// A server with these certificates, and how psql reaches and verifies it.
fn start(directory: &TempDir, more: &[&str]) -> (Partita, String) {
    let tls =
        ["--tls-cert", &path(directory, "node.crt"), "--tls-key", &path(directory, "node.key")];
    let partita = Partita::start_with(
        directory.path(),
        &[&tls, more].concat(),
        &[("PARTITA_PASSWORD", "secret")],
    )
    .unwrap();
    let verified = format!(
        "host=127.0.0.1 port={} sslmode=verify-full sslrootcert={}",
        partita.address().port,
        path(directory, "ca.crt")
    );
    (partita, verified)
}

fn encrypted(
    partita: &Partita,
    directory: &TempDir,
) -> Raw<StreamOwned<ClientConnection, TcpStream>> {
    let mut raw = Raw::connect(partita.address().port);
    raw.write(SSL_REQUEST);
    let mut answer = [0];
    raw.0.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"S");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(path(directory, "ca.crt")).unwrap()).unwrap();
    #[expect(deprecated, reason = "only a second library of cryptography is post-quantum")]
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    Raw(StreamOwned::new(
        ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap(),
        raw.0,
    ))
}

#[test]
fn scram_is_bound_to_the_channel() {
    let directory = directory();
    let (partita, verified) = start(&directory, &["--auth", "password"]);
    let own =
        "SELECT current_setting('ssl'), ssl, version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let variants = [
        ("channel_binding=require", "on|t|TLSv1.3"),
        ("channel_binding=require ssl_max_protocol_version=TLSv1.2", "on|t|TLSv1.2"),
        ("channel_binding=disable", "on|t|TLSv1.3"),
        ("sslmode=disable", "on|f|"),
    ];
    for (variant, expected) in variants {
        assert_eq!(
            psql::run(&format!("{verified} password=secret {variant}"), own).as_deref(),
            Ok(expected),
            "{variant}"
        );
    }
    // The right password, from a client that has seen another certificate, or an offer without
    // PLUS.
    let relayed = [
        ("SCRAM-SHA-256-PLUS\0", ChannelBinding::tls_server_end_point(vec![0; 32])),
        ("SCRAM-SHA-256\0", ChannelBinding::unrequested()),
    ];
    for (mechanism, binding) in relayed {
        let mut raw = encrypted(&partita, &directory);
        raw.start(&[("user", "postgres")]);
        raw.receive().unwrap();
        let mut scram = ScramSha256::new(b"secret", binding);
        let length = u32::try_from(scram.message().len()).unwrap().to_be_bytes();
        raw.write(&message(b'p', &[mechanism.as_bytes(), &length, scram.message()].concat()));
        let mut answer = raw.receive().unwrap();
        if answer.kind == 'R' {
            scram.update(&answer.body[4..]).unwrap();
            raw.write(&message(b'p', scram.message()));
            answer = raw.receive().unwrap();
        }
        assert!(
            format!("{answer:?}").starts_with("FATAL 28000 SCRAM channel binding"),
            "{answer:?}"
        );
    }
}

#[test]
fn everything_after_the_request_is_encrypted() {
    let directory = directory();
    let (partita, verified) = start(&directory, &[]);
    let mut raw = Raw::connect(partita.address().port);
    raw.write(&[SSL_REQUEST, &message(0, b"\0\x03\0\0user\0postgres\0\0")[1..]].concat());
    assert_eq!(
        format!("{:?}", raw.until_ready()),
        "[FATAL 08P01 received unencrypted data after SSL request]"
    );

    assert_eq!(
        psql::run(&verified, "SELECT repeat('x', 100000) FROM generate_series(1, 50)")
            .unwrap()
            .len(),
        50 * 100_001 - 1
    );

    let mut sleeper = encrypted(&partita, &directory);
    sleeper.start(&[("user", "postgres")]);
    let key = sleeper.until_ready().into_iter().find(|message| message.kind == 'K').unwrap().body;
    sleeper.write(&query("SELECT pg_sleep(600)"));
    let is_asleep = || {
        psql::run(&verified, "SELECT 1 FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(600)'")
            .unwrap()
            == "1"
    };
    wait::until(PROCESS_LIMIT, || is_asleep().then_some(())).unwrap();
    let mut cancel = encrypted(&partita, &directory);
    cancel.write(&[&b"\0\0\0\x10\x04\xd2\x16\x2e"[..], &key].concat());
    assert!(
        sleeper
            .until_ready()
            .iter()
            .any(|message| message.kind == 'E' && message.field(b'C') == "57014")
    );
}

#[test]
fn sighup_reloads_the_certificate_and_certs_keeps_the_authority() {
    let directory = directory();
    let (partita, verified) = start(&directory, &[]);
    let renamed = format!("{verified} hostaddr=127.0.0.1 host=db.example");
    refused(&renamed, "does not match host name");
    let mut session = encrypted(&partita, &directory);
    session.start(&[("user", "postgres")]);
    session.until_ready();

    std::fs::copy(path(&directory, "ca.key"), path(&directory, "node.key")).unwrap();
    partita.process.signal(Signal::Hangup);
    wait::until(PROCESS_LIMIT, || {
        partita.process.log_end().contains("is not the key of").then_some(())
    })
    .unwrap();
    admitted(&verified);

    let authority = || std::fs::read(path(&directory, "ca.crt")).unwrap();
    let before = authority();
    assert!(certs(directory.path(), &["db.example", "::1"]));
    assert_eq!(authority(), before);
    for key in ["ca.key", "node.key"] {
        assert_eq!(
            std::fs::metadata(path(&directory, key)).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
    partita.process.signal(Signal::Hangup);
    wait::until(PROCESS_LIMIT, || psql::run(&renamed, "SELECT 1").ok()).unwrap();
    session.write(&query("SELECT 1"));
    assert_eq!(session.until_ready()[1].kind, 'D');

    assert!(!certs(directory.path(), &["db.example:7400"]));
    std::fs::remove_file(path(&directory, "ca.key")).unwrap();
    assert!(!certs(directory.path(), &["db.example"]));
    assert_eq!(authority(), before);
}

fn named(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

#[test]
fn the_channel_is_bound_with_the_hash_of_the_signature() {
    let directory = directory();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let mut parameters = named("127.0.0.1");
    // RFC 5280 allows 20 bytes, but clients accept more.
    parameters.serial_number = Some(vec![1_u8; 30].into());
    let certificate = parameters.self_signed(&key).unwrap().pem();
    std::fs::write(path(&directory, "node.key"), key.serialize_pem()).unwrap();
    for file in ["node.crt", "ca.crt"] {
        std::fs::write(path(&directory, file), &certificate).unwrap();
    }
    let (_partita, verified) = start(&directory, &["--auth", "password"]);
    admitted(&format!("{verified} password=secret channel_binding=require"));
}

#[test]
fn client_certificates_name_their_role() {
    let directory = directory();
    let authority = || {
        let mut parameters = named("clients");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
    };
    let (trusted, foreign) = (authority(), authority());
    let issue = |file: &str, name: &str, issuer: &CertifiedIssuer<'_, KeyPair>| {
        let (key, file) = (KeyPair::generate().unwrap(), path(&directory, file));
        std::fs::write(
            &file,
            named(name).signed_by(&key, issuer).unwrap().pem() + &key.serialize_pem(),
        )
        .unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        format!("sslcert={file} sslkey={file}")
    };
    let (own, anns, forged) = (
        issue("own", "postgres", &trusted),
        issue("ann", "ann", &trusted),
        issue("forged", "postgres", &foreign),
    );
    std::fs::write(path(&directory, "clients.crt"), trusted.pem()).unwrap();
    let rules = "hba = [\"hostssl postgres all all cert\", \
                 \"hostssl all all all scram-sha-256 clientcert=verify-ca\"]";
    std::fs::write(path(&directory, "partita.toml"), rules).unwrap();
    let more = [
        "--config",
        &path(&directory, "partita.toml"),
        "--tls-client-ca",
        &path(&directory, "clients.crt"),
    ];
    let (_partita, verified) = start(&directory, &more);

    let name = psql::run(
        &format!("{verified} {own}"),
        "SELECT client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
    );
    assert_eq!(name.as_deref(), Ok("/CN=postgres"));
    refused(&verified, "connection requires a valid client certificate");
    refused(
        &format!("{verified} {anns}"),
        "certificate authentication failed for user \"postgres\"",
    );
    assert!(psql::run(&format!("{verified} {forged}"), "SELECT 1").is_err());
    refused(&format!("{verified} sslmode=disable"), "no pg_hba.conf entry");

    psql::run(&format!("{verified} {own}"), "CREATE DATABASE other").unwrap();
    admitted(&format!("{verified} dbname=other {anns} password=secret"));
    refused(&format!("{verified} dbname=other {anns}"), "no password supplied");
    refused(
        &format!("{verified} dbname=other password=secret"),
        "connection requires a valid client certificate",
    );
}
