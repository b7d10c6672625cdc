//! Operations that dispatch on a value's type, and the container types.
//!
//! The two are mutually recursive: parsing an array parses its elements, which may be records that
//! contain ranges.
//!
//! - Any type: [`text_input`], [`text_output`], [`binary`], [`order`], [`hashing`], [`typmod`],
//!   [`stored_size`], [`to_json`], [`from_json`]. `byte_forms` dispatches for the types other than
//!   bytea that are represented as bytes.
//! - Declarations: [`modified_types`].
//! - Containers: [`mod@array`] and `array_text`, [`range`], [`range_text`] and [`multirange`],
//!   [`record_text`].

pub mod array;
mod array_text;
pub mod binary;
mod byte_forms;
pub mod from_json;
pub mod hashing;
pub mod modified_types;
pub mod multirange;
pub mod order;
pub mod range;
pub mod range_text;
pub mod record_names;
pub mod record_text;
pub mod stored_size;
pub mod text_input;
pub mod text_output;
pub mod to_json;
pub mod typmod;
