//! What the text of a value means, beyond the name of its type.
//!
//! A rewind writes past values as text. The type may have been altered since then without getting
//! another name, so that the same text is accepted and gives another value.

use common::ids::Oid;
use common::types::{Scalar, SqlType};
use serde::{Deserialize, Serialize};

/// The digits of a second that times have without a modifier.
const SECOND_DIGITS: i32 = 6;

/// How a type reads a text. It holds no [`SqlType`]: decoding one would make its definition the
/// newest of the process, by which past rows would then be read.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum TextForm {
    Plain,
    /// It rounds to so many digits after the point.
    Digits(i32),
    /// An interval with this modifier.
    Interval(i32),
    /// An enum, with the oid and the name of each label.
    Labels(Oid, Vec<(Oid, String)>),
    /// A row type, with the position and the name of each attribute.
    Attributes(Oid, Vec<(usize, String, TextForm)>),
}

impl TextForm {
    /// That of a type, or of the elements of an array.
    pub fn of(ty: SqlType) -> Self {
        match ty.scalar {
            Scalar::Numeric => {
                Self::Digits(ty.numeric_precision_scale().map_or(i32::MAX, |it| it.1.into()))
            }
            Scalar::Time | Scalar::Timetz | Scalar::Timestamp | Scalar::Timestamptz => {
                Self::Digits(if ty.typmod < 0 { SECOND_DIGITS } else { ty.typmod })
            }
            Scalar::Interval => Self::Interval(ty.typmod),
            Scalar::Range(kind) | Scalar::Multirange(kind) => Self::of(kind.element()),
            Scalar::Array(inner) => Self::of(inner.definition().base),
            Scalar::Enum(of) => {
                let labels = of.definition().labels.iter().map(|it| (it.oid, it.name.clone()));
                Self::Labels(of.definition().oid, labels.collect())
            }
            Scalar::Row(of) => {
                let visible = of.definition().visible();
                let attributes = visible.map(|(at, it)| (at, it.name.clone(), Self::of(it.ty)));
                Self::Attributes(of.definition().oid, attributes.collect())
            }
            _ => Self::Plain,
        }
    }

    /// Whether it may accept the text of a value of `past`, and give another value. A text with an
    /// unknown label, or with another number of attributes, is not accepted at all.
    pub fn misreads(&self, past: &Self) -> bool {
        match (self, past) {
            (Self::Digits(new), Self::Digits(old)) => new < old,
            (Self::Interval(new), Self::Interval(old)) => *new >= 0 && new != old,
            (Self::Labels(new_oid, new), Self::Labels(old_oid, old)) => {
                let has_passed_name = |(oid, name): &(Oid, String)| {
                    new.iter().any(|it| it.0 == *oid && it.1 != *name)
                        && new.iter().any(|it| it.1 == *name)
                };
                new_oid == old_oid && old.iter().any(has_passed_name)
            }
            (Self::Attributes(new_oid, new), Self::Attributes(old_oid, old)) => {
                // Within one type, an attribute keeps its position and no other ever gets it.
                let is_same_type = new_oid == old_oid;
                new.len() == old.len()
                    && new.iter().zip(old).any(|(new, old)| {
                        let is_other = if is_same_type { new.0 != old.0 } else { new.1 != old.1 };
                        is_other || new.2.misreads(&old.2)
                    })
            }
            _ => std::mem::discriminant(self) != std::mem::discriminant(past),
        }
    }
}
