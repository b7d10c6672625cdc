//! The decoders of this module, for fuzzers: no input may panic.

use bytes::Bytes;
use prost::Message;

use crate::calls::{Call, StreamCall};
use crate::envelope::Envelope;
use crate::frames::{self, Inbox, Packet};
use rpc::calls::{CatalogReply, WorkerReply};
use rpc::catalog_api::CatalogUpdate;

/// Decodes the bytes as an envelope and as a packet of frames, and each of their bodies as every
/// kind of request and as some answers.
pub fn envelope(bytes: &[u8]) {
    let (packet, mut inbox) = (Packet::decode(bytes).unwrap_or_default(), Inbox::default());
    _ = (packet.cluster(), Envelope::raw_error(packet.refusal).report());
    let messages = packet.frames.into_iter().map_while(|frame| inbox.receive(frame).ok()).flatten();
    let bodies =
        Envelope::decode(bytes).into_iter().chain([Envelope::raw(Bytes::copy_from_slice(bytes))]);
    for envelope in bodies.chain(messages.map(frames::Message::into_envelope)) {
        _ = (envelope.protocol(), envelope.cluster());
        _ = envelope.clone().open_value::<Call>();
        _ = envelope.clone().open_value::<StreamCall>();
        _ = envelope.clone().open_value::<CatalogUpdate>();
        _ = envelope.clone().open_value::<CatalogReply>();
        _ = envelope.open_value::<WorkerReply>();
    }
}
