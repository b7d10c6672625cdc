//! Entry points for fuzzers. Each takes any bytes, and panics only on a bug.
//!
//! Random bytes never have a valid checksum, so each function also gives them one, to reach the
//! decoder after it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::LogPosition;

use crate::base::header;
use crate::checkpoint_file::{self, CheckpointState};
use crate::codec::{self, HEADER, Seal};
use crate::directory::{Format, encode_record};
use crate::disk::DiskFile;
use crate::log::Segment;
use crate::record::Frame;
use crate::sync_marker::{self, Mark};

const SEAL: Seal = Seal { key: 1, from: LogPosition(0) };

/// Reads the bytes as a segment of the log, and as a plain and a compressed body. What is
/// decoded must survive encoding and decoding.
pub fn log_frames(bytes: &[u8]) {
    replay(bytes.to_vec());
    let framed = |length: &[u8], gap: usize| {
        let mut segment = [&[0; HEADER], length, bytes, &vec![0; gap]].concat();
        codec::write_header(&mut segment, gap, LogPosition(0), LogPosition(0), SEAL);
        replay(segment)
    };
    let as_compressed = framed(&(bytes.len() as u32).to_le_bytes(), 1 + bytes.len());
    for frame in framed(&[], 0).into_iter().chain(as_compressed) {
        let mut encoded = Vec::new();
        codec::encode_frame(&frame, LogPosition(0), LogPosition(0), SEAL, &mut encoded);
        assert!(encoded.len() <= HEADER + codec::body_bound(&frame));
        assert_eq!(replay(encoded), [frame]);
    }
}

/// Reads the bytes as the file CHECKPOINT, and as its body in each version. What is decoded must
/// survive encoding and decoding.
pub fn checkpoint(bytes: &[u8]) {
    let bodies = checkpoint_file::MAGICS.map(|magic| encode_record(magic, &[], bytes));
    for state in bodies.iter().map(Vec::as_slice).chain([bytes]).filter_map(CheckpointState::decode)
    {
        let again = CheckpointState::decode(&state.encode()).expect("what was encoded is decoded");
        assert_eq!(
            (again.position, &again.bases, again.transactions.len()),
            (state.position, &state.bases, state.transactions.len())
        );
    }
}

/// Reads the bytes as the file FORMAT, a slot of the file SYNCED and the header of a base, and as
/// the bodies of the last two.
pub fn file_headers(bytes: &[u8]) {
    if let Some(format) = Format::decode(bytes) {
        assert_eq!(format.encode().as_bytes(), bytes);
    }
    let sealed = |magic, len| {
        let mut body = bytes.to_vec();
        body.resize(len, 0);
        encode_record(magic, &[], &body)
    };
    for mark in
        [Mark::decode(bytes), Mark::decode(&sealed(sync_marker::MAGIC, sync_marker::BODY_BYTES))]
            .into_iter()
            .flatten()
    {
        assert_eq!(Mark::decode(&mark.encode()), Some(mark));
    }
    for found in [
        header::Header::decode(bytes),
        header::Header::decode(&sealed(header::MAGIC, header::BODY_BYTES)),
    ]
    .into_iter()
    .flatten()
    {
        assert_eq!(header::Header::decode(&found.encode()), Some(found));
    }
}

/// The frames that recovery finds in a last segment, up to any damage.
fn replay(bytes: Vec<u8>) -> Vec<Frame> {
    let segment = Segment {
        path: PathBuf::new(),
        first: 0,
        file: Arc::new(Fixed(Bytes::from(bytes))),
        seal: SEAL,
    };
    let mut frames = Vec::new();
    drop(segment.replay_last(0, 0, &mut |_, frame| {
        frames.push(frame);
        Ok(())
    }));
    frames
}

/// A file in memory that can only be read.
#[derive(Debug)]
struct Fixed(Bytes);

impl DiskFile for Fixed {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut rest = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.0.get(offset..))
            .unwrap_or_default();
        io::Read::read_exact(&mut rest, buffer)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
