//! Code that clients bring along: functions and procedures in SQL and PL/pgSQL, and DO.
//!
//! A text is parsed once (the crate `plpgsql`) and becomes an [`instance::Instance`]: its variables have types, and each piece of SQL in it is bound when it
//! runs first. An [`interpreter::Interpreter`] runs it inside of the session that called it, in the transaction that is open there.
//!
//! | file | what it does |
//! | --- | --- |
//! | `inline` | DO |
//! | `call` | functions and procedures |
//! | `calls` | calls out of plans, whose kernels wait while the session runs the function |
//! | `definer` | functions with the rights of their owner, or settings of their own |
//! | `trigger` | functions of triggers |
//! | `expression` | expressions with calls in them, computed without a plan |
//! | `returned` | RETURN, and rows as values |
//! | `signature` | what the binder knows of a function |
//! | `instance` | types of variables; what was made of the pieces of SQL |
//! | `names` | variables as names in SQL |
//! | `slots` | values of variables, and assignments to parts of them |
//! | `conversion` | from one type to another, as assignments do |
//! | `evaluate` | expressions and statements of SQL |
//! | `interpreter` | statements |
//! | `loops`, `blocks`, `messages`, `cursors` | those with much to say |

mod aggregates;
mod blocks;
pub(crate) mod call;
mod conversion;
mod cursors;
mod domains;
mod evaluate;
pub mod inline;
mod instance;
mod interpreter;
mod loops;
mod messages;
mod names;
pub mod programs;
mod returned;
pub(crate) mod slots;
pub(crate) mod trigger;
