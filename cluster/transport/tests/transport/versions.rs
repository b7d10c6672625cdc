//! Nodes of other protocol versions, played by a second implementation of the wire format.

use std::convert::Infallible;
use std::future::Ready;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, TransactionId, WorkerId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use rpc::PROTOCOL;
use rpc::calls::{WorkerCall, WorkerReply};
use rpc::error::REFUSED;
use rpc::host_api::Addressee;
use rpc::worker_api::{Answer, PrepareOutcome, WorkerApi};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Service, http};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Endpoint, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use transport::{Credentials, STATED_PROTOCOL};

use crate::fakes::CLUSTER;
use crate::host::worker_client;
use crate::{Node, member};

const CALLS: &str = "/partita.Node/Calls";

/// A packet, or an envelope without a body.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Packet {
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) error: Bytes,
    #[prost(uint32, tag = "4")]
    pub(crate) protocol: u32,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) cluster: Bytes,
    #[prost(message, repeated, tag = "6")]
    pub(crate) frames: Vec<Frame>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frame {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(int32, tag = "2")]
    pub(crate) kind: i32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) data: Bytes,
}

impl Packet {
    pub(crate) fn greeting(protocol: u32) -> Self {
        Self { protocol, ..Self::default() }
    }

    fn of(id: u64, kind: i32, data: Bytes) -> Self {
        Self {
            cluster: CLUSTER.0.to_be_bytes().to_vec().into(),
            frames: vec![Frame { id, kind, data }],
            ..Self::default()
        }
    }
}

pub(crate) fn worker_request(to: Addressee, call: WorkerCall) -> Bytes {
    #[derive(serde::Serialize)]
    enum Call {
        Worker { to: Addressee, call: WorkerCall },
    }
    rmp_serde::to_vec_named(&Call::Worker { to, call }).unwrap().into()
}

/// Sends packets to a method of a new node, and leaves the stream open.
async fn send(path: &'static str, packets: Vec<Packet>) -> Streaming<Packet> {
    let node = Node::start(Some(Arc::default()), None).await;
    let mut grpc = tonic::client::Grpc::new(
        Endpoint::from_shared(format!("http://{}", node.address)).unwrap().connect().await.unwrap(),
    );
    grpc.ready().await.unwrap();
    let packets = futures::stream::iter(packets);
    let packets = if path == CALLS {
        packets.chain(futures::stream::pending()).boxed()
    } else {
        packets.boxed()
    };
    grpc.streaming(Request::new(packets), PathAndQuery::from_static(path), ProstCodec::default())
        .await
        .unwrap()
        .into_inner()
}

fn prepare_outcome_of() -> Packet {
    let to = Addressee { worker: WorkerId(3), group: GroupId(3) };
    Packet::of(
        7,
        0,
        worker_request(to, WorkerCall::PrepareOutcomeOf { transaction: TransactionId(1) }),
    )
}

#[tokio::test]
async fn callers_from_version_5_to_the_next_are_served() {
    for version in 5..=PROTOCOL + 1 {
        let mut answers = send(CALLS, vec![Packet::greeting(version), prepare_outcome_of()]).await;
        // The highest that a node of version 5 accepts.
        assert_eq!(answers.message().await.unwrap(), Some(Packet::greeting(6)));
        let Frame { id, kind, data } = answers.message().await.unwrap().unwrap().frames.remove(0);
        assert!(matches!(
            (id, kind, rmp_serde::from_slice(&data).unwrap()),
            (7, 0, WorkerReply::PrepareOutcomeOf(PrepareOutcome::Decided(_)))
        ));
    }
}

#[tokio::test]
async fn callers_of_other_versions_get_the_reason_for_the_refusal() {
    // Version 1 does not state its number.
    for (stated, version) in [(0, 1), (2, 2), (PROTOCOL + 2, PROTOCOL + 2)] {
        for path in [CALLS, "/partita.Node/Call", "/partita.Node/Stream"] {
            let answers: Vec<_> = send(path, vec![Packet::greeting(stated), prepare_outcome_of()])
                .await
                .try_collect()
                .await
                .unwrap();
            let [answer] = &answers[..] else { panic!("{answers:?}") };
            let error: Report = rmp_serde::from_slice(&answer.error).unwrap();
            assert_eq!(
                error.message,
                format!(
                    "the called node speaks protocol version {PROTOCOL}, not version {version}"
                )
            );
            assert_eq!(answer.protocol, STATED_PROTOCOL);
        }
    }
}

#[tokio::test]
async fn an_unreadable_request_fails_alone_and_an_unknown_frame_ends_the_stream() {
    let mut answers = send(
        CALLS,
        vec![
            Packet::greeting(PROTOCOL),
            Packet::of(1, 0, Bytes::from_static(b"noise")),
            prepare_outcome_of(),
        ],
    )
    .await;
    let mut kinds = Vec::new();
    while kinds.len() < 2 {
        kinds.extend(
            answers
                .message()
                .await
                .unwrap()
                .unwrap()
                .frames
                .iter()
                .map(|frame| (frame.id, frame.kind)),
        );
    }
    kinds.sort_unstable();
    assert_eq!(kinds, [(1, 1), (7, 0)]);
    let answers =
        send(CALLS, vec![Packet::greeting(PROTOCOL), Packet::of(1, 99, Bytes::new())]).await;
    assert_eq!(
        answers.try_collect::<Vec<_>>().await.unwrap_err().code(),
        tonic::Code::InvalidArgument
    );
}

#[tokio::test]
async fn a_socket_carries_the_same_packets_after_their_lengths() {
    let node = Node::start(Some(Arc::default()), None).await;
    let (mut socket, mut magic) = (TcpStream::connect(&node.address).await.unwrap(), *b"\0partita");
    socket.write_all(&magic).await.unwrap();
    socket.read_exact(&mut magic).await.unwrap();
    assert_eq!(&magic, b"\0partita");
    let mut exchange = async |packet: Packet| {
        let bytes = prost::Message::encode_to_vec(&packet);
        socket.write_u32(bytes.len() as u32).await?;
        socket.write_all(&bytes).await?;
        let mut answer = vec![0; socket.read_u32().await? as usize];
        socket.read_exact(&mut answer).await?;
        std::io::Result::Ok(<Packet as prost::Message>::decode(&answer[..]).unwrap())
    };
    assert_eq!(exchange(Packet::greeting(PROTOCOL)).await.unwrap(), Packet::greeting(6));
    let ping = Packet::of(0, 6, Bytes::new());
    assert_eq!(exchange(ping.clone()).await.unwrap(), ping);
    assert_eq!(exchange(prepare_outcome_of()).await.unwrap().frames[0].id, 7);
    assert!(exchange(Packet::of(1, 99, Bytes::new())).await.is_err());
}

/// A node of that version, which answers every call with a prepare outcome.
#[derive(Clone)]
struct OtherNode(u32);

impl tonic::server::StreamingService<Packet> for OtherNode {
    type Response = Packet;
    type ResponseStream = BoxStream<'static, Result<Packet, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Packet>>) -> Self::Future {
        let (version, reply) = (
            self.0,
            Bytes::from(
                rmp_serde::to_vec_named(&WorkerReply::PrepareOutcomeOf(PrepareOutcome::Forbidden))
                    .unwrap(),
            ),
        );
        let answer = move |packet: Packet| {
            packet
                .frames
                .first()
                .map_or(Packet::greeting(version), |call| Packet::of(call.id, 0, reply.clone()))
        };
        let answers = request.into_inner().map_ok(answer).boxed();
        std::future::ready(if version < 3 {
            Err(Status::unimplemented("no such method"))
        } else {
            Ok(Response::new(answers))
        })
    }
}

impl Service<http::Request<Body>> for OtherNode {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let node = self.clone();
        Box::pin(async move {
            Ok(tonic::server::Grpc::new(ProstCodec::<Packet, Packet>::default())
                .streaming(node, request)
                .await)
        })
    }
}

async fn call_a_node_of(version: u32) -> Answer<PrepareOutcome> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = worker_client(WorkerId(3), &listener.local_addr().unwrap().to_string(), &member());
    common::tasks::spawn(
        "other",
        Server::builder().serve_with_incoming(OtherNode(version), TcpIncoming::from(listener)),
    );
    client.prepare_outcome_of(TransactionId(1)).await
}

#[tokio::test]
async fn only_nodes_of_compatible_versions_are_called() {
    assert_eq!(call_a_node_of(5).await, Ok(PrepareOutcome::Forbidden));
    assert_eq!(call_a_node_of(PROTOCOL).await, Ok(PrepareOutcome::Forbidden));
    assert_eq!(call_a_node_of(PROTOCOL + 1).await, Ok(PrepareOutcome::Forbidden));
    for (version, named) in
        [(2, "2 or older".to_owned()), (PROTOCOL + 2, (PROTOCOL + 2).to_string())]
    {
        let error = call_a_node_of(version).await.unwrap_err();
        assert!(error.sqlstate == REFUSED && error.retryable, "{error:?}");
        assert!(
            error.message.ends_with(&format!(
                "speaks protocol version {named}, this one version {PROTOCOL}"
            )),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_node_without_sockets_is_called_over_tls_too() {
    let directory = tempfile::tempdir().unwrap();
    crate::strangers::certificates(directory.path(), "127.0.0.1");
    let read = |name| std::fs::read(directory.path().join(name)).unwrap();
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(read("node.crt"), read("node.key")))
        .client_ca_root(Certificate::from_pem(read("ca.crt")));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let credentials = Credentials::with_tls(directory.path()).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = Server::builder().tls_config(tls).unwrap();
    common::tasks::spawn(
        "other",
        server.serve_with_incoming(OtherNode(5), TcpIncoming::from(listener)),
    );
    let client = worker_client(WorkerId(3), &address, &credentials);
    assert_eq!(client.prepare_outcome_of(TransactionId(1)).await, Ok(PrepareOutcome::Forbidden));
}
