//! Calls that reach another node than the one that was meant, and callers without the cluster's
//! certificate.

use std::path::Path;
use std::sync::Arc;

use common::ids::{GroupId, TransactionId, WorkerId};
use proptest::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rpc::catalog_api::CatalogApi;
use rpc::error::REFUSED;
use rpc::host_api::{Addressee, Transport};
use rpc::identity::ClusterId;
use rpc::worker_api::WorkerApi;
use transport::{Credentials, NetworkTransport};

use crate::fakes::{CLUSTER, FakeCatalog};
use crate::host::{catalog_client, worker_client};
use crate::versions::{Frame, Packet, worker_request};
use crate::{Node, member, scan};

#[tokio::test]
async fn a_call_for_another_node_is_refused() {
    let node = Node::start(Some(Arc::default()), None).await;
    let client = worker_client(WorkerId(2), &node.address, &member());
    let expected = format!(
        "connection to worker 2 failed: the node at {} is worker 3, not worker 2",
        node.address
    );
    for error in [
        client.prepare_outcome_of(TransactionId(1)).await.unwrap_err(),
        client.fragment(scan("three")).await.err().unwrap(),
    ] {
        assert_eq!((error.sqlstate, &error.message, error.retryable), (REFUSED, &expected, true));
    }
    let predecessor =
        NetworkTransport::new(member()).coordinator("the one before", &node.address).unwrap();
    assert_eq!(predecessor.sessions().await.unwrap_err().sqlstate, REFUSED);
    assert!(predecessor.is_gone().await);
    node.stop().await;
}

#[tokio::test]
async fn a_node_joins_one_cluster_and_is_refused_by_all_others() {
    let catalog = Arc::new(FakeCatalog::default());
    let node = Node::start(None, Some(Arc::clone(&catalog))).await;
    let stranger = Credentials::default();
    stranger.membership.join(ClusterId(1));
    let error = catalog_client(&node.address, &stranger).timestamps(1).await.unwrap_err();
    assert!(
        error.message.ends_with(&format!(
            "belongs to cluster {CLUSTER}, this one to cluster {}",
            ClusterId(1)
        )),
        "{error}"
    );
    assert!(catalog.seen.lock().unwrap().is_empty());

    let newcomer = Credentials::default();
    catalog_client(&node.address, &newcomer).timestamps(1).await.unwrap();
    assert_eq!(newcomer.membership.cluster(), Some(CLUSTER));
    node.stop().await;
}

#[tokio::test]
async fn either_end_may_join_its_cluster_after_the_stream_has_opened() {
    let (caller, called) = (Credentials::default(), Credentials::default());
    let node = Node::start_as(WorkerId(3), called.clone(), Some(Arc::default()), None).await;
    let [client, early, foreign] =
        [caller.clone(), member(), Credentials::default()].map(|credentials| {
            let client = worker_client(WorkerId(3), &node.address, &credentials);
            (async move || client.prepare_outcome_of(TransactionId(1)).await, credentials)
        });
    client.0().await.unwrap();
    foreign.0().await.unwrap();
    assert_eq!(early.0().await.unwrap_err().sqlstate, REFUSED);
    called.membership.join(CLUSTER);
    early.0().await.unwrap();
    caller.membership.join(CLUSTER);
    client.0().await.unwrap();
    foreign.1.membership.join(ClusterId(1));
    assert_eq!(foreign.0().await.unwrap_err().sqlstate, REFUSED);
    let outsider = worker_client(WorkerId(3), &node.address, &Credentials::default());
    assert_eq!(
        outsider.prepare_outcome_of(TransactionId(1)).await.unwrap_err().sqlstate,
        REFUSED,
        "without a cluster, only the catalog answers"
    );
    node.stop().await;
}

/// A new authority, and a certificate of it for a host.
pub(crate) fn certificates(directory: &Path, host: &str) {
    let (authority_key, node_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let mut authority = CertificateParams::new([]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    std::fs::write(directory.join("ca.crt"), authority.self_signed(&authority_key).unwrap().pem())
        .unwrap();
    let node = CertificateParams::new([host.to_owned()])
        .unwrap()
        .signed_by(&node_key, &Issuer::new(authority, authority_key))
        .unwrap();
    std::fs::write(directory.join("node.crt"), node.pem()).unwrap();
    std::fs::write(directory.join("node.key"), node_key.serialize_pem()).unwrap();
}

#[tokio::test]
async fn with_tls_only_holders_of_the_clusters_certificate_get_in() {
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    certificates(ours.path(), "127.0.0.1");
    certificates(theirs.path(), "127.0.0.1");
    let credentials = Credentials::with_tls(ours.path()).unwrap();
    credentials.membership.join(CLUSTER);
    let catalog = Arc::new(FakeCatalog::default());
    let node = Node::start_as(WorkerId(3), credentials, None, Some(Arc::clone(&catalog))).await;
    let call = async |credentials: Credentials| {
        catalog_client(&node.address, &credentials).timestamps(1).await
    };

    assert!(call(Credentials::default()).await.is_err(), "without TLS");
    assert!(
        call(Credentials::with_tls(theirs.path()).unwrap()).await.is_err(),
        "of another cluster"
    );
    std::fs::copy(ours.path().join("ca.crt"), theirs.path().join("ca.crt")).unwrap();
    assert!(
        call(Credentials::with_tls(theirs.path()).unwrap()).await.is_err(),
        "trusts the cluster, but has no certificate of it"
    );
    assert!(catalog.seen.lock().unwrap().is_empty());
    call(Credentials::with_tls(ours.path()).unwrap()).await.unwrap();
    let watch = async |directory: &Path| {
        let client = catalog_client(&node.address, &Credentials::with_tls(directory).unwrap());
        client.watch().await.is_ok()
    };
    assert!(watch(ours.path()).await && !watch(theirs.path()).await, "a stream");

    std::fs::write(theirs.path().join("node.key"), "no key").unwrap();
    assert!(Credentials::with_tls(theirs.path()).is_err());
    node.stop().await;
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_envelope_panics(
        noise in prop::collection::vec(any::<u8>(), 0..64),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        transport::fuzzing::envelope(&noise);
        let request = rpc::worker_api::GetRequest {
            context: crate::CONTEXT,
            relation: common::ids::RelationId(8),
            partition: crate::PARTITION,
            keys: vec![noise.into()],
        };
        let addressee = Addressee { worker: WorkerId(3), group: GroupId(3) };
        let call = worker_request(addressee, rpc::calls::WorkerCall::Get { request });
        let frame = |kind| Frame { id: 1, kind, data: call.clone() };
        let frames = (0..6).map(|kind| frame((kind + 3) % 6)).collect();
        let packet = prost::Message::encode_to_vec(&Packet { frames, ..Packet::greeting(3) });
        for mut bytes in [call.to_vec(), packet] {
            for (at, byte) in &changes {
                *at.get_mut(&mut bytes) = *byte;
            }
            transport::fuzzing::envelope(&bytes);
        }
    }
}
