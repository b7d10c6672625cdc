//! The SQL functions and operators, called through DataFusion without a server.

mod columns;
mod datetime_columns;
mod expressions;
mod sets;
mod sleep;
