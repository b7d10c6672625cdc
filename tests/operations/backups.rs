//! `partita backup`, `partita backup verify` and `partita restore` with a folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tests::client::{Address, Client, ClientError};
use tests::nodes::{Nodes, Role};
use tests::partita::{Partita, command};
use tests::process::{Process, Signal};
use tests::wait;

use super::{operator, outcome};
use crate::cluster::replication::load::under_load;
use crate::cluster::replication::{
    SOON, await_rows, directory, is_serialization_failure, refusal, run,
};
use crate::upgrade::{assert_answers, unpack};

/// Accounts with each kind of index, and transfers with a serial key.
const BANK: &str = "\
    CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, code text UNIQUE, pad text) WITH \
     (partitions = 6); CREATE INDEX by_local ON accounts (balance); CREATE INDEX by_sync ON \
     accounts ((balance + 1)) WITH (scope = global, maintenance = sync); CREATE INDEX by_async ON \
     accounts ((balance + 2)) WITH (scope = global, maintenance = async); CREATE TABLE transfers \
     (id bigserial PRIMARY KEY, source int, target int, amount int) WITH (partitions = 4); INSERT \
     INTO accounts SELECT g, 1000, 'code ' || g, repeat('x', 2000) FROM generate_series(1, 300) g";
/// The sum, and the accounts whose balance is not what the transfers have made it.
const BALANCED: &str = "SELECT sum(balance), count(*) FILTER (WHERE balance <> 1000 + \
                        coalesce(moved, 0)) FROM accounts LEFT JOIN (SELECT id, sum(amount) AS \
                        moved FROM (SELECT target AS id, amount FROM transfers UNION ALL SELECT \
                        source, -amount FROM transfers) t GROUP BY 1) m USING (id)";
const INDEX_FAULTS: &str =
    "SELECT count(*) FROM pg_index, partita.verify_index(indexrelid::regclass)";
/// About 12 MB, in pieces of which one holds 2 MB.
pub(super) const LARGE: &str = "CREATE TABLE large (id int PRIMARY KEY, pad text) WITH \
                                (partitions = 2); INSERT INTO large SELECT g, \
                                repeat(md5(g::text), 125) FROM generate_series(1, 3000) g";
pub(super) const DIGEST: &str =
    "SELECT count(*), md5(string_agg(id || md5(pad), '' ORDER BY id)) FROM large";

/// `partita start` in a directory of its own.
pub(super) struct Server {
    pub(super) partita: Partita,
    directory: TempDir,
}

impl Server {
    pub(super) fn new(workers: u32) -> Self {
        let directory = directory();
        Self { partita: Partita::start(directory.path(), workers).unwrap(), directory }
    }

    pub(super) fn run(&self, sql: &str) -> String {
        run(&mut self.client(), sql)
    }

    pub(super) fn client(&self) -> Client {
        Client::connect(self.partita.address()).unwrap()
    }

    pub(super) fn now(&self) -> String {
        self.run("SELECT clock_timestamp()")
    }

    pub(super) fn location(&self) -> PathBuf {
        self.directory.path().join("backups")
    }

    pub(super) fn back_up(&self, more: &[&str]) -> String {
        back_up(self.partita.address(), &self.location(), more).unwrap()
    }

    /// A new server with a moment of its backups.
    fn restored(&self, workers: u32, more: &[&str]) -> Self {
        let other = Self::new(workers);
        restore(other.partita.address(), &self.location(), more).unwrap();
        other
    }
}

pub(super) fn back_up(address: &Address, location: &Path, more: &[&str]) -> Result<String, String> {
    outcome(operator(address, &["backup", "--to"]).arg(location).args(more))
}

pub(super) fn restore(address: &Address, location: &Path, more: &[&str]) -> Result<String, String> {
    outcome(operator(address, &["restore", "--from"]).arg(location).args(more))
}

fn verify(location: &Path) -> Result<String, String> {
    outcome(command(&["backup", "verify", "--from"]).arg(location))
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Moves money, and notes the highest id that was acknowledged.
fn transfer(client: &mut Client, newest: &AtomicU64) -> Result<(), ClientError> {
    let (source, target, amount) =
        (rand::random_range(1..=150), rand::random_range(151..=300), rand::random_range(-50..50));
    let sql = format!(
        "UPDATE accounts SET balance = balance - {amount} WHERE id = {source}; UPDATE accounts \
         SET balance = balance + {amount} WHERE id = {target}; INSERT INTO transfers (source, \
         target, amount) VALUES ({source}, {target}, {amount}) RETURNING id"
    );
    match client.execute(&sql) {
        Ok(answer) => {
            _ = newest
                .fetch_max(answer.rows[0][0].as_ref().unwrap().parse().unwrap(), Ordering::SeqCst)
        }
        Err(error) if is_serialization_failure(&error) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Moves one partition of `accounts` to the next worker, and waits for the move.
fn move_one(client: &mut Client, position: u32) {
    let partition = format!(
        "SELECT partition_id, worker FROM partita.partitions WHERE relation = \
         'accounts'::regclass AND position = {position}"
    );
    run(
        client,
        &format!(
            "SELECT partita.wait_plan(partita.move_partition(partition_id, worker % 3 + 1)) \
             FROM ({partition}) p"
        ),
    );
}

/// Restores `moment` into `count` new nodes, which must have the transfer `before` and not `later`.
fn assert_restores(location: &Path, moment: &str, before: u64, later: &str, count: usize) {
    let folder = directory();
    let nodes = Nodes::new(folder.path()).grown_to(count);
    restore(nodes.address(0), location, &["--until", moment]).unwrap();
    let mut client = nodes.client(0);
    assert_eq!(run(&mut client, BALANCED), "300000|0");
    assert_eq!(
        run(&mut client, &format!("SELECT id FROM transfers WHERE id IN ({before}, {later})")),
        before.to_string(),
        "{moment}"
    );
    assert_eq!(run(&mut client, INDEX_FAULTS), "0");
    assert_eq!(
        run(&mut client, "SELECT nextval('transfers_id_seq') > max(id) FROM transfers"),
        "t"
    );
    assert_eq!(refusal(&mut client, "INSERT INTO accounts VALUES (0, 0, 'code 7')").code, "23505");
    await_rows(
        &mut client,
        "SELECT count(DISTINCT worker) FROM partita.partitions",
        &count.to_string(),
    );
}

#[test]
fn a_moment_among_transfers_moves_and_a_failover_is_restored() {
    let (folder, newest) = (directory(), AtomicU64::new(0));
    let (mut nodes, location) =
        (Nodes::new(folder.path()).grown_to(3), folder.path().join("backups"));
    run(&mut nodes.client(0), BANK);
    let victim = nodes.leader(0);
    let (address, mut client) =
        (nodes.address((victim + 1) % 3).clone(), nodes.client((victim + 1) % 3));
    client.set_limit(2 * SOON);
    let mut moments = Vec::new();
    let clients = (0..3).map(|_| Client::connect(&address).unwrap()).collect();
    let tallies = under_load(
        clients,
        |client, _| transfer(client, &newest),
        |load| {
            std::thread::scope(|scope| {
                let full = scope
                    .spawn(|| back_up(&address, &location, &["--rate-mb", "1", "--jobs", "1"]));
                (1..=3).for_each(|position| move_one(&mut client, 7 - position));
                assert!(full.join().unwrap().unwrap().contains("(full"));
            });
            let mut note = |client: &mut Client| {
                load.await_progress();
                let before = newest.load(Ordering::SeqCst);
                let moment = run(client, "SELECT clock_timestamp()");
                let later = run(
                    client,
                    "INSERT INTO transfers (source, target, amount) VALUES (1, 1, 0) RETURNING id",
                );
                moments.push((moment, before, later));
            };
            note(&mut client);
            move_one(&mut client, 1);
            run(
                &mut client,
                "SELECT partita.split_partition(partition_id) FROM partita.partitions WHERE \
                 relation = 'accounts'::regclass AND position = 2",
            );
            std::thread::scope(|scope| {
                let incremental = scope.spawn(|| {
                    back_up(
                        &address,
                        &location,
                        &["--incremental", "--rate-mb", "1", "--jobs", "1"],
                    )
                });
                wait::until(SOON, || location.join("000002/plan").exists().then_some(())).unwrap();
                nodes.kill(victim);
                assert!(incremental.join().unwrap().unwrap().contains("(incremental"));
            });
            // The oracle of a new leader is ahead of the clock.
            note(&mut client);
            assert!(
                back_up(&address, &location, &["--incremental"]).unwrap().contains("(incremental")
            );
        },
    );
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    assert_eq!(verify(&location).unwrap().matches("is intact").count(), 3);
    drop(nodes);
    for ((moment, before, later), count) in moments.into_iter().zip([1, 3]) {
        assert_restores(&location, &moment, before, &later, count);
    }
}

#[test]
fn the_schema_of_each_moment_comes_with_its_rows() {
    let server = Server::new(2);
    server.run(
        "CREATE TABLE a (id serial PRIMARY KEY, v text) WITH (partitions = 4); INSERT INTO a (v) \
         SELECT g FROM generate_series(1, 50) g",
    );
    server.run(
        "CREATE TABLE beside (id int PRIMARY KEY) WITH (colocate_with = a); CREATE TABLE keyless \
         AS SELECT generate_series(1, 9) AS n",
    );
    server.back_up(&[]);
    let look =
        "SELECT count(*), max(a::text), (SELECT sum(n) FROM keyless), to_regclass('brief') FROM a";
    let steps = [
        "DELETE FROM a WHERE id > 40; CREATE TABLE brief AS SELECT 7 AS n; CREATE TEMP TABLE mine \
         AS SELECT 1",
        "ALTER TABLE a ADD w int DEFAULT 3; UPDATE a SET w = id; DROP TABLE brief, beside; DELETE \
         FROM keyless WHERE n < 5",
        "ALTER TABLE a PARTITION BY RANGE (id) SPLIT AT VALUES ((20))",
        "TRUNCATE a RESTART IDENTITY; INSERT INTO a (v) VALUES ('again')",
    ];
    let mut session = server.client();
    let step = |sql| {
        run(&mut session, sql);
        (server.now(), server.run(look))
    };
    let moments = steps.map(step);
    server.run(
        "SELECT partita.split_partition(partition_id) FROM partita.partitions WHERE relation = \
         'keyless'::regclass",
    );
    server.run("DROP TABLE a, keyless");
    // Without the hold, the dropped rows would be gone after this.
    wait::pass(Duration::from_secs(17));
    server.run("VACUUM FULL");
    assert!(server.back_up(&["--incremental"]).contains("(incremental"));
    for (at, (moment, expected)) in moments.iter().enumerate() {
        let restored = server.restored(3, &["--until", moment]);
        assert_eq!(restored.run(look), *expected, "{moment}");
        assert_eq!(
            restored.run("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'pg_temp%'"),
            "0"
        );
        assert_eq!(
            restored.run("INSERT INTO a (v) VALUES ('new') RETURNING id > 50"),
            if at == 3 { "f" } else { "t" }
        );
        restored.run("INSERT INTO keyless VALUES (0); CREATE TABLE later (n int)");
        if at == 0 {
            let layout = "SELECT count(DISTINCT (position, worker)), (SELECT n FROM brief) FROM \
                          partita.partitions WHERE relation::text IN ('a', 'beside')";
            assert_eq!(restored.run(layout), "4|7");
        }
    }
    assert_eq!(server.restored(1, &[]).run("SELECT to_regclass('a')"), "NULL");
    let refused =
        restore(Server::new(1).partita.address(), &server.location(), &["--until", &server.now()])
            .unwrap_err();
    assert!(
        refused.contains("no backup covers") && refused.contains("These moments can be restored"),
        "{refused}"
    );
}

#[test]
fn a_missing_or_damaged_file_is_named() {
    let (server, target) = (Server::new(1), Server::new(1));
    server.run(
        "CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 2); INSERT INTO t SELECT \
         generate_series(1, 20)",
    );
    server.back_up(&[]);
    server.run("DELETE FROM t WHERE id <= 10");
    server.back_up(&["--incremental"]);
    let location = server.location();
    let all = files(&location);
    assert_eq!(all.len(), 9, "{all:?}");
    for (file, other) in all.iter().zip(all.iter().cycle().skip(1)) {
        let (intact, name) = (fs::read(file).unwrap(), file.to_str().unwrap());
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        for damaged in [
            Some(flipped),
            Some(intact[..intact.len() - 1].to_vec()),
            Some(fs::read(other).unwrap()),
            None,
        ] {
            damaged.map_or_else(|| fs::remove_file(file), |bytes| fs::write(file, bytes)).unwrap();
            let is_needed = !file.ends_with("LATEST");
            let restored = is_needed.then(|| restore(target.partita.address(), &location, &[]));
            for refused in restored.into_iter().chain([verify(&location)]) {
                assert!(
                    refused.as_ref().is_err_and(|error| error.contains(name)),
                    "{name}: {refused:?}"
                );
            }
        }
        fs::write(file, intact).unwrap();
    }
    // Some of those restores have begun.
    assert!(
        Client::connect(target.partita.address())
            .unwrap_err()
            .to_string()
            .contains("is being restored")
    );
    restore(target.partita.address(), &location, &[]).unwrap();
    assert_eq!(target.run("SELECT count(*), min(id) FROM t"), "10|11");
}

#[test]
fn a_damaged_file_hides_no_other_backup() {
    let server = Server::new(1);
    server.run("CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 1)");
    let moments = [1, 2, 3].map(|id| {
        server.run(&format!("INSERT INTO t VALUES ({id})"));
        let printed = server.back_up(if id == 2 { &["--incremental"] } else { &[] });
        printed.split_once("as of ").unwrap().1.split_once(".\n").unwrap().0.to_owned()
    });
    let location = server.location();
    for file in files(&location) {
        let name = file.strip_prefix(&location).unwrap().to_str().unwrap();
        let usable: &[usize] = match &name[..6] {
            "000001" => &[3],
            "000002" => &[1, 3],
            "000003" => &[1, 2],
            _ => &[1, 2, 3],
        };
        let (intact, newest) = (fs::read(&file).unwrap(), usable[usable.len() - 1]);
        for is_removed in [false, true] {
            if is_removed { fs::remove_file(&file) } else { fs::write(&file, "") }.unwrap();
            let printed = verify(&location).unwrap_err();
            assert!(printed.contains(name), "{name}: {printed}");
            assert_eq!(printed.matches("is intact").count(), usable.len(), "{name}: {printed}");
            let target = Server::new(1);
            let (address, moment) = (target.partita.address(), &moments[newest - 1]);
            let last = restore(address, &location, &[]);
            assert_eq!(last.is_ok(), newest == 3, "{name}: {last:?}");
            if let Err(error) = last {
                assert!(error.contains(moment) && !error.contains(&moments[2]), "{name}: {error}");
                restore(address, &location, &["--until", moment]).unwrap();
            }
            assert_eq!(target.run("SELECT count(*) FROM t"), newest.to_string(), "{name}");
        }
        fs::write(&file, intact).unwrap();
    }
}

#[test]
fn a_new_backup_does_not_build_on_a_damaged_file() {
    let server = Server::new(1);
    server.run("CREATE TABLE t AS SELECT 7 AS n");
    server.back_up(&[]);
    let location = server.location();
    for (file, expected) in [
        ("000001/manifest", "Backup 2 (full"),
        ("LATEST", "Backup 3 (incremental"),
        ("000002/plan", "Backup 4 (full"),
    ] {
        fs::write(location.join(file), "").unwrap();
        let foreign = back_up(Server::new(1).partita.address(), &location, &[]).unwrap_err();
        assert!(foreign.contains("another cluster"), "{foreign}");
        let printed = server.back_up(&["--incremental"]);
        assert!(printed.contains(file) && printed.contains(expected), "{printed}");
        assert_eq!(server.run("SELECT count(*) FROM partita.backup_holds"), "1");
        assert_eq!(server.restored(1, &[]).run("TABLE t"), "7");
    }
    // An interrupted backup, with a damaged piece before intact ones.
    server.run("DROP TABLE t");
    server.run(LARGE);
    server.back_up(&[]);
    fs::remove_file(location.join("000005/manifest")).unwrap();
    fs::write(location.join("000005/rows/0-0"), "").unwrap();
    assert!(server.back_up(&[]).contains("goes on"));
    assert_eq!(server.restored(1, &[]).run(DIGEST), server.run(DIGEST));
}

#[test]
fn an_interrupted_backup_and_an_interrupted_restore_go_on() {
    let server = Server::new(2);
    server.run(LARGE);
    let (digest, location, log) =
        (server.run(DIGEST), server.location(), server.directory.path().join("command.log"));
    let mut slow = Process::start(
        operator(server.partita.address(), &["backup", "--rate-mb", "2", "--jobs", "1", "--to"])
            .arg(&location),
        &log,
    );
    let first = location.join("000001/rows/0-0");
    let written = wait::until(SOON, || first.metadata().ok()?.modified().ok()).unwrap();
    assert!(
        back_up(server.partita.address(), &location, &[])
            .unwrap_err()
            .contains("another backup or restore is using")
    );
    slow.kill();
    assert!(verify(&location).unwrap_err().contains("000001/manifest is missing"));
    server.run("DELETE FROM large WHERE id % 2 = 0");
    let printed =
        wait::until(SOON, || back_up(server.partita.address(), &location, &[]).ok()).unwrap();
    assert!(
        printed.contains("goes on") && first.metadata().unwrap().modified().unwrap() == written,
        "{printed}"
    );

    let target = Server::new(3);
    let mut slow = Process::start(
        operator(target.partita.address(), &["restore", "--rate-mb", "1", "--jobs", "1", "--from"])
            .arg(&location),
        &log,
    );
    wait::until(SOON, || slow.log_end().contains(" MB/s").then_some(())).unwrap();
    assert_eq!(slow.stop(Signal::Interrupt), Some(1));
    let Server { partita, directory } = target;
    drop(partita);
    let target = Server { partita: Partita::start(directory.path(), 3).unwrap(), directory };
    assert!(restore(target.partita.address(), &location, &[]).unwrap().contains("goes on"));
    assert_eq!(target.run(DIGEST), digest);
}

#[test]
fn what_cannot_work_is_refused_or_explained() {
    let server = Server::new(1);
    let (address, location) = (server.partita.address(), server.location());
    server.run("CREATE TABLE t (id int); INSERT INTO t VALUES (1); CREATE ROLE plain LOGIN");
    assert!(
        server
            .back_up(&["--incremental"])
            .contains("There is no backup to continue, so this one is full")
    );
    assert!(restore(address, &location, &[]).unwrap_err().contains("only into a new cluster"));
    let as_plain = format!("port={} user=plain dbname=postgres", address.port);
    assert!(
        back_up(address, &location, &["--url", &as_plain])
            .unwrap_err()
            .contains("permission denied")
    );
    assert_eq!(
        refusal(&mut server.client(), "SELECT partita.backup_call('nonsense')").code,
        "22023"
    );
    assert!(
        back_up(address, Path::new("ftp://host/path"), &[])
            .unwrap_err()
            .contains("a location is a folder")
    );
    assert!(
        restore(address, &location, &["--until", "2031-05-04"])
            .unwrap_err()
            .contains("with its offset")
    );
    server.run("SELECT partita.release_backup(hold) FROM partita.backup_holds");
    assert!(
        server
            .back_up(&["--incremental", "--hold-hours", "0"])
            .contains("The hold of the last backup has ended")
    );
    assert_eq!(server.run("SELECT count(*) FROM partita.backup_holds"), "0");

    // A later full backup does without the earlier ones, and the new cluster keeps its superuser's
    // password.
    fs::remove_dir_all(location.join("000001")).unwrap();
    verify(&location).unwrap();
    let target = Server::new(1);
    let password = target.run(
        "ALTER ROLE postgres PASSWORD 'own'; SELECT rolpassword FROM pg_authid WHERE oid = 10",
    );
    restore(target.partita.address(), &location, &[]).unwrap();
    assert_eq!(
        target.run("SELECT id, rolpassword FROM t, pg_authid WHERE pg_authid.oid = 10"),
        format!("1|{password}")
    );
    assert!(
        back_up(target.partita.address(), &location, &[]).unwrap_err().contains("another cluster")
    );
    assert_eq!(target.run("SELECT count(*) FROM partita.backup_holds"), "0");
}

#[test]
fn a_backup_of_format_1_is_restored_through_a_coordinator() {
    for format in &crate::upgrade::FORMATS[1..] {
        let folder = unpack(format, "backup");
        let mut nodes = Nodes::new(folder.path());
        let [.., coordinator] = [Role::Catalog, Role::Worker, Role::Worker, Role::Coordinator]
            .map(|role| nodes.add(role, &[]));
        restore(nodes.address(coordinator), &folder.path().join("backup"), &[]).unwrap();
        assert_answers(format, nodes.address(coordinator), || nodes.log_end());
    }
}

#[test]
fn a_restore_drops_temporary_objects_with_their_dependents() {
    let source = Server::new(1);
    let mut session = source.client();
    let objects = "
        CREATE TYPE pg_temp.e AS ENUM ('a');
        CREATE FUNCTION pg_temp.f(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
        CREATE FUNCTION pg_temp.g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
        CREATE OPERATOR pg_temp.### (rightarg = int, function = pg_temp.f);
        CREATE TEMP TABLE scratch AS SELECT 1 AS n;
        CREATE TABLE t (k int, e pg_temp.e, d int DEFAULT pg_temp.f(7) CHECK (pg_temp.f(d) > 0));
        CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION pg_temp.g();
        INSERT INTO t VALUES (1, 'a')";
    run(&mut session, objects);
    source.back_up(&[]);
    let restored = source.restored(2, &[]);
    let mut client = restored.client();
    await_rows(&mut client, "SELECT count(*) FROM pg_class WHERE relname = 'scratch'", "0");
    run(&mut client, "INSERT INTO t VALUES (2)");
    assert_eq!(run(&mut client, "SELECT string_agg(t::text, ' ' ORDER BY k) FROM t"), "(1,7) (2,)");
}
