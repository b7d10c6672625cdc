//! The reader returns what `rmp_serde` has written, and agrees with its reader on damaged bytes.
#![allow(clippy::disallowed_methods, reason = "`rmp_serde`'s reader is the reference")]

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::*;

/// Has every shape of serde's data model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Value {
    Plain,
    Unit((), Empty),
    Small(bool, char, i8, u8, i16, u16),
    Large(Pair, i64, u64, i128, u128),
    Floats { single: f32, double: f64 },
    Either(Either),
    Strings(String, Bytes, Vec<u8>),
    Optional(Option<Box<Value>>),
    List(Vec<Value>),
    Map(BTreeMap<i32, Value>),
    Record(Box<Record>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Empty;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pair(i32, Id);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Id(u32);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Either {
    Text(String),
    Parts(Parts),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Parts {
    id: Id,
    body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    id: Id,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    newer: Option<Value>,
}

/// Integers of all widths, since each has a marker of its own.
fn integer() -> impl Strategy<Value = i64> {
    (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift)
}

fn value() -> impl Strategy<Value = Value> {
    let bytes = || vec(any::<u8>(), 0..300);
    let leaf = prop_oneof![
        Just(Value::Plain),
        Just(Value::Unit((), Empty)),
        any::<(bool, char, i8, u8, i16, u16)>()
            .prop_map(|(a, b, c, d, e, f)| Value::Small(a, b, c, d, e, f)),
        (integer(), integer(), any::<(i32, u32, i128, u128)>()).prop_map(|(a, b, (c, d, e, f))| {
            Value::Large(Pair(c, Id(d)), a, b.cast_unsigned(), e, f)
        }),
        any::<(f32, f64)>().prop_map(|(single, double)| Value::Floats { single, double }),
        ".*".prop_map(|text| Value::Either(Either::Text(text))),
        bytes()
            .prop_map(|body| Value::Either(Either::Parts(Parts { id: Id(7), body: body.into() }))),
        (".{0,200}", bytes(), bytes()).prop_map(|(a, b, c)| Value::Strings(a, b.into(), c)),
    ];
    leaf.prop_recursive(4, 64, 20, |inner| {
        prop_oneof![
            proptest::option::of(inner.clone()).prop_map(|it| Value::Optional(it.map(Box::new))),
            vec(inner.clone(), 0..20).prop_map(Value::List),
            btree_map(any::<i32>(), inner.clone(), 0..20).prop_map(Value::Map),
            proptest::option::of(inner)
                .prop_map(|newer| Value::Record(Box::new(Record { id: Id(1), newer }))),
        ]
    })
}

fn both_forms(value: &impl Serialize) -> [Vec<u8>; 2] {
    [rmp_serde::to_vec(value).unwrap(), rmp_serde::to_vec_named(value).unwrap()]
}

proptest! {
    #[test]
    fn a_value_is_read_as_it_was_written(value in value()) {
        for bytes in both_forms(&(&value, "next")) {
            prop_assert_eq!(decode::<(Value, &str)>(&bytes).unwrap(), (value.clone(), "next"));
            prop_assert_eq!(decode::<(IgnoredAny, &str)>(&bytes).unwrap().1, "next");
        }
    }

    #[test]
    fn a_truncated_value_is_refused(value in value(), cut: prop::sample::Index) {
        for bytes in both_forms(&value) {
            prop_assert!(decode::<Value>(&bytes[..cut.index(bytes.len())]).is_err());
        }
    }

    #[test]
    fn damaged_bytes_give_no_other_value_than_the_reference(
        value in value(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        for mut bytes in both_forms(&value) {
            *at.get_mut(&mut bytes) = byte;
            if let Ok(read) = decode::<Value>(&bytes) {
                // The texts are compared, because damage can make a NaN.
                let reference: Value = rmp_serde::from_slice(&bytes).unwrap();
                prop_assert_eq!(format!("{read:?}"), format!("{reference:?}"));
            }
        }
    }
}

#[test]
fn lengths_beyond_16_bits_are_read() {
    let count = 70_000;
    let map = (0..count).map(|key| (key, Value::Plain)).collect();
    let list = vec![7; count as usize];
    let strings = Value::Strings("x".repeat(list.len()), list.clone().into(), list);
    let value = Value::List(vec![Value::Map(map), strings]);
    assert_eq!(decode::<Value>(&rmp_serde::to_vec(&value).unwrap()).unwrap(), value);
}

#[test]
fn fields_may_change_between_releases() {
    #[derive(Serialize)]
    struct Later {
        unknown: Vec<Value>,
        id: u64,
    }
    let later = rmp_serde::to_vec_named(&Later { unknown: vec![Value::Plain], id: 5 }).unwrap();
    assert_eq!(decode::<Record>(&later).unwrap(), Record { id: Id(5), newer: None });

    let list = vec![0xc0, 0x90, 0x80];
    let earlier = rmp_serde::to_vec(&(Bytes::from(list.clone()), &list, 3, 4)).unwrap();
    let read: (Vec<u8>, Bytes, f64, u128) = decode(&earlier).unwrap();
    assert_eq!(read, (list.clone(), list.into(), 3.0, 4));
}

#[test]
fn items_that_a_type_does_not_take_are_refused() {
    let bytes = rmp_serde::to_vec(&(1, 2, 3)).unwrap();
    let error = decode::<Pair>(&bytes).unwrap_err();
    assert_eq!(error.to_string(), "the value has more items than its type");
}

#[test]
fn nesting_is_limited() {
    let nested = |depth| [vec![0x91; depth], vec![0xc0]].concat();
    let read = |bytes: &[u8]| IgnoredAny::deserialize(&mut Reader::with_depth(bytes, 100));
    assert!(read(&nested(100)).is_ok());
    assert_eq!(read(&nested(101)).unwrap_err().to_string(), "the value is nested too deeply");
}

#[test]
fn values_are_read_one_after_another() {
    let bytes = [rmp_serde::to_vec(&Id(300)).unwrap(), rmp_serde::to_vec("a").unwrap()].concat();
    let mut reader = Reader::new(&bytes);
    assert_eq!(Id::deserialize(&mut reader).unwrap(), Id(300));
    assert!(!reader.is_at_end());
    assert_eq!(String::deserialize(&mut reader).unwrap(), "a");
    assert!(reader.is_at_end());
}
