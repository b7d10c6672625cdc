//! What routes do when leaders refuse, fail and fall silent.

use bytes::Bytes;
use common::error::Report;
use common::ids::{CatalogVersion, Oid, RelationId, TransactionId};
use common::sqlstate::SqlState;
use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use rpc::calls::{Caller, WorkerCall};
use rpc::catalog_api::{CatalogApi, SequenceCall};
use rpc::error::is_lost_answer;
use rpc::worker_api::{
    CommitRequest, GetRequest, LockWait, PrepareRequest, ReadContext, WorkerApi, WriteRequest,
};
use tokio::time::timeout;

use crate::scripted::Fate::{self, Held, Lost, Refused, Silent, Unreachable};
use crate::scripted::Script;
use crate::{CONTEXT, PARTITION, SOON, scan};

const A: Option<char> = Some('a');
const B: Option<char> = Some('b');
const C: Option<char> = Some('c');

fn read(may_follow: bool) -> GetRequest {
    let context = ReadContext { may_follow, is_known: false, ..CONTEXT };
    GetRequest { context, relation: RelationId(8), partition: PARTITION, keys: Vec::new() }
}

fn call_of(kind: &str) -> WorkerCall {
    let (catalog_version, transaction, wait, is_known) =
        (CatalogVersion(1), TransactionId(1), LockWait::FOREVER, true);
    let (writes, validation) = (Vec::new(), None);
    match kind {
        "read" => WorkerCall::Get { request: read(false) },
        "outcome" => WorkerCall::PrepareOutcomeOf { transaction },
        "write" => WorkerCall::Write {
            request: WriteRequest {
                catalog_version,
                transaction,
                partitions: writes,
                wait,
                is_known,
                stage: 0,
                is_serializable: false,
                is_admitted: false,
                leased: Vec::new(),
                snapshot: None,
            },
        },
        "commit" => WorkerCall::Commit {
            request: CommitRequest {
                catalog_version,
                transaction: None,
                writes,
                wait,
                is_known,
                validation,
                is_admitted: false,
                leased: Vec::new(),
            },
        },
        _ => WorkerCall::Prepare {
            request: PrepareRequest {
                catalog_version,
                transaction,
                participants: Vec::new(),
                writes,
                wait,
                is_known,
                validation,
                is_admitted: false,
                leased: Vec::new(),
            },
        },
    }
}

/// What the caller of a call must conclude.
fn result_kind<T>(answer: &Result<T, Report>) -> &'static str {
    match answer {
        Ok(_) => "done",
        Err(error) if is_lost_answer(error) => "in doubt",
        Err(error) if error.sqlstate == SqlState::SERIALIZATION_FAILURE => "failover",
        Err(error) if error.retryable => "not done",
        Err(error) => panic!("{error:?}"),
    }
}

/// The kinds of call, their fates, the hosts that get each, and the result.
type Case<'a> = (&'a str, &'a [(Fate, Option<char>)], &'a str, &'a str);

/// Runs all cases at once; returns their errors.
async fn check(replicas: &str, cases: &[Case<'_>]) -> Vec<Report> {
    let cases = cases.iter().flat_map(|case| case.0.split(' ').map(move |kind| (kind, case)));
    let runs = cases.map(|(kind, &(_, fates, called, expected))| async move {
        let script = Script::new(fates);
        let catalog = script.catalog(replicas);
        let answer = match kind {
            "propose" => catalog.propose(CatalogVersion(1), Bytes::new()).await.map(drop),
            "timestamps" => catalog.timestamps(1).await.map(drop),
            "setval" => catalog
                .sequence(Oid(1), SequenceCall::Set { value: 1, is_called: true })
                .await
                .map(drop),
            "giveback" => catalog
                .sequence(Oid(1), SequenceCall::GiveBack { generation: 1, end: 9, last: 2 })
                .await
                .map(drop),
            _ => script.group(replicas).0.call(call_of(kind)).await.map(drop),
        };
        assert_eq!(
            (script.called().as_str(), result_kind(&answer)),
            (called, expected),
            "{kind} after {fates:?}: {answer:?}"
        );
        answer.err()
    });
    timeout(SOON, join_all(runs)).await.unwrap().into_iter().flatten().collect()
}

#[tokio::test]
async fn a_call_that_was_not_carried_out_follows_the_leader() {
    let all = "read outcome write commit prepare propose timestamps";
    check(
        "abc",
        &[
            (all, &[(Refused, B)], "ab", "done"),
            (all, &[(Unreachable, C), (Refused, A), (Unreachable, A)], "acaa", "done"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_lost_answer_repeats_only_what_is_harmless() {
    let cases: &[Case<'_>] = &[
        ("read outcome propose timestamps", &[(Lost, A)], "aa", "done"),
        ("read outcome write propose timestamps", &[(Lost, B)], "ab", "done"),
        ("read outcome write propose timestamps", &[(Silent, B)], "ab", "done"),
        ("write", &[(Lost, A)], "a", "failover"),
        ("write", &[(Lost, B), (Refused, A)], "ab", "failover"),
        ("commit prepare setval giveback", &[(Lost, A)], "a", "in doubt"),
        ("commit prepare setval giveback", &[(Lost, B)], "a", "in doubt"),
        ("commit prepare setval giveback", &[(Silent, B)], "a", "in doubt"),
        ("commit prepare", &[(Refused, B), (Lost, C)], "ab", "in doubt"),
    ];
    check("abc", cases).await;
}

#[tokio::test]
async fn without_a_leader_the_error_names_the_cause_and_keeps_any_doubt() {
    let cases: &[Case<'_>] = &[
        ("read write commit prepare timestamps", &[(Refused, None)], "a", "not done"),
        ("outcome write commit prepare propose", &[(Unreachable, None)], "a", "not done"),
        ("read timestamps", &[(Lost, None)], "a", "not done"),
        ("outcome write propose", &[(Lost, None)], "a", "in doubt"),
        ("outcome write propose", &[(Lost, B), (Unreachable, None)], "ab", "in doubt"),
        // A leader that is deposed before it has committed a proposal refuses it, and its successor
        // may commit it.
        ("propose", &[(Refused, None)], "a", "in doubt"),
    ];
    let silent: &[Case<'_>] = &[
        ("write commit prepare propose", &[(Silent, None)], "a", "in doubt"),
        ("read", &[(Silent, None)], "a", "not done"),
    ];
    let (all_reached, one_silent) = tokio::join!(check("abc", cases), check("abc", silent));
    for (errors, reached) in [(all_reached, 3), (one_silent, 2)] {
        for error in errors {
            assert!(
                error.message.ends_with(&format!(
                    "has no leader: this node reaches {reached} of its 3 replicas"
                )),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn a_leader_that_fails_every_call_is_asked_a_few_times_and_its_error_is_returned() {
    let script = Script::new(&[(Unreachable, A); 1_000]);
    let error = script.group("abc").0.call(call_of("commit")).await.unwrap_err();
    assert_eq!(
        (error.message.as_str(), error.retryable),
        ("connection to a failed: as scripted", true)
    );
    assert!((2..=32).contains(&script.called().len()));
}

#[tokio::test]
async fn a_slow_call_goes_on_for_as_long_as_its_replica_leads() {
    let script = Script::new(&[(Refused, B), (Held, B), (Refused, C)]);
    let route = script.group("abc");
    let mut call = route.0.call(call_of("outcome"));
    assert!(timeout(rpc::route::LEADER_WAIT * 11 / 10, &mut call).await.is_err());
    assert_eq!(script.called(), "ab");
    // The time of the first failover does not count against the second.
    script.state.lock().leader = C;
    call.await.unwrap();
    assert_eq!(script.called(), "abcc");
}

#[tokio::test]
async fn a_commit_is_not_sent_to_a_leader_that_is_known_to_be_silent() {
    let script = Script::new(&[(Silent, None)]);
    let route = script.group("abc");
    assert_eq!(result_kind(&route.get(read(false)).await), "not done");
    script.state.lock().leader = B;
    route.0.call(call_of("commit")).await.unwrap();
    assert_eq!(script.called(), "ab");
}

#[tokio::test]
async fn a_slow_call_looks_for_no_other_leader_soon_after_one_that_was_answered() {
    let script = Script::new(&[]);
    let (route, began) = (script.group("abc"), tokio::time::Instant::now());
    route.get(read(false)).await.unwrap();
    script.state.lock().searched = None;
    script.state.lock().fates.push_back((Silent, B));
    route.get(read(false)).await.unwrap();
    let searched = script.state.lock().searched.unwrap();
    assert!(searched - began >= std::time::Duration::from_millis(300));
}

#[test]
fn a_group_that_is_not_replicated_fails_at_once() {
    // There is no runtime, so nothing can wait.
    for (fate, kinds, expected) in
        [(Unreachable, "read write commit", "not done"), (Lost, "write commit", "in doubt")]
    {
        for kind in kinds.split(' ') {
            let script = Script::new(&[(fate, A)]);
            assert_eq!(
                result_kind(&script.group("a").0.call(call_of(kind)).now_or_never().unwrap()),
                expected
            );
            assert_eq!(script.called(), "a");
        }
    }
}

#[test]
fn a_read_that_meets_a_closed_connection_to_the_only_replica_is_sent_again() {
    for (losses, called, expected) in [(1, "aa", "done"), (10, "aaa", "in doubt")] {
        let script = Script::new(&vec![(Lost, A); losses]);
        assert_eq!(
            result_kind(&script.group("a").0.call(call_of("read")).now_or_never().unwrap()),
            expected
        );
        assert_eq!(script.called(), called);
    }
}

#[tokio::test]
async fn each_attempt_of_a_proposal_has_the_same_id() {
    let script = Script::new(&[(Lost, B), (Refused, C)]);
    let route = script.catalog("abc");
    for _ in 0..2 {
        route.propose(CatalogVersion(1), Bytes::new()).await.unwrap();
    }
    let ids = script.state.lock().proposals.clone();
    assert!(
        ids.len() == 4 && ids[0] != 0 && ids[..3] == [ids[0]; 3] && ids[3] != ids[0],
        "{ids:?}"
    );
}

#[tokio::test]
async fn a_fragment_opens_at_the_new_leader_and_fails_when_that_is_superseded() {
    let script = Script::new(&[(Silent, B)]);
    let mut batches = script.group("abc").fragment(scan("")).await.unwrap();
    batches.next().await.unwrap().unwrap();
    assert_eq!(script.called(), "ab");
    script.state.lock().leader = C;
    assert_eq!(result_kind(&timeout(SOON, batches.next()).await.unwrap().unwrap()), "failover");
}

#[tokio::test]
async fn a_watch_ends_when_the_leader_moves() {
    let script = Script::new(&[]);
    let route = script.catalog("abc");
    let mut updates = route.watch().await.unwrap();
    updates.next().await.unwrap().unwrap();
    route.0.set_replicas(["c", "a"].map(String::from).to_vec());
    script.state.lock().fates.extend([(Lost, A), (Silent, C)]);
    let mut call = route.timestamps(1);
    assert!(
        (&mut call).now_or_never().is_none() && updates.next().now_or_never().is_none(),
        "the same leader keeps it"
    );
    call.await.unwrap();
    assert!(timeout(SOON, updates.next()).await.unwrap().is_none());
}

#[tokio::test]
async fn seeds_that_are_no_replicas_lead_to_the_catalog() {
    for (seeds, replicas) in [("x", ""), ("xy", ""), ("x", "bc")] {
        let script = Script::new(&[]);
        script.state.lock().seeds.push_str("xy");
        let route = script.catalog(seeds);
        route.0.set_replicas(replicas.chars().map(String::from).collect());
        route.timestamps(1).await.unwrap();
        assert!(script.called().ends_with('a'));
    }
}

#[tokio::test]
async fn follower_reads_go_to_the_nearest_replica_that_answers() {
    // The caller is in the zone of b. The other two are equally far, and take turns.
    for (local, silent, called) in
        [(C, "", "ccc"), (None, "", "bbb"), (C, "c", "cbbb"), (None, "b", "bacc")]
    {
        let script = Script::new(&[]);
        script.state.lock().local = local;
        script.state.lock().silent.push_str(silent);
        let route = script.group("abc");
        for _ in 0..3 {
            route.get(read(true)).await.unwrap();
        }
        assert_eq!(script.called(), called);
    }
    let lagging = Script::new(&[(Refused, C); 3]);
    lagging.group("abc").get(read(true)).await.unwrap();
    assert_eq!(lagging.called(), "bacc", "the leader answers when no replica has the snapshot");
}
