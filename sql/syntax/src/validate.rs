//! Rejects text that `sqlparser` accepts and PostgreSQL does not.
//!
//! | module | checks | on |
//! | --- | --- | --- |
//! | `grammar` | queries and DML against PostgreSQL's grammar | tokens |
//! | `nesting` | the length of operator chains | tokens |
//! | `other_dialects` | syntax of other databases | tokens and trees |
//! | `reserved_names` | reserved words used as names | trees |

pub(crate) mod grammar;
pub(crate) mod nesting;
pub(crate) mod other_dialects;
pub(crate) mod reserved_names;
