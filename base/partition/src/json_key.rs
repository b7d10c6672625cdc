//! The texts of jsonb as bytes whose order is theirs, and back.
//!
//! What is stored is canonical: keys in order, one space after `:` and `,`, escapes only where
//! they must be. So the reader here is short; the one that reads what people write is
//! `types::json::parse`.
//!
//! | value | bytes |
//! | --- | --- |
//! | null | 0 |
//! | string | 1, then its bytes with 0 escaped, ended by 0 0 |
//! | number | 2, then the sortable form of the numeric without its scale |
//! | boolean | 3, then 0 or 1 |
//! | array | 4, how many elements there are (4 bytes), then each |
//! | object | 5, how many members there are (4 bytes), then key (as a string without its 1) and value of each |
//!
//! At the top a scalar counts as an array of one, which comes before a real one: there is a 1,
//! the count and 0 before a scalar, 1, the count and 1 before the elements of an array, and 2
//! before an object.

use common::numeric::Numeric;

const NULL: u8 = 0;
const STRING: u8 = 1;
const NUMBER: u8 = 2;
const BOOLEAN: u8 = 3;
const ARRAY: u8 = 4;
const OBJECT: u8 = 5;

/// Appends the bytes of a canonical text; `None` when it is none.
pub fn encode(text: &str, out: &mut Vec<u8>) -> Option<()> {
    encode_by(text, None, out)
}

/// Appends the bytes that a string sorts by, with their end.
pub type WriteString<'a> = &'a dyn Fn(&str, &mut Vec<u8>) -> Option<()>;

/// The same with strings in another order than that of code points; this cannot be decoded.
pub fn encode_by(text: &str, strings: Option<WriteString<'_>>, out: &mut Vec<u8>) -> Option<()> {
    let mut reader = Reader { rest: text, strings };
    match text.as_bytes().first()? {
        b'{' => {
            out.push(2);
            reader.value(out)?;
        }
        b'[' => {
            out.push(1);
            reader.elements(out, 1)?;
        }
        _ => {
            out.extend_from_slice(&[1, 0, 0, 0, 1, 0]);
            reader.value(out)?;
        }
    }
    reader.rest.is_empty().then_some(())
}

struct Reader<'a> {
    rest: &'a str,
    strings: Option<WriteString<'a>>,
}

impl Reader<'_> {
    fn take(&mut self, expected: &str) -> bool {
        match self.rest.strip_prefix(expected) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn value(&mut self, out: &mut Vec<u8>) -> Option<()> {
        match self.rest.as_bytes().first()? {
            b'"' => {
                out.push(STRING);
                self.string(out)
            }
            b'[' => {
                out.push(ARRAY);
                self.elements(out, 0)
            }
            b'{' => self.members(out),
            b'n' => {
                out.push(NULL);
                self.take("null").then_some(())
            }
            b't' | b'f' => {
                let is_true = self.take("true");
                out.extend_from_slice(&[BOOLEAN, u8::from(is_true)]);
                (is_true || self.take("false")).then_some(())
            }
            _ => {
                out.push(NUMBER);
                let end = self.rest.find([',', ']', '}']).unwrap_or(self.rest.len());
                let form = self.rest[..end].parse::<Numeric>().ok()?.sortable();
                self.rest = &self.rest[end..];
                out.extend_from_slice(&form[..Numeric::sortable_prefix_len(&form)]);
                Some(())
            }
        }
    }

    /// The count of an array's elements, `marks` bytes of 1, and the elements.
    fn elements(&mut self, out: &mut Vec<u8>, marks: usize) -> Option<()> {
        self.take("[").then_some(())?;
        let position = begin_count(out);
        out.extend(std::iter::repeat_n(1, marks));
        let mut count = 0_u32;
        while !self.take("]") {
            (count == 0 || self.take(", ")).then_some(())?;
            self.value(out)?;
            count += 1;
        }
        end_count(out, position, count);
        Some(())
    }

    fn members(&mut self, out: &mut Vec<u8>) -> Option<()> {
        self.take("{").then_some(())?;
        out.push(OBJECT);
        let position = begin_count(out);
        let mut count = 0_u32;
        while !self.take("}") {
            (count == 0 || self.take(", ")).then_some(())?;
            self.string(out)?;
            self.take(": ").then_some(())?;
            self.value(out)?;
            count += 1;
        }
        end_count(out, position, count);
        Some(())
    }

    fn string(&mut self, out: &mut Vec<u8>) -> Option<()> {
        self.take("\"").then_some(())?;
        let start = out.len();
        loop {
            let end = self.rest.find(['"', '\\'])?;
            out.extend_from_slice(&self.rest.as_bytes()[..end]);
            let is_end = self.rest.as_bytes()[end] == b'"';
            self.rest = &self.rest[end + 1..];
            if is_end {
                if let Some(write) = self.strings {
                    let string = out.split_off(start);
                    return write(std::str::from_utf8(&string).ok()?, out);
                }
                out.extend_from_slice(&[0, 0]);
                return Some(());
            }
            let escaped = self.rest.chars().next()?;
            self.rest = &self.rest[escaped.len_utf8()..];
            let meant = match escaped {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'u' => {
                    let digits = self.rest.get(..4)?;
                    self.rest = &self.rest[4..];
                    char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
                }
                other => other,
            };
            out.extend_from_slice(meant.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
}

fn begin_count(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; 4]);
    out.len() - 4
}

fn end_count(out: &mut [u8], position: usize, count: u32) {
    out[position..position + 4].copy_from_slice(&count.to_be_bytes());
}

/// The text of what [`encode`] wrote, and how many bytes it took. Numbers have the digits that they
/// need.
pub(crate) fn decode(bytes: &[u8]) -> Option<(String, usize)> {
    let mut writer = Writer { bytes, at: 1, out: String::new() };
    match bytes.first()? {
        1 => {
            let count = writer.count()?;
            let is_array = writer.next()? == 1;
            if is_array { writer.elements(count)? } else { writer.value()? }
        }
        _ => writer.value()?,
    }
    Some((writer.out, writer.at))
}

struct Writer<'a> {
    bytes: &'a [u8],
    at: usize,
    out: String,
}

impl Writer<'_> {
    fn next(&mut self) -> Option<u8> {
        self.at += 1;
        self.bytes.get(self.at - 1).copied()
    }

    fn count(&mut self) -> Option<u32> {
        let bytes = self.bytes.get(self.at..self.at + 4)?.try_into().ok()?;
        self.at += 4;
        Some(u32::from_be_bytes(bytes))
    }

    fn value(&mut self) -> Option<()> {
        match self.next()? {
            NULL => self.out.push_str("null"),
            STRING => self.string()?,
            NUMBER => {
                let (number, used) = crate::key::decode_numeric(self.bytes.get(self.at..)?)?;
                self.at += used;
                self.out.push_str(&number.to_string());
            }
            BOOLEAN => {
                let value = self.next()? == 1;
                self.out.push_str(if value { "true" } else { "false" });
            }
            ARRAY => {
                let count = self.count()?;
                self.elements(count)?;
            }
            OBJECT => {
                self.out.push('{');
                for at in 0..self.count()? {
                    self.out.push_str(if at == 0 { "" } else { ", " });
                    self.string()?;
                    self.out.push_str(": ");
                    self.value()?;
                }
                self.out.push('}');
            }
            _ => return None,
        }
        Some(())
    }

    fn elements(&mut self, count: u32) -> Option<()> {
        self.out.push('[');
        for at in 0..count {
            self.out.push_str(if at == 0 { "" } else { ", " });
            self.value()?;
        }
        self.out.push(']');
        Some(())
    }

    fn string(&mut self) -> Option<()> {
        let length = self.bytes.get(self.at..)?.iter().position(|byte| *byte == 0)?;
        let text = std::str::from_utf8(&self.bytes[self.at..self.at + length]).ok()?;
        self.at += length + 2;
        self.out.push('"');
        for c in text.chars() {
            match c {
                '"' | '\\' => self.out.extend(['\\', c]),
                '\u{8}' => self.out.push_str("\\b"),
                '\u{c}' => self.out.push_str("\\f"),
                '\n' => self.out.push_str("\\n"),
                '\r' => self.out.push_str("\\r"),
                '\t' => self.out.push_str("\\t"),
                c if c < ' ' => self.out.push_str(&format!("\\u{:04x}", u32::from(c))),
                c => self.out.push(c),
            }
        }
        self.out.push('"');
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        encode(text, &mut out).expect("the text is canonical");
        out
    }

    #[test]
    fn texts_in_their_order_come_back() {
        let ordered = [
            "[]",
            "null",
            "\"\"",
            "\"a\"",
            "\"a\\\"b\\n\\u0001\"",
            "-1",
            "0",
            "1.5",
            "10",
            "false",
            "true",
            "[null]",
            "[1]",
            "[[]]",
            "[{\"a\": 1}]",
            "[1, 2]",
            "{}",
            "{\"a\": 1}",
            "{\"a\": []}",
            "{\"b\": null}",
            "{\"a\": 1, \"b\": [1, \"x\"]}",
        ];
        for pair in ordered.windows(2) {
            assert!(key(pair[0]) < key(pair[1]), "{pair:?}");
        }
        for text in ordered {
            let key = key(text);
            assert_eq!(decode(&key), Some((text.to_owned(), key.len())));
        }
    }

    #[test]
    fn equal_numbers_are_one_key() {
        assert_eq!(key("{\"a\": 1.50}"), key("{\"a\": 1.5}"));
    }

    #[test]
    fn other_bytes_are_refused() {
        assert_eq!(encode("{\"a\":1}", &mut Vec::new()), None);
        assert_eq!(decode(&[1, 255, 255, 255, 255, 1, 4]), None);
    }
}
