//! One tenant is isolated, measured, exported and rewound, and the others notice nothing.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use tests::client::{Address, Client};
use tests::nodes::Nodes;
use tests::partita::command;
use tests::{postgres, wait};

use super::backups::{Server, back_up, restore};
use super::outcome;
use crate::cluster::replication::load::under_load;
use crate::cluster::replication::saas::{Billing, SCHEMA, create_by_tenant, digest};
use crate::cluster::replication::{await_rows, directory, refusal, run};

/// A mistake in each of the tables of account 7.
const MISTAKE: &str = "DELETE FROM invoices WHERE account_id = 7 AND amount > 5; INSERT INTO \
                       invoices (account_id, amount) VALUES (7, 999); UPDATE accounts SET name = \
                       'wrong', balance = 0 WHERE id = 7; DELETE FROM audit WHERE account_id = 7";

fn server(workers: u32) -> (Server, Client) {
    let server = Server::new(workers);
    let mut client = server.client();
    create_by_tenant(&mut client);
    (server, client)
}

fn rewind(server: &Server, key: &str, more: &[&str]) -> Result<String, String> {
    restore(server.partita.address(), &server.location(), &[&["--key", key], more].concat())
}

#[test]
fn a_tenant_is_isolated_measured_and_released_while_clients_go_on() {
    let ((server, mut client), billing) = (server(3), Billing::default());
    let partitions = "SELECT count(*) FROM partita.partitions WHERE relation = 'audit'::regclass";
    let tenant = |columns: &str| format!("SELECT {columns} FROM partita.tenants WHERE key = '7'");
    let work = |client: &mut Client, at| billing.bill(client, [7, rand::random_range(1..=40)][at]);
    let tallies = under_load(vec![server.client(), server.client()], work, |load| {
        for worker in [3, 2] {
            let call = format!("partita.isolate_key('invoices', '7', worker => {worker})");
            run(&mut client, &format!("SELECT {call}"));
            let shown = tenant("relation, tables, worker, is_isolated, writes_per_s > 0");
            await_rows(&mut client, &shown, &format!("accounts|3|{worker}|t|t"));
            load.await_progress();
        }
        assert_eq!(run(&mut client, partitions), "6");
        let rekey = "ALTER TABLE audit PARTITION BY HASH (what) WITH (partitions = 2)";
        assert_eq!(refusal(&mut client, rekey).code, "55000");
        let plan = run(&mut client, "SELECT partita.release_key('accounts', '7')");
        assert_eq!(run(&mut client, partitions), "4");
        run(&mut client, &format!("SELECT partita.wait_plan(partita.undo_plan({plan}))"));
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    billing.check(&mut client);
    let rows = digest(&mut client, "id = 7");
    await_rows(
        &mut client,
        &tenant("rows, worker"),
        &format!("{}|2", rows.split('|').next().unwrap()),
    );
    for (call, code) in [
        ("release_key('accounts', '8')", "42704"),
        ("isolate_key('accounts', '8', 9)", "42704"),
        ("isolate_key('accounts', 'x')", "22P02"),
        ("isolate_key('by_amount', '8')", "42809"),
    ] {
        assert_eq!(refusal(&mut client, &format!("SELECT partita.{call}")).code, code, "{call}");
    }
}

#[test]
fn a_rewind_changes_only_its_tenant_and_fires_no_trigger() {
    let (server, mut client) = server(2);
    let fail = "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'fired'; \
                END $$; CREATE TRIGGER fail BEFORE INSERT OR DELETE ON invoices FOR EACH ROW \
                EXECUTE FUNCTION fail(); INSERT INTO notes (account) VALUES (7)";
    server.back_up(&[]);
    Billing::default().bill(&mut client, 7).unwrap();
    let (good, moment) = (digest(&mut client, "id = 7"), server.now());
    run(&mut client, MISTAKE);
    Billing::default().bill(&mut client, 8).unwrap();
    let wrong = digest(&mut client, "id = 7");
    server.back_up(&["--incremental"]);
    run(&mut client, fail);
    let others = digest(&mut client, "id <> 7");

    let printed = rewind(&server, "accounts=7", &["--until", &moment]).unwrap();
    assert!(printed.contains("public.invoices: 11 row(s)") && printed.contains("left out: notes"));
    assert_eq!([digest(&mut client, "id = 7"), digest(&mut client, "id <> 7")], [good, others]);
    assert_eq!(run(&mut client, "SELECT account FROM notes"), "7");
    Billing::default().check(&mut client);
    // A rewind is undone by another.
    rewind(&server, "public.audit=7", &[]).unwrap();
    assert_eq!(digest(&mut client, "id = 7"), wrong);
}

#[test]
fn a_rewind_that_would_break_a_constraint_changes_nothing_and_names_it() {
    let (server, mut client) = server(2);
    server.back_up(&[]);
    run(&mut client, MISTAKE);
    for (tenant, change, named, repair) in [
        (
            7,
            "UPDATE accounts SET name = 'account 7' WHERE id = 8",
            "accounts_name_key",
            "UPDATE accounts SET name = NULL WHERE id = 8",
        ),
        (
            41,
            "INSERT INTO accounts VALUES (41); INSERT INTO notes (account) VALUES (41)",
            "notes_account_fkey",
            "DELETE FROM notes",
        ),
        (
            7,
            "ALTER TABLE invoices ADD CONSTRAINT odd CHECK (amount <> 6) NOT VALID",
            "\"odd\"",
            "ALTER TABLE invoices DROP CONSTRAINT odd",
        ),
        (
            7,
            "ALTER TABLE audit ADD n int NOT NULL DEFAULT 1; ALTER TABLE audit ALTER n DROP DEFAULT",
            "column \"n\" is new",
            "ALTER TABLE audit ALTER n SET DEFAULT 5",
        ),
        (
            7,
            "ALTER TABLE audit RENAME what TO why",
            "public.audit has changed",
            "ALTER TABLE audit RENAME why TO what",
        ),
    ] {
        run(&mut client, change);
        let before = digest(&mut client, "true");
        let error = rewind(&server, &format!("accounts={tenant}"), &[]).unwrap_err();
        assert!(error.contains(named) && error.contains("othing was changed"), "{error}");
        assert_eq!(digest(&mut client, "true"), before, "{change}");
        run(&mut client, repair);
    }
    rewind(&server, "accounts=7", &[]).unwrap();
    assert_eq!(run(&mut client, "SELECT count(*), min(n) FROM audit WHERE account_id = 7"), "10|5");
    for (key, named) in [("nothing=7", "nothing"), ("accounts=x", "\"x\""), ("7", "accounts=42")] {
        assert!(rewind(&server, key, &[]).unwrap_err().contains(named), "{key}");
    }
}

/// Two tables beside `accounts`, which are created in this order.
fn ledger(children: [&str; 2]) -> Server {
    let server = Server::new(1);
    server.run("CREATE TABLE accounts (id int PRIMARY KEY, a int, b int) WITH (partitions = 2)");
    server.run("INSERT INTO accounts VALUES (7, 1, 2)");
    for name in children {
        let like = "(id int PRIMARY KEY, what text) WITH (colocate_with = 'accounts')";
        server.run(&format!("CREATE TABLE {name} {like}"));
        server.run(&format!("INSERT INTO {name} VALUES (7, '{name}')"));
    }
    server
}

const LEDGER: &str = "SELECT t::text, d.what, c.what FROM accounts t, debits d, credits c";

#[test]
fn a_rewind_gives_no_column_the_values_of_another() {
    let rename = |from: &str, to: &str| format!("ALTER TABLE accounts RENAME {from} TO {to};");
    for change in [
        rename("a", "x") + &rename("b", "a") + &rename("x", "b"),
        rename("b", "x") + "ALTER TABLE accounts ADD b int",
        "ALTER TABLE accounts DROP b; ALTER TABLE accounts ADD b int".to_owned(),
    ] {
        let server = ledger(["debits", "credits"]);
        server.back_up(&[]);
        server.run(&change);
        let before = server.run(LEDGER);
        let error = rewind(&server, "accounts=7", &[]).unwrap_err();
        assert!(error.contains("has passed its name to another column"), "{change}: {error}");
        assert_eq!(server.run(LEDGER), before);
    }
}

#[test]
fn a_rewind_restores_a_column_that_is_no_longer_generated() {
    let server = ledger(["debits", "credits"]);
    server.run("ALTER TABLE accounts ADD c int GENERATED ALWAYS AS (a + b) STORED");
    server.back_up(&[]);
    server.run("ALTER TABLE accounts ALTER c DROP EXPRESSION; UPDATE accounts SET c = 0");
    rewind(&server, "accounts=7", &[]).unwrap();
    assert_eq!(server.run("SELECT c FROM accounts"), "3");
}

#[test]
fn a_rewind_refuses_a_table_that_would_get_other_values() {
    let (misread, like) = ("past values as others", "WITH (colocate_with = 'accounts')");
    let retype = |to: &str| format!("ALTER TABLE accounts ALTER {to}");
    let relabel = "ALTER TYPE mood RENAME VALUE 'sad' TO 'low'; ALTER TYPE mood ADD VALUE 'sad'";
    let rename = "ALTER TABLE accounts ALTER g DROP EXPRESSION; ALTER TABLE accounts RENAME g TO h";
    for (change, reason) in [
        ("ALTER TYPE pair DROP ATTRIBUTE x, ADD ATTRIBUTE z int".to_owned(), Some(misread)),
        ("ALTER TYPE pair RENAME ATTRIBUTE x TO z".to_owned(), None),
        (relabel.to_owned(), Some(misread)),
        (retype("n TYPE numeric(9, 2)"), Some(misread)),
        (retype("n TYPE numeric"), None),
        (retype("t TYPE time(0)"), Some(misread)),
        (rename.to_owned(), Some("column \"g\" is gone")),
        (
            format!("DROP TABLE parts; CREATE TABLE parts (id int PRIMARY KEY) {like}"),
            Some("declaratively partitioned"),
        ),
    ] {
        let server = Server::new(1);
        server.run(
            "CREATE TYPE pair AS (x int, y int); CREATE TYPE mood AS ENUM ('sad', 'ok');
            CREATE TABLE accounts (id int PRIMARY KEY, p pair, m mood[], n numeric(9, 4), t time,
                g int GENERATED ALWAYS AS (id + 1) STORED) WITH (partitions = 2);
            CREATE TABLE parts (id int) PARTITION BY RANGE (id);
            CREATE TABLE part PARTITION OF parts DEFAULT",
        );
        server.run("INSERT INTO accounts VALUES (7, '(1,2)', '{sad}', 1.2345, '10:00:00.5')");
        let rows = server.run("SELECT * FROM accounts");
        server.back_up(&[]);
        server.run("DELETE FROM accounts");
        server.run(&change);
        let (rewound, left) =
            (rewind(&server, "accounts=7", &[]), server.run("SELECT * FROM accounts"));
        match reason {
            Some(reason) => assert!(rewound.unwrap_err().contains(reason), "{change}"),
            None => assert_eq!(left, rows, "{change}: {rewound:?}"),
        }
    }
}

#[test]
fn a_rewind_gives_no_table_the_rows_of_another() {
    let server = ledger(["debits", "credits"]);
    server.back_up(&[]);
    let of_other = |other: &Server| {
        other.run("UPDATE accounts SET a = 0");
        restore(other.partita.address(), &server.location(), &["--key", "accounts=7"])
    };
    let (alike, swapped) = (ledger(["debits", "credits"]), ledger(["credits", "debits"]));
    of_other(&alike).unwrap();
    assert_eq!(alike.run(LEDGER), "(7,1,2)|debits|credits");
    assert!(of_other(&swapped).unwrap_err().contains("unclear which rows are meant"));
    assert_eq!(swapped.run(LEDGER), "(7,0,2)|debits|credits");

    // In its own cluster, a table takes its rows along to another name.
    server.run(
        "ALTER TABLE debits RENAME TO x; ALTER TABLE credits RENAME TO debits;
        ALTER TABLE x RENAME TO credits; ALTER TABLE accounts RENAME TO y; DELETE FROM debits",
    );
    rewind(&server, "y=7", &[]).unwrap();
    assert_eq!(server.run("SELECT d.what, c.what FROM debits d, credits c"), "credits|debits");
    server.run("ALTER TABLE y RENAME TO x");
    server.run("CREATE TABLE accounts (id int PRIMARY KEY) WITH (colocate_with = 'x')");
    assert!(rewind(&server, "x=7", &[]).unwrap_err().contains("has taken the name"));
}

/// Rewinds account 7 on a terminal, at which `typed` is typed. Returns what the terminal shows.
fn rewind_on_terminal(server: &Server, option: &str, typed: &str) -> String {
    let line = format!(
        "'{}' restore --key accounts=7 --from '{}' --url '{}' {option}",
        command(&[]).get_program().display(),
        server.location().display(),
        server.partita.address().dsn()
    );
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(typed.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_rewind_asks_on_a_terminal_and_reports_what_it_deletes() {
    let server = ledger(["debits", "credits"]);
    server.run("DELETE FROM debits");
    server.back_up(&[]);
    for (option, typed, left) in [("", "n\n", "1"), ("", "y\n", "0"), ("--yes", "", "0")] {
        server.run("INSERT INTO debits VALUES (7) ON CONFLICT DO NOTHING");
        let shown = rewind_on_terminal(&server, option, typed);
        let has_asked = shown.contains("debits: 0 row(s) to restore, 1 to delete");
        assert_eq!(has_asked && shown.contains("Go on?"), option.is_empty(), "{shown}");
        assert_eq!(shown.contains("debits: 0 row(s) restored, 1 deleted"), left == "0", "{shown}");
        assert_eq!(server.run("SELECT count(*) FROM debits"), left);
    }
    server.run(
        "INSERT INTO accounts VALUES (8); DELETE FROM credits; DELETE FROM accounts WHERE id = 7",
    );
    for (key, note) in [(7, "only restores"), (8, "only deletes"), (9, "neither in the backup")] {
        let printed = rewind(&server, &format!("accounts={key}"), &[]).unwrap();
        assert!(printed.contains(note), "{printed}");
    }
}

#[test]
fn a_backup_from_before_the_layout_rewinds_a_tenant() {
    let server = Server::new(2);
    let mut client = server.client();
    run(&mut client, SCHEMA);
    server.back_up(&[]);
    let all = digest(&mut client, "true");
    crate::cluster::replication::saas::BY_TENANT.iter().for_each(|sql| drop(run(&mut client, sql)));
    run(&mut client, MISTAKE);
    rewind(&server, "invoices=7", &[]).unwrap();
    assert_eq!(digest(&mut client, "true"), all);
}

#[test]
fn an_exported_tenant_loads_with_its_texts_unchanged() {
    let (server, mut client) = server(2);
    run(&mut client, r"UPDATE audit SET what = E'\\.\n\\! true\n\t''é' WHERE account_id = 7");
    server.back_up(&[]);
    let file = server.location().with_file_name("tenant.sql");
    let mut export = command(&["restore", "--key", "accounts=7", "--from"]);
    outcome(export.arg(server.location()).arg("--to-file").arg(&file)).unwrap();

    let other = Server::new(1);
    other.run(SCHEMA);
    other.run("TRUNCATE accounts, audit CASCADE");
    let mut psql = Command::new(postgres::program("psql"));
    psql.args(["-X", "-v", "ON_ERROR_STOP=1", &other.partita.address().dsn(), "-f"]);
    outcome(psql.arg(&file)).unwrap();
    assert_eq!(digest(&mut other.client(), "true"), digest(&mut client, "id = 7"));
}

#[test]
fn a_rewind_is_whole_or_absent_under_load_and_kills() {
    let (directory, billing) = (directory(), Billing::default());
    let (mut nodes, location) =
        (Nodes::new(directory.path()).grown_to(3), directory.path().join("backups"));
    create_by_tenant(&mut nodes.client(0));
    // So many rows that the kills meet the transaction.
    let more = "INSERT INTO invoices (account_id, amount) SELECT 7, 1 FROM generate_series(1, \
                3000); INSERT INTO audit SELECT 7, 'billed' FROM generate_series(1, 3000); UPDATE \
                accounts SET balance = balance + 3000 WHERE id = 7";
    run(&mut nodes.client(0), more);
    back_up(nodes.address(0), &location, &[]).unwrap();
    let [good, idle] = ["id = 7", "id < 7"].map(|accounts| digest(&mut nodes.client(0), accounts));
    let addresses: Vec<Address> = (0..3).map(|node| nodes.address(node).clone()).collect();
    let work = |client: &mut Client, _| {
        billing.bill_through(client, rand::random_range(8..=40), &addresses)
    };
    let tallies = under_load(vec![nodes.client(0), nodes.client(1)], work, |load| {
        for victim in 0..3 {
            let mut observer = nodes.client((victim + 1) % 3);
            run(&mut observer, MISTAKE);
            let wrong = digest(&mut observer, "id = 7");
            let rewind = || restore(&addresses[0], &location, &["--key", "accounts=7"]);
            let is_done = std::thread::scope(|scope| {
                let rewinding = scope.spawn(rewind);
                wait::pass(Duration::from_millis(rand::random_range(100..700)));
                nodes.kill(victim);
                let seen = digest(&mut observer, "id = 7");
                assert!(seen == good || seen == wrong, "{seen}");
                nodes.start(victim);
                rewinding.join().unwrap().is_ok()
            });
            nodes.await_health();
            // Its own node may have died before it began.
            assert!(is_done || (victim == 0 && rewind().is_ok()));
            assert_eq!(digest(&mut observer, "id = 7"), good);
            load.await_progress();
        }
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    assert_eq!(digest(&mut nodes.client(2), "id < 7"), idle);
    billing.check(&mut nodes.client(2));
}
