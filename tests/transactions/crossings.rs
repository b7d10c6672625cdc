//! Random scenarios in which features and sessions meet; see [`tests::crossings`].

use tests::crossings::search::search;
use tests::crossings::servers::Target;

#[test]
fn few_seeds_on_one_process() {
    search(Target::Process, "quick");
}

#[test]
fn few_seeds_on_three_nodes() {
    search(Target::Nodes, "quick");
}

#[test]
fn few_seeds_raise_no_alarm_on_postgresql() {
    search(Target::Postgresql, "quick");
}

#[test]
fn many_seeds_on_one_process() {
    search(Target::Process, "full");
}

#[test]
fn many_seeds_on_three_nodes() {
    search(Target::Nodes, "full");
}

#[test]
fn many_seeds_raise_no_alarm_on_postgresql() {
    search(Target::Postgresql, "full");
}
