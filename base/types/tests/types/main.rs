//! Values and their formats: answers recorded from PostgreSQL 15 (`tests/cases`) and property
//! tests.

mod any_input;
mod copy_formats;
mod datetime_arithmetic;
mod decimal_arithmetic;
mod formatting;
mod patterns;
mod round_trips;
mod text_forms;
