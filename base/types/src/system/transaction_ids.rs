//! Identifiers of transactions and row versions: `xid` and `cid`, `xid8`, `tid`, and snapshots.
//!
//! | type | stored as |
//! | --- | --- |
//! | xid, cid | a number of 32 bits |
//! | xid8 | a number of 64 bits, the highest byte first |
//! | tid | a block of four bytes and an offset of two |
//! | pg_snapshot, txid_snapshot | the wire form: a count of four bytes, then xmin, xmax and the transactions that ran between them |

use std::io::Write;

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::whitespace::is_space;

/// The number that a text begins with, as C reads it: after spaces and a sign, in the base that its
/// beginning indicates; and what follows.
fn leading_number(text: &str, may_have_base: bool) -> Option<(u64, &str)> {
    let trimmed = text.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8));
    let unsigned = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    let is_hex = |digits: &str| digits.starts_with(|c: char| c.is_ascii_hexdigit());
    let (digits, base) = match unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        Some(hex) if may_have_base && is_hex(hex) => (hex, 16),
        _ if may_have_base && unsigned.starts_with('0') => (unsigned, 8),
        _ => (unsigned, 10),
    };
    let end = digits.find(|c: char| !c.is_digit(base)).unwrap_or(digits.len());
    if end == 0 {
        return None;
    }
    let value = u64::from_str_radix(&digits[..end], base).unwrap_or(u64::MAX);
    Some((if trimmed.starts_with('-') { value.wrapping_neg() } else { value }, &digits[end..]))
}

/// An xid8: whatever number the text begins with, or 0.
pub fn parse_long(text: &str) -> u64 {
    leading_number(text, true).map_or(0, |(number, _)| number)
}

/// An xid or a cid: the lower half of that.
pub fn parse_short(text: &str) -> u32 {
    parse_long(text) as u32
}

/// The number of an xid8.
pub fn long_from_bytes(bytes: &[u8]) -> u64 {
    bytes.first_chunk::<8>().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

pub(crate) fn write_long(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(long_from_bytes(bytes)).as_bytes());
}

/// `(block,offset)`.
pub(crate) fn parse_tid(text: &str) -> Result<Vec<u8>, ValueError> {
    let read = || {
        let number = |text| leading_number(text, false).unwrap_or((0, text));
        let (block, rest) = number(text.split_once('(')?.1);
        let (offset, rest) = number(rest.strip_prefix(',')?);
        let short = block as u32;
        let is_block =
            block == u64::from(short) || block == i64::from(short.cast_signed()).cast_unsigned();
        let offset = u16::try_from(offset).ok().filter(|_| is_block && rest.starts_with(')'))?;
        Some([&short.to_be_bytes()[..], &offset.to_be_bytes()[..]].concat())
    };
    read().ok_or_else(|| ValueError::syntax("tid", text))
}

pub(crate) fn write_tid(bytes: &[u8], out: &mut Vec<u8>) {
    if let [a, b, c, d, e, f, ..] = *bytes {
        // Writing to a vector cannot fail.
        let _ =
            write!(out, "({},{})", u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]));
    }
}

/// All transactions below `xmin` are over, none from `xmax` on; of those between, `running` are
/// not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub xmin: u64,
    pub xmax: u64,
    pub running: Vec<u64>,
}

impl Snapshot {
    /// Reads `xmin:xmax:running,…`.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        Self::read(text).ok_or_else(|| ValueError::syntax("pg_snapshot", text))
    }

    fn read(text: &str) -> Option<Self> {
        let (xmin, rest) = leading_number(text, false)?;
        let (xmax, rest) = leading_number(rest.strip_prefix(':')?, false)?;
        let mut rest = rest.strip_prefix(':')?;
        let mut running = Vec::new();
        while !rest.is_empty() {
            let (number, after) = leading_number(rest, false)?;
            running.push(number);
            rest = match after.strip_prefix(',') {
                Some(after) => after,
                None if after.is_empty() => after,
                None => return None,
            };
        }
        Self { xmin, xmax, running }.checked()
    }

    /// The snapshot, if its numbers are in order; one that occurs there twice counts once.
    fn checked(mut self) -> Option<Self> {
        let is_within = |number: &u64| (self.xmin..self.xmax).contains(number);
        let is_good = self.xmin > 0
            && i64::try_from(self.xmax).is_ok()
            && self.xmin <= self.xmax
            && self.running.iter().all(is_within)
            && self.running.is_sorted();
        self.running.dedup();
        is_good.then_some(self)
    }

    /// The stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = i32::try_from(self.running.len()).unwrap_or(i32::MAX).to_be_bytes().to_vec();
        [self.xmin, self.xmax]
            .iter()
            .chain(&self.running)
            .for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
        out
    }

    /// Reads the stored form.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (count, rest) = bytes.split_first_chunk::<4>()?;
        let (numbers, rest) = rest.as_chunks::<8>();
        let mut numbers = numbers.iter().map(|number| u64::from_be_bytes(*number));
        let (xmin, xmax, running) = (numbers.next()?, numbers.next()?, numbers.collect::<Vec<_>>());
        (rest.is_empty() && usize::try_from(i32::from_be_bytes(*count)) == Ok(running.len()))
            .then_some(Self { xmin, xmax, running })
    }

    pub(crate) fn read_binary(bytes: &[u8]) -> Result<Self, ValueError> {
        let wrong = || {
            ValueError::new(
                SqlState::INVALID_BINARY_REPRESENTATION,
                "invalid external pg_snapshot data",
            )
        };
        Self::from_bytes(bytes).and_then(Self::checked).ok_or_else(wrong)
    }

    /// Whether what a transaction did is seen.
    pub fn sees(&self, transaction: u64) -> bool {
        transaction < self.xmin || transaction < self.xmax && !self.running.contains(&transaction)
    }
}

pub(crate) fn write_snapshot(bytes: &[u8], out: &mut Vec<u8>) {
    let Some(Snapshot { xmin, xmax, running }) = Snapshot::from_bytes(bytes) else { return };
    let _ = write!(out, "{xmin}:{xmax}:");
    for (at, number) in running.iter().enumerate() {
        let _ = write!(out, "{}{number}", if at > 0 { "," } else { "" });
    }
}
