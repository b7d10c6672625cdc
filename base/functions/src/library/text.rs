//! Functions and operators of text: strings, LIKE, regular expressions, and formatting with
//! templates.

pub(super) mod formatting;
pub(super) mod kernels;
pub(crate) mod operators;
pub(crate) mod patterns;
pub(super) mod regexps;
pub(super) mod strings;
