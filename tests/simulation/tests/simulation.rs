//! A slice of the simulation's seeds, and checks that it finds the injected bugs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::{Command, Output};

/// For how many seconds seeds run, by environment.
const SECONDS: &str = "PARTITA_SIMULATION_SECONDS";
/// What the simulation says when a group has two leaders.
const TWO_LEASES: &str = "hold the lease of group";

/// Runs the program; no test waits for its seeds for longer than some minutes.
fn simulate(arguments: &str) -> Output {
    let program = std::env::var_os("PARTITA_SIMULATION_BIN")
        .unwrap_or_else(|| env!("CARGO_BIN_EXE_simulation").into());
    Command::new(program).args(["--jobs", "2"]).args(arguments.split_whitespace()).output().unwrap()
}

fn passes(arguments: &str) {
    let output = simulate(arguments);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    println!("{text}");
}

fn finds(bug: &str, fault_profile: &str) {
    let output =
        simulate(&format!("--seeds 5000 --seconds 300 --plant {bug} --climate {fault_profile}"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.code() == Some(1) && text.contains("FAILED"),
        "{bug} was not found: {text}"
    );
    println!("{text}");
}

#[test]
fn seeds_pass() {
    let seconds = std::env::var(SECONDS).unwrap_or_else(|_| "20".to_owned());
    passes(&format!("--seeds 1000000 --seconds {seconds}"));
}

#[test]
fn a_commit_whose_client_goes_away_has_one_outcome() {
    passes("--seeds 150 --climate vanishing");
}

#[test]
fn partitions_move_among_the_faults() {
    passes("--seeds 1000 --seconds 8 --climate moves");
    passes("--seeds 1000 --seconds 12 --climate moves --cluster replicated");
    // One memtable gets table files of one relation from two engines.
    passes("--from 92 --seeds 1 --cluster replicated");
}

#[test]
fn a_switch_without_a_seal_is_found() {
    finds("seal-skipped", "moves");
}

#[test]
fn the_stream_and_views_follow_among_the_faults() {
    passes("--seeds 1000 --seconds 10 --climate streams");
    passes("--seeds 1000 --seconds 10 --climate streams --cluster replicated");
    // The sync fails that starts a capture, and the group restarts.
    passes("--from 15 --seeds 1 --climate streams");
    // A follower trims its log just after a capture begins, and later leads.
    passes("--from 2011 --seeds 1 --climate streams --cluster replicated");
    // A former leader does so.
    passes("--from 2016 --seeds 1 --climate streams --cluster replicated");
}

#[test]
fn a_stream_that_passes_an_undecided_transaction_is_found() {
    finds_in("unreplicated", "stream-closed-early", "streams", &["the stream", "the view"]);
}

#[test]
fn a_stream_whose_positions_do_not_repeat_is_found() {
    finds_in("unreplicated", "stream-weight-varies", "streams", &["the stream has"]);
}

#[test]
fn a_view_that_counts_a_change_twice_is_found() {
    finds_in("unreplicated", "view-progress-unchecked", "streams", &["the view"]);
}

#[test]
fn locks_and_outcomes_outlast_long_faults() {
    passes("--seeds 1000 --seconds 15 --climate wide");
    passes("--seeds 1000 --seconds 15 --climate wide --cluster replicated");
}

#[test]
fn a_commit_without_its_locks_is_found() {
    finds_in("unreplicated", "locks-unconfirmed", "wide", &["without its lock", "a row beside"]);
}

#[test]
fn a_forgotten_commit_that_counts_as_an_abort_is_found() {
    finds_in("unreplicated", "forgotten-aborts", "wide", &["was reported as"]);
}

#[test]
fn advisory_locks_that_are_not_reported_are_found() {
    finds_in("unreplicated", "advisory-locks-unreported", "wide", &["the advisory lock"]);
}

#[test]
fn a_deletion_that_is_removed_before_its_row_is_found() {
    finds_in("unreplicated", "deletion-removed-early", "wide", &["but is there"]);
}

#[test]
fn a_seed_is_the_same_each_time() {
    passes("--seeds 10 --twice");
}

#[test]
fn a_disk_that_does_not_sync_is_found() {
    finds("sync-lies", "restarts");
}

#[test]
fn a_lost_prepare_outcome_that_counts_is_found() {
    finds("lost-vote-counts", "any");
}

#[test]
fn a_lock_that_is_released_early_is_found() {
    finds("decided-early", "any");
}

#[test]
fn a_decision_that_arrives_as_another_is_found() {
    finds("decision-flipped", "any");
}

#[test]
fn a_prepare_that_is_denied_is_found() {
    finds("vote-denied", "restarts");
}

#[test]
fn a_restart_that_nobody_notices_is_found() {
    passes("--seeds 30 --climate thinking");
    finds("restart-unnoticed", "thinking");
}

#[test]
fn a_missing_validation_is_found() {
    finds("validation-dropped", "any");
}

#[test]
fn a_snapshot_that_is_none_is_found() {
    finds("snapshot-ignored", "any");
}

#[test]
fn a_savepoint_that_undoes_nothing_is_found() {
    finds("undo-dropped", "any");
}

#[test]
fn a_transaction_that_never_ends_is_found() {
    finds("kept-alive-forever", "any");
}

#[test]
fn a_deadlock_that_nobody_sees_is_found() {
    finds("waits-hidden", "any");
}

#[test]
fn an_oracle_that_goes_back_is_found() {
    finds("oracle-goes-back", "any");
}

#[test]
fn a_commit_that_is_visible_in_part_is_found() {
    finds("commit-visible-in-part", "any");
}

#[test]
fn a_failed_sync_that_counts_as_an_abort_is_found() {
    finds("failed-sync-aborts", "failing-syncs");
}

#[test]
fn a_bug_in_early_lock_release_is_found() {
    finds("early-lock-reads-old-row", "any");
}

#[test]
fn a_commit_whose_sync_fails_has_one_outcome() {
    passes("--seeds 100 --climate failing-syncs");
}

#[test]
fn replicated_seeds_pass() {
    let seconds =
        std::env::var(SECONDS).ok().and_then(|seconds| seconds.parse().ok()).unwrap_or(20u64) / 4;
    for cluster in ["replicated", "growing"] {
        passes(&format!("--seeds 1000000 --seconds {seconds} --cluster {cluster}"));
    }
}

#[test]
fn leaders_are_kept_and_elected_on_slow_networks_and_disks() {
    for climate in ["slow-network", "slow-disks"] {
        passes(&format!("--seeds 12 --cluster replicated --climate {climate}"));
    }
}

#[test]
fn placed_rows_stay_at_home_and_outlast_the_loss_of_regions() {
    passes("--seeds 1000 --seconds 20 --cluster regions");
}

#[test]
fn damaged_copies_are_rebuilt_among_failovers() {
    passes("--seeds 20 --cluster replicated --climate damage");
}

/// In this seed a prepared transaction stays undecided while a move waits for an index feed.
#[test]
fn a_move_that_waits_for_a_feed_does_not_spin() {
    passes("--from 19034 --seeds 1 --cluster growing");
}

#[test]
fn a_replicated_seed_is_the_same_each_time() {
    passes("--seeds 2 --twice --cluster growing");
}

#[test]
fn commits_stay_in_order_with_drifting_and_jumping_clocks() {
    passes("--seeds 1000 --seconds 10 --cluster replicated --climate clocks");
}

#[test]
fn a_commit_that_does_not_wait_for_its_timestamp_is_found() {
    finds_in("replicated", "commit-wait-skipped", "clocks", &["acknowledged before", "of its own"]);
}

fn finds_in_failovers(bug: &str, reasons: &[&str]) {
    finds_in("replicated", bug, "failovers", reasons);
}

/// As [`finds`], in a kind of cluster, and for the right reason.
fn finds_in(cluster: &str, bug: &str, fault_profile: &str, reasons: &[&str]) {
    let output = simulate(&format!(
        "--seeds 5000 --seconds 300 --plant {bug} --cluster {cluster} --climate {fault_profile}"
    ));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.code() == Some(1) && reasons.iter().any(|reason| text.contains(reason)),
        "{bug} was not found: {text}"
    );
    println!("{text}");
}

#[test]
fn a_lease_that_never_expires_is_found() {
    finds_in_failovers("lease-never-expires", &[TWO_LEASES]);
}

#[test]
fn a_promise_that_a_restart_forgets_is_found() {
    finds_in_failovers("votes-after-restart", &[TWO_LEASES]);
}

#[test]
fn clocks_that_diverge_too_far_are_found() {
    finds_in_failovers("clocks-diverge", &[TWO_LEASES]);
}

#[test]
fn a_leader_that_serves_before_it_has_caught_up_is_found() {
    finds_in_failovers("leader-serves-early", &["FAILED"]);
}

#[test]
fn the_messages_of_the_busiest_node_hardly_grow_with_the_cluster() {
    let [few, many] = [6, 30].map(|nodes| {
        let output = simulate(&format!("--traffic {nodes}"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}");
        text.split_once("busiest ").unwrap().1.trim().parse::<f64>().unwrap()
    });
    assert!(few > 10.0 && many <= 1.5 * few, "{few} with 6 nodes, {many} with 30");
}
