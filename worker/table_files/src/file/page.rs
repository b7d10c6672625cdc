//! Pages and the footer, which give every byte of a file a checksum.
//!
//! | bytes of a page | meaning |
//! | --- | --- |
//! | … | the contents, or their length (LEB128) and their LZ4 block |
//! | 1 | 1 if they are compressed, otherwise 0 |
//! | 4 | CRC-32 of the file's id, the section, the page's offset in that, and the bytes above |
//!
//! So a page that has landed in another file or at another place fails its check. Numbers of fixed
//! width are little-endian.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use crate::codec::{Input, put_count};
use crate::error::{FileError, Result};
use crate::file_id::FileId;

const MAGIC: u64 = u64::from_le_bytes(*b"partitaT");
const FORMAT: u32 = 1;
const STORED: u8 = 0;
const LZ4: u8 = 1;
/// LZ4 expands a byte to at most so many.
const EXPANSION_MAX: usize = 256;

/// The sections in the order of the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Section {
    Narrow,
    Wide,
    Index,
    Filter,
    Root,
    Summary,
}

pub(crate) const SECTIONS: usize = Section::Summary as usize + 1;

/// The sections of a file that is being written.
pub(crate) struct Sections {
    id: FileId,
    bytes: [Vec<u8>; SECTIONS],
    /// Changes the contents of a page before they get their checksum. Only fuzzers set it.
    pub(crate) tamper: Option<Box<Tamper>>,
}

pub(crate) type Tamper = dyn FnMut(&mut Vec<u8>) + Send;

impl Sections {
    pub(super) fn new(id: FileId) -> Self {
        Self { id, bytes: Default::default(), tamper: None }
    }

    /// The offset in a section that its next page gets.
    pub(super) fn end(&self, section: Section) -> u64 {
        self.bytes[section as usize].len() as u64
    }

    pub(super) fn total(&self) -> usize {
        self.bytes.iter().map(Vec::len).sum()
    }

    /// Appends a page. It is compressed only if that saves a quarter, because a read by key must
    /// then expand the whole page.
    pub(super) fn push(&mut self, section: Section, mut contents: Vec<u8>) {
        if let Some(tamper) = &mut self.tamper {
            tamper(&mut contents);
        }
        let out = &mut self.bytes[section as usize];
        let start = out.len();
        let compressed = (section != Section::Filter).then(|| lz4_flex::block::compress(&contents));
        if let Some(compressed) = compressed.filter(|it| it.len() < contents.len() / 4 * 3) {
            put_count(contents.len(), out);
            out.extend_from_slice(&compressed);
            out.push(LZ4);
        } else {
            out.extend_from_slice(&contents);
            out.push(STORED);
        }
        let sum = checksum(self.id, section as u8, start as u64, &out[start..]);
        out.put_u32_le(sum);
    }

    /// The file, in pieces.
    pub(super) fn finish(self) -> Vec<Vec<u8>> {
        let mut end = 0;
        let ends = self.bytes.each_ref().map(|section| {
            end += section.len() as u64;
            end
        });
        self.bytes.into_iter().chain([Footer { id: self.id, ends }.encode()]).collect()
    }
}

/// The last bytes of a file.
///
/// | bytes | meaning |
/// | --- | --- |
/// | 8 for each section | where it ends |
/// | 16 | the file's id |
/// | 4 | the id of the key that encrypts the pages; always 0, for none |
/// | 4 | the version of the format |
/// | 8 | `partitaT` |
/// | 4 | a checksum like a page's, with the footer's offset in the file |
#[derive(Debug)]
pub(super) struct Footer {
    pub(super) id: FileId,
    ends: [u64; SECTIONS],
}

impl Footer {
    pub(super) const BYTES: u64 = 8 * SECTIONS as u64 + 36;

    /// Reads the footer that is at `offset` in the file with this id.
    pub(super) fn parse(id: FileId, offset: u64, bytes: &[u8]) -> Result<Self> {
        let mut body = checked(id, SECTIONS as u8, offset, bytes)
            .filter(|_| bytes.len() as u64 == Self::BYTES)
            .ok_or(FileError::Checksum { file: id, offset })?;
        let ends = [(); SECTIONS].map(|()| body.get_u64_le());
        let found = FileId(body.get_u128_le());
        let key = body.get_u32_le();
        let format = body.get_u32_le();
        if body.get_u64_le() != MAGIC || found != id {
            return Err(FileError::Malformed("the footer is of another file"));
        }
        if format != FORMAT || key != 0 {
            return Err(FileError::Format { file: id, format });
        }
        if !ends.is_sorted() || ends[SECTIONS - 1] != offset {
            return Err(FileError::Malformed("the sections do not fill the file"));
        }
        Ok(Self { id, ends })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.describe(&mut out);
        out.put_u128_le(self.id.0);
        out.put_u32_le(0);
        out.put_u32_le(FORMAT);
        out.put_u64_le(MAGIC);
        let sum = checksum(self.id, SECTIONS as u8, self.ends[SECTIONS - 1], &out);
        out.put_u32_le(sum);
        out
    }

    /// That of a file with the same pages and another id.
    pub(super) fn renamed(&self, id: FileId) -> Self {
        Self { id, ends: self.ends }
    }

    /// Verifies a page among the bytes of its `file`, and gives it the checksum for another id.
    pub(super) fn reseal(
        &self,
        (section, page): (Section, Range<u64>),
        id: FileId,
        file: &mut [u8],
    ) -> Result<()> {
        let (offset, place) = (page.start, self.place(section, page)?);
        let stored = &mut file[place.start as usize..place.end as usize];
        let damage = FileError::Checksum { file: self.id, offset: place.start };
        let contents = checked(self.id, section as u8, offset, stored).ok_or(damage)?;
        let (length, sum) = (contents.len(), checksum(id, section as u8, offset, contents));
        stored[length..].copy_from_slice(&sum.to_le_bytes());
        Ok(())
    }

    /// Appends the ends of the sections, which with the id are all that it says.
    pub(super) fn describe(&self, out: &mut Vec<u8>) {
        self.ends.iter().for_each(|end| out.put_u64_le(*end));
    }

    /// Reads what [`Self::describe`] wrote.
    pub(super) fn described(id: FileId, input: &mut Input<'_>) -> Result<Self> {
        let mut bytes = input.take(8 * SECTIONS)?;
        let ends = [(); SECTIONS].map(|()| bytes.get_u64_le());
        let fits = ends.is_sorted() && ends[SECTIONS - 1] <= u64::MAX - Self::BYTES;
        fits.then_some(Self { id, ends }).ok_or(FileError::Malformed("the sections overlap"))
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.ends[SECTIONS - 1] + Self::BYTES
    }

    fn start(&self, section: Section) -> u64 {
        (section as usize).checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// All offsets of a section.
    pub(super) fn whole(&self, section: Section) -> Range<u64> {
        0..self.ends[section as usize] - self.start(section)
    }

    /// Where some offsets of a section are in the file.
    pub(super) fn place(&self, section: Section, range: Range<u64>) -> Result<Range<u64>> {
        if range.start > range.end || range.end > self.whole(section).end {
            return Err(FileError::Malformed("a page lies outside of its section"));
        }
        Ok(self.start(section) + range.start..self.start(section) + range.end)
    }

    /// The contents of the page that is stored at an offset of a section.
    pub(super) fn unseal(&self, section: Section, offset: u64, mut stored: Bytes) -> Result<Bytes> {
        let damage = FileError::Checksum { file: self.id, offset: self.start(section) + offset };
        match checked(self.id, section as u8, offset, &stored).ok_or(damage)?.split_last() {
            Some((&STORED, contents)) => {
                stored.truncate(contents.len());
                Ok(stored)
            }
            Some((&LZ4, compressed)) => {
                let compressed = stored.slice_ref(compressed);
                let mut input = Input::new(&compressed);
                let len = input.count(compressed.len().saturating_mul(EXPANSION_MAX))?;
                let contents = lz4_flex::block::decompress(input.rest(), len).ok();
                let contents = contents.filter(|contents| contents.len() == len);
                contents.map(Bytes::from).ok_or(FileError::Malformed("a page does not expand"))
            }
            _ => Err(FileError::Malformed("unknown compression of a page")),
        }
    }
}

/// The bytes before a checksum, if that is right.
fn checked(id: FileId, section: u8, offset: u64, stored: &[u8]) -> Option<&[u8]> {
    let (bytes, sum) = stored.split_last_chunk()?;
    (checksum(id, section, offset, bytes) == u32::from_le_bytes(*sum)).then_some(bytes)
}

fn checksum(id: FileId, section: u8, offset: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&id.0.to_le_bytes());
    hasher.update(&[section]);
    hasher.update(&offset.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}
