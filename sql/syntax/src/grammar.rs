//! The rules for expressions, queries and DML, one method of the parser for each. They follow
//! PostgreSQL's grammar.
//!
//! | module | rules |
//! | --- | --- |
//! | `operators` | expressions with operators, by precedence climbing |
//! | `operands` | constants, names, CASE, arrays, rows and subqueries |
//! | `calls`, `windows` | calls, those with a syntax of their own, and OVER |
//! | `json` | the constructors, predicates and query functions of SQL/JSON |
//! | `type_names` | names of types |
//! | `queries`, `from_items`, `dml` | SELECT with its clauses; FROM; INSERT, UPDATE, DELETE and MERGE |

mod calls;
mod dml;
mod from_items;
mod json;
mod operands;
pub(crate) mod operators;
mod queries;
mod type_names;
mod windows;
mod xml;
