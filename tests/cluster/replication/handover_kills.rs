//! A process dies at each named stage of a handover, and the plan is carried out all the same.

use tests::client::Client;
use tests::partita::Cluster;
use tests::process::PROCESS_LIMIT;

use super::moves::{BANK, check_bank, partition, start_move, transfer};
use super::{await_rows, directory, run};

const FAIL_POINT: &str = "PARTITA_FAIL_POINT";

/// Who reaches a stage.
#[derive(Clone, Copy)]
enum Victim {
    Catalog,
    Source,
    Target,
}

const STAGES: [(&str, Victim); 6] = [
    ("handover.begun", Victim::Catalog),
    ("handover.imported", Victim::Target),
    ("handover.copied", Victim::Catalog),
    ("handover.drained", Victim::Source),
    ("handover.sealed", Victim::Catalog),
    ("handover.switched", Victim::Catalog),
];

#[test]
fn a_move_survives_a_crash_at_each_stage() {
    let directory = directory();
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    // A proposal would take the number of a move's plan.
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = manual");
    run(&mut client, BANK);
    for (index, (stage, victim)) in STAGES.into_iter().enumerate() {
        (0..5).for_each(|_| transfer(&mut client, 1).unwrap());
        let (id, from) = partition(&mut client, "accounts", index);
        let worker = match victim {
            Victim::Catalog => None,
            Victim::Source => Some(from as usize - 1),
            Victim::Target => Some(from as usize % 3),
        };
        process(&mut cluster, worker).kill();
        restart(&mut cluster, worker, &[(FAIL_POINT, stage)]);
        await_rows(
            &mut client,
            "WITH touched AS (UPDATE accounts SET tag = tag RETURNING 1) SELECT count(*) FROM \
             touched",
            "400",
        );
        // The catalog may die before it has answered.
        _ = client.execute(&format!("SELECT partita.move_partition({id}, {})", from % 3 + 1));
        assert_eq!(
            process(&mut cluster, worker).wait(PROCESS_LIMIT),
            None,
            "{stage} ends it by a signal"
        );
        restart(&mut cluster, worker, &[]);
        let done = format!("SELECT state FROM partita.rebalance_plans WHERE plan = {}", index + 1);
        await_rows(&mut client, &done, "done");
        assert_eq!(partition(&mut client, "accounts", index), (id, from % 3 + 1), "{stage}");
        check_bank(&mut client);
    }
    let plan = start_move(&mut client, "accounts_color", 0);
    run(&mut client, &format!("SELECT partita.wait_plan({plan})"));
    check_bank(&mut client);
}

fn process(cluster: &mut Cluster, worker: Option<usize>) -> &mut tests::process::Process {
    match worker {
        Some(at) => &mut cluster.workers[at].process,
        None => &mut cluster.catalog,
    }
}

fn restart(cluster: &mut Cluster, worker: Option<usize>, environment: &[(&str, &str)]) {
    match worker {
        Some(at) => cluster.restart_worker_with(at, environment).unwrap(),
        None => cluster.restart_catalog_with(environment).unwrap(),
    }
}
