//! SQL values, one at a time: their text and binary forms, and the functions on them.
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`value`] | Operations on a value of any type (input, output, ordering, hashing), and the containers that recurse into them: arrays, ranges, records |
//! | [`copy`] | Rows of COPY in the text, CSV and binary formats |
//! | [`json`], [`jsonpath`] | JSON documents and SQL/JSON path expressions |
//! | [`mod@format`] | `to_char`, `to_date`, `to_timestamp`, `to_number` and `format` |
//! | [`datetime`] | Dates, times, intervals and time zones |
//! | [`numeric`] | Integers, floats, numeric and money |
//! | [`text`], [`regexp`] | Strings, encodings, collations and pattern matching |
//! | [`text_search`] | `tsvector` and `tsquery`: parsing, dictionaries, matching, ranking and headlines |
//! | [`hstore`], [`ltree`], [`vector`] | The types of these extensions |
//! | [`geometry`], [`network`], [`system`] | Geometric types, network addresses, and types such as `regclass`, `xid` and `pg_lsn` |
//! | [`format_settings`], [`settings_text`] | The session settings that text forms depend on (TimeZone, DateStyle, …), and their syntax in SET and SHOW |
//! | [`size`] | The limit on the size of a value, and the memory for building one |
//! | `wire` | A reader of binary forms |
//! | [`error`] | The error type, with PostgreSQL's SQLSTATEs and messages |
//!
//! Invariant: nothing here does I/O or knows about plans or DataFusion. The `functions` crate
//! applies these functions to Arrow columns.

pub mod copy;
pub mod datetime;
pub mod error;
pub mod format;
pub mod format_settings;
pub mod geometry;
pub mod hstore;
pub mod json;
pub mod jsonpath;
pub mod ltree;
pub mod network;
pub mod numeric;
pub mod regexp;
pub mod settings_text;
pub mod size;
pub mod system;
pub mod text;
pub mod text_search;
pub mod value;
mod wire;

pub mod vector;
pub mod xml;
