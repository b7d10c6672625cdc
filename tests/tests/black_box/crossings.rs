//! Random scenarios in which features and sessions meet; see [`tests::crossings`].

use tests::crossings::search::search;
use tests::crossings::servers::Target;

#[test]
fn few_seeds_on_one_process() {
    search(Target::Process, 0..60);
}

#[test]
fn few_seeds_on_three_nodes() {
    search(Target::Nodes, 60..70);
}

#[test]
fn few_seeds_raise_no_alarm_on_postgresql() {
    search(Target::Postgresql, 0..70);
}

#[test]
fn many_seeds_on_one_process() {
    search(Target::Process, 100..600);
}

#[test]
fn many_seeds_on_three_nodes() {
    search(Target::Nodes, 600..700);
}

#[test]
fn many_seeds_raise_no_alarm_on_postgresql() {
    search(Target::Postgresql, 100..1100);
}
