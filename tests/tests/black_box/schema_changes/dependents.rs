//! Definitions that depend on what another session creates or drops.

use tests::wait;

use super::{STATEMENT_LIMIT, on_one_process, outcome, sessions};

#[test]
fn a_new_cast_waits_for_definitions_that_it_could_change() {
    on_one_process(|addresses| {
        let [definer, caster] = &mut sessions(addresses, 2)[..] else { unreachable!() };
        outcome(definer, "create type mood as enum ('ok')").unwrap();
        outcome(caster, "set lock_timeout = '500ms'").unwrap();
        for ty in ["mood", "int"] {
            let function = format!("create function shown({ty}) returns text return 'other'");
            let cast = format!("create cast ({ty} as text) with function shown({ty})");
            outcome(definer, &format!("{function}; create table of_{ty} (v {ty})")).unwrap();
            let check = format!("begin; alter table of_{ty} add check (v::text <> 'other')");
            outcome(definer, &check).unwrap();
            assert_eq!(outcome(caster, &cast).unwrap_err(), "55P03");
            outcome(definer, "commit").unwrap();
            assert_eq!(outcome(caster, &cast).unwrap_err(), "0A000");
        }
    });
}

#[test]
fn temporary_objects_end_although_a_dependent_cannot_be_dropped() {
    on_one_process(|addresses| {
        let mut clients = sessions(addresses, 2);
        let objects = "create temp table scratch (n int); create type pg_temp.e as enum ('a');
                       create table kept (k pg_temp.e primary key)";
        outcome(&mut clients.remove(0), objects).unwrap();
        let left = "select count(*) from pg_class where relname = 'scratch'";
        let is_dropped = || clients[0].value(left).unwrap().filter(|count| count == "0");
        wait::until(STATEMENT_LIMIT, is_dropped).unwrap();
    });
}
