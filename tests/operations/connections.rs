//! How the commands connect. psql gets the same connection strings, variables and files.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use tests::client::psql;
use tests::nodes::client_port;
use tests::partita::{Partita, command};

use super::{curl, outcome};
use crate::cluster::replication::directory;

/// A server, and a folder that is the clients' home and working directory.
struct Site {
    partita: Partita,
    home: TempDir,
}

impl Site {
    /// `rules` come after one that trusts the Unix socket. `certificate` names two files of `home`.
    fn start(home: TempDir, rules: &[&str], certificate: Option<&str>, more: &[&str]) -> Self {
        let folder = home.path().display();
        let mut text = format!("hba = {:?}\n", [&["local all all trust"], rules].concat());
        if let Some(name) = certificate {
            text += &format!("tls_cert = '{folder}/{name}.crt'\ntls_key = '{folder}/{name}.key'\n");
            text += &format!("tls_client_ca = '{folder}/ca.crt'\n");
        }
        let (config, sockets) = (format!("{folder}/partita.toml"), folder.to_string());
        fs::write(&config, text).unwrap();
        let arguments =
            [&["--config", config.as_str(), "--socket-dir", sockets.as_str()], more].concat();
        let partita =
            Partita::start_with(home.path(), &arguments, &[("PARTITA_PASSWORD", "secret")]);
        Self { partita: partita.unwrap(), home }
    }

    fn expand(&self, text: &str) -> String {
        text.replace("$PORT", &self.partita.address().port.to_string())
            .replace("$HOME", self.home.path().to_str().unwrap())
    }

    fn sql(&self, statement: &str) -> String {
        psql::run(&self.expand("host=$HOME port=$PORT client_encoding=UTF8"), statement).unwrap()
    }

    fn write(&self, name: &str, text: &str, mode: u32) {
        let path = self.home.path().join(name);
        fs::write(&path, self.expand(text)).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    }

    fn run(&self, program: &mut Command, variables: &str) -> Result<String, String> {
        let all = self.expand(&format!(
            "HOME=$HOME PGHOST=127.0.0.1 PGPORT=$PORT PGUSER=postgres {variables}"
        ));
        let pairs = all.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        outcome(program.env_clear().envs(pairs).current_dir(self.home.path()))
    }

    /// Each line is `variables | connection string | outcome`. With the outcome `ok`, psql and
    /// `partita status` get in. Otherwise neither does, and ours prints those words.
    fn check(&self, cases: &str) {
        for case in cases.lines().filter(|line| !line.trim().is_empty()) {
            let parts: Vec<&str> = case.split('|').map(str::trim).collect();
            let (variables, url, expected) = (parts[0], self.expand(parts[1]), parts[2]);
            let mut psql = Command::new(tests::postgres::program("psql"));
            let theirs = self.run(psql.args(["-Xwc", "SELECT 1", "-d", &url]), variables);
            assert_eq!(theirs.is_ok(), expected == "ok", "psql: {case}: {theirs:?}");
            match self.run(&mut command(&["status", "--url", &url]), variables) {
                Ok(_) => assert_eq!(expected, "ok", "{case}"),
                Err(error) => assert!(
                    expected != "ok" && error.contains(expected) && !error.contains("secret"),
                    "{case}: {error}"
                ),
            }
        }
    }
}

fn openssl(folder: &Path, arguments: &str) {
    outcome(Command::new("openssl").args(arguments.split_whitespace()).current_dir(folder))
        .unwrap();
}

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// The authorities `ca` and `other`, which both have the common name `db.test`.
fn authorities() -> TempDir {
    let home = directory();
    for name in ["ca", "other"] {
        let files = format!("-keyout {name}.key -out {name}.crt");
        openssl(home.path(), &format!("req -x509 {NEW_KEY} -subj /O=tests/CN=db.test {files}"));
    }
    home
}

/// Issues `NAME.crt` from `ca`. Without an extension, OpenSSL 3.0 makes X.509 version 1.
fn issue(folder: &Path, name: &str, extension: &str, days: i32) {
    openssl(folder, &format!("req {NEW_KEY} -subj /CN={name} -keyout {name}.key -out request"));
    fs::write(folder.join("extension"), extension).unwrap();
    let more = if extension.is_empty() { "" } else { "-extfile extension" };
    let signer = "-CA ca.crt -CAkey ca.key -CAcreateserial";
    openssl(folder, &format!("x509 -req -in request {signer} -days {days} -out {name}.crt {more}"));
}

#[test]
fn parameters_come_from_the_string_the_variables_and_the_files() {
    let site = Site::start(directory(), &["host all all all scram-sha-256"], None, &[]);
    site.sql(r"CREATE USER odd SUPERUSER PASSWORD 'a:b\ ''@'");
    site.sql("CREATE DATABASE odd");
    site.write(".pg_service.conf", "[a]\nuser=nobody\n[b]\n# note\npassword=secret\n[c]\n", 0o600);
    let entries =
        [r"*:1:*:*:no", r"\*:*:*:*:no", r"127.0.0.1:$PORT:odd:odd:a\:b\\ '@", "*:*:*:odd:no"];
    site.write(".pgpass", &entries.join("\n"), 0o600);
    site.write("private", "*:*:*:*:secret\r\n", 0o600);
    site.write("public", "*:*:*:*:secret\n", 0o644);
    site.check(
        r"
        | | password missing
        PGPASSWORD=secret | | ok
        PGPASSWORD=wrong | | password authentication failed
        PGPASSWORD=wrong | password=wrong password = secret | ok
        PGPASSWORD=secret | password='' | password missing
        PGPASSWORD=secret PGDATABASE=none | | does not exist
        PGPASSWORD=secret PGSSLMODE=require | | does not support TLS
        PGPASSWORD=secret | channel_binding=require | channel binding
        PGPASSWORD=wrong PGSERVICE=b | | ok
        | service=a | password missing
        | service=d | no service file
        | user=odd | ok
        | user=odd password='a:b\\ \'@' | ok
        PGPASSFILE=private | | ok
        | passfile=public | is ignored
        | postgresql://odd:a%3Ab%5C%20'%40@127.0.0.1:$PORT/postgres?keepalives_idle=9 | ok
        | postgres://:secret@localhost | ok
        | postgresql:///postgres?host=$HOME&sslmode=verify-full | ok
        | postgresql://127.0.0.1:secret/x@y | a port must be
        | postgresql://[::1 | IPv6
        | password='secret | not closed
        | password=a secret user=b | expected a postgresql://
        | colour=red | unknown parameter
        | sslmode=yes | sslmode must be one of
        | connect_timeout=soon | must be an integer
        | port=$PORT,$PORT | differ in length
        | host=$HOME requirepeer=no_such_user | not supported
        | host=$HOME target_session_attrs=primary | ok
        | host=$HOME target_session_attrs=read-only | does not match
        PGOPTIONS=-cdefault_transaction_read_only=on | service=b target_session_attrs=read-only | ok
        ",
    );
}

#[test]
fn every_command_passes_a_silent_host_and_uses_tls() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    let [site, target] = [(); 2].map(|()| {
        Site::start(
            authorities(),
            &["hostssl all all all scram-sha-256"],
            Some("ca"),
            &["--workers", "2"],
        )
    });
    let variables =
        "PGPASSWORD=secret PGCONNECT_TIMEOUT=12 PGSSLMODE=verify-ca PGSSLROOTCERT=ca.crt";
    let url = format!("postgresql://127.0.0.1:{port},127.0.0.1:$PORT");
    site.check(&format!("{variables} | {url} | ok\n| port={port} connect_timeout=2 | no answer"));
    site.sql("CREATE TABLE t AS SELECT 7 AS n");
    let location = site.expand("$HOME/backups");
    for (site, arguments) in [
        (&site, vec!["backup", "--hold-hours", "0", "--to", &location]),
        (&target, vec!["restore", "--from", &location]),
        (&site, vec!["rebalance"]),
        (&site, vec!["drain", "2"]),
    ] {
        site.run(command(&arguments).args(["--url", &site.expand(&url)]), variables).unwrap();
    }
    assert_eq!(target.sql("TABLE t"), "7");
}

#[test]
fn psql_18_connects_with_direct_tls_and_the_newest_protocol() {
    let home = authorities();
    issue(home.path(), "server", "subjectAltName=IP:127.0.0.1", 9);
    let site = Site::start(home, &["hostssl all all all trust"], Some("server"), &[]);
    for negotiation in ["direct", "postgres"] {
        let url = format!("sslmode=require sslnegotiation={negotiation} min_protocol_version=3.2");
        let mut psql = Command::new(tests::postgres::newer_programs().join("psql"));
        let answer = site.run(
            psql.args([
                "-XAtwc",
                "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
                "-d",
                &url,
            ]),
            "",
        );
        assert_eq!(answer.unwrap().trim(), "t", "{negotiation}");
    }
}

#[test]
fn each_sslmode_and_certificate_file_has_its_effect() {
    let home = authorities();
    issue(home.path(), "server", "subjectAltName=IP:127.0.0.1,DNS:*.db.test", 9);
    issue(home.path(), "named", "extendedKeyUsage=clientAuth", 9);
    let rules = [
        "hostssl all postgres all trust",
        "hostnossl all plain all trust",
        "hostssl all named all cert",
        "hostssl all bound all scram-sha-256",
    ];
    let site = Site::start(home, &rules, Some("server"), &[]);
    for name in ["plain", "named", "bound"] {
        site.sql(&format!("CREATE USER {name} SUPERUSER PASSWORD 'secret'"));
        site.sql(&format!("CREATE DATABASE {name}"));
    }
    let folder = site.home.path();
    site.write("public.key", &fs::read_to_string(folder.join("named.key")).unwrap(), 0o644);
    site.write("ca.conf", "[ca]\ndatabase=issued\ncrlnumber=number\n", 0o600);
    site.write("issued", "", 0o600);
    site.write("number", "01\n", 0o600);
    for action in ["-gencrl -out empty.crl", "-revoke server.crt", "-gencrl -out server.crl"] {
        let signer = "-config ca.conf -name ca -cert ca.crt -keyfile ca.key -md sha256 -crldays 9";
        openssl(folder, &format!("ca {signer} {action}"));
    }
    site.check(
        "
        | sslmode=disable | no pg_hba.conf entry
        | sslmode=allow | ok
        | sslmode=allow user=plain | ok
        | | ok
        | user=plain | ok
        | user=plain sslrootcert=other.crt | ok
        | sslmode=require | ok
        | sslmode=require ssl_max_protocol_version=TLSv1.2 | ok
        | sslmode=require user=plain | no pg_hba.conf entry
        | sslmode=require sslrootcert=other.crt | not trusted
        | sslmode=verify-ca | needs root certificates
        | sslmode=verify-ca sslrootcert=number | cannot use number
        | sslmode=verify-ca sslrootcert=server.crt | not trusted
        | sslmode=verify-ca sslrootcert=ca.crt host=localhost | ok
        | sslmode=verify-ca sslrootcert=ca.crt sslcrl=empty.crl | ok
        | sslmode=verify-ca sslrootcert=ca.crt sslcrl=server.crl | not trusted
        | user=bound password=secret channel_binding=require | ok
        | user=named | certificate
        PGSSLCERT=named.crt PGSSLKEY=named.key | user=named | ok
        | user=named sslcert=named.crt sslkey=public.key | other users have access
        ",
    );
    fs::create_dir(folder.join(".postgresql")).unwrap();
    for (from, to) in
        [("ca.crt", "root.crt"), ("named.crt", "postgresql.crt"), ("named.key", "postgresql.key")]
    {
        fs::copy(folder.join(from), folder.join(".postgresql").join(to)).unwrap();
    }
    site.check(
        "
        | sslmode=verify-full user=named | ok
        | sslmode=verify-full hostaddr=127.0.0.1 host=a.db.test | ok
        | sslmode=verify-full hostaddr=127.0.0.1 host=a.b.db.test | not valid for host
        | sslmode=verify-full hostaddr=127.0.0.1 host=server | not valid for host
        ",
    );
}

#[test]
fn certificates_without_extensions_and_self_signed_ones_are_verified() {
    for (name, days, own, foreign) in [
        ("ca", 9, "ok", "not valid for host"),
        ("db.test", 9, "ok", "not valid for host"),
        ("db.test", -1, "not trusted", "not trusted"),
    ] {
        let home = authorities();
        issue(home.path(), "db.test", "", days);
        Site::start(home, &["hostssl all all all trust"], Some(name), &[]).check(&format!(
            "
            | sslmode=require | ok
            | sslmode=verify-ca sslrootcert=other.crt | not trusted
            | sslmode=verify-full sslrootcert=ca.crt hostaddr=127.0.0.1 host=DB.test | {own}
            | sslmode=verify-full sslrootcert=ca.crt | {foreign}
            "
        ));
    }
}

#[test]
fn a_unicode_password_admits_psql_the_commands_and_the_console() {
    let port = client_port().to_string();
    let site = Site::start(directory(), &["host all all all md5"], None, &["--http", &port]);
    let long = "\u{2150}".repeat(30);
    let passwords = [
        "e\u{301}\u{2003}\u{fb02}",
        "\u{ad}",
        // Unassigned in Unicode 3.2, or prohibited, but not once they are normalized.
        "x\u{2151}",
        long.as_str(),
        "a\u{340}",
        // Mixed directions only after normalization, and only in a later version of Unicode.
        "\u{5d2}\u{2121}\u{5d3}",
        "\u{5d2}\u{2801}\u{a0}\u{5d3}",
    ];
    let cases = passwords.map(|password| ("scram-sha-256", password));
    for (method, password) in cases.into_iter().chain([("md5", "x\u{2151}")]) {
        site.sql(&format!(
            "SET password_encryption = '{method}'; ALTER ROLE postgres PASSWORD '{password}'"
        ));
        site.check(&format!("| password='{password}' | ok"));
        let login =
            format!(r#"{{"user": "postgres", "password": "{password}", "database": "postgres"}}"#);
        let answer = curl(&format!("http://127.0.0.1:{port}/api/login"), &["--json", &login]);
        assert_eq!(answer.0, 200, "{password:?}: {answer:?}");
    }
}
