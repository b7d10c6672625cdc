//! `ltree`, a path of labels, and its two query languages: `lquery` ([`patterns`]) and `ltxtquery`
//! ([`conditions`]).
//!
//! All three are stored as canonical text. The dot sorts before every character of a label, so the
//! byte order of paths is their order.

pub mod conditions;
pub mod labels;
pub mod patterns;

use common::types::Scalar;

use crate::error::ValueError;

/// The canonical text of a value of one of the three types.
pub fn canonical(text: &str, scalar: Scalar) -> Result<String, ValueError> {
    match scalar {
        Scalar::Lquery => patterns::Pattern::parse(text).map(|pattern| pattern.to_string()),
        Scalar::Ltxtquery => conditions::Condition::canonical(text),
        _ => labels::check_path(text).map(|()| text.to_owned()),
    }
}
