//! Conversion between UTF-8 and the other character sets: for clients, for COPY, and for `convert`.

use common::sqlstate::SqlState;
use encoding_rs::{DecoderResult, EncoderResult, Encoding};

use super::single_byte::{self, SingleByte};
use crate::error::ValueError;
use crate::text::character_sets;
use crate::text::utf8::read_text;

/// The most bytes that a character has in any character set.
const CHARACTER_BYTES_MAX: usize = 4;

/// A character set that text converts from and to.
#[derive(Clone, Copy)]
pub struct Charset {
    name: &'static str,
    form: Form,
}

#[derive(Clone, Copy)]
enum Form {
    /// UTF8, and SQL_ASCII, whose bytes pass as they are.
    Unconverted,
    SingleByte(&'static SingleByte),
    MultiByte(&'static Encoding, Layout),
}

/// Which byte sequences are characters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Euc,
    EucJp,
    ShiftJis,
    DoubleByte,
    Gb18030,
}

impl Layout {
    /// The length of the character that begins these bytes, the first of which is not ASCII.
    fn length(self, bytes: &[u8]) -> usize {
        match (self, bytes) {
            (Self::EucJp, [0x8f, ..]) => 3,
            (Self::ShiftJis, [0xa1..=0xdf, ..]) => 1,
            (Self::Gb18030, [_, b'0'..=b'9', ..]) => 4,
            _ => 2,
        }
    }

    fn is_well_formed(self, character: &[u8]) -> bool {
        match self {
            Self::Euc => matches!(character, [0xa1..=0xfe, 0xa1..=0xfe]),
            Self::EucJp => matches!(
                character,
                [0x8e, 0xa1..=0xdf] | [0x8f, 0xa1..=0xfe, 0xa1..=0xfe] | [0xa1..=0xfe, 0xa1..=0xfe]
            ),
            Self::ShiftJis => {
                matches!(
                    character,
                    [0xa1..=0xdf] | [0x81..=0x9f | 0xe0..=0xfc, 0x40..=0x7e | 0x80..=0xfc]
                )
            }
            Self::DoubleByte => matches!(character, [0x80..=0xff, 1..=0xff]),
            Self::Gb18030 => {
                matches!(
                    character,
                    [0x81..=0xfe, 0x40..=0x7e | 0x80..=0xfe]
                        | [0x81..=0xfe, b'0'..=b'9', 0x81..=0xfe, b'0'..=b'9']
                )
            }
        }
    }
}

impl Charset {
    /// The character set of all databases.
    pub const UTF8: Self = Self { name: "UTF8", form: Form::Unconverted };

    /// The character set with this name or alias. `None` if PostgreSQL knows no such name; 0A000
    /// for one that has no conversion here.
    pub fn named(name: &str) -> Option<Result<Self, ValueError>> {
        let known = character_sets::name(character_sets::number(name));
        let form = match known {
            "" => return None,
            "UTF8" | "SQL_ASCII" => Some(Form::Unconverted),
            "EUC_JP" => Some(Form::MultiByte(encoding_rs::EUC_JP, Layout::EucJp)),
            "EUC_CN" => Some(Form::MultiByte(encoding_rs::GBK, Layout::Euc)),
            "EUC_KR" => Some(Form::MultiByte(encoding_rs::EUC_KR, Layout::Euc)),
            "SJIS" => Some(Form::MultiByte(encoding_rs::SHIFT_JIS, Layout::ShiftJis)),
            "BIG5" => Some(Form::MultiByte(encoding_rs::BIG5, Layout::DoubleByte)),
            "GBK" => Some(Form::MultiByte(encoding_rs::GBK, Layout::DoubleByte)),
            "UHC" => Some(Form::MultiByte(encoding_rs::EUC_KR, Layout::DoubleByte)),
            "GB18030" => Some(Form::MultiByte(encoding_rs::GB18030, Layout::Gb18030)),
            other => single_byte::named(other).map(Form::SingleByte),
        };
        let unsupported = || {
            ValueError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("conversion with encoding \"{name}\" is not supported"),
            )
        };
        Some(form.map(|form| Self { name: known, form }).ok_or_else(unsupported))
    }

    /// PostgreSQL's name for it.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// Whether its bytes differ from those of UTF-8.
    #[inline]
    pub fn converts(self) -> bool {
        !matches!(self.form, Form::Unconverted)
    }

    /// Appends a whole text as UTF-8. 22021 for bytes that are no character, 22P05 for a character
    /// that Unicode lacks.
    pub fn decode(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), ValueError> {
        if !self.converts() {
            out.extend_from_slice(read_text(bytes)?.as_bytes());
            return Ok(());
        }
        match &bytes[self.decode_prefix(bytes, out)?..] {
            [] => Ok(()),
            incomplete => Err(invalid_sequence(self.name, incomplete)),
        }
    }

    /// Appends a piece of a text as UTF-8, and returns how many bytes it used: all but an
    /// incomplete last character. After an error `out` has what precedes the bad character. Bytes
    /// that need no conversion are not checked.
    pub fn decode_prefix(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<usize, ValueError> {
        let mut at = 0;
        loop {
            let rest = &bytes[at..];
            let plain = if self.converts() {
                rest.iter().take_while(|byte| matches!(byte, 1..=0x7f)).count()
            } else {
                rest.len()
            };
            out.extend_from_slice(&rest[..plain]);
            at += plain;
            let rest = &rest[plain..];
            at += match (self.form, rest) {
                (Form::Unconverted, _) | (_, []) => return Ok(at),
                (_, [0, ..]) => return Err(invalid_sequence(self.name, &[0])),
                (Form::SingleByte(table), [byte, ..]) => {
                    let character = table
                        .decode(*byte)
                        .ok_or_else(|| untranslatable(&[*byte], self.name, "UTF8"))?;
                    out.extend_from_slice(
                        character.encode_utf8(&mut [0; CHARACTER_BYTES_MAX]).as_bytes(),
                    );
                    1
                }
                (Form::MultiByte(encoding, layout), _) => {
                    let Some(character) = rest.get(..layout.length(rest)) else { return Ok(at) };
                    if !layout.is_well_formed(character) {
                        return Err(invalid_sequence(self.name, character));
                    }
                    decode_character(encoding, character, out)
                        .ok_or_else(|| untranslatable(character, self.name, "UTF8"))?;
                    character.len()
                }
            };
        }
    }

    /// Appends UTF-8 in this character set; 22P05 for a character that it lacks.
    pub fn encode(self, text: &[u8], out: &mut Vec<u8>) -> Result<(), ValueError> {
        if !self.converts() || text.is_ascii() {
            out.extend_from_slice(text);
            return Ok(());
        }
        read_text(text)?.chars().try_for_each(|character| {
            let lost = || {
                untranslatable(
                    character.encode_utf8(&mut [0; CHARACTER_BYTES_MAX]).as_bytes(),
                    "UTF8",
                    self.name,
                )
            };
            self.encode_character(character, out).ok_or_else(lost)
        })
    }

    /// The same with a question mark for each character that it lacks.
    pub fn encode_lossy(self, text: &str, out: &mut Vec<u8>) {
        if !self.converts() {
            return out.extend_from_slice(text.as_bytes());
        }
        for character in text.chars() {
            if self.encode_character(character, out).is_none() {
                out.push(b'?');
            }
        }
    }

    fn encode_character(self, character: char, out: &mut Vec<u8>) -> Option<()> {
        let mut utf8 = [0; CHARACTER_BYTES_MAX];
        let utf8 = &*character.encode_utf8(&mut utf8);
        match self.form {
            Form::SingleByte(table) if !character.is_ascii() => out.push(table.encode(character)?),
            Form::MultiByte(encoding, layout) if !character.is_ascii() => {
                let mut bytes = [0; 2 * CHARACTER_BYTES_MAX];
                let (result, _, length) = encoding
                    .new_encoder()
                    .encode_from_utf8_without_replacement(utf8, &mut bytes, true);
                // This also keeps the yen sign from becoming a backslash, which would be read as an
                // escape.
                if result != EncoderResult::InputEmpty || !layout.is_well_formed(&bytes[..length]) {
                    return None;
                }
                out.extend_from_slice(&bytes[..length]);
            }
            _ => out.extend_from_slice(utf8.as_bytes()),
        }
        Some(())
    }
}

impl PartialEq for Charset {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Charset {}

impl std::fmt::Debug for Charset {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

fn decode_character(
    encoding: &'static Encoding,
    character: &[u8],
    out: &mut Vec<u8>,
) -> Option<()> {
    let mut utf8 = [0; 4 * CHARACTER_BYTES_MAX];
    let (result, _, length) = encoding
        .new_decoder_without_bom_handling()
        .decode_to_utf8_without_replacement(character, &mut utf8, true);
    let utf8 = &utf8[..length];
    // No part of a multi-byte character may become a quote or a delimiter.
    (result == DecoderResult::InputEmpty && !utf8.iter().any(u8::is_ascii))
        .then(|| out.extend_from_slice(utf8))
}

fn untranslatable(bytes: &[u8], from: &str, to: &str) -> ValueError {
    let message = format!(
        "character with byte sequence {} in encoding \"{from}\" has no equivalent in encoding \
         \"{to}\"",
        listed(bytes)
    );
    ValueError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
}

pub(super) fn invalid_sequence(encoding: &str, bytes: &[u8]) -> ValueError {
    let message = format!("invalid byte sequence for encoding \"{encoding}\": {}", listed(bytes));
    ValueError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}

fn listed(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("0x{b:02x}")).collect::<Vec<_>>().join(" ")
}
