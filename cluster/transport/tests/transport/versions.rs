//! Nodes of other protocol versions, played by a second implementation of the wire format.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, TransactionId, WorkerId};
use common::msgpack;
use prost::Message;
use rpc::PROTOCOL;
use rpc::calls::{WorkerCall, WorkerReply};
use rpc::error::REFUSED;
use rpc::host_api::Addressee;
use rpc::worker_api::{Answer, PrepareOutcome, WorkerApi};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::fakes::CLUSTER;
use crate::host::worker_client;
use crate::{Node, member};

const MAGIC: [u8; 8] = *b"\0partita";
/// The version that a node of release 0.1.0 states.
const LAST_RELEASE: u32 = 6;
/// The kind of frame that asks for a frame of the same kind.
const PING: i32 = 6;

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

/// One end of a stream of calls.
struct Socket(TcpStream);

impl Socket {
    async fn open(mut stream: TcpStream, mut magic: [u8; 8]) -> Self {
        stream.write_all(&magic).await.unwrap();
        stream.read_exact(&mut magic).await.unwrap();
        assert_eq!(magic, MAGIC);
        Self(stream)
    }

    async fn connect(node: &Node) -> Self {
        Self::open(TcpStream::connect(&node.address).await.unwrap(), MAGIC).await
    }

    async fn send(&mut self, packet: Packet) -> io::Result<()> {
        let bytes = packet.encode_to_vec();
        self.0.write_u32(bytes.len() as u32).await?;
        self.0.write_all(&bytes).await
    }

    async fn receive(&mut self) -> io::Result<Packet> {
        let mut bytes = vec![0; self.0.read_u32().await? as usize];
        self.0.read_exact(&mut bytes).await?;
        Ok(Packet::decode(&bytes[..]).unwrap())
    }

    async fn exchange(&mut self, packet: Packet) -> io::Result<Packet> {
        self.send(packet).await?;
        self.receive().await
    }
}

/// Sends a greeting to a method of gRPC, and returns the first answer.
async fn greet_over_grpc(node: &Node, path: &'static str, stated: u32) -> Result<Packet, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address)).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    grpc.ready().await.unwrap();
    let request = Request::new(Packet::greeting(stated));
    let codec = ProstCodec::<Packet, Packet>::default();
    let answers = grpc.server_streaming(request, PathAndQuery::from_static(path), codec).await?;
    Ok(answers.into_inner().message().await?.unwrap())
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
async fn callers_from_the_last_release_to_the_next_are_served() {
    let node = Node::start(Some(Arc::default()), None).await;
    for stated in [LAST_RELEASE, PROTOCOL, PROTOCOL + 1] {
        let mut socket = Socket::connect(&node).await;
        let greeting = socket.exchange(Packet::greeting(stated)).await.unwrap();
        assert_eq!(greeting, Packet::greeting(PROTOCOL));
        let mut answer = socket.exchange(prepare_outcome_of()).await.unwrap();
        let Frame { id, kind, data } = answer.frames.remove(0);
        assert!(matches!(
            (id, kind, msgpack::decode(&data).unwrap()),
            (7, 0, WorkerReply::PrepareOutcomeOf(PrepareOutcome::Decided(_)))
        ));
    }
}

#[tokio::test]
async fn callers_of_other_versions_get_the_reason_for_the_refusal() {
    let node = Node::start(Some(Arc::default()), None).await;
    let speaks = format!("the called node speaks protocol version {PROTOCOL}");
    // Version 1 does not state its number.
    for (stated, version) in [(0, 1), (5, 5), (PROTOCOL + 2, PROTOCOL + 2)] {
        let mut socket = Socket::connect(&node).await;
        for answer in [
            socket.exchange(Packet::greeting(stated)).await.unwrap(),
            greet_over_grpc(&node, "/partita.Node/Stream", stated).await.unwrap(),
        ] {
            let error: Report = msgpack::decode(&answer.error).unwrap();
            assert_eq!(error.message, format!("{speaks}, not version {version}"));
            assert_eq!(answer.protocol, PROTOCOL);
        }
        assert!(socket.exchange(prepare_outcome_of()).await.is_err());
    }
    for (path, stated) in [("/partita.Node/Call", 0), ("/partita.Node/Calls", 5)] {
        let status = greet_over_grpc(&node, path, stated).await.unwrap_err();
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert_eq!(status.message(), format!("{speaks}, and none before {}", PROTOCOL - 1));
    }
}

#[tokio::test]
async fn an_unreadable_request_fails_alone_and_an_unknown_frame_ends_the_stream() {
    let node = Node::start(Some(Arc::default()), None).await;
    let mut socket = Socket::connect(&node).await;
    socket.exchange(Packet::greeting(PROTOCOL)).await.unwrap();
    let ping = Packet::of(0, PING, Bytes::new());
    assert_eq!(socket.exchange(ping.clone()).await.unwrap(), ping);
    let noise = Packet::of(1, 0, Bytes::from_static(b"noise"));
    for (request, expected) in [(noise, (1, 1)), (prepare_outcome_of(), (7, 0))] {
        let answer = socket.exchange(request).await.unwrap();
        assert_eq!((answer.frames[0].id, answer.frames[0].kind), expected);
    }
    assert!(socket.exchange(Packet::of(1, 99, Bytes::new())).await.is_err());
}

/// Plays a node that states this version, and answers every call with a prepare outcome.
async fn answer_as(stream: TcpStream, magic: [u8; 8], stated: u32) {
    let mut socket = Socket::open(stream, magic).await;
    let reply = WorkerReply::PrepareOutcomeOf(PrepareOutcome::Forbidden);
    let reply = Bytes::from(rmp_serde::to_vec_named(&reply).unwrap());
    while let Ok(packet) = socket.receive().await {
        if packet.frames.is_empty() {
            _ = socket.send(Packet::greeting(stated)).await;
        }
        // A ping that falls due during the greeting comes before the call, in the same packet.
        for Frame { id, kind, .. } in packet.frames {
            let data = if kind == PING { Bytes::new() } else { reply.clone() };
            _ = socket.send(Packet::of(id, kind, data)).await;
        }
    }
}

async fn call_a_node_of(magic: [u8; 8], stated: u32) -> Answer<PrepareOutcome> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = worker_client(WorkerId(3), &listener.local_addr().unwrap().to_string(), &member());
    common::tasks::spawn("other", async move {
        while let Ok((stream, _)) = listener.accept().await {
            common::tasks::spawn("connection", answer_as(stream, magic, stated));
        }
    });
    client.prepare_outcome_of(TransactionId(1)).await
}

#[tokio::test]
async fn only_nodes_of_compatible_versions_are_called() {
    for stated in [LAST_RELEASE, PROTOCOL, PROTOCOL + 1] {
        assert_eq!(call_a_node_of(MAGIC, stated).await, Ok(PrepareOutcome::Forbidden));
    }
    let later = PROTOCOL + 2;
    let error = call_a_node_of(MAGIC, later).await.unwrap_err();
    assert!(error.sqlstate == REFUSED && error.retryable, "{error:?}");
    let reason = format!("speaks protocol version {later}, this one version {PROTOCOL}");
    assert!(error.message.ends_with(&reason), "{error}");

    // A node of protocol 5 begins with a SETTINGS frame of HTTP/2.
    let error = call_a_node_of([0, 0, 0, 4, 0, 0, 0, 0], 5).await.unwrap_err();
    let reason = format!("speaks a protocol version before {}", PROTOCOL - 1);
    assert!(error.retryable && error.message.ends_with(&reason), "{error:?}");
}
