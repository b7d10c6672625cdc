//! Writes the canonical text of a document while it is read, without a tree. Most tokens are copied
//! as they are. If the members of some objects are out of order, one more copy rearranges them all.

use std::borrow::Cow;
use std::ops::Range;

use common::tasks::{interrupt, stack};

use super::{Reader, canonical_number, canonicalize, ended, write_string};
use crate::error::ValueError;
use crate::size;

/// See the module.
pub(super) struct Canonical {
    out: String,
    unsorted: Vec<Unsorted>,
}

/// An object whose members were not written in their order. Its places are those in the text so
/// far.
struct Unsorted {
    /// From its opening brace to its closing one, which is left out.
    place: Range<usize>,
    members: Vec<Range<usize>>,
}

impl Canonical {
    /// One for a text, which may lack the spaces between its tokens.
    pub(super) fn new(text: &str) -> Self {
        Self { out: String::with_capacity(text.len() + text.len() / 8), unsorted: Vec::new() }
    }

    /// The text of the value that was copied.
    pub(super) fn finish(mut self) -> String {
        if self.unsorted.is_empty() {
            return self.out;
        }
        self.unsorted.sort_unstable_by_key(|object| object.place.start);
        let mut sorted = String::with_capacity(self.out.len());
        self.rearrange(0..self.out.len(), &mut sorted);
        sorted
    }

    /// Appends a part of the text, with the members of its objects in order.
    fn rearrange(&self, mut part: Range<usize>, sorted: &mut String) {
        let first_from = |start| self.unsorted.partition_point(|it| it.place.start < start);
        while let Some(Unsorted { place, members }) =
            self.unsorted.get(first_from(part.start)).filter(|it| it.place.start < part.end)
        {
            sorted.push_str(&self.out[part.start..=place.start]);
            for (number, member) in members.iter().enumerate() {
                interrupt::tick();
                sorted.push_str(if number > 0 { ", " } else { "" });
                stack::guarded(|| self.rearrange(member.clone(), sorted));
            }
            part.start = place.end;
        }
        sorted.push_str(&self.out[part]);
    }

    /// Copies the next value.
    pub(super) fn value(
        &mut self,
        reader: &mut Reader<'_>,
        depth: usize,
    ) -> Result<(), ValueError> {
        Reader::check_depth(depth)?;
        size::check_written(self.out.len());
        match reader.peek() {
            None => return Err(ended()),
            Some(b'{') => stack::guarded(|| self.object(reader, depth))?,
            Some(b'[') => stack::guarded(|| self.array(reader, depth))?,
            Some(b'"') => _ = self.string(reader)?,
            Some(b'-' | b'0'..=b'9') => self.out.push_str(&canonical_number(reader.number()?)?),
            Some(b'}' | b']' | b',' | b':') => return Err(reader.unexpected("Expected JSON value")),
            Some(_) => self.out.push_str(reader.word()?),
        }
        Ok(())
    }

    /// Copies a string, and returns its contents.
    fn string<'a>(&mut self, reader: &mut Reader<'a>) -> Result<Cow<'a, str>, ValueError> {
        let rest = &reader.text[reader.at..];
        let plain = rest.bytes().skip(1).take_while(|b| !matches!(b, b'"' | b'\\' | 0..=0x1f));
        let end = 1 + plain.count();
        if rest.as_bytes().get(end) != Some(&b'"') {
            let contents = reader.string()?;
            write_string(&contents, &mut self.out);
            return Ok(contents.into());
        }
        interrupt::copying(end);
        self.out.push_str(&rest[..=end]);
        reader.at += end + 1;
        Ok(rest[1..end].into())
    }

    fn array(&mut self, reader: &mut Reader<'_>, depth: usize) -> Result<(), ValueError> {
        self.out.push('[');
        let start = self.out.len();
        reader.each_element(|reader| {
            self.separate(start);
            self.value(reader, depth + 1)
        })?;
        self.out.push(']');
        Ok(())
    }

    fn object(&mut self, reader: &mut Reader<'_>, depth: usize) -> Result<(), ValueError> {
        self.out.push('{');
        // The keys, each with the place of its member.
        let (start, mut members) = (self.out.len(), Vec::new());
        reader.each_member_raw(|reader, at| {
            self.separate(start);
            let first = self.out.len();
            let key = self.string(&mut Reader { at, ..*reader })?;
            self.out.push_str(": ");
            self.value(reader, depth + 1)?;
            members.push((key, first..self.out.len()));
            Ok(())
        })?;
        if canonicalize(&mut members) {
            let members = members.into_iter().map(|(_, member)| member).collect();
            self.unsorted.push(Unsorted { place: start - 1..self.out.len(), members });
        }
        self.out.push('}');
        Ok(())
    }

    /// Precedes an item of the array or object whose items begin at `start`.
    fn separate(&mut self, start: usize) {
        if self.out.len() > start {
            self.out.push_str(", ");
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{parse_jsonb, to_jsonb};

    fn document() -> impl Strategy<Value = String> {
        let string = || r#""([abé]|\\[nt/"]|\\u00(61|01|00)){0,2}""#;
        let scalar = prop_oneof![string(), r"-?(0|1|20)(\.(0|50))?([eE]-?[01])?", "true|null|x|"];
        scalar.prop_recursive(3, 24, 5, move |inner| {
            let member = (string(), inner.clone()).prop_map(|(key, it)| format!("{key} :{it}"));
            let items = |item| prop::collection::vec(item, 0..5).prop_map(|it| it.join(","));
            prop_oneof![
                items(inner).prop_map(|elements| format!("[{elements} ]")),
                items(member.boxed()).prop_map(|members| format!("{{ {members}}}")),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 4_000,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn it_gives_the_text_or_the_error_of_the_tree(text in document()) {
            let expected = parse_jsonb(&text).map(|tree| tree.to_text());
            prop_assert_eq!(format!("{:?}", to_jsonb(&text)), format!("{expected:?}"));
        }
    }
}
