//! The unique names under which functions appear in serialised plans and stored index expressions.
//! They are a persistent format.
//!
//! The unique name is the definition's key. Where that does not determine the types (polymorphic or
//! variadic signatures, type modifiers), it is followed by `#`, the argument types, `>` and the
//! result type, as in `cast(any) any#text>varchar:14`. A collation other than the database's comes
//! last.

use common::collations::Collation;
use common::enums::EnumType;
use common::msgpack;
use common::types::{SCALARS, Scalar, SqlType};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::definition::{ArgType, Definition};

/// Before the types of a call with an array for the last arguments.
pub(crate) const SPREAD: &str = "variadic ";

/// Before the collation of a call.
pub(crate) const COLLATE: &str = " collate ";

/// A unique name with a collation.
pub(crate) fn collated_name(name: &str, collation: Collation) -> String {
    format!("{name}{COLLATE}{}", hex_of(&collation))
}

/// The name under which a definition with these types goes through plans.
pub(crate) fn unique_name(
    definition: &Definition,
    arg_types: &[SqlType],
    result: SqlType,
) -> String {
    let is_exact = |signature: ArgType, actual: SqlType| signature == ArgType::Exact(actual);
    let plain = definition.args.len() == arg_types.len()
        && definition.args.iter().zip(arg_types).all(|(s, a)| is_exact(*s, *a))
        && is_exact(definition.result, result);
    if plain {
        return definition.key.clone();
    }
    format!("{}#{}>{}", definition.key, write_types(arg_types), write_type(result))
}

/// The name of a call with an array for the last arguments.
pub(crate) fn spread_name(
    definition: &Definition,
    arg_types: &[SqlType],
    result: SqlType,
) -> String {
    format!("{}#{SPREAD}{}>{}", definition.key, write_types(arg_types), write_type(result))
}

/// Types as unique names spell them.
pub(crate) fn write_types(types: &[SqlType]) -> String {
    types.iter().map(|ty| write_type(*ty)).collect::<Vec<_>>().join(",")
}

/// A type as unique names spell it: `numeric:655366`, `int4[]`.
pub(crate) fn write_type(ty: SqlType) -> String {
    let array = if ty.is_array { "[]" } else { "" };
    let name = match ty.scalar {
        Scalar::Enum(ty) => format!("enum~{:x}", ty.fingerprint()),
        // The whole definition: who reads the name may never have seen the type.
        made if made.is_made() => format!("made~{}", hex_of(&made)),
        scalar => scalar.internal_name().to_owned(),
    };
    if ty.typmod == -1 { format!("{name}{array}") } else { format!("{name}{array}:{}", ty.typmod) }
}

/// Reads what [`write_type`] wrote.
pub(crate) fn read_type(text: &str) -> Option<SqlType> {
    let (name, typmod) = match text.split_once(':') {
        Some((name, typmod)) => (name, typmod.parse().ok()?),
        None => (text, -1),
    };
    let (base, is_array) = name.strip_suffix("[]").map_or((name, false), |base| (base, true));
    let scalar = if let Some(fingerprint) = base.strip_prefix("enum~") {
        Scalar::Enum(EnumType::by_fingerprint(u64::from_str_radix(fingerprint, 16).ok()?)?)
    } else if let Some(definition) = base.strip_prefix("made~") {
        of_hex(definition)?
    } else {
        SCALARS.iter().find(|row| row.3 == base)?.0
    };
    Some(SqlType { is_array, ..SqlType::with_typmod(scalar, typmod) })
}

fn hex_of(definition: &impl Serialize) -> String {
    let bytes = rmp_serde::to_vec(definition).unwrap_or_default();
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut out, byte| {
        out.extend(
            [byte >> 4, byte & 15]
                .map(|digit| char::from_digit(u32::from(digit), 16).unwrap_or('0')),
        );
        out
    })
}

pub(crate) fn of_hex<T: DeserializeOwned>(text: &str) -> Option<T> {
    let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    let bytes = (0..text.len()).step_by(2).map(byte).collect::<Option<Vec<u8>>>()?;
    msgpack::decode(&bytes).ok()
}

/// Reads what [`write_types`] wrote.
pub(crate) fn read_types(text: &str) -> Option<Vec<SqlType>> {
    if text.is_empty() { Some(Vec::new()) } else { text.split(',').map(read_type).collect() }
}
