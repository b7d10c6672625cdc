//! The checks and actions of constraints, while another session changes the tables that they read.

use tests::client::{Address, Client};

use super::{on_one_process, on_three_nodes, outcome, sessions};
use crate::cluster::replication::await_rows;

/// Columns before the referencing one, which are dropped one by one.
const SPARE_COLUMNS: usize = 60;
/// The referencing rows of so many parents are looked for in two steps.
const PARENTS: usize = 1_100;

/// Deletes all parents again and again while the children's columns change. Only the last parent
/// has a child, which each DELETE must find.
fn children_are_found(addresses: &[Address], action: &str) {
    let [deleter, changer] = &mut sessions(addresses, 2)[..] else { unreachable!() };
    let spare: String = (0..SPARE_COLUMNS).map(|at| format!("s{at} int, ")).collect();
    let tables = format!(
        "create table parents (id int primary key);
         create table children ({spare} a int references parents on delete {action}, b int);
         create index on children (a);
         insert into parents select generate_series(1, {PARENTS});
         insert into children (a, b) values ({PARENTS}, 0)"
    );
    outcome(deleter, &tables).unwrap();
    let swap = "alter table children rename a to c; alter table children rename b to a; \
                alter table children rename c to b";
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| {
            for at in 0..SPARE_COLUMNS {
                outcome(changer, &format!("alter table children drop column s{at}")).unwrap();
                outcome(changer, swap).unwrap();
                outcome(changer, "select pg_sleep(0.01)").unwrap();
            }
        });
        while !changes.is_finished() {
            match outcome(deleter, "begin; delete from parents") {
                Ok(()) => {
                    let orphans = deleter.value("select count(*) from children").unwrap();
                    assert_eq!(orphans.unwrap(), "0");
                    outcome(deleter, "rollback").unwrap();
                }
                Err(code) => assert_eq!((action, &*code), ("no action", "23503")),
            }
        }
    });
}

#[test]
fn children_are_found_on_one_process() {
    on_one_process(|addresses| children_are_found(addresses, "no action"));
    on_one_process(|addresses| children_are_found(addresses, "cascade"));
}

#[test]
fn children_are_found_on_three_nodes() {
    on_three_nodes(|addresses| children_are_found(addresses, "no action"));
    on_three_nodes(|addresses| children_are_found(addresses, "cascade"));
}

/// Starts `waiting` while another session's transaction has run `holding`. Once it waits for that,
/// a third session runs `change`, and the transaction commits. Returns the outcome of `waiting`.
fn changed_while_waiting(
    clients: &mut [Client],
    [holding, waiting, change]: [&str; 3],
) -> Result<(), String> {
    let [holder, waiter, changer] = clients else { unreachable!() };
    outcome(holder, &format!("begin; {holding}")).unwrap();
    std::thread::scope(|scope| {
        let waited = scope.spawn(|| outcome(waiter, waiting));
        let waiters = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
        await_rows(changer, waiters, "1");
        outcome(changer, change).unwrap();
        outcome(holder, "commit").unwrap();
        waited.join().unwrap()
    })
}

/// Runs a test with three sessions, in a database with these tables.
fn with_tables(tables: &str, test: impl FnOnce(&mut [Client])) {
    on_one_process(|addresses| {
        let clients = &mut sessions(addresses, 3);
        outcome(&mut clients[0], tables).unwrap();
        test(clients);
    });
}

const SWAP_SCHEMAS: &str =
    "alter schema a rename to c; alter schema b rename to a; alter schema c rename to b";
/// A DELETE from `parents` waits in its first action while a row of `gate` is locked.
const GATE: &str = "create table gate (g int references parents (g) on delete cascade);
    insert into gate values (1)";
const CLOSE_GATE: &str = "select from gate for update";

fn swap_columns(table: &str) -> String {
    ["a to c", "b to a", "c to b"].map(|it| format!("alter table {table} rename {it};")).concat()
}

#[test]
fn an_exclusion_is_checked_in_its_own_table_on_one_process() {
    let tables = "create schema a; create schema b;
        create table a.t (r int4range, exclude using gist (r with &&));
        create table b.t (like a.t)";
    with_tables(tables, |clients| {
        let insert = "insert into a.t values ('[1,5)')";
        let inserted = changed_while_waiting(clients, [insert, insert, SWAP_SCHEMAS]);
        assert_eq!(inserted, Err("23P01".into()));
    });
}

#[test]
fn an_action_under_rules_changes_its_own_table_and_column_on_one_process() {
    for (action, left) in [("cascade", "none"), ("set null", "(,1)")] {
        let tables = format!(
            "create schema a; create schema b; create table parents (g int primary key);
             insert into parents values (1); {GATE};
             create table a.t (a int references parents on delete {action}, b int);
             create rule deleted as on delete to a.t do also notify deleted;
             create rule updated as on update to a.t do also notify updated;
             create table b.t (like a.t);
             insert into a.t values (1, 1); insert into b.t values (1, 1)"
        );
        let change = format!("{}{SWAP_SCHEMAS}", swap_columns("a.t"));
        for (holding, change) in
            [(CLOSE_GATE, &*change), ("select from a.t for update", SWAP_SCHEMAS)]
        {
            with_tables(&tables, |clients| {
                changed_while_waiting(clients, [holding, "delete from parents", change]).unwrap();
                let rows = "select coalesce((select t::text from b.t), 'none')
                    || (select t::text from a.t)";
                assert_eq!(clients[0].value(rows).unwrap().unwrap(), format!("{left}(1,1)"));
            });
        }
    }
}

#[test]
fn a_period_key_follows_renamed_columns_on_one_process() {
    let tables = format!(
        "create extension btree_gist;
         create table parents (g int unique, a int, b int, r int4range,
             primary key (a, r without overlaps));
         insert into parents values (1, 1, 2, '[1,9)'); {GATE};
         create table others (id int primary key); insert into others values (1);
         create table children (other int references others, a int, b int, r int4range,
             foreign key (a, period r) references parents (a, period r));
         insert into children values (1, 1, 0, '[2,3)')"
    );
    let orphan = "insert into children values (1, 2, 0, '[2,3)')";
    for [holding, waiting, table] in [
        [CLOSE_GATE, "delete from parents", "children"],
        ["select from others for update", orphan, "parents"],
    ] {
        with_tables(&tables, |clients| {
            let done = changed_while_waiting(clients, [holding, waiting, &swap_columns(table)]);
            assert_eq!(done, Err("23503".into()), "{waiting}");
        });
    }
}

#[test]
fn a_check_follows_renamed_referenced_columns_on_one_process() {
    let partitioned = "partition by list (a); create table part partition of parents default";
    for partitioning in ["", partitioned] {
        let tables = format!(
            "create table parents (a int, b int, primary key (a, b)) {partitioning};
             insert into parents values (1, 2);
             create table others (id int primary key); insert into others values (1);
             create table children (other int references others, a int, b int,
                 foreign key (a, b) references parents)"
        );
        for (values, expected) in [("2, 1", Err("23503".to_owned())), ("1, 2", Ok(()))] {
            with_tables(&tables, |clients| {
                let insert = format!("insert into children select 1, {values}");
                let steps = ["select from others for update", &insert, &swap_columns("parents")];
                assert_eq!(changed_while_waiting(clients, steps), expected, "{partitioning}");
            });
        }
    }
}

#[test]
fn an_action_fires_the_triggers_of_a_renamed_column_on_one_process() {
    let tables = format!(
        "create table parents (g int primary key); insert into parents values (1); {GATE};
         create table children (a int references parents on delete set null, b int);
         insert into children values (1, 1); create table fired (name text);
         create function note() returns trigger language plpgsql
             as 'begin insert into fired values (tg_name); return null; end';
         create trigger first after update of a on children for each row execute function note();
         create trigger second after update of b on children for each row execute function note()"
    );
    with_tables(&tables, |clients| {
        let steps = [CLOSE_GATE, "delete from parents", &swap_columns("children")];
        changed_while_waiting(clients, steps).unwrap();
        let fired = clients[0].value("select string_agg(name, ' ') from fired").unwrap();
        assert_eq!(fired.as_deref(), Some("first"));
    });
}

#[test]
fn a_key_that_is_dropped_meanwhile_demands_nothing_on_one_process() {
    let period = "(a, period r) references parents (g, period r)";
    for key in
        ["(a) references parents (g)", "(a) references parents (g) on delete cascade", period]
    {
        let tables = format!(
            "create extension btree_gist;
             create table parents (g int unique, r int4range, primary key (g, r without overlaps));
             insert into parents values (1, '[1,9)'); {GATE};
             create table children (a int, r int4range, constraint k foreign key {key})"
        );
        for change in [
            "drop table children; create table children as select 1",
            "alter table children drop column a; insert into children values ('[2,3)')",
            "alter table children drop constraint k; insert into children values (1, '[2,3)')",
        ] {
            with_tables(&tables, |clients| {
                let steps = [CLOSE_GATE, "delete from parents", change];
                assert_eq!(changed_while_waiting(clients, steps), Ok(()), "{key}: {change}");
                let left = "select concat((select count(*) from parents), count(*)) from children";
                assert_eq!(clients[0].value(left).unwrap().unwrap(), "01", "{key}: {change}");
            });
        }
    }
}

#[test]
fn an_action_follows_a_table_that_is_rewritten_meanwhile_on_one_process() {
    let tables = "create table parents (g int primary key); insert into parents values (1);
         create table gate (g int); insert into gate values (1);
         create table children (id int primary key, a int references parents on delete set null,
             b int);
         insert into children values (1, 1, 7);
         create function pass() returns trigger language plpgsql
             as 'begin perform from gate for update; return null; end';
         create trigger pass before update on children execute function pass()";
    with_tables(tables, |clients| {
        let change = "alter table children alter b type text";
        changed_while_waiting(clients, [CLOSE_GATE, "delete from parents", change]).unwrap();
        let row = clients[0].value("select children::text from children").unwrap();
        assert_eq!(row.unwrap(), "(1,,7)");
    });
}
