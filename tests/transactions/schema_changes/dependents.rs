//! Definitions that depend on what another session creates or drops.

use super::{on_one_process, outcome, sessions};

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
fn no_permanent_key_depends_on_a_temporary_object() {
    on_one_process(|addresses| {
        let [owner, other] = &mut sessions(addresses, 2)[..] else { unreachable!() };
        let objects = "
            create type pg_temp.e as enum ('a');
            create function pg_temp.f(int) returns int immutable language sql as 'select $1';
            create domain over_e as pg_temp.e;
            create domain plain as int check (pg_temp.f(value) > 0);
            create collation pg_temp.c from \"C\";
            create type pair as (n int);
            create type with_e as (n int, e pg_temp.e);
            create temp table own (k pg_temp.e primary key);
            create table kept (k plain, p pair, e pg_temp.e unique, w with_e, primary key (k, p));
            create table keyless (e pg_temp.e);
            insert into kept values (1, row(2), 'a', (3, 'a'))";
        outcome(owner, objects).unwrap();
        for statement in [
            "create table t (k pg_temp.e primary key)",
            "create table t (k pg_temp.e[] primary key)",
            "create table t (k own primary key)",
            "create table t (k pg_temp.e) partition by list (k)",
            "create table t (k int) partition by list (pg_temp.f(k))",
            "create table t (n int, k int generated always as (pg_temp.f(n)) stored primary key)",
            "alter table keyless add primary key (e)",
            "alter table keyless partition by hash (e)",
            "alter table kept add unique (w)",
            "create unique index on kept (w)",
            "alter type pair add attribute e pg_temp.e",
            "alter type pair add attribute t text collate pg_temp.c",
            "alter domain plain set default pg_temp.f(1)",
        ] {
            assert_eq!(outcome(owner, statement), Err("0A000".into()), "{statement}");
        }
        assert_eq!(outcome(other, "create table t (k over_e primary key)").unwrap_err(), "0A000");
        outcome(owner, "discard temp").unwrap();
        let row = other.value("select kept::text from kept").unwrap();
        assert_eq!(row.unwrap(), r#"(1,"(2)","(3)")"#);
    });
}
