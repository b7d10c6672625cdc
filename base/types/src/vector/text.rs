//! Vectors as text: `[1,2.5]`, and for a sparse one `{1:0.5}/3`, whose indexes count from 1.

use std::num::IntErrorKind;

use common::vectors::VectorKind;

use super::{check_count, check_dimensions, check_element, check_indexes, out_of_range};
use crate::error::ValueError;
use crate::numeric::input::{parse_float4, parse_float8};
use crate::numeric::output::{format_float4, put_integer};
use crate::text::whitespace::trim;

pub(crate) fn write(kind: VectorKind, stored: &[u8], out: &mut Vec<u8>) {
    let is_sparse = kind == VectorKind::Sparse;
    out.push(if is_sparse { b'{' } else { b'[' });
    for (at, (index, value)) in kind.elements(stored).enumerate() {
        out.extend((at > 0).then_some(b','));
        if is_sparse {
            put_integer(u64::from(index) + 1, out);
            out.push(b':');
        }
        format_float4(value, 1, out);
    }
    if is_sparse {
        out.extend(b"}/");
        put_integer(kind.dimensions(stored), out);
    } else {
        out.push(b']');
    }
}

pub(crate) fn parse(kind: VectorKind, text: &str) -> Result<Vec<u8>, ValueError> {
    let (input, is_sparse) = (Input { kind, text }, kind == VectorKind::Sparse);
    let (open, close) = if is_sparse { ('{', '}') } else { ('[', ']') };
    let unopened = || input.error(Some(&format!("Vector contents must start with \"{open}\".")));
    let rest = trim(text).strip_prefix(open).ok_or_else(unopened)?;
    let (list, rest) = rest.split_once(close).ok_or_else(|| input.error(None))?;
    let (mut elements, is_empty) = (Vec::new(), trim(list).is_empty());
    for (at, item) in (0..).zip(list.split([','])).filter(|_| !is_empty) {
        check_count(kind, elements.len() + 1)?;
        elements.push(if is_sparse {
            let (index, value) = item.split_once(':').ok_or_else(|| input.error(None))?;
            (input.integer(index)?.wrapping_sub(1), input.element(value)?)
        } else {
            (at, input.element(item)?)
        });
    }
    let dimensions = match rest {
        _ if is_sparse => input.dimensions(rest)?,
        "" => elements.len(),
        _ => return Err(input.error(Some("Junk after closing right brace."))),
    };
    check_dimensions(kind, dimensions)?;
    if is_sparse {
        elements.retain(|(_, value)| *value != 0.0);
        elements.sort_by_key(|(index, _)| *index);
        check_indexes(dimensions, &elements)?;
    }
    Ok(kind.store(dimensions, elements.into_iter()))
}

struct Input<'a> {
    kind: VectorKind,
    text: &'a str,
}

impl Input<'_> {
    fn error(&self, detail: Option<&str>) -> ValueError {
        let (type_name, text) = (self.kind.name().to_owned(), self.text.to_owned());
        ValueError::InvalidSyntax { type_name, text, detail: detail.map(str::to_owned) }
    }

    fn element(&self, item: &str) -> Result<f32, ValueError> {
        let (kind, mut number) = (self.kind, item);
        let value = number.parse::<f32>().or_else(|_| {
            number = trim(item);
            number.parse().or_else(|_| parse_float8(number).map(|wide| wide as f32))
        });
        let value = value.map_err(|_| self.error(None))?;
        // A dense vector takes a number that is too small as zero.
        let is_lost = value.is_infinite() || value == 0.0 && kind == VectorKind::Sparse;
        if is_lost && parse_float4(number).is_err() {
            return Err(out_of_range(kind, number));
        }
        check_element(kind, value).map(|()| value)
    }

    /// The nearest number of its type, so that one beyond it fails the check of its range.
    fn integer(&self, item: &str) -> Result<u32, ValueError> {
        match trim(item).parse::<i32>().map_err(|error| *error.kind()) {
            Ok(number) => Ok(number.try_into().unwrap_or(0)),
            Err(IntErrorKind::PosOverflow) => Ok(u32::MAX),
            Err(IntErrorKind::NegOverflow) => Ok(0),
            Err(_) => Err(self.error(None)),
        }
    }

    fn dimensions(&self, rest: &str) -> Result<usize, ValueError> {
        let rest = trim(rest).strip_prefix('/');
        let rest = trim(rest.ok_or_else(|| self.error(Some("Unexpected end of input.")))?);
        let junk = rest.trim_start_matches(['+', '-']).trim_start_matches(char::is_numeric);
        let dimensions = self.integer(&rest[..rest.len() - junk.len()])?;
        match junk {
            "" => Ok(dimensions as usize),
            _ => Err(self.error(Some("Junk after closing."))),
        }
    }
}
