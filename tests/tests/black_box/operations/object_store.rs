//! Backups in an S3-compatible store: SeaweedFS.

use std::path::PathBuf;
use std::process::Command;

use tests::nodes::client_port;
use tests::partita::command;
use tests::process::Process;
use tests::wait;

use super::backups::{DIGEST, LARGE, Server};
use super::{curl, operator, outcome};
use crate::replication::{SOON, directory};

const IDENTITIES: &str = r#"{"identities": [{
    "name": "tests",
    "credentials": [{"accessKey": "key", "secretKey": "secret"}],
    "actions": ["Admin", "Read", "Write", "List"]
}]}"#;
const LOCATION: &str = "s3://backups/some where/deep";

fn program() -> Option<PathBuf> {
    let folders = std::env::split_paths(&std::env::var_os("PATH")?)
        .chain([tests::cache().join("seaweedfs/bin")])
        .collect::<Vec<_>>();
    folders.into_iter().map(|folder| folder.join("weed")).find(|path| path.is_file())
}

#[test]
fn a_backup_goes_to_a_bucket_and_comes_back() {
    let weed = program().expect("SeaweedFS is missing: `tests/install full` installs it");
    let (folder, port) = (directory(), client_port());
    let identities = folder.path().join("identities.json");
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
    let store = Process::start(store.current_dir(folder.path()), &folder.path().join("store.log"));
    let (server, target, endpoint) =
        (Server::new(2), Server::new(3), format!("http://127.0.0.1:{port}"));
    server.run(LARGE);
    let signed =
        ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "key:secret", "--request", "PUT"];
    let created = wait::until(SOON, || {
        (curl(&format!("{endpoint}/backups"), &signed).0 == 200).then_some(())
    });
    assert!(created.is_some(), "{}", store.log_end());

    let with_key = |mut command: Command, secret: &str| {
        let variables = [
            ("AWS_ENDPOINT", &*endpoint),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", secret),
        ];
        outcome(command.envs(variables).env("NO_PROXY", "127.0.0.1").env("AWS_REGION", "us-east-1"))
    };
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
