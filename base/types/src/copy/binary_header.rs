//! The header of COPY's binary format: signature, flags and extension area.

use super::BINARY_SIGNATURE;
use super::row::bad;
use crate::error::ValueError;

/// How many bytes the header of a binary file takes; `None` when it is not there as a whole.
pub(super) fn binary_header(data: &[u8], finished: bool) -> Result<Option<usize>, ValueError> {
    const FLAGS_AT: usize = BINARY_SIGNATURE.len();
    /// Flags that a reader must know; none exists.
    const CRITICAL: u32 = 0xffff_0000;
    let known = data.len().min(FLAGS_AT);
    if data[..known] != BINARY_SIGNATURE[..known] || finished && known < FLAGS_AT {
        return Err(bad("COPY file signature not recognized"));
    }
    let word = |at: usize| {
        data.get(at..at + 4)
            .and_then(|bytes| bytes.first_chunk::<4>())
            .map(|bytes| u32::from_be_bytes(*bytes))
    };
    let Some(flags) = word(FLAGS_AT) else {
        return if finished {
            Err(bad("invalid COPY file header (missing flags)"))
        } else {
            Ok(None)
        };
    };
    if flags & 1 << 16 != 0 {
        return Err(bad("invalid COPY file header (WITH OIDS)"));
    }
    if flags & CRITICAL != 0 {
        return Err(bad("unrecognized critical flags in COPY file header"));
    }
    let Some(extension) = word(FLAGS_AT + 4) else {
        return if finished {
            Err(bad("invalid COPY file header (missing length)"))
        } else {
            Ok(None)
        };
    };
    let wrong = || bad("invalid COPY file header (wrong length)");
    let extension =
        i32::try_from(extension).ok().and_then(|e| usize::try_from(e).ok()).ok_or_else(wrong)?;
    let used = FLAGS_AT + 8 + extension;
    if data.len() < used {
        return if finished { Err(wrong()) } else { Ok(None) };
    }
    Ok(Some(used))
}
