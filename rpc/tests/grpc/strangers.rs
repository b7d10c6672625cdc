//! Calls that reach another node than the one that was meant, and callers without the cluster's certificate.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{TransactionId, WorkerId};
use proptest::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rpc::catalog_api::CatalogApi;
use rpc::coordinator_api::CoordinatorApi;
use rpc::error::REFUSED;
use rpc::grpc::{CatalogClient, CoordinatorClient, Membership, WorkerClient};
use rpc::identity::ClusterId;
use rpc::worker_api::WorkerApi;
use tonic::codegen::http::uri::PathAndQuery;

use crate::fakes::{CLUSTER, FakeCatalog};
use crate::{Node, member, scan};

#[tokio::test]
async fn a_call_for_another_node_is_refused() {
    let node = Node::start(Some(Arc::default()), None).await;
    let client = WorkerClient::new(WorkerId(2), &node.address, &member()).unwrap();
    let expected = format!("connection to worker 2 failed: the node at {} is worker 3 and a coordinator, not worker 2", node.address);
    for error in [client.vote_of(TransactionId(1)).await.unwrap_err(), client.fragment(scan("three")).await.err().unwrap()] {
        assert_eq!((error.sqlstate, &error.message, error.retryable), (REFUSED, &expected, true));
    }
    let predecessor = CoordinatorClient::new("the one before", &node.address, &member()).unwrap();
    assert_eq!(predecessor.sessions().await.unwrap_err().sqlstate, REFUSED);
    assert!(predecessor.is_gone().await);
    node.stop().await;
}

#[tokio::test]
async fn a_node_joins_one_cluster_and_is_refused_by_all_others() {
    let catalog = Arc::new(FakeCatalog::default());
    let node = Node::start(None, Some(Arc::clone(&catalog))).await;
    let stranger = Membership::default();
    stranger.join(ClusterId(1));
    let error = CatalogClient::new(&node.address, &stranger).unwrap().timestamps(1).await.unwrap_err();
    assert!(error.message.ends_with(&format!("belongs to cluster {CLUSTER}, this one to cluster {}", ClusterId(1))), "{error}");
    assert!(catalog.seen.lock().unwrap().is_empty());

    let newcomer = Membership::default();
    CatalogClient::new(&node.address, &newcomer).unwrap().timestamps(1).await.unwrap();
    assert_eq!(newcomer.cluster(), Some(CLUSTER));
    node.stop().await;
}

/// The envelope of protocol version 1.
#[derive(Clone, PartialEq, prost::Message)]
struct OldEnvelope {
    #[prost(bytes = "bytes", tag = "1")]
    body: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    error: Bytes,
}

#[tokio::test]
async fn a_node_of_an_older_version_is_told_why_it_is_refused() {
    let node = Node::start(None, Some(Arc::default())).await;
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{}", node.address)).unwrap().connect().await.unwrap();
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let request = tonic::Request::new(OldEnvelope { body: Bytes::from_static(b"\xa5Watch"), error: Bytes::new() });
    let codec = tonic_prost::ProstCodec::<OldEnvelope, OldEnvelope>::default();
    let answer = grpc.unary(request, PathAndQuery::from_static("/partita.Node/Call"), codec).await.unwrap().into_inner();
    let error: Report = rmp_serde::from_slice(&answer.error).unwrap();
    assert_eq!(error.message, "the called node speaks protocol version 2, not version 1");
    node.stop().await;
}

/// A new authority, and a certificate of it for a host.
fn certificates(directory: &Path, host: &str) {
    let (authority_key, node_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let mut authority = CertificateParams::new([]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    std::fs::write(directory.join("ca.crt"), authority.self_signed(&authority_key).unwrap().pem()).unwrap();
    let node = CertificateParams::new([host.to_owned()]).unwrap().signed_by(&node_key, &Issuer::new(authority, authority_key)).unwrap();
    std::fs::write(directory.join("node.crt"), node.pem()).unwrap();
    std::fs::write(directory.join("node.key"), node_key.serialize_pem()).unwrap();
}

#[tokio::test]
async fn with_tls_only_holders_of_the_clusters_certificate_get_in() {
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    certificates(ours.path(), "127.0.0.1");
    certificates(theirs.path(), "127.0.0.1");
    let membership = Membership::with_tls(ours.path()).unwrap();
    membership.join(CLUSTER);
    let catalog = Arc::new(FakeCatalog::default());
    let node = Node::start_as(WorkerId(3), membership, None, Some(Arc::clone(&catalog))).await;
    let call = async |membership: Membership| CatalogClient::new(&node.address, &membership).unwrap().timestamps(1).await;

    assert!(call(Membership::default()).await.is_err(), "without TLS");
    assert!(call(Membership::with_tls(theirs.path()).unwrap()).await.is_err(), "of another cluster");
    std::fs::copy(ours.path().join("ca.crt"), theirs.path().join("ca.crt")).unwrap();
    assert!(call(Membership::with_tls(theirs.path()).unwrap()).await.is_err(), "trusts the cluster, but has no certificate of it");
    assert!(catalog.seen.lock().unwrap().is_empty());
    call(Membership::with_tls(ours.path()).unwrap()).await.unwrap();

    std::fs::write(theirs.path().join("node.key"), "no key").unwrap();
    assert!(Membership::with_tls(theirs.path()).is_err());
    node.stop().await;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_envelope_panics(
        noise in prop::collection::vec(any::<u8>(), 0..64),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        rpc::grpc::fuzzing::envelope(&noise);
        let mut call = b"\x81\xa6Worker\x82\xa2to\x03\xa4call\x81\xa3Get".to_vec();
        let request = rpc::worker_api::GetRequest { context: crate::CONTEXT, relation: common::ids::RelationId(8), partition: crate::PARTITION, keys: vec![noise.into()] };
        call.extend(rmp_serde::to_vec_named(&request).unwrap());
        for (at, byte) in changes {
            *at.get_mut(&mut call) = byte;
        }
        rpc::grpc::fuzzing::envelope(&call);
    }
}
