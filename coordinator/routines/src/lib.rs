//! User-defined code: functions, procedures, aggregates and trigger functions in SQL and PL/pgSQL,
//! and DO.
//!
//! The crate `plpgsql` parses a body once. It becomes an `Instance`, whose variables have types and
//! whose SQL fragments are bound when they first run. An `Interpreter` runs it in the calling
//! session, in the transaction that is open there.
//!
//! | file | contents |
//! | --- | --- |
//! | [`programs`] | a session's compiled functions; the executor's entry point |
//! | `call`, `trigger`, `search_trigger`, [`inline`] | functions and procedures; trigger functions; the built-in triggers of text search; DO |
//! | `aggregates` | user-defined aggregates |
//! | `program_start` | CALL and DO never run again after they have committed |
//! | `instance`, `names`, `slots`, `row_shapes` | the types of variables, their names in SQL, their values, and rows whose type changes |
//! | `interpreter`, `control` | statements; their order |
//! | `assignment`, `in_place` | assignment to variables and their parts; without a copy |
//! | `blocks`, `loops`, `cursors`, `messages`, `returned` | blocks with exception handlers; loops; cursors; RAISE and ASSERT; RETURN |
//! | `expressions`, `evaluate` | SQL expressions and statements inside a body |
//! | `conversion`, `domains` | assignment casts; domain checks of arguments and results |
//!
//! Invariants:
//!
//! - A compiled function is used only with the catalog version that it was compiled for.
//! - The locks in `Programs` are never held while a function is compiled or run, because functions
//!   call each other.
//! - Each call has a frame (`executor::session::call_frame`). Their depth is limited, and the stack
//!   grows on demand.

mod aggregates;
mod assignment;
mod blocks;
mod call;
mod control;
mod conversion;
mod cursors;
mod domains;
mod evaluate;
mod event_trigger;
mod expressions;
mod in_place;
pub mod inline;
mod instance;
mod interpreter;
mod loops;
mod messages;
mod names;
mod new_labels;
mod program_start;
pub mod programs;
mod returned;
mod search_trigger;
mod slots;
mod trigger;
