//! Formatting and parsing with templates.
//!
//! - `template` splits a template into keywords and literal text; `date_keywords` and
//!   `number_template` are its two vocabularies.
//! - `to_char`: [`dates`], and [`numbers`] with `number_layout`.
//! - `to_date` and `to_timestamp`: `date_pattern` compiles the template, `dates_read` runs it over
//!   a text, and [`dates_parse`] assembles the result.
//! - `to_number`: [`numbers_read`].
//! - [`printf`]: the SQL function `format`.

mod date_keywords;
mod date_pattern;
pub mod dates;
pub mod dates_parse;
mod dates_read;
mod number_layout;
mod number_template;
pub mod numbers;
pub mod numbers_read;
pub mod printf;
mod template;
