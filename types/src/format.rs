//! Formatting and parsing with templates.
//!
//! - `template` splits a template into keywords and literal text; `date_keywords` and `number_template` are its two vocabularies.
//! - [`dates`] and [`numbers`]: `to_char`.
//! - [`dates_parse`] and `dates_read`: `to_date` and `to_timestamp`. [`numbers_read`]: `to_number`.
//! - [`printf`]: the SQL function `format`.

mod date_keywords;
pub mod dates;
pub mod dates_parse;
mod dates_read;
mod number_template;
pub mod numbers;
pub mod numbers_read;
pub mod printf;
mod template;
