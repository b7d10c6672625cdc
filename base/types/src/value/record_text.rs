//! Reading and writing rows: `(1,"a b",)` and the binary form.

use bytes::Bytes;
use common::collations::Collation;
use common::composites::{
    Attribute, RecordReader, RowDefinition, as_declared, decode_record, encode_record,
};
use common::datum::Datum;
use common::row::Field;
use common::sqlstate::SqlState;
use common::tasks::{interrupt, stack};
use common::types::SqlType;

use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::size;
use crate::text::whitespace::is_space;
use crate::value::{binary, text_input, text_output};

/// Calls `put` for each visible column of a row of that type: dropped ones are passed over, and
/// those that the row was made without are NULL.
fn each_column(bytes: &[u8], ty: SqlType, mut put: impl FnMut(usize, SqlType, &Field<'_>)) {
    let Ok(RecordReader { types, mut columns }) = RecordReader::new(bytes) else { return };
    let attributes =
        ty.row_definition().map(|definition| definition.attributes.as_slice()).unwrap_or_default();
    let (count, mut shown) = (types.len(), 0);
    for (at, ty) in types.into_iter().enumerate() {
        let Ok(Some(field)) = columns.next_field(ty) else { return };
        if !attributes.get(at).is_some_and(|attribute| attribute.dropped) {
            stack::guarded(|| {
                put(
                    shown,
                    attributes.get(at).map_or(ty, |it| column_type(ty, it).without_alias()),
                    &field,
                )
            });
            shown += 1;
        }
    }
    let can_grow = ty.row_definition().is_some_and(|row| !row.is_anonymous());
    for attribute in attributes.iter().skip(count).filter(|it| can_grow && !it.dropped) {
        put(shown, attribute.ty, &Field::Null);
        shown += 1;
    }
}

/// Returns the type of a column that a row's bytes call `stored`. An anonymous row in a row knows
/// its names and collations by its definition alone. A row of another type keeps that type, which
/// says what columns it has dropped.
fn column_type(stored: SqlType, attribute: &Attribute) -> SqlType {
    let is_declared = stored.scalar.is_row() && stored.oid() == attribute.ty.without_alias().oid();
    if is_declared { attribute.ty } else { as_declared(stored, Some(attribute)) }
}

/// Appends the text of a row.
pub(crate) fn write(bytes: &[u8], ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
    let begin = out.len();
    out.push(b'(');
    each_column(bytes, ty, |at, ty, field| {
        size::check_written(out.len() - begin);
        if at > 0 {
            out.push(b',');
        }
        if *field == Field::Null {
            return;
        }
        let start = out.len();
        text_output::write_field(field, ty, settings, out);
        if needs_quotes(&out[start..]) {
            text_output::quote_tail(out, start, true);
        }
    });
    out.push(b')');
}

fn needs_quotes(text: &[u8]) -> bool {
    text.is_empty()
        || text.iter().any(|b| matches!(b, b'"' | b'\\' | b'(' | b')' | b',') || is_space(*b))
}

/// Appends the wire form of a row.
pub(crate) fn write_binary(bytes: &[u8], ty: SqlType, out: &mut Vec<u8>) {
    let (head, mut count) = (out.len(), 0_i32);
    out.extend_from_slice(&[0; 4]);
    let mut attributes = ty.row_definition().into_iter().flat_map(RowDefinition::visible);
    each_column(bytes, ty, |_, ty, field| {
        count += 1;
        let domain = attributes.next().and_then(|(_, attribute)| attribute.domain);
        out.extend_from_slice(&domain.unwrap_or_else(|| ty.oid()).0.to_be_bytes());
        if *field == Field::Null {
            return out.extend_from_slice(&(-1_i32).to_be_bytes());
        }
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        binary::write_field(field, ty, out);
        let length = i32::try_from(out.len() - start - 4).unwrap_or(i32::MAX);
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    });
    out[head..head + 4].copy_from_slice(&count.to_be_bytes());
}

fn encoded(columns: &[(SqlType, Datum)]) -> Result<Datum, ValueError> {
    let bytes = encode_record(columns)
        .map_err(|error| ValueError::new(SqlState::INTERNAL_ERROR, error.to_string()))?;
    Ok(Datum::Bytea(bytes))
}

/// A row of a type, of the values of its visible columns.
pub fn of_values(
    definition: &RowDefinition,
    values: impl IntoIterator<Item = Datum>,
) -> Result<Datum, ValueError> {
    let mut values = values.into_iter();
    let columns = definition.attributes.iter().map(|attribute| {
        let value =
            if attribute.dropped { Datum::Null } else { values.next().unwrap_or(Datum::Null) };
        (attribute.ty, value)
    });
    encoded(&columns.collect::<Vec<_>>())
}

/// The columns of a row's form, by their positions in its type's definition. A row of a named type
/// may have dropped ones, and lack added ones: [`visible_columns`] gives those that SQL sees.
pub fn columns(bytes: &[u8]) -> Result<Vec<(SqlType, Datum)>, ValueError> {
    interrupt::copying(bytes.len());
    decode_record(bytes)
        .map_err(|error| ValueError::new(SqlState::INTERNAL_ERROR, error.to_string()))
}

/// The visible columns of a row of a type, each with its name: columns that were added after the
/// row was made are NULL.
pub fn named_columns<'d>(
    bytes: &[u8],
    definition: &'d RowDefinition,
) -> Result<Vec<(&'d str, SqlType, Datum)>, ValueError> {
    let mut found: Vec<Option<(SqlType, Datum)>> = columns(bytes)?.into_iter().map(Some).collect();
    let value = |(at, attribute): (usize, &'d Attribute)| {
        let (ty, value) =
            found.get_mut(at).and_then(Option::take).unwrap_or((attribute.ty, Datum::Null));
        (attribute.name.as_str(), column_type(ty, attribute), value)
    };
    Ok(definition.visible().map(value).collect())
}

/// The visible columns of a row of that type.
pub fn visible_columns(bytes: &[u8], ty: SqlType) -> Result<Vec<(SqlType, Datum)>, ValueError> {
    match ty.row_definition() {
        Some(definition) => Ok(named_columns(bytes, definition)?
            .into_iter()
            .map(|(_, ty, value)| (ty, value))
            .collect()),
        None => columns(bytes),
    }
}

/// The same, each with the collation that the row's type gives it.
pub fn collated_columns(
    bytes: &[u8],
    ty: SqlType,
) -> Result<Vec<(SqlType, Datum, Option<Collation>)>, ValueError> {
    let mut attributes = ty.row_definition().into_iter().flat_map(RowDefinition::visible);
    let collated = |(ty, value): (SqlType, Datum)| {
        (ty, value, attributes.next().and_then(|(_, attribute)| attribute.collation))
    };
    Ok(visible_columns(bytes, ty)?.into_iter().map(collated).collect())
}

fn malformed(text: &str, detail: &str) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_TEXT_REPRESENTATION,
        message: format!("malformed record literal: \"{text}\""),
        detail: Some(detail.to_owned()),
        hint: None,
    }
}

/// Reads a row of a type.
pub(crate) fn parse(
    text: &str,
    definition: &RowDefinition,
    settings: &FormatSettings,
) -> Result<Datum, ValueError> {
    let mut rest = text.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8));
    rest = rest.strip_prefix('(').ok_or_else(|| malformed(text, "Missing left parenthesis."))?;
    let mut values = Vec::with_capacity(definition.attributes.len());
    for (at, (_, attribute)) in definition.visible().enumerate() {
        if at > 0 {
            rest = rest.strip_prefix(',').ok_or_else(|| malformed(text, "Too few columns."))?;
        }
        if rest.starts_with([',', ')']) {
            values.push(Datum::Null);
            continue;
        }
        let (column, tail) =
            column(rest).ok_or_else(|| malformed(text, "Unexpected end of input."))?;
        rest = tail;
        values.push(stack::guarded(|| text_input::parse(&column, attribute.ty, settings))?);
    }
    rest = rest.strip_prefix(')').ok_or_else(|| malformed(text, "Too many columns."))?;
    if !rest.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8)).is_empty() {
        return Err(malformed(text, "Junk after right parenthesis."));
    }
    of_values(definition, values)
}

/// The texts of a row's columns, however many they are; `None` if it is malformed.
pub fn fields(text: &str) -> Option<Vec<Option<String>>> {
    let (mut rest, mut fields) = (text.trim().strip_prefix('(')?, Vec::new());
    loop {
        let (field, tail) = column(rest)?;
        fields.push((tail.len() < rest.len()).then_some(field));
        match tail.strip_prefix(',') {
            Some(tail) => rest = tail,
            None => return (tail == ")").then_some(fields),
        }
    }
}

/// A row of columns with these texts.
pub fn of_fields(fields: &[Option<String>]) -> String {
    let field = |text: &Option<String>| match text {
        Some(text) if needs_quotes(text.as_bytes()) => {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
        }
        text => text.clone().unwrap_or_default(),
    };
    format!("({})", fields.iter().map(field).collect::<Vec<_>>().join(","))
}

/// One column's text, and what follows; `None` when the text ends in it.
fn column(text: &str) -> Option<(String, &str)> {
    let (mut out, mut quoted) = (String::new(), false);
    let mut chars = text.char_indices().peekable();
    loop {
        let &(at, c) = chars.peek()?;
        if !quoted && matches!(c, ',' | ')') {
            return Some((out, &text[at..]));
        }
        chars.next();
        match c {
            '\\' => out.push(chars.next()?.1),
            '"' if quoted && chars.peek().is_some_and(|(_, next)| *next == '"') => {
                chars.next();
                out.push('"');
            }
            '"' => quoted = !quoted,
            c => out.push(c),
        }
    }
}

/// Reads the wire form of a row of a type.
pub(crate) fn read_binary(bytes: &[u8], definition: &RowDefinition) -> Result<Datum, ValueError> {
    let short =
        || ValueError::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message");
    let number = |rest: &mut &[u8]| -> Result<i32, ValueError> {
        let (number, tail) = rest.split_first_chunk::<4>().ok_or_else(short)?;
        *rest = tail;
        Ok(i32::from_be_bytes(*number))
    };
    let mut rest = bytes;
    let wrong = |message: String| ValueError::new(SqlState::DATATYPE_MISMATCH, message);
    let (count, expected) = (number(&mut rest)?, definition.visible().count());
    if usize::try_from(count) != Ok(expected) {
        return Err(wrong(format!("wrong number of columns: {count}, expected {expected}")));
    }
    let mut values = Vec::with_capacity(expected);
    for (at, (_, attribute)) in definition.visible().enumerate() {
        let (oid, wanted) = (number(&mut rest)?.cast_unsigned(), attribute.ty.oid().0);
        if oid != wanted && attribute.domain.is_none_or(|domain| domain.0 != oid) {
            let name = attribute.ty.plain_name();
            let message = format!(
                "binary data has type {oid} instead of expected {wanted} ({name}) in record \
                 column {}",
                at + 1
            );
            return Err(wrong(message));
        }
        let Ok(length) = usize::try_from(number(&mut rest)?) else {
            values.push(Datum::Null);
            continue;
        };
        let (value, tail) = rest.split_at_checked(length).ok_or_else(short)?;
        rest = tail;
        values.push(stack::guarded(|| binary::parse(value, attribute.ty))?);
    }
    if !rest.is_empty() {
        return Err(ValueError::new(
            SqlState::INVALID_BINARY_REPRESENTATION,
            "improper binary format in record",
        ));
    }
    of_values(definition, values)
}

/// A row with one column changed; a NULL in place of the row is one of NULLs.
pub fn with_column(
    row: Option<&[u8]>,
    definition: &RowDefinition,
    at: usize,
    value: Datum,
) -> Result<Datum, ValueError> {
    let mut values: Vec<(SqlType, Datum)> = row.map(columns).transpose()?.unwrap_or_default();
    for attribute in definition.attributes.iter().skip(values.len()) {
        values.push((attribute.ty, Datum::Null));
    }
    if let (Some(slot), Some(attribute)) = (values.get_mut(at), definition.attributes.get(at)) {
        *slot = (attribute.ty, value);
    }
    encoded(&values)
}

/// A row of an unnamed type.
pub fn anonymous(columns: &[(SqlType, Datum)]) -> Result<Bytes, ValueError> {
    encode_record(columns)
        .map_err(|error| ValueError::new(SqlState::INTERNAL_ERROR, error.to_string()))
}

#[cfg(test)]
mod tests {
    use common::composites::Attribute;
    use common::ids::Oid;
    use common::types::Scalar;

    use super::*;

    fn pair() -> RowDefinition {
        let attribute = |name: &str, ty: Scalar| Attribute {
            name: name.into(),
            ty: ty.into(),
            domain: None,
            dropped: false,
            collation: None,
        };
        let attributes = vec![attribute("a", Scalar::Int4), attribute("b", Scalar::Text)];
        RowDefinition {
            oid: Oid(9),
            array_oid: Oid(10),
            name: "pair".into(),
            display_name: "pair".into(),
            attributes,
        }
    }

    fn round(text: &str) -> Result<String, String> {
        let Datum::Bytea(row) =
            parse(text, &pair(), &FormatSettings::default()).map_err(|e| format!("{e:?}"))?
        else {
            panic!("a row")
        };
        let mut out = Vec::new();
        write(&row, Scalar::Record.into(), &FormatSettings::default(), &mut out);
        let mut wire = Vec::new();
        write_binary(&row, Scalar::Record.into(), &mut wire);
        assert_eq!(read_binary(&wire, &pair()).unwrap(), Datum::Bytea(row));
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn rows_are_read_and_written() {
        assert_eq!(round("(1,abc)").unwrap(), "(1,abc)");
        assert_eq!(round(" ( 2 ,\"a\"\"b\\\\ c\") ").unwrap(), "(2,\"a\"\"b\\\\ c\")");
        assert_eq!(round("(,)").unwrap(), "(,)");
        assert_eq!(round("(,\"\")").unwrap(), "(,\"\")");
        for (text, detail) in [
            ("1,2)", "Missing left parenthesis."),
            ("(1)", "Too few columns."),
            ("(1,2,3)", "Too many columns."),
            ("(1,2", "Unexpected end of input."),
            ("(1,2)x", "Junk after right parenthesis."),
        ] {
            assert!(round(text).unwrap_err().contains(detail), "{text}");
        }
    }
}
