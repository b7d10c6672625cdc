//! Backups in an S3-compatible store: SeaweedFS.

mod slow_link;

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use tests::nodes::client_port;
use tests::partita::command;
use tests::process::Process;
use tests::wait;

use super::backups::{DIGEST, LARGE, Server};
use super::{curl, operator, outcome};
use crate::cluster::replication::{SOON, directory};

const IDENTITIES: &str = r#"{"identities": [{
    "name": "tests",
    "credentials": [{"accessKey": "key", "secretKey": "secret"}],
    "actions": ["Admin", "Read", "Write", "List"]
}]}"#;
const LOCATION: &str = "s3://backups/some where/deep";

/// So many requests of each kind fail in an outage: more than the S3 client's default of retries.
const FAILURES: usize = 13;

/// Requests by their kind.
type Counts = Arc<Mutex<HashMap<String, usize>>>;

/// Starts the store with its bucket, and returns its port.
fn start_store(folder: &Path) -> (Process, u16) {
    let (weed, port) = (tests::installed("seaweedfs", "weed"), client_port());
    let identities = folder.join("identities.json");
    std::fs::write(&identities, IDENTITIES).unwrap();
    let mut store = Command::new(weed);
    store.args([
        "server",
        "-ip=127.0.0.1",
        "-dir=.",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=64",
        "-volume.max=32",
        "-volume.minFreeSpace=1MiB",
    ]);
    store.args([
        "-s3",
        "-s3.config=identities.json",
        "-s3.port.iceberg=0",
        &format!("-s3.port={port}"),
        &format!("-s3.port.grpc={}", client_port()),
    ]);
    store.args(["master", "volume", "filer"].into_iter().flat_map(|part| {
        ["port", "port.grpc"].map(|kind| format!("-{part}.{kind}={}", client_port()))
    }));
    let store = Process::start(store.current_dir(folder), &folder.join("store.log"));
    let created = wait::until(SOON, || (put(port, "backups") == 200).then_some(()));
    assert!(created.is_some(), "{}", store.log_end());
    (store, port)
}

fn put(port: u16, path: &str) -> u16 {
    let signed =
        ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "key:secret", "--request", "PUT"];
    curl(&format!("http://127.0.0.1:{port}/{path}"), &signed).0
}

fn with_store(mut command: Command, port: u16, secret: &str) -> Result<String, String> {
    outcome(command.env("AWS_ENDPOINT", format!("http://127.0.0.1:{port}")).envs([
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("AWS_REGION", "us-east-1"),
        ("NO_PROXY", "127.0.0.1"),
        // A store without TLS needs no system certificates.
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", ""),
    ]))
}

/// Passes one request to the store. The first ones of each kind get 503, then one loses its answer,
/// and one the end of it.
fn relay(mut client: &TcpStream, port: u16, counts: &Counts) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    let head: Vec<String> =
        (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some((method, target)) = head.first().and_then(|line| line.split_once(' ')) else {
        return Ok(());
    };
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let kind = if target.contains("list-type") { "LIST" } else { method };
    let count = *counts.lock().unwrap().entry(kind.to_owned()).and_modify(|n| *n += 1).or_insert(1);
    if count < FAILURES - 1 {
        return client.write_all(b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\n\r\n");
    }
    let (mut store, mut answer) = (TcpStream::connect(("127.0.0.1", port))?, Vec::new());
    store.write_all(format!("{}\r\nconnection: close\r\n\r\n", head.join("\r\n")).as_bytes())?;
    store.write_all(&body)?;
    store.read_to_end(&mut answer)?;
    match count {
        ..FAILURES => Ok(()),
        FAILURES => client.write_all(&answer[..answer.len() - 8]),
        _ => client.write_all(&answer),
    }
}

#[test]
fn each_kind_of_request_outlasts_an_outage() {
    let (folder, counts) = (directory(), Counts::default());
    let (_store, store_port) = start_store(folder.path());
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, shared) = (proxy.local_addr().unwrap().port(), Arc::clone(&counts));
    std::thread::spawn(move || {
        proxy.incoming().flatten().for_each(|client| _ = relay(&client, store_port, &shared));
    });
    // The backup removes this remnant of an earlier one.
    assert_eq!(put(store_port, "backups/shop/000001/rows/9-9"), 200);
    let (server, target, location) = (Server::new(1), Server::new(1), "s3://backups/shop");
    server.run("CREATE TABLE t AS SELECT 7 AS n");
    for (command, kinds) in [
        (operator(server.partita.address(), &["backup", "--to", location]), 4),
        (command(&["backup", "verify", "--from", location]), 2),
        (operator(target.partita.address(), &["restore", "--from", location]), 2),
    ] {
        with_store(command, port, "secret").unwrap();
        let seen = std::mem::take(&mut *counts.lock().unwrap());
        assert_eq!(seen.values().filter(|count| **count >= FAILURES).count(), kinds, "{seen:?}");
    }
    assert_eq!(target.run("TABLE t"), "7");
}

#[test]
fn a_backup_goes_to_a_bucket_and_comes_back() {
    let folder = directory();
    let (_store, port) = start_store(folder.path());
    let (server, target) = (Server::new(2), Server::new(3));
    server.run(LARGE);
    let with_key = |command: Command, secret: &str| with_store(command, port, secret);
    let back_up =
        || operator(server.partita.address(), &["backup", "--incremental", "--to", LOCATION]);
    assert!(with_key(back_up(), "wrong").unwrap_err().contains("s3://backups/"));
    with_key(back_up(), "secret").unwrap();
    server
        .run("UPDATE large SET pad = 'short' WHERE id % 3 = 0; DELETE FROM large WHERE id % 7 = 0");
    assert!(with_key(back_up(), "secret").unwrap().contains("(incremental"));
    assert_eq!(
        with_key(command(&["backup", "verify", "--from", LOCATION]), "secret")
            .unwrap()
            .matches("is intact")
            .count(),
        2
    );
    with_key(operator(target.partita.address(), &["restore", "--from", LOCATION]), "secret")
        .unwrap();
    assert_eq!(target.run(DIGEST), server.run(DIGEST));
}
