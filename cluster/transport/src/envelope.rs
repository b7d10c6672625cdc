//! A serialised value, or the report of an error. It is the protobuf message of the method
//! `Stream`; in a stream of calls its body or its error crosses in frames.
//!
//! | protobuf field | content |
//! | --- | --- |
//! | 1 | the body of protocol version 1; never set, so that a node of that version carries out nothing |
//! | 2 | the error |
//! | 3 | the body: MessagePack with named fields, or a part of an Arrow stream |
//! | 4 | the protocol version; in requests, and in the first envelope of each answer |
//! | 5 | the sender's cluster, 16 bytes, likewise; empty from a node that is about to join |

use bytes::Bytes;
use common::error::Report;
use common::msgpack;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{MESSAGE_MAX, PROTOCOL};
use rpc::error::RpcError;
use rpc::identity::ClusterId;
use rpc::worker_api::Answer;

/// Most bodies fit into this many bytes.
const BODY_CAPACITY: usize = 512;

/// A request or an answer.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Envelope {
    /// What was asked or answered; its form depends on the method.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) body: Bytes,
    /// A serialised [`Report`]; when it is not empty the body means nothing.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) error: Bytes,
    #[prost(uint32, tag = "4")]
    protocol: u32,
    #[prost(bytes = "bytes", tag = "5")]
    cluster: Bytes,
    /// In the stream of a fragment: the rows that it has read since the last message. The number 6
    /// is that of the frames of a packet, which a refused caller may send here.
    #[prost(uint64, tag = "7")]
    pub(crate) rows_read: u64,
}

impl Envelope {
    /// Bytes as they are.
    pub(crate) fn raw(body: Bytes) -> Self {
        Self { body, ..Self::default() }
    }

    /// A serialised error as it is.
    pub(crate) fn raw_error(error: Bytes) -> Self {
        Self { error, ..Self::default() }
    }

    /// With the sender's protocol version and cluster.
    pub(crate) fn signed(self, cluster: Option<ClusterId>) -> Self {
        Self { protocol: PROTOCOL, cluster: cluster_to_bytes(cluster), ..self }
    }

    /// The sender's protocol version.
    pub(crate) fn protocol(&self) -> u32 {
        self.protocol.max(1)
    }

    /// The sender's cluster.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        cluster_from_bytes(&self.cluster)
    }

    /// A serialised value.
    pub(crate) fn value<T: Serialize>(value: &T) -> Answer<Self> {
        let mut body = Vec::with_capacity(BODY_CAPACITY);
        rmp_serde::encode::write_named(&mut body, value)
            .map_err(|e| RpcError::Encode(e.to_string()))?;
        // The envelope itself takes a few bytes more.
        if body.len() > MESSAGE_MAX - 64 {
            return Err(RpcError::TooLarge { bytes: body.len(), max: MESSAGE_MAX }.into());
        }
        Ok(Self::raw(body.into()))
    }

    /// An error.
    pub(crate) fn error(report: &Report) -> Self {
        // A report is a few strings: it always serialises. Were it otherwise, the client would see
        // the plain text of it.
        let error =
            rmp_serde::to_vec_named(report).unwrap_or_else(|_| report.message.clone().into_bytes());
        Self::raw_error(error.into())
    }

    /// An answer, whichever it is.
    pub(crate) fn answer<T: Serialize>(answer: Answer<T>) -> Self {
        answer.and_then(|value| Self::value(&value)).unwrap_or_else(|report| Self::error(&report))
    }

    /// The error, if it is one.
    pub(crate) fn report(&self) -> Option<Report> {
        let unreadable = |_| Report::internal(String::from_utf8_lossy(&self.error));
        (!self.error.is_empty()).then(|| msgpack::decode(&self.error).unwrap_or_else(unreadable))
    }

    /// The bytes, or the error that came instead.
    pub(crate) fn open(self) -> Answer<Bytes> {
        self.report().map_or(Ok(self.body), Err)
    }

    /// The value, or the error that came instead.
    pub(crate) fn open_value<T: DeserializeOwned>(self) -> Answer<T> {
        decode(&self.open()?)
    }
}

/// The value in a body.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Answer<T> {
    Ok(msgpack::decode(body).map_err(|e| RpcError::Decode(e.to_string()))?)
}

pub(crate) fn cluster_to_bytes(cluster: Option<ClusterId>) -> Bytes {
    cluster.map(|id| Bytes::copy_from_slice(&id.0.to_be_bytes())).unwrap_or_default()
}

pub(crate) fn cluster_from_bytes(bytes: &[u8]) -> Option<ClusterId> {
    bytes.try_into().ok().map(|bytes| ClusterId(u128::from_be_bytes(bytes)))
}
