//! Vector indexes through replaced rows, handovers, failovers and a lack of memory.

use std::sync::atomic::{AtomicU32, Ordering};

use tests::client::{Client, ClientError};
use tests::nodes::Nodes;
use tests::partita::Partita;

use super::load::under_load;
use super::{await_rows, define, directory, is_serialization_failure, others, refusal, run};

const STATES: &str = "SELECT DISTINCT state, pending_rows / 100 FROM partita.vector_indexes";
const INDEX: &str = "CREATE INDEX nearest ON points USING hnsw (v vector_l2_ops)";

/// A vector that looks random, and is a function of an integer.
fn point(of: &str) -> String {
    let elements = [1, 2, 3, 4, 5, 6].map(|at| format!("hashint4(({of}) * 8 + {at})"));
    format!("ARRAY[{}]::vector", elements.join(", "))
}

fn points(count: u32) -> String {
    format!(
        "CREATE EXTENSION vector; CREATE TABLE points (id int PRIMARY KEY, v vector(6)) WITH \
         (partitions = 2); INSERT INTO points SELECT n, {} FROM generate_series(1, {count}) n",
        point("n")
    )
}

fn nearest(of: u32) -> String {
    format!("SELECT id FROM points ORDER BY v <-> {} LIMIT 1", point(&of.to_string()))
}

/// Compares the index with an exact search at one snapshot: before its graphs are ready, and after.
#[track_caller]
fn assert_recall(client: &mut Client) {
    let query = format!(
        "SELECT count(*) FILTER (WHERE id = ANY (exact)), count(*) FROM (SELECT target, \
         ARRAY(SELECT id FROM points ORDER BY l2_distance(v, target) LIMIT 10) AS exact FROM \
         (SELECT {} AS target FROM generate_series(1, 10) n OFFSET 0) t OFFSET 0) e, LATERAL \
         (SELECT id FROM points ORDER BY v <-> target LIMIT 10) found",
        point("-n")
    );
    for _ in 0..2 {
        let counts = run(client, &query);
        let found: u32 = counts.strip_suffix("|100").unwrap().parse().unwrap();
        assert!(found >= 97, "{found} of 100");
        await_rows(client, STATES, "ready|0");
    }
    assert!(run(client, &format!("EXPLAIN {query}")).contains("using nearest"));
}

/// Inserts a row, which must be found at once. Every second one is deleted, and must be gone.
fn write(client: &mut Client, id: u32) -> Result<(), ClientError> {
    client.execute(&format!("INSERT INTO points VALUES ({id}, {})", point(&id.to_string())))?;
    assert_eq!(client.value(&nearest(id))?, Some(id.to_string()));
    if id.is_multiple_of(2) {
        client.execute(&format!("DELETE FROM points WHERE id = {id}"))?;
        assert_ne!(client.value(&nearest(id))?.unwrap(), id.to_string());
    }
    Ok(())
}

#[test]
fn recall_holds_through_replacements_handovers_and_a_failover_under_writes() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path()).grown_to(3);
    define(&nodes, &points(4_000));
    define(&nodes, INDEX);
    let first = "FROM partita.partitions ORDER BY partition_id LIMIT 1";
    let group = run(&mut nodes.client(0), &format!("SELECT group_id {first}"));
    let (leader, next) = (nodes.leader(group.parse().unwrap()), AtomicU32::new(100_000));
    let (mut client, writers) = (nodes.client(others(leader)[0]), others(leader));
    let writing = |client: &mut Client, _| match write(client, next.fetch_add(1, Ordering::Relaxed))
    {
        Err(error) if is_serialization_failure(&error) => Ok(()),
        other => other,
    };
    let tallies = under_load(writers.map(|node| nodes.client(node)).into(), writing, |load| {
        assert_recall(&mut client);
        run(&mut client, &format!("UPDATE points SET v = {} WHERE id <= 2000", point("id + 5000")));
        assert_recall(&mut client);
        let left = run(&mut client, &format!("SELECT partition_id {first}"));
        run(&mut client, &format!("SELECT partita.split_partition({left})"));
        assert_recall(&mut client);
        nodes.kill(leader);
        load.await_progress();
        assert_recall(&mut client);
        nodes.start(leader);
        nodes.await_health();
        let right = run(&mut client, "SELECT max(partition_id) FROM partita.partitions");
        run(&mut client, &format!("SELECT partita.merge_partitions({left}, {right})"));
        assert_recall(&mut client);
        let (worker, place) = (nodes.worker(writers[1]), format!("SELECT worker {first}"));
        await_rows(&mut client, &place, &nodes.worker(leader).to_string());
        run(&mut client, &format!("SELECT partita.move_partition({left}, {worker})"));
        await_rows(&mut client, &place, &worker.to_string());
        assert_recall(&mut client);
    });
    assert!(tallies.iter().all(|tally| tally.error.is_none()), "{tallies:?}");
    let lacking = "SELECT count(*) - (SELECT sum(rows) FROM partita.vector_indexes) FROM points";
    await_rows(&mut client, lacking, "0");
}

#[test]
fn a_search_keeps_its_isolation_level() {
    let directory = directory();
    let partita = Partita::start(directory.path(), 2).unwrap();
    let [mut reader, mut writer] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    run(&mut writer, &format!("{}; {INDEX}", points(1_000)));
    assert_recall(&mut reader);
    assert_eq!(
        run(&mut reader, &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {}", nearest(5))),
        "5"
    );
    run(&mut writer, &format!("BEGIN; UPDATE points SET v = {} WHERE id = 5", point("9000")));
    assert_eq!(run(&mut writer, &nearest(9_000)), "5");
    assert_ne!(run(&mut reader, &nearest(9_000)), "5");
    run(&mut writer, "DELETE FROM points WHERE id = 6; COMMIT");
    await_rows(&mut writer, "SELECT sum(pending_rows) FROM partita.vector_indexes", "0");
    assert_eq!([5, 6].map(|id| run(&mut reader, &nearest(id))), ["5", "6"]);
    assert_ne!(run(&mut reader, &nearest(9_000)), "5");
    assert_eq!(refusal(&mut reader, "INSERT INTO points VALUES (0); COMMIT").code, "40001");
}

#[test]
fn a_graph_that_does_not_fit_is_reported_and_its_partition_is_scanned() {
    let directory = directory();
    let partita = Partita::start_with(directory.path(), &["--memory-mb", "64"], &[]).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, &points(40_000));
    run(&mut client, &format!("{INDEX} WITH (m = 100, ef_construction = 200)"));
    assert!(client.take_notices().iter().any(|notice| notice.message.contains("have no graph")));
    await_rows(&mut client, "SELECT DISTINCT kind FROM partita.health", "missing_graph");
    write(&mut client, 100_000).unwrap();
    run(&mut client, "DELETE FROM points WHERE id > 1000");
    assert_recall(&mut client);
}
