//! The console: in a browser, against requests that it must refuse, and in `partita demo`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use tests::client::Client;
use tests::nodes::{Nodes, Role, client_port};
use tests::partita::{Partita, client_address, command};
use tests::wait;

use super::{curl, outcome};
use crate::cluster::replication::load::under_load;
use crate::cluster::replication::{SOON, await_rows, directory, is_serialization_failure, run};

const MARKUP: &str = r#""<img src=x onerror=alert(1)>""#;

/// `PARTITA_SCREENSHOTS` names a folder for pictures of the pages.
#[test]
fn a_browser_finds_the_hot_key_and_approves_a_plan() {
    let (folder, port) = (directory(), client_port());
    let mut nodes = Nodes::new(folder.path());
    nodes.add(
        Role::Node,
        &[
            "--http",
            &port.to_string(),
            "--replicas",
            "1",
            "--config",
            &rules(folder.path(), "host all operator 127.0.0.1/32 scram-sha-256"),
        ],
    );
    let mut client = nodes.client(0);
    run(&mut client, "CREATE ROLE operator LOGIN SUPERUSER PASSWORD 'secret'");
    run(
        &mut client,
        &format!(
            "CREATE TABLE {MARKUP} (k text, n int, v int, PRIMARY KEY (k, n)) PARTITION BY HASH \
             (k) WITH (partitions = 8)"
        ),
    );
    run(
        &mut client,
        &format!("CREATE INDEX lagging ON {MARKUP} (v) WITH (scope = global, maintenance = async)"),
    );
    run(
        &mut client,
        &format!(
            "INSERT INTO {MARKUP} SELECT '<b>' || g % 100, g / 100, g FROM generate_series(0, \
             1999) g; SELECT count(*) FROM {MARKUP}"
        ),
    );
    nodes.add(Role::Node, &[]);
    let read = |client: &mut Client, _| {
        let (key, row) = (
            if rand::random_bool(0.7) { 42 } else { rand::random_range(0..100) },
            rand::random_range(0..20),
        );
        let read = client
            .execute(&format!("SELECT v FROM {MARKUP} WHERE k = '<b>{key}' AND n = {row}"))
            .map(drop);
        read.or_else(|error| if is_serialization_failure(&error) { Ok(()) } else { Err(error) })
    };
    let tallies = under_load(vec![nodes.client(0), nodes.client(0)], read, |_| {
        let mut browser = Command::new(tests::cache().join("venv/bin/python"));
        browser
            .arg(tests::crate_directory().join("operations/browser/console.py"))
            .arg(format!("http://127.0.0.1:{port}/"));
        outcome(&mut browser).unwrap_or_else(|printed| panic!("{printed}"));
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    await_rows(&mut client, "SELECT count(DISTINCT worker) FROM partita.partitions", "2");
}

/// A configuration file in which this rule comes before one that trusts everybody else.
fn rules(folder: &Path, first: &str) -> String {
    let path = folder.join("partita.toml");
    std::fs::write(&path, format!("hba = [\"{first}\", \"host all all 127.0.0.1/32 trust\"]\n"))
        .unwrap();
    path.to_str().unwrap().to_owned()
}

/// Starts a server whose console uses TLS, and creates its certificates in `folder`.
fn start_with_tls(folder: &Path, port: u16) -> Partita {
    let file = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    outcome(&mut command(&["certs", &file(""), "127.0.0.1"])).unwrap();
    let (certificate, key, rules) = (
        file("node.crt"),
        file("node.key"),
        rules(folder, "hostssl all plain 127.0.0.1/32 scram-sha-256"),
    );
    let arguments = [
        "--http",
        &port.to_string(),
        "--http-hosts",
        "db.example.org",
        "--tls-cert",
        &certificate,
        "--tls-key",
        &key,
        "--config",
        &rules,
    ];
    Partita::start_with(folder, &arguments, &[]).unwrap()
}

/// `request` sends an HTTPS request for a path, with further arguments of curl.
fn assert_refuses_plain_http_and_other_sites(
    port: u16,
    request: impl Fn(&str, &[&str]) -> (u16, String),
) {
    assert_eq!(
        ["", "metrics", "ready"]
            .map(|path| curl(&format!("http://127.0.0.1:{port}/{path}"), &[]).0),
        [403, 403, 200]
    );
    assert_eq!(
        curl(&format!("http://127.0.0.2:{port}/health"), &[]).0,
        0,
        "it listens on 127.0.0.1 alone"
    );
    let own_origin = format!("Origin: https://127.0.0.1:{port}");
    let headers = [
        "Host: db.example.org",
        &own_origin,
        "Host: rebound.example.net",
        "Origin: https://example.net",
        "Origin: https://127.0.0.1:1",
        "Origin: null",
    ];
    assert_eq!(
        headers.map(|header| request("", &["--header", header]).0),
        [200, 200, 403, 403, 403, 403]
    );
}

#[test]
fn it_uses_tls_and_the_privileges_of_the_role_and_refuses_other_sites() {
    let (folder, port) = (directory(), client_port());
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let partita = start_with_tls(folder.path(), port);
    let mut client = Client::connect(partita.address()).unwrap();
    run(
        &mut client,
        "CREATE ROLE plain LOGIN PASSWORD 'secret'; CREATE TABLE secrets (k text PRIMARY KEY); \
         INSERT INTO secrets VALUES ('classified')",
    );
    let request = |path: &str, more: &[&str]| {
        curl(
            &format!("https://127.0.0.1:{port}/{path}"),
            &[&["--cacert", &file("ca.crt")], more].concat(),
        )
    };
    let post = |path: &str, token: &str, body: &str| {
        request(&format!("api/{path}"), &["--json", body, "--oauth2-bearer", token])
    };
    let log_in = |user: &str, password: &str| {
        post(
            "login",
            "none",
            &format!(r#"{{"user": "{user}", "password": "{password}", "database": "postgres"}}"#),
        )
    };

    assert_refuses_plain_http_and_other_sites(port, request);
    assert_eq!(
        [
            log_in("plain", "wrong").0,
            log_in("plain", "").0,
            post("query", "0", r#"{"name": "nodes"}"#).0
        ],
        [401; 3]
    );

    let ((_, plain), (_, superuser)) = (log_in("plain", "secret"), log_in("postgres", ""));
    let heat = format!(
        r#"{{"name": "heat", "of": {}}}"#,
        run(&mut client, "SELECT 'secrets'::regclass::oid")
    );
    await_rows(
        &mut client,
        "SELECT count(*) > 0 FROM partita.load_history, secrets WHERE k = 'classified'",
        "t",
    );
    assert!(post("query", &superuser, &heat).1.contains("classified"));
    assert_eq!(post("query", &plain, &heat), (200, "[]".to_owned()));
    assert!(!post("query", &plain, r#"{"name": "slowest"}"#).1.contains("secrets"));
    assert!(post("query", &plain, r#"{"name": "propose"}"#).1.contains("must be superuser"));
    assert_eq!(
        [post("query", &plain, r#"{"name": "SELECT 1"}"#).0, post("query", &plain, "{").0],
        [404, 400]
    );
    post("logout", &plain, "{}");
    assert_eq!(post("query", &plain, &heat).0, 401);
}

#[test]
fn it_shows_loads_and_index_builds_to_those_who_may_see_them() {
    let (folder, port) = (directory(), client_port());
    let partita = Partita::start_with(folder.path(), &["--http", &port.to_string()], &[]).unwrap();
    let [mut holder, mut loader, mut builder] =
        [(); 3].map(|()| Client::connect(partita.address()).unwrap());
    run(&mut holder, "CREATE ROLE plain LOGIN");
    run(&mut holder, "CREATE TABLE loaded (k int PRIMARY KEY); CREATE TABLE built (k int)");
    let post = |path: &str, token: &str, body: &str| {
        let url = format!("http://127.0.0.1:{port}/api/{path}");
        curl(&url, &["--json", body, "--oauth2-bearer", token]).1
    };
    let [plain, superuser] = ["plain", "postgres"].map(|user| {
        let body = format!(r#"{{"user": "{user}", "password": "", "database": "postgres"}}"#);
        post("login", "none", &body)
    });
    let shown = |token: &str| post("query", token, r#"{"name": "progress"}"#);

    // Both commands wait for this transaction.
    run(&mut holder, "BEGIN; INSERT INTO loaded VALUES (1); INSERT INTO built VALUES (1)");
    std::thread::scope(|scope| {
        scope.spawn(|| loader.copy_in("COPY loaded FROM STDIN", "1\n").unwrap());
        scope.spawn(|| run(&mut builder, "CREATE INDEX CONCURRENTLY ON built (k)"));
        let words = ["COPY FROM", "public.loaded", "CREATE INDEX", "public.built"];
        let has_both = || words.iter().all(|word| shown(&superuser).contains(word)).then_some(());
        let has_both = wait::until(SOON, has_both).is_some();
        let [all, own] = [&superuser, &plain].map(|token| shown(token));
        run(&mut holder, "ROLLBACK");
        assert!(has_both, "{all}");
        assert_eq!(own, "[]");
    });
    assert_eq!(shown(&superuser), "[]");
}

#[test]
fn the_demo_adds_stops_and_drains_nodes_and_leaves_nothing() {
    let folder = directory();
    let mut demo = command(&["demo"])
        .env("TMPDIR", folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut input, mut output) = (
        demo.stdin.take().unwrap(),
        BufReader::new(demo.stdout.take().unwrap()).lines().map(Result::unwrap),
    );
    let mut line_with = |text: &str| {
        output
            .find(|line| line.contains(text))
            .unwrap_or_else(|| panic!("the demo has not printed {text}"))
    };
    let first = line_with("Node 1: psql");
    line_with("hash purchases by store_id, co-located with stores");
    line_with("Commands:");
    let script = "layout\nadd\nstop 2\nstop 7\nstart 2\ndrain 3\nstatus\n";
    input.write_all(script.as_bytes()).unwrap();
    let lines = [
        "partita.undo_plan(",
        "Node 4: psql",
        "Node 2 is stopped",
        "There is no node 7",
        "Node 2: psql",
        "Node 3 is stopped",
    ];
    lines.into_iter().for_each(|text| drop(line_with(text)));
    line_with("requests/s");
    let cars = run(
        &mut Client::connect(&client_address(&first)).unwrap(),
        "SELECT count(*), (SELECT count(*) > 0 FROM sales) FROM cars",
    );
    let page = curl(first.rsplit(' ').next().unwrap(), &[]);
    input.write_all(b"quit\n").unwrap();
    assert!(demo.wait().unwrap().success());
    assert!(cars == "30000|t" && page.1.contains("<title>Partita"), "{cars} {page:?}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

/// The status of the superuser's login.
fn login_status(host: &str, port: u16, password: &str, headers: &[&str]) -> u16 {
    let body =
        format!(r#"{{"user": "postgres", "password": "{password}", "database": "postgres"}}"#);
    let mut arguments = vec!["--json", &body];
    arguments.extend(headers.iter().flat_map(|header| ["--header", *header]));
    curl(&format!("http://{host}:{port}/api/login"), &arguments).0
}

#[test]
fn it_works_behind_a_proxy_that_ends_tls() {
    let (folder, port) = (directory(), client_port());
    let arguments = ["--http", &port.to_string(), "--http-hosts", "db.test"];
    let _partita = Partita::start_with(folder.path(), &arguments, &[]).unwrap();
    for (headers, status) in [
        ("Origin: https://db.test; Host: db.test", 200),
        ("Origin: https://db.test; Host: db.test:443", 200),
        ("Origin: https://db.test:8443; Host: db.test:8443", 200),
        ("Origin: https://db.test; X-Forwarded-Host: db.test", 200),
        ("Origin: https://db.test:8443; Sec-Fetch-Site: same-origin", 200),
        ("Origin: https://db.test:8443; Host: db.test; Sec-Fetch-Site: same-site", 403),
        ("Origin: https://other.test; Host: db.test", 403),
        ("Origin: https://other.test; X-Forwarded-Host: other.test", 403),
        ("Origin: https://other.test; Sec-Fetch-Site: same-origin", 403),
        ("Origin: https://", 403),
    ] {
        let headers: Vec<&str> = headers.split("; ").collect();
        assert_eq!(login_status("127.0.0.1", port, "", &headers), status, "{headers:?}");
    }
}

#[test]
fn other_machines_need_a_password_unless_the_operator_trusts_them() {
    let Some(own) = crate::clients::authentication::own_address() else {
        return tests::skip("console logins from another address: this machine has only loopback");
    };
    for (options, status) in [
        ("start", 403),
        ("start --auth trust", 200),
        ("node --rpc 127.0.0.1:0", 403),
        ("node --rpc 127.0.0.1:0 --auth trust", 403),
        ("node --rpc 127.0.0.1:0 --insecure", 200),
    ] {
        let (folder, port) = (directory(), client_port());
        let (data, http) = (folder.path().join("data"), format!("0.0.0.0:{port}"));
        let mut arguments: Vec<&str> = options.split(' ').collect();
        arguments.extend([
            "--listen",
            "127.0.0.1:0",
            "--http",
            &http,
            "--data",
            data.to_str().unwrap(),
        ]);
        let (process, ready) =
            tests::partita::start(&arguments, &[], &folder.path().join("log")).unwrap();
        let remote = |password| login_status(&own.to_string(), port, password, &[]);
        assert_eq!(remote(""), status, "{options}");
        assert_eq!(process.log_end().contains("takes no logins"), status == 403, "{options}");
        assert_eq!(login_status("127.0.0.1", port, "", &[]), 200, "{options}");
        assert_eq!(curl(&format!("http://{own}:{port}/metrics"), &[]).0, 200, "{options}");
        if !options.contains("trust") {
            let mut client = Client::connect(&client_address(&ready)).unwrap();
            run(&mut client, "ALTER ROLE postgres PASSWORD 'secret'");
            assert_eq!([remote(""), remote("secret")], [401, 200], "{options}");
            run(&mut client, "ALTER ROLE postgres PASSWORD NULL");
            assert_eq!(remote(""), status, "{options}");
        }
    }
}
