//! Renumbering of objects: what a database that is made of another one has.
//!
//! An object is written as it is sent, and read again; on the way every number of an object, a key
//! space or a partition becomes another one, the same everywhere. So no definition needs to know
//! of it. In a definition that is a text, numbers follow the mark of [`Oid::reference`], or are
//! written as `'16390'::regclass`. All other strings are the user's, and stay as they are.

use std::cell::RefCell;
use std::collections::HashMap;

use common::composites::{relation_of_row_type, row_type_oids};
use common::definitions::{DEFINITION_TEXT, Stored};
use common::ids::{FIRST_USER_OID, Oid};
use common::msgpack;
use serde::de::DeserializeOwned;
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use crate::error::CatalogError;

/// The names of the types that are renumbered; [`common::ids`] has them.
const NUMBERS: [&str; 3] = ["Oid", "RelationId", "PartitionId"];

/// The new numbers that were given so far.
#[derive(Debug)]
pub(crate) struct Numbers(RefCell<Assigned>);

#[derive(Debug)]
struct Assigned {
    new: HashMap<u64, u64>,
    next: u64,
}

impl Numbers {
    /// Gives numbers from `first` on.
    pub(crate) fn new(first: u64) -> Self {
        Self(RefCell::new(Assigned { new: HashMap::new(), next: first }))
    }

    /// The next number that would be given.
    pub(crate) fn next(&self) -> u64 {
        self.0.borrow().next
    }

    /// Whether the number is one of the objects that were renumbered.
    pub(crate) fn knows(&self, old: Oid) -> bool {
        self.0.borrow().new.contains_key(&u64::from(old.0))
    }

    /// The oids that were renumbered, with their new numbers.
    pub(crate) fn oids(&self) -> HashMap<Oid, Oid> {
        let oid = |number: &u64| u32::try_from(*number).ok().map(Oid);
        self.0.borrow().new.iter().filter_map(|(old, new)| oid(old).zip(oid(new))).collect()
    }

    /// Gives an object of the system's range a new number too.
    pub(crate) fn give(&self, old: Oid) {
        let given = &mut *self.0.borrow_mut();
        given.new.insert(u64::from(old.0), given.next);
        given.next += 1;
    }

    /// Says which number an object gets; its own for one that stays what it is.
    pub(crate) fn set(&self, old: Oid, new: Oid) {
        self.0.borrow_mut().new.insert(u64::from(old.0), u64::from(new.0));
    }

    fn renumber(&self, old: u64) -> u64 {
        // The row types of relations are numbered after them.
        if let Some((ty, relation)) =
            u32::try_from(old).ok().and_then(|ty| Some((Oid(ty), relation_of_row_type(Oid(ty))?)))
        {
            let new = Oid(u32::try_from(self.renumber(u64::from(relation.0))).unwrap_or_default());
            let (row, array) = row_type_oids(new);
            return u64::from(if row_type_oids(relation).0 == ty { row.0 } else { array.0 });
        }
        let given = &mut *self.0.borrow_mut();
        if let Some(new) = given.new.get(&old) {
            return *new;
        }
        if old < u64::from(FIRST_USER_OID.0) {
            return old;
        }
        given.new.insert(old, given.next);
        given.next += 1;
        given.next - 1
    }

    /// SQL that is kept beside its `definitions`, with new numbers in their `regclass` constants.
    pub(crate) fn renumbered_source(&self, text: &str, definitions: &[Stored]) -> String {
        let classes: Vec<u64> =
            definitions.iter().flat_map(Stored::classes).map(|oid| u64::from(oid.0)).collect();
        mapped_text(text, &|old| if classes.contains(&old) { self.renumber(old) } else { old })
    }

    /// A value with new numbers.
    pub(crate) fn renumbered<T: Serialize + DeserializeOwned>(
        &self,
        value: &T,
    ) -> Result<T, CatalogError> {
        let bytes = rmp_serde::to_vec(&Part { value, numbers: &|old| self.renumber(old) })
            .expect("plain data always serialises");
        Ok(msgpack::decode(&bytes)?)
    }
}

/// The numbers of the user-defined objects that a value names, as often as it names them.
pub(crate) fn mentioned(value: &impl Serialize) -> Vec<Oid> {
    let found = RefCell::new(Vec::new());
    let note = |number: u64| {
        found
            .borrow_mut()
            .extend(u32::try_from(number).ok().map(Oid).filter(|oid| *oid >= FIRST_USER_OID));
        number
    };
    // Another kind of writer would compile the encoders of all objects once more.
    rmp_serde::to_vec(&Part { value, numbers: &note }).expect("plain data always serialises");
    found.into_inner()
}

/// What becomes of each number.
type Mapping<'a> = &'a dyn Fn(u64) -> u64;

/// The SQL of a definition with new numbers.
fn mapped_text(text: &str, numbers: Mapping<'_>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['\u{1}', '\'']) {
        let (before, from) = rest.split_at(at + 1);
        out.push_str(before);
        let digits = from.bytes().take_while(u8::is_ascii_digit).count();
        let (number, after) = from.split_at(digits);
        let is_number = before.ends_with('\u{1}') || after.starts_with("'::regclass");
        rest = match number.parse() {
            Ok(number) if is_number => {
                out.push_str(&numbers(number).to_string());
                after
            }
            _ => from,
        };
    }
    out.push_str(rest);
    out
}

/// A part of a value, written with new numbers.
struct Part<'a, T: ?Sized> {
    value: &'a T,
    numbers: Mapping<'a>,
}

impl<T: Serialize + ?Sized> Serialize for Part<'_, T> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(Writer { inner, numbers: self.numbers, within: "" })
    }
}

struct Writer<'a, S> {
    inner: S,
    numbers: Mapping<'a>,
    /// The name of the newtype whose inside comes next, or an empty one.
    within: &'static str,
}

struct Parts<'a, S> {
    inner: S,
    numbers: Mapping<'a>,
}

macro_rules! as_they_are {
    ($($name:ident: $ty:ty),*) => {$(
        fn $name(self, value: $ty) -> Result<S::Ok, S::Error> {
            self.inner.$name(value)
        }
    )*};
}

macro_rules! of_parts {
    ($($name:ident($($arg:ident: $ty:ty),*) -> $kind:ident;)*) => {$(
        fn $name(self, $($arg: $ty),*) -> Result<Self::$kind, S::Error> {
            Ok(Parts { inner: self.inner.$name($($arg),*)?, numbers: self.numbers })
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Writer<'a, S> {
    type Error = S::Error;
    type Ok = S::Ok;
    type SerializeMap = Parts<'a, S::SerializeMap>;
    type SerializeSeq = Parts<'a, S::SerializeSeq>;
    type SerializeStruct = Parts<'a, S::SerializeStruct>;
    type SerializeStructVariant = Parts<'a, S::SerializeStructVariant>;
    type SerializeTuple = Parts<'a, S::SerializeTuple>;
    type SerializeTupleStruct = Parts<'a, S::SerializeTupleStruct>;
    type SerializeTupleVariant = Parts<'a, S::SerializeTupleVariant>;

    as_they_are! {
        serialize_bool: bool, serialize_i8: i8, serialize_i16: i16, serialize_i32: i32,
        serialize_i64: i64, serialize_i128: i128,
        serialize_u8: u8, serialize_u16: u16, serialize_u128: u128, serialize_f32: f32,
        serialize_f64: f64, serialize_char: char,
        serialize_bytes: &[u8], serialize_unit_struct: &'static str
    }

    of_parts! {
        serialize_seq(length: Option<usize>) -> SerializeSeq;
        serialize_tuple(length: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, length: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(
            name: &'static str, at: u32, variant: &'static str, length: usize
        ) -> SerializeTupleVariant;
        serialize_map(length: Option<usize>) -> SerializeMap;
        serialize_struct(name: &'static str, length: usize) -> SerializeStruct;
        serialize_struct_variant(
            name: &'static str, at: u32, variant: &'static str, length: usize
        ) -> SerializeStructVariant;
    }

    fn serialize_u32(self, value: u32) -> Result<S::Ok, S::Error> {
        if !NUMBERS.contains(&self.within) {
            return self.inner.serialize_u32(value);
        }
        self.inner.serialize_u32(
            u32::try_from((self.numbers)(u64::from(value))).map_err(serde::ser::Error::custom)?,
        )
    }

    fn serialize_u64(self, value: u64) -> Result<S::Ok, S::Error> {
        let is_number = NUMBERS.contains(&self.within);
        self.inner.serialize_u64(if is_number { (self.numbers)(value) } else { value })
    }

    fn serialize_str(self, value: &str) -> Result<S::Ok, S::Error> {
        if self.within != DEFINITION_TEXT {
            return self.inner.serialize_str(value);
        }
        self.inner.serialize_str(&mapped_text(value, self.numbers))
    }

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.inner.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.inner.serialize_some(&Part { value, numbers: self.numbers })
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit_variant(name, at, variant)
    }

    /// These are written as what is inside of them.
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        value.serialize(Writer { within: name, ..self })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_variant(
            name,
            at,
            variant,
            &Part { value, numbers: self.numbers },
        )
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

macro_rules! parts_one_by_one {
    ($($kind:ident $name:ident($($key:ident: $ty:ty),*);)*) => {$(
        impl<S: $kind> $kind for Parts<'_, S> {
            type Error = S::Error;
            type Ok = S::Ok;

            fn $name<T: Serialize + ?Sized>(
                &mut self,
                $($key: $ty,)*
                value: &T,
            ) -> Result<(), S::Error> {
                self.inner.$name($($key,)* &Part { value, numbers: self.numbers })
            }

            fn end(self) -> Result<S::Ok, S::Error> {
                self.inner.end()
            }
        }
    )*};
}

parts_one_by_one! {
    SerializeSeq serialize_element();
    SerializeTuple serialize_element();
    SerializeTupleStruct serialize_field();
    SerializeTupleVariant serialize_field();
    SerializeStruct serialize_field(key: &'static str);
    SerializeStructVariant serialize_field(key: &'static str);
}

impl<S: SerializeMap> SerializeMap for Parts<'_, S> {
    type Error = S::Error;
    type Ok = S::Ok;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), S::Error> {
        self.inner.serialize_key(&Part { value, numbers: self.numbers })
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), S::Error> {
        self.inner.serialize_value(&Part { value, numbers: self.numbers })
    }

    fn end(self) -> Result<S::Ok, S::Error> {
        self.inner.end()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::RelationId;

    use super::*;

    #[test]
    fn each_number_becomes_one_other() {
        let numbers = Numbers::new(50_000);
        numbers.give(Oid(2_200));
        let value = (
            Oid(2_200),
            vec![Some(Oid(20_000)), None],
            RelationId(20_001),
            20_000_u32,
            Oid(25),
            row_type_oids(Oid(20_000)),
        );
        let new = (
            Oid(50_000),
            vec![Some(Oid(50_001)), None],
            RelationId(50_002),
            20_000,
            Oid(25),
            row_type_oids(Oid(50_001)),
        );
        assert_eq!(numbers.renumbered(&value).unwrap(), new);
        let text = "select '20001', nextval('20000'::regclass) from \u{1}20001 where a = '''' or \
                    b = 'x\u{1}'"
            .to_owned();
        let expected = "select '20001', nextval('50001'::regclass) from \u{1}50002 where a = '''' \
                        or b = 'x\u{1}'";
        assert_eq!(numbers.renumbered(&text).unwrap(), text);
        let definition =
            |sql: &str| -> Stored { msgpack::decode(&rmp_serde::to_vec(sql).unwrap()).unwrap() };
        assert_eq!(numbers.renumbered(&definition(&text)).unwrap(), definition(expected));
        assert_eq!(
            rmp_serde::to_vec(&definition(&text)).unwrap(),
            rmp_serde::to_vec(&text).unwrap()
        );
        assert_eq!(numbers.next(), 50_003);
    }
}
