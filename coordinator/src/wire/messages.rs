//! The messages that carry text, in the client's encoding: reading a client's message, and writing
//! errors and notices.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Buf, Bytes, BytesMut};
use common::error::Report;
use pgwire::messages::{DecodeContext, PgWireFrontendMessage};
use types::error::ValueError;
use types::text::encodings::Charset;
use types::text::utf8::read_text;

use crate::wire::connection::{ConnectionError, HEADER_BYTES};

/// In a longer message, finding the texts costs less than looking at all bytes.
const SHORT_BYTES: usize = 256;

/// A whole message from the client.
pub(super) enum Incoming {
    /// Their frames: see [`super::frames`].
    Bind(BytesMut),
    Describe(Bytes),
    Execute(Bytes),
    Sync,
    /// Any other.
    Message(Box<PgWireFrontendMessage>),
    /// One that is answered with an error, after which the session goes on.
    Refused {
        report: Report,
        /// Whether ReadyForQuery follows at once; otherwise it follows the next Sync.
        stands_alone: bool,
    },
}

/// Takes the next message if it is one of those that follow nearly every Bind, byte for byte.
#[inline]
pub(super) fn take_usual(input: &mut BytesMut) -> Option<Incoming> {
    const DESCRIBE: &[u8] = b"D\0\0\0\x06P\0";
    const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
    const SYNC: &[u8] = b"S\0\0\0\x04";
    let (length, message) = if input.starts_with(DESCRIBE) {
        (DESCRIBE.len(), Incoming::Describe(Bytes::from_static(DESCRIBE)))
    } else if input.starts_with(EXECUTE) {
        (EXECUTE.len(), Incoming::Execute(Bytes::from_static(EXECUTE)))
    } else if input.starts_with(SYNC) {
        (SYNC.len(), Incoming::Sync)
    } else {
        return None;
    };
    input.advance(length);
    Some(message)
}

/// Decodes one whole message. pgwire's decoders trust counts and lengths inside of a message; a
/// message that lies is caught here.
pub(super) fn decode(
    frame: BytesMut,
    context: &DecodeContext,
    encoding: Charset,
) -> Result<Incoming, ConnectionError> {
    let malformed = ConnectionError::malformed;
    let kind = frame[0];
    if kind == b'F' {
        return Ok(Incoming::Refused {
            report: Report::unsupported("the fast-path FunctionCall message"),
            stands_alone: true,
        });
    }
    let is_plain =
        matches!(kind, b'B' | b'D' | b'E') && frame.len() <= SHORT_BYTES && frame.is_ascii();
    let converted = if is_plain {
        Ok(frame)
    } else {
        let texts = texts(&frame).ok_or_else(malformed)?;
        in_utf8(frame, texts, encoding)
    };
    let mut frame = match converted {
        Ok(frame) => frame,
        Err(error) => {
            return Ok(Incoming::Refused { report: error.into(), stands_alone: kind == b'Q' });
        }
    };
    match kind {
        b'B' => return Ok(Incoming::Bind(frame)),
        b'D' => return Ok(Incoming::Describe(frame.freeze())),
        b'E' => return Ok(Incoming::Execute(frame.freeze())),
        b'S' => return Ok(Incoming::Sync),
        _ => {}
    }
    let decoded =
        catch_unwind(AssertUnwindSafe(|| PgWireFrontendMessage::decode(&mut frame, context)));
    decoded
        .map_err(|_| malformed())?
        .map_err(|_| malformed())?
        .map(|message| Incoming::Message(Box::new(message)))
        .ok_or_else(malformed)
}

/// Where the names and the statement of a message are, each with the zero byte that ends it; `None`
/// if one has no end.
fn texts(frame: &[u8]) -> Option<std::ops::Range<usize>> {
    let (start, count) = match frame[0] {
        b'Q' | b'E' | b'f' => (HEADER_BYTES, 1),
        b'P' | b'B' => (HEADER_BYTES, 2),
        b'D' | b'C' => (HEADER_BYTES + 1, 1),
        _ => return Some(HEADER_BYTES..HEADER_BYTES),
    };
    Some(start..start + memchr::memchr_iter(0, frame.get(start..)?).nth(count - 1)? + 1)
}

/// pgwire would put replacement characters in place of anything that is not UTF-8.
fn in_utf8(
    frame: BytesMut,
    texts: std::ops::Range<usize>,
    encoding: Charset,
) -> Result<BytesMut, ValueError> {
    let bytes = &frame[texts.clone()];
    if bytes.is_ascii() {
        return Ok(frame);
    }
    let mut each = bytes[..bytes.len() - 1].split(|byte| *byte == 0);
    if !encoding.converts() {
        each.try_for_each(|text| read_text(text).map(drop))?;
        return Ok(frame);
    }
    let mut converted = frame[..texts.start].to_vec();
    for text in each {
        encoding.decode(text, &mut converted)?;
        converted.push(0);
    }
    converted.extend_from_slice(&frame[texts.end..]);
    let length = u32::try_from(converted.len() - 1).unwrap_or(u32::MAX);
    converted[1..HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(converted.as_slice().into())
}

/// The fields of an ErrorResponse or NoticeResponse: the only place where a report takes the
/// protocol's form.
pub(super) fn fields(report: &Report, severity: &str) -> Vec<(u8, String)> {
    let mut fields = vec![
        (b'S', severity.to_owned()),
        (b'V', severity.to_owned()),
        (b'C', report.sqlstate.as_str().to_owned()),
        (b'M', report.message.replace('\0', "")),
    ];
    let optional = [
        (b'D', &report.detail),
        (b'H', &report.hint),
        (b'W', &report.context),
        (b's', &report.schema),
        (b't', &report.table),
        (b'c', &report.column),
        (b'd', &report.data_type),
        (b'n', &report.constraint),
    ];
    fields.extend(
        optional
            .into_iter()
            .filter_map(|(code, value)| value.as_ref().map(|v| (code, v.replace('\0', "")))),
    );
    // Clients that read the routine expect its line too.
    fields.extend(
        report
            .routine
            .into_iter()
            .flat_map(|routine| [(b'L', "0".to_owned()), (b'R', routine.name().to_owned())]),
    );
    if let Some(position) = report.position {
        fields.push((b'P', position.to_string()));
    }
    if let Some((text, position)) = report.within.as_deref() {
        fields.extend([(b'p', position.to_string()), (b'q', text.replace('\0', ""))]);
    }
    fields
}
