//! The decoders of this module, for fuzzers: no input may panic.

use bytes::Bytes;
use prost::Message;

use crate::calls::{CatalogReply, WorkerReply};
use crate::catalog_api::CatalogUpdate;
use crate::grpc::calls::{Call, StreamCall};
use crate::grpc::envelope::Envelope;

/// Decodes the bytes as an envelope, and as the body of each kind of request and of some answers.
pub fn envelope(bytes: &[u8]) {
    let bodies = Envelope::decode(bytes).into_iter().chain([Envelope::raw(Bytes::copy_from_slice(bytes))]);
    for envelope in bodies {
        _ = (envelope.protocol(), envelope.cluster());
        _ = envelope.clone().open_value::<Call>();
        _ = envelope.clone().open_value::<StreamCall>();
        _ = envelope.clone().open_value::<CatalogUpdate>();
        _ = envelope.clone().open_value::<CatalogReply>();
        _ = envelope.open_value::<WorkerReply>();
    }
}
