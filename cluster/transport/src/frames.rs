//! Many calls on one stream: the packets that cross it, and the queues at both ends.
//!
//! The caller's first packet is a greeting, and the called node answers it with its own. Later
//! packets carry frames.
//!
//! | protobuf field of a packet | content |
//! | --- | --- |
//! | 2 | in the answer to a greeting: the report of a refusal, which ends the stream |
//! | 4 | in greetings: the protocol version |
//! | 5 | the sender's cluster, 16 bytes; once, in the first packet after the sender has joined it |
//! | 6 | the frames, each with the id of its call (1), its [`Kind`] (2) and its data (3) |
//!
//! A request or an answer is a *message*. One of more than [`PART_MAX`] bytes is split into parts.
//! A packet has the small messages that are ready and one part of a large one, so a small message
//! waits for no more than what the connection has buffered.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;

use crate::MESSAGE_MAX;
use crate::envelope::{Envelope, cluster_from_bytes, cluster_to_bytes};
use rpc::error::RpcError;
use rpc::identity::ClusterId;

/// The most data in one frame. A packet takes no further small message once it has this much.
const PART_MAX: usize = 32 << 10;
/// The largest packet that is read.
pub(crate) const PACKET_MAX: usize = 8 * PART_MAX;
/// What a frame takes besides its data, at most.
const FRAME_OVERHEAD: usize = 24;
/// Large messages whose parts take turns; further ones wait.
const LARGE_AT_ONCE: usize = 4;

/// What crosses a stream of calls at once.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Packet {
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) refusal: Bytes,
    #[prost(uint32, tag = "4")]
    pub(crate) protocol: u32,
    #[prost(bytes = "bytes", tag = "5")]
    cluster: Bytes,
    #[prost(message, repeated, tag = "6")]
    pub(crate) frames: Vec<Frame>,
}

impl Packet {
    /// The sender's cluster, if this packet names it.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        cluster_from_bytes(&self.cluster)
    }

    /// The first packet of either side.
    pub(crate) fn greeting(protocol: u32, refusal: Bytes) -> Self {
        Self { protocol, refusal, ..Self::default() }
    }
}

/// A message, or a part of one.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frame {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(enumeration = "Kind", tag = "2")]
    kind: i32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

/// What a frame says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Kind {
    /// A request or an answer, or its last part.
    Body = 0,
    /// The report of an error in place of an answer, or its last part.
    Failure = 1,
    /// More of this message follows.
    Part = 2,
    /// The sender drops the call, and sends no more of its message.
    Cancel = 3,
    /// The called node is stopping, and has not begun the call.
    Declined = 4,
    /// The last frame of a node that stops: it has begun none of the calls that it has not
    /// answered.
    End = 5,
    /// Asks the called node for a frame of this kind.
    Ping = 6,
}

/// The messages that wait to be sent: at most one for each call.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    small: BTreeMap<u64, Frame>,
    /// With the data that is left of each. Only the first [`LARGE_AT_ONCE`] may have begun.
    large: VecDeque<Frame>,
    has_named_cluster: bool,
}

impl Outbox {
    pub(crate) fn push(&mut self, id: u64, kind: Kind, data: Bytes) {
        let frame = Frame { id, kind: kind as i32, data };
        if frame.data.len() <= PART_MAX {
            self.small.insert(id, frame);
        } else {
            self.large.push_back(frame);
        }
    }

    pub(crate) fn push_answer(&mut self, id: u64, answer: Envelope) {
        if answer.error.is_empty() {
            self.push(id, Kind::Body, answer.body)
        } else {
            self.push(id, Kind::Failure, answer.error)
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Takes a call's message back; answers whether some of it was still here, so that the receiver
    /// will never have it.
    pub(crate) fn withdraw(&mut self, id: u64) -> bool {
        if self.small.remove(&id).is_some() {
            return true;
        }
        match self.large.iter().position(|frame| frame.id == id) {
            None => return false,
            // It keeps its turn, so that the receiver drops its parts before those of another
            // message begin.
            Some(at) if at < LARGE_AT_ONCE => {
                self.large[at] = Frame { id, kind: Kind::Cancel as i32, data: Bytes::new() }
            }
            Some(at) => _ = self.large.remove(at),
        }
        true
    }

    /// The next packet from a node of that cluster.
    pub(crate) fn take(&mut self, cluster: Option<ClusterId>) -> Packet {
        let (mut packet, mut bytes) = (Packet::default(), 0);
        if cluster.is_some() && !std::mem::replace(&mut self.has_named_cluster, true) {
            packet.cluster = cluster_to_bytes(cluster);
        }
        while bytes < PART_MAX
            && let Some((_, frame)) = self.small.pop_first()
        {
            bytes += FRAME_OVERHEAD + frame.data.len();
            packet.frames.push(frame);
        }
        match self.large.pop_front() {
            Some(mut rest) if rest.data.len() > PART_MAX => {
                packet.frames.push(Frame {
                    id: rest.id,
                    kind: Kind::Part as i32,
                    data: rest.data.split_to(PART_MAX),
                });
                self.large.insert(self.large.len().min(LARGE_AT_ONCE - 1), rest);
            }
            last => packet.frames.extend(last),
        }
        packet
    }
}

/// A message whose parts have all arrived.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    /// They are joined by whoever uses the message, since that takes time.
    parts: Vec<Bytes>,
    last: Bytes,
}

impl Message {
    /// The data of a message that came in one frame.
    pub(crate) fn small(&self) -> Option<&[u8]> {
        self.parts.is_empty().then_some(&self.last[..])
    }

    pub(crate) fn into_envelope(self) -> Envelope {
        let Self { kind, mut parts, mut last, .. } = self;
        if !parts.is_empty() {
            parts.push(last);
            last = parts.concat().into();
        }
        if kind == Kind::Failure { Envelope::raw_error(last) } else { Envelope::raw(last) }
    }
}

/// The parts of the messages that are arriving.
#[derive(Debug, Default)]
pub(crate) struct Inbox(HashMap<u64, Vec<Bytes>>);

impl Inbox {
    /// The message that a frame completes. After an error the stream cannot be used.
    pub(crate) fn receive(
        &mut self,
        Frame { id, kind, data }: Frame,
    ) -> Result<Option<Message>, RpcError> {
        let kind = Kind::try_from(kind)
            .map_err(|_| RpcError::Decode(format!("a frame of kind {kind}")))?;
        if kind != Kind::Part {
            let parts = if self.0.is_empty() { None } else { self.0.remove(&id) };
            return Ok(Some(Message { id, kind, parts: parts.unwrap_or_default(), last: data }));
        }
        let is_valid = data.len() == PART_MAX;
        let parts = self.0.entry(id).or_default();
        parts.push(data);
        if !is_valid || parts.len() >= MESSAGE_MAX / PART_MAX || self.0.len() > LARGE_AT_ONCE {
            return Err(RpcError::Decode("a part of a message is beyond the limits".to_owned()));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn data(id: u64, bytes: usize) -> Bytes {
        (0..bytes).map(|at| (at as u64 / 1_000 + id) as u8).collect()
    }

    /// Sends one packet; returns the messages that it completes.
    fn pass(outbox: &mut Outbox, inbox: &mut Inbox) -> Vec<Message> {
        let packet = outbox.take(None);
        assert!(packet.encoded_len() <= PACKET_MAX);
        packet.frames.into_iter().filter_map(|frame| inbox.receive(frame).unwrap()).collect()
    }

    #[test]
    fn small_messages_share_a_packet_and_overtake_large_ones() {
        let (mut outbox, mut inbox) = (Outbox::default(), Inbox::default());
        let sizes = [20 * PART_MAX, PART_MAX + 1, 0, 10, PART_MAX];
        for (id, bytes) in (0..).zip(sizes) {
            outbox.push(id, Kind::Body, data(id, bytes));
        }
        let mut arrived = pass(&mut outbox, &mut inbox);
        assert_eq!(arrived.len(), 3);
        while !outbox.is_empty() {
            arrived.extend(pass(&mut outbox, &mut inbox));
        }
        assert_eq!(arrived.iter().map(|message| message.id).collect::<Vec<_>>(), [2, 3, 4, 1, 0]);
        for message in arrived {
            let id = message.id;
            assert!(message.into_envelope().body == data(id, sizes[id as usize]));
        }
    }

    #[test]
    fn a_withdrawn_message_never_arrives_and_leaves_no_parts() {
        for (withdrawn, after_packets) in
            (0..7).flat_map(|id| (0..9).map(move |packets| (id, packets)))
        {
            let (mut outbox, mut inbox) = (Outbox::default(), Inbox::default());
            (0..7).for_each(|id| outbox.push(id, Kind::Body, Bytes::from(vec![0; 4 * PART_MAX])));
            let mut arrived: Vec<_> =
                (0..after_packets).flat_map(|_| pass(&mut outbox, &mut inbox)).collect();
            assert!(outbox.withdraw(withdrawn));
            while !outbox.is_empty() {
                arrived.extend(pass(&mut outbox, &mut inbox));
            }
            arrived.retain(|message| message.kind == Kind::Body);
            assert!(
                arrived.len() == 6
                    && arrived.iter().all(|message| message.id != withdrawn)
                    && inbox.0.is_empty()
            );
            assert!(!outbox.withdraw(arrived[0].id));
        }
    }

    #[test]
    fn parts_are_limited_in_size_number_and_calls() {
        let whole = Bytes::from(vec![0; PART_MAX]);
        let part = |id| Frame { id, kind: Kind::Part as i32, data: whole.clone() };
        let (mut one, mut many) = (Inbox::default(), Inbox::default());
        assert_eq!(
            (0..).position(|_: u64| one.receive(part(1)).is_err()),
            Some(MESSAGE_MAX / PART_MAX - 1)
        );
        assert_eq!((0..).position(|id| many.receive(part(id)).is_err()), Some(LARGE_AT_ONCE));
        assert!(Inbox::default().receive(Frame { data: Bytes::new(), ..part(1) }).is_err());
        assert!(Inbox::default().receive(Frame { kind: 7, ..part(1) }).is_err());
    }
}
