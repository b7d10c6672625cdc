//! Authentication without TLS: passwords, the default policy, rules, what a role and a database
//! allow, Unix sockets.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};
use tempfile::TempDir;
use tests::client::psql::{self, admitted, refused};
use tests::client::raw::{Raw, message};
use tests::client::{Address, Client};
use tests::partita::{Cluster, Partita};
use tests::process::{PROCESS_LIMIT, Signal};
use tests::wait;

const FAILED: &str = "password authentication failed";

fn directory() -> TempDir {
    tempfile::Builder::new().prefix("partita-auth-").tempdir().unwrap()
}

fn host(address: &Address) -> String {
    format!("host=127.0.0.1 port={}", address.port)
}

/// This machine's own address on its network, which is not loopback.
pub(crate) fn own_address() -> Option<std::net::Ipv4Addr> {
    let addresses = Command::new("hostname").arg("-I").output().ok()?.stdout;
    String::from_utf8(addresses).unwrap().split_whitespace().find_map(|word| word.parse().ok())
}

/// A server that asks everybody for a password, and how its superuser connects.
fn with_passwords(directory: &TempDir) -> (Partita, String) {
    let partita = Partita::start_with(
        directory.path(),
        &["--auth", "password"],
        &[("PARTITA_PASSWORD", "first")],
    )
    .unwrap();
    let superuser = format!("{} password=first", host(partita.address()));
    (partita, superuser)
}

/// Runs SCRAM; returns the server's salt and iterations, and its last message.
fn scram(port: u16, user: &str, password: &str) -> (String, String) {
    let mut raw = Raw::connect(port);
    raw.start(&[("user", user), ("database", "missing")]);
    assert_eq!(raw.receive().unwrap().body, b"\0\0\0\x0aSCRAM-SHA-256\0\0");
    let mut scram = ScramSha256::new(password.as_bytes(), ChannelBinding::unsupported());
    let length = u32::try_from(scram.message().len()).unwrap().to_be_bytes();
    raw.write(&message(b'p', &[b"SCRAM-SHA-256\0", &length[..], scram.message()].concat()));
    let challenge = raw.receive().unwrap().body.split_off(4);
    scram.update(&challenge).unwrap();
    raw.write(&message(b'p', scram.message()));
    let last = format!("{:?}", raw.until_ready().last().unwrap());
    (String::from_utf8(challenge).unwrap().split_once(",s=").unwrap().1.to_owned(), last)
}

#[test]
fn passwords_are_checked() {
    let directory = directory();
    let (partita, superuser) = with_passwords(&directory);
    let host = host(partita.address());
    let roles = "CREATE USER plain PASSWORD 'one' VALID UNTIL 'infinity'; CREATE USER prepared \
                 PASSWORD U&'I\\00ADX';
        CREATE ROLE locked PASSWORD 'one'; SET password_encryption = md5; CREATE USER old PASSWORD \
                 'two'";
    psql::run(&superuser, roles).unwrap();
    refused(&host, "no password supplied");
    for login in
        ["user=plain password=one", "user=prepared password=\u{2168}", "user=old password=two"]
    {
        admitted(&format!("{host} {login}"));
    }
    refused(&format!("{host} user=old password=one"), FAILED);
    refused(
        &format!("{host} user=locked password=one"),
        "role \"locked\" is not permitted to log in",
    );
    let plain = format!("{host} user=plain password=one");
    for reading in [
        "TABLE pg_authid",
        "TABLE pg_shadow",
        "COPY (TABLE pg_authid) TO STDOUT",
        "CREATE TEMP VIEW v AS TABLE pg_authid; TABLE v",
    ] {
        assert!(psql::run(&plain, reading).unwrap_err().contains("permission denied"), "{reading}");
    }
    psql::run(&plain, "ALTER ROLE plain PASSWORD 'new'").unwrap();
    refused(&plain, FAILED);

    // The variable sets the first password only.
    psql::run(&superuser, "ALTER ROLE postgres PASSWORD 'second'").unwrap();
    partita.stop();
    let (partita, _) = with_passwords(&directory);
    admitted(&format!("{} password=second", self::host(partita.address())));
    assert!(partita.process.log_end().contains("PARTITA_PASSWORD is ignored"));
}

#[test]
fn all_failures_look_alike_and_are_slow_and_logged() {
    let directory = directory();
    let (partita, superuser) = with_passwords(&directory);
    let port = partita.address().port;
    psql::run(
        &superuser,
        "CREATE USER wrong PASSWORD 'other'; CREATE USER bare; CREATE USER late PASSWORD 'guess' \
         VALID UNTIL '2001-01-01'",
    )
    .unwrap();
    let reasons = [
        ("wrong", "is wrong"),
        ("bare", "has no password"),
        ("late", "has expired"),
        ("unknown", "does not exist"),
    ];
    let mut salts = Vec::new();
    for (user, reason) in reasons {
        let (salt, last) = scram(port, user, "guess");
        assert_eq!(last, format!("FATAL 28P01 {FAILED} for user \\\"{user}\\\""));
        assert!(salt.len() == 31 && salt.ends_with(",i=4096") && !salts.contains(&salt), "{salt}");
        assert!(
            partita
                .process
                .log_end()
                .lines()
                .any(|line| [user, reason, "127.0.0.1"].iter().all(|word| line.contains(word)))
        );
        salts.push(salt);
    }
    // Many connections at once guess no faster than eight in a second. A lower bound holds on any
    // machine.
    let clock = SystemClock::new();
    std::thread::scope(|scope| {
        for _ in 0..9 {
            scope.spawn(|| assert_eq!(scram(port, "unknown", "guess").0, salts[3]));
        }
    });
    assert!(clock.monotonic() >= Duration::from_secs(2));
    assert!(scram(port, "wrong", "other").1.starts_with("FATAL 3D000"));
}

#[test]
fn a_connection_that_has_not_authenticated_gets_little() {
    let directory = directory();
    let (partita, superuser) = with_passwords(&directory);
    let challenged = || {
        let mut raw = Raw::connect(partita.address().port);
        raw.start(&[("user", "postgres")]);
        assert_eq!(raw.receive().unwrap().kind, 'R');
        raw
    };
    let initial = |first: &[u8]| {
        message(
            b'p',
            &[b"SCRAM-SHA-256\0\0\0\0", &[u8::try_from(first.len()).unwrap()][..], first].concat(),
        )
    };
    let unoffered_binding = initial(b"p=tls-server-end-point,,n=,r=a");
    for bytes in [
        b"Q\x10\0\0\0".to_vec(),
        b"p\0\x10\0\0".to_vec(),
        message(b'p', b""),
        initial(b"n,,"),
        unoffered_binding,
    ] {
        let mut raw = challenged();
        raw.write(&bytes);
        assert_eq!(raw.until_ready()[0].field(b'C'), "08P01", "{}", bytes.escape_ascii());
    }
    let mut silent = challenged();
    let idle: Vec<Raw> = (0..1_010).map(|_| Raw::connect(partita.address().port)).collect();
    admitted(&superuser);
    assert!(silent.receive().is_none());
    assert!(idle.into_iter().next_back().unwrap().receive().is_none());
}

#[test]
fn other_machines_need_a_password_once_the_superuser_has_one() {
    let directory = directory();
    let open = || Partita::start_with(directory.path(), &["--listen", "0.0.0.0:0"], &[]).unwrap();
    let warnings =
        |partita: &Partita| partita.process.log_end().matches("without a password").count();
    let partita = open();
    assert_eq!(warnings(&partita), 1);
    let remote = own_address().map(|own| format!("host={own} port={}", partita.address().port));
    remote.iter().for_each(|remote| admitted(remote));
    psql::run(&host(partita.address()), "ALTER ROLE postgres PASSWORD 'secret'; CREATE USER other")
        .unwrap();
    admitted(&host(partita.address()));
    match remote {
        Some(remote) => {
            refused(&remote, "no password supplied");
            refused(&format!("{remote} user=other"), "no password supplied");
            admitted(&format!("{remote} password=secret"));
            let copy = format!("COPY (SELECT 1) TO '{}'", directory.path().join("rows").display());
            let error = psql::run(&format!("{remote} password=secret"), &copy).unwrap_err();
            assert!(error.contains("permission denied to COPY"), "{error}");
        }
        None => tests::skip("logins from another address: this machine has only loopback"),
    }
    partita.stop();
    assert_eq!(warnings(&open()), 1);
}

#[test]
fn the_first_matching_rule_decides_and_sighup_reloads() {
    let directory = directory();
    let (config, sockets) =
        (directory.path().join("partita.toml"), directory.path().to_str().unwrap());
    let write = |rules: &[&str]| std::fs::write(&config, format!("hba = {rules:?}")).unwrap();
    let start = || {
        Partita::start_with(
            directory.path(),
            &["--config", config.to_str().unwrap(), "--socket-dir", sockets],
            &[],
        )
    };
    for wrong in [
        "host all all ldap",
        "host all all ::1/128 ldap",
        "local all all cert",
        "hostssl all all all cert",
        "local @file all trust",
    ] {
        write(&[wrong]);
        assert!(start().unwrap_err().contains("hba"), "{wrong}");
    }
    write(&[
        "local all postgres trust # a comment",
        "host all all 10.0.0.0/8 trust",
        "hostssl all all all trust",
        "host all \"all\", banned all reject",
        "hostnossl sameuser ann 127.0.0.0 255.0.0.0 trust",
        "host postgres +staff 127.0.0.1/32 scram-sha-256",
    ]);
    let partita = start().unwrap();
    let (host, local) =
        (host(partita.address()), format!("host={sockets} port={}", partita.address().port));
    let roles = "CREATE ROLE staff; CREATE USER banned IN ROLE staff; CREATE USER ann PASSWORD \
                 'a' IN ROLE staff;
        SET password_encryption = md5; CREATE USER old PASSWORD 'a' IN ROLE staff";
    psql::run(&local, roles).unwrap();
    psql::run(&local, "CREATE DATABASE ann").unwrap();
    refused(
        &host,
        "no pg_hba.conf entry for host \"127.0.0.1\", user \"postgres\", database \"postgres\", \
         no encryption",
    );
    refused(&format!("{local} user=ann"), "no pg_hba.conf entry for host \"[local]\"");
    refused(&format!("{host} user=banned"), "pg_hba.conf rejects connection");
    refused(&format!("{host} user=ann"), "no password supplied");
    refused(&format!("{host} user=old password=a"), FAILED);
    admitted(&format!("{host} user=ann password=a"));
    admitted(&format!("{host} user=ann dbname=ann"));

    write(&["host all all all"]);
    partita.process.signal(Signal::Hangup);
    wait::until(PROCESS_LIMIT, || {
        partita.process.log_end().contains("rules stay in use").then_some(())
    })
    .unwrap();
    admitted(&local);
    write(&["host all all all trust"]);
    partita.process.signal(Signal::Hangup);
    wait::until(PROCESS_LIMIT, || psql::run(&host, "SELECT 1").ok()).unwrap();
    refused(&local, "no pg_hba.conf entry");
}

#[test]
fn privileges_and_limits_hold_at_every_coordinator() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    cluster.add_coordinator().unwrap();
    let mut superuser = Client::connect(cluster.address()).unwrap();
    let mut run = |statement: &str| drop(superuser.execute(statement).unwrap());
    let ann = format!("{} user=ann dbname=shop", host(cluster.address_of(1)));
    run("CREATE ROLE staff; CREATE USER ann IN ROLE staff");
    run("CREATE DATABASE shop");
    admitted(&ann);
    run("REVOKE CONNECT ON DATABASE shop FROM PUBLIC");
    refused(&ann, "permission denied for database \"shop\"");
    admitted(&format!("{ann} user=postgres"));
    run("GRANT CONNECT ON DATABASE shop TO staff");
    admitted(&ann);

    let roles =
        "SELECT current_user; SET ROLE NONE; SELECT current_user; RESET ROLE; SELECT current_user";
    assert_eq!(
        psql::run(&format!("{ann} options=-crole=staff"), roles).unwrap(),
        "staff\nann\nstaff"
    );
    refused(&format!("{ann} options=-crole=postgres"), "permission denied to set role");
    refused(
        &format!("{ann} options=-csession_replication_role=replica"),
        "permission denied to set parameter",
    );
    for (stored, current) in [("staff", "staff"), ("postgres", "ann")] {
        run(&format!("ALTER ROLE ann SET role = {stored}"));
        assert_eq!(psql::run(&ann, "SELECT current_user").unwrap(), current);
    }

    let mut held = Raw::connect(cluster.address().port);
    held.start(&[("user", "ann"), ("database", "shop")]);
    assert_eq!(held.until_ready().last().unwrap().kind, 'Z');
    run("ALTER ROLE ann CONNECTION LIMIT 1");
    refused(&ann, "too many connections for role \"ann\"");
    run("ALTER ROLE ann CONNECTION LIMIT -1; ALTER DATABASE shop CONNECTION LIMIT 1");
    refused(&ann, "too many connections for database \"shop\"");
    admitted(&format!("{ann} user=postgres"));
    drop(held);
    wait::until(PROCESS_LIMIT, || psql::run(&ann, "SELECT 1").ok()).unwrap();
}

#[test]
fn a_unix_socket_is_replaced_only_when_nobody_listens() {
    let directory = directory();
    let sockets = directory.path().to_str().unwrap();
    let mut partita =
        Partita::start_with(directory.path(), &["--socket-dir", sockets], &[]).unwrap();
    let port = partita.address().port;
    let (path, local) =
        (directory.path().join(format!(".s.PGSQL.{port}")), format!("host={sockets} port={port}"));
    let own = "SELECT inet_client_addr(), client_addr, client_port FROM pg_stat_activity WHERE \
               pid = pg_backend_pid()";
    assert_eq!(psql::run(&local, own).unwrap(), "||-1");
    let again = || {
        Partita::start_with(
            directory.path(),
            &["--socket-dir", sockets, "--listen", &format!("127.0.0.1:{port}")],
            &[],
        )
    };
    partita.process.kill();
    assert!(path.exists());
    let partita = again().unwrap();
    admitted(&local);
    partita.stop();
    assert!(!path.exists());
    let _other_server = UnixListener::bind(&path).unwrap();
    assert!(again().unwrap_err().contains("address already in use"));
    UnixStream::connect(&path).unwrap();
}

#[test]
fn psql_needs_no_host() {
    let directory = directory();
    let mut command = tests::partita::command(&[
        "--data",
        directory.path().join("data").to_str().unwrap(),
        "--listen",
        "127.0.0.1:0",
    ]);
    let started = tests::process::Process::start_ready(
        command.env_remove("PARTITA_SOCKET_DIR"),
        &directory.path().join("log"),
    );
    let (mut process, ready) = started.unwrap();
    let port = tests::partita::client_address(&ready).port;
    // Debian's libpq looks in a directory that only some users can write to.
    let is_everywhere =
        std::path::Path::new(&format!("/var/run/postgresql/.s.PGSQL.{port}")).exists();
    admitted(&format!("host=/tmp port={port}"));
    if is_everywhere {
        admitted(&format!("port={port}"));
    } else {
        tests::skip("psql without a host: /var/run/postgresql is not writable");
    }
    assert_eq!(process.stop(Signal::Terminate), Some(0));
}
