//! Typed trees as PostgreSQL writes definitions: columns with their tables, `*` as the columns that
//! it stood for, and the casts that binding has added. A dump must be able to run the text, so an
//! object has its present name, with its schema where the reader's search path would not find it.
//!
//! PostgreSQL has two forms. The plain one puts each operator in parentheses; the pretty one leaves
//! out those that are not needed, by rules of its own. The layout is the same.
//!
//! | module | what it writes |
//! | --- | --- |
//! | `writer` | the entry points, and what the modules below share |
//! | `names` | constants, and the names of objects |
//! | `terms`, `operators` | columns, casts, CASE and subqueries; operators and conditions |
//! | `calls`, `special_calls`, `json` | functions, aggregates and windows; calls with a syntax of their own |
//! | `queries`, `from_items` | queries and their clauses; FROM |
//! | `rules`, `stored` | the actions of rules; stored expressions |

mod calls;
mod from_items;
mod json;
mod names;
mod operators;
mod overloads;
mod queries;
mod rules;
mod special_calls;
mod stored;
mod terms;
mod writer;

pub use writer::{DOMAIN, Definition, Printer};
