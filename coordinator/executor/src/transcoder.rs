//! Values between the client's encoding and UTF-8. A session in UTF8 has no transcoder, and pays
//! for none.
//!
//! A value in text form is converted as a whole. Of a binary form only the texts in it are,
//! wherever the value holds them, and the lengths before them are corrected. A binary
//! form that is malformed is passed on as it is, for [`types::value::binary`] to refuse.

use std::sync::Arc;

use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::UserTypes;
use types::error::ValueError;
use types::text::encodings::Charset;

use crate::session::SessionState;

/// A length, a count or an oid.
const WORD: usize = 4;

/// Converts the values of a session whose encoding is not UTF-8.
pub struct Transcoder {
    charset: Charset,
    types: Arc<UserTypes>,
}

impl Transcoder {
    /// `None` when the session's texts need no conversion.
    pub fn of(session: &SessionState) -> Option<Self> {
        let charset = session.settings.client_encoding();
        charset
            .converts()
            .then(|| Self { charset, types: Arc::clone(session.state().user_types()) })
    }

    /// A value from the client, with its texts in UTF-8.
    pub fn decode(
        &self,
        value: &[u8],
        ty: SqlType,
        is_binary: bool,
    ) -> Result<Vec<u8>, ValueError> {
        let mut out = Vec::with_capacity(value.len());
        Conversion { transcoder: self, is_input: true, out: &mut out }
            .value(value, is_binary.then_some(ty))?;
        Ok(out)
    }

    /// Appends a binary value for the client.
    pub fn encode(&self, value: &[u8], ty: SqlType, out: &mut Vec<u8>) -> Result<(), ValueError> {
        Conversion { transcoder: self, is_input: false, out }.value(value, Some(ty))
    }

    /// Appends the values of a DataRow, each after its length. `forms` has the type of each one
    /// that is binary.
    pub fn encode_row(
        &self,
        mut row: &[u8],
        forms: impl Iterator<Item = Option<SqlType>>,
        out: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        let mut conversion = Conversion { transcoder: self, is_input: false, out };
        for form in forms {
            conversion.with_length(&mut row, form)?;
        }
        Ok(())
    }
}

/// One walk over a value. Its `form` is the type of a binary value, and `None` for text.
struct Conversion<'a> {
    transcoder: &'a Transcoder,
    is_input: bool,
    out: &'a mut Vec<u8>,
}

impl Conversion<'_> {
    fn value(&mut self, mut rest: &[u8], form: Option<SqlType>) -> Result<(), ValueError> {
        let Some(ty) = form else {
            let charset = self.transcoder.charset;
            return if self.is_input {
                charset.decode(rest, self.out)
            } else {
                charset.encode(rest, self.out)
            };
        };
        match ty.scalar {
            _ if ty.is_array => {
                // Dimensions, flags and the element's type; then a length and a lower bound for
                // each dimension.
                let dimensions = word(rest).map_or(0, |count| count as usize);
                self.copy(&mut rest, dimensions.saturating_mul(2 * WORD).saturating_add(3 * WORD));
                self.each(rest, ty.element())
            }
            Scalar::Array(_) => self.value(rest, Some(ty.element())),
            // The version byte before a jsonb, a jsonpath or a path of labels is ASCII.
            Scalar::Text
            | Scalar::Varchar
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Cstring
            | Scalar::Name
            | Scalar::Unknown
            | Scalar::Enum(_)
            | Scalar::Json
            | Scalar::Jsonb
            | Scalar::Jsonpath
            | Scalar::Ltree
            | Scalar::Lquery
            | Scalar::Ltxtquery
            | Scalar::Xml => self.value(rest, None),
            Scalar::Hstore => {
                self.copy(&mut rest, WORD);
                self.each(rest, Scalar::Text.into())
            }
            Scalar::Tsvector => self.document(rest),
            Scalar::Tsquery => self.search_query(rest),
            Scalar::Range(kind) => {
                self.copy(&mut rest, 1);
                self.each(rest, kind.element())
            }
            Scalar::Multirange(kind) => {
                self.copy(&mut rest, WORD);
                self.each(rest, Scalar::Range(kind).into())
            }
            Scalar::Record | Scalar::Row(_) => self.row(rest, ty),
            _ => {
                self.out.extend_from_slice(rest);
                Ok(())
            }
        }
    }

    /// A count, then an oid and a value for each column. Input goes by the declared type, so that a
    /// client cannot choose how deep rows nest.
    fn row(&mut self, mut rest: &[u8], ty: SqlType) -> Result<(), ValueError> {
        let definition =
            if let Scalar::Row(row) = ty.scalar { Some(row.definition()) } else { None };
        let mut declared = definition
            .into_iter()
            .flat_map(|definition| definition.visible())
            .map(|(_, attribute)| attribute.ty);
        self.copy(&mut rest, WORD);
        while let Some(oid) = word(rest).map(Oid) {
            let ty = if self.is_input {
                declared.next()
            } else {
                SqlType::from_oid(oid).or_else(|| self.transcoder.types.value_type(oid))
            };
            self.copy(&mut rest, WORD);
            self.with_length(&mut rest, Some(ty.unwrap_or_else(|| Scalar::Bytea.into())))?;
        }
        self.out.extend_from_slice(rest);
        Ok(())
    }

    /// A count, then each lexeme with a count of its positions, and those.
    fn document(&mut self, mut rest: &[u8]) -> Result<(), ValueError> {
        self.copy(&mut rest, WORD);
        while !rest.is_empty() {
            self.terminated(&mut rest)?;
            let positions = rest.first_chunk().map_or(0, |count| u16::from_be_bytes(*count));
            self.copy(&mut rest, 2 + 2 * usize::from(positions));
        }
        Ok(())
    }

    /// A count, then operands and operators.
    fn search_query(&mut self, mut rest: &[u8]) -> Result<(), ValueError> {
        self.copy(&mut rest, WORD);
        while !rest.is_empty() {
            match rest {
                // An operand has its weights and a flag before its text.
                [1, ..] => {
                    self.copy(&mut rest, 3);
                    self.terminated(&mut rest)?;
                }
                // FOLLOWED BY has a distance.
                [2, 4, ..] => self.copy(&mut rest, 4),
                _ => self.copy(&mut rest, 2),
            }
        }
        Ok(())
    }

    /// A text that ends with a zero byte.
    fn terminated(&mut self, rest: &mut &[u8]) -> Result<(), ValueError> {
        let all = *rest;
        let (text, after) =
            all.split_at(all.iter().position(|byte| *byte == 0).unwrap_or(all.len()));
        self.value(text, None)?;
        *rest = after;
        self.copy(rest, 1);
        Ok(())
    }

    /// Values of one type up to the end.
    fn each(&mut self, mut rest: &[u8], ty: SqlType) -> Result<(), ValueError> {
        while !rest.is_empty() {
            self.with_length(&mut rest, Some(ty))?;
        }
        Ok(())
    }

    fn with_length(&mut self, rest: &mut &[u8], form: Option<SqlType>) -> Result<(), ValueError> {
        let (all, length) = (*rest, word(rest));
        let Some((value, after)) =
            length.and_then(|length| all[WORD..].split_at_checked(length as usize))
        else {
            let is_null = length == Some(u32::MAX);
            self.copy(rest, if is_null { WORD } else { usize::MAX });
            return Ok(());
        };
        *rest = after;
        let start = self.out.len();
        self.out.extend_from_slice(&[0; WORD]);
        self.value(value, form)?;
        let length = u32::try_from(self.out.len() - start - WORD).unwrap_or(u32::MAX);
        self.out[start..start + WORD].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    /// Passes on so many bytes, or all that are left.
    fn copy(&mut self, rest: &mut &[u8], count: usize) {
        let (passed, after) = rest.split_at(count.min(rest.len()));
        self.out.extend_from_slice(passed);
        *rest = after;
    }
}

fn word(bytes: &[u8]) -> Option<u32> {
    bytes.first_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}
