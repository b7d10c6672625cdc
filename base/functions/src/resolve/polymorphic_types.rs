//! What the polymorphic types of a signature stand for in one call.
//!
//! There are two families that know nothing of each other: `anyelement` and its relatives want one
//! type, `anycompatible` and its relatives a common one.

use common::ranges::RangeKind;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};

use crate::definition::ArgType;
use crate::error::{FunctionError, Result};
use crate::resolve::common_types;
use crate::resolve::overloads::is_open;

/// What the arguments determine of both families.
#[derive(Default)]
pub(crate) struct Polymorphs {
    exact: Family,
    compatible: Family,
}

#[derive(Default)]
struct Family {
    element: Option<SqlType>,
    ranges: Option<RangeKind>,
}

impl Polymorphs {
    /// `None` when the arguments contradict each other.
    pub(crate) fn of(args: &[ArgType], inputs: &[SqlType]) -> Option<Self> {
        let mut found = Self::default();
        for (arg, input) in args.iter().zip(inputs).filter(|(_, input)| !is_open(**input)) {
            let family = if arg.is_compatible() { &mut found.compatible } else { &mut found.exact };
            let element = match arg {
                ArgType::Any | ArgType::Exact(_) => continue,
                ArgType::AnyElement
                | ArgType::AnyNonArray
                | ArgType::AnyEnum
                | ArgType::AnyCompatible
                | ArgType::AnyCompatibleNonArray => *input,
                ArgType::AnyArray | ArgType::AnyCompatibleArray => input.element(),
                ArgType::AnyRange
                | ArgType::AnyMultirange
                | ArgType::AnyCompatibleRange
                | ArgType::AnyCompatibleMultirange => input
                    .scalar
                    .range_kind()
                    .filter(|kind| *family.ranges.get_or_insert(*kind) == *kind)?
                    .element(),
            }
            .without_typmod();
            family.element = Some(match family.element {
                None => element,
                Some(before)
                    if arg.is_compatible()
                        && (before != element || before.alias != element.alias) =>
                {
                    common_types::of_two(before.without_alias(), element.without_alias())?
                }
                Some(before) => (before == element).then_some(before)?,
            });
        }
        // Ranges are not cast to other ones.
        found
            .compatible
            .ranges
            .is_none_or(|kind| found.compatible.element == Some(kind.element().without_typmod()))
            .then_some(found)
    }

    /// The type that one of the signature is; 42804 when nothing determines it, 42704 for arrays of
    /// arrays.
    pub(crate) fn concrete(&self, arg: ArgType) -> Result<SqlType> {
        let family = if arg.is_compatible() { &self.compatible } else { &self.exact };
        // Nothing but open arguments: `anycompatible` is text then, as the common type of open
        // expressions is.
        let element = family
            .element
            .or(arg.is_compatible().then(|| Scalar::Text.into()))
            .ok_or(FunctionError::UndecidedPolymorphic);
        let ranges = |wanted: fn(RangeKind) -> Scalar, word: &str| {
            family.ranges.map(|kind| wanted(kind).into()).ok_or_else(|| {
                let compatible = if arg.is_compatible() { "compatible" } else { "" };
                let message = format!(
                    "could not determine polymorphic type any{compatible}{word} because input has \
                     type unknown"
                );
                FunctionError::TypeMismatch { message, hint: None }
            })
        };
        match arg {
            ArgType::Exact(ty) => Ok(ty),
            ArgType::AnyRange | ArgType::AnyCompatibleRange => {
                element.and_then(|_| ranges(Scalar::Range, "range"))
            }
            ArgType::AnyMultirange | ArgType::AnyCompatibleMultirange => {
                element.and_then(|_| ranges(Scalar::Multirange, "multirange"))
            }
            ArgType::AnyArray | ArgType::AnyCompatibleArray => match element? {
                array if array.is_array && !array.is_domain_over_arrays() => {
                    let message =
                        format!("could not find array type for data type {}", array.plain_name());
                    Err(FunctionError::WrongUse { sqlstate: SqlState::UNDEFINED_OBJECT, message })
                }
                element => Ok(SqlType::array_of(element)),
            },
            _ => element,
        }
    }
}
