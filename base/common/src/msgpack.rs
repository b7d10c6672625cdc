//! Reads the MessagePack that `rmp_serde` writes: stored objects, and messages between nodes.
//!
//! `rmp_serde`'s own reader compiles the whole format again for each struct, enum and list of
//! fields, and we have about a thousand. Here `tokens` parses the format once, and a type gets code
//! only for the shapes that it can have:
//!
//! | type | shape |
//! | --- | --- |
//! | struct | a map from the names of its fields, or an array of them |
//! | enum | the name of a variant without fields, or a map with one entry from the name to the fields |
//! | option | nil, or the value |
//! | newtype | the value |
//! | 128-bit integer | 16 big-endian bytes |

mod tokens;

use std::fmt;

use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use self::tokens::{Token, Tokens};

/// How deep arrays and maps may be nested, unless a reader is given another limit.
const DEPTH_MAX: usize = 1024;

/// Reads the value at the start of `bytes`, and ignores what follows it.
pub fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, DecodeError> {
    T::deserialize(&mut Reader::new(bytes))
}

/// Why bytes are no value of the type that was asked for.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(Box<str>);

impl de::Error for DecodeError {
    #[cold]
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(message.to_string().into())
    }
}

/// Reads values one after another.
#[derive(Debug)]
pub struct Reader<'de> {
    tokens: Tokens<'de>,
    /// How many more arrays and maps may be entered.
    depth_left: usize,
}

impl<'de> Reader<'de> {
    /// A reader at the start of `bytes`.
    pub fn new(bytes: &'de [u8]) -> Self {
        Self::with_depth(bytes, DEPTH_MAX)
    }

    /// A reader for a type that guards its own recursion, and so may be nested deeper.
    pub fn with_depth(bytes: &'de [u8], depth_max: usize) -> Self {
        Self { tokens: Tokens::new(bytes), depth_left: depth_max }
    }

    /// Whether all bytes have been read.
    pub fn is_at_end(&self) -> bool {
        self.tokens.bytes_left() == 0
    }

    /// Begins an array or a map with so many items.
    fn enter(&mut self, count: usize) -> Result<Items<'_, 'de>, DecodeError> {
        let too_deep = || de::Error::custom("the value is nested too deeply");
        self.depth_left = self.depth_left.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Items { reader: self, left: count })
    }

    fn array(&mut self) -> Result<Items<'_, 'de>, DecodeError> {
        match self.tokens.next()? {
            Token::Array(count) => self.enter(count),
            // A list of bytes may have been a byte string in the release that wrote it.
            Token::Bytes(bytes) => {
                self.tokens.repeat_as_numbers(bytes);
                self.enter(bytes.len())
            }
            other => Err(other.instead_of("an array")),
        }
    }

    fn map(&mut self) -> Result<Items<'_, 'de>, DecodeError> {
        match self.tokens.next()? {
            Token::Map(count) => self.enter(count),
            other => Err(other.instead_of("a map")),
        }
    }

    fn name(&mut self) -> Result<&'de str, DecodeError> {
        match self.tokens.next()? {
            Token::Text(name) => Ok(name),
            other => Err(other.instead_of("a name")),
        }
    }

    /// Begins a value of an enum, up to the name of its variant.
    fn variant(&mut self) -> Result<Variant<'_, 'de>, DecodeError> {
        let has_fields = self.tokens.is_at_map();
        if has_fields {
            match self.tokens.next()? {
                Token::Map(1) => {}
                other => return Err(other.instead_of("one variant")),
            }
        }
        Ok(Variant { reader: self, has_fields })
    }

    fn wide_integer(&mut self) -> Result<i128, DecodeError> {
        match self.tokens.next()? {
            Token::Unsigned(number) => Ok(number.into()),
            Token::Signed(number) => Ok(number.into()),
            Token::Bytes(bytes) if let Ok(bytes) = bytes.try_into() => {
                Ok(i128::from_be_bytes(bytes))
            }
            other => Err(other.instead_of("a 128-bit integer")),
        }
    }

    /// Reads a number, a string or another value without parts. Few types ask for these.
    fn visit_scalar<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.tokens.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(truth) => visitor.visit_bool(truth),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::Single(number) => visitor.visit_f32(number),
            Token::Double(number) => visitor.visit_f64(number),
            Token::Text(text) => visitor.visit_borrowed_str(text),
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            other @ (Token::Array(_) | Token::Map(_)) => Err(other.instead_of("a single value")),
        }
    }
}

/// Defines methods of [`Deserializer`] that pass their visitor to another method.
macro_rules! forward {
    ($target:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
            self.$target(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    forward!(visit_scalar: deserialize_bool deserialize_char deserialize_str deserialize_string);
    forward!(visit_scalar: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    forward!(visit_scalar: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    forward!(visit_scalar: deserialize_f32 deserialize_f64 deserialize_unit);
    forward!(deserialize_any: deserialize_bytes deserialize_byte_buf deserialize_ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.tokens.is_at_map() {
            self.deserialize_map(visitor)
        } else if self.tokens.is_at_array() {
            self.deserialize_seq(visitor)
        } else {
            self.visit_scalar(visitor)
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_i128(self.wide_integer()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_u128(self.wide_integer()?.cast_unsigned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.tokens.take_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self.tokens.next()? {
            Token::Nil | Token::Array(0) => visitor.visit_unit(),
            other => Err(other.instead_of("a struct without fields")),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let mut items = self.array()?;
        let value = visitor.visit_seq(&mut items);
        items.leave(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let mut items = self.map()?;
        let value = visitor.visit_map(&mut items);
        items.leave(value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        if self.tokens.is_at_map() {
            self.deserialize_map(visitor)
        } else {
            self.deserialize_seq(visitor)
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_enum(self.variant()?)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_str(self.name()?)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The elements of an array, or the entries of a map.
struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
}

impl<'de> Items<'_, 'de> {
    fn next<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    /// Bounds the count by the input, so that a damaged one reserves no more memory than that.
    fn expected(&self) -> usize {
        self.left.min(self.reader.tokens.bytes_left())
    }

    /// Ends the array or map. Its `value` is refused if it has not taken all items.
    fn leave<T>(self, value: Result<T, DecodeError>) -> Result<T, DecodeError> {
        self.reader.depth_left += 1;
        if self.left > 0 && value.is_ok() {
            return Err(de::Error::custom("the value has more items than its type"));
        }
        value
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        self.next(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.expected())
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        self.next(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.expected())
    }
}

/// A value of an enum.
struct Variant<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// Whether a value follows the variant's name.
    has_fields: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn fields(self) -> Result<&'a mut Reader<'de>, DecodeError> {
        if self.has_fields {
            Ok(self.reader)
        } else {
            Err(de::Error::custom("a variant lacks its fields"))
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self), DecodeError> {
        Ok((seed.deserialize(&mut *self.reader)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        if self.has_fields { <()>::deserialize(self.reader) } else { Ok(()) }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, DecodeError> {
        seed.deserialize(self.fields()?)
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.fields()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.fields()?.deserialize_struct("", fields, visitor)
    }
}

#[cfg(test)]
mod tests;
