//! SQL text to syntax trees, with PostgreSQL's syntax errors. This is the only crate that sees SQL
//! tokens. It knows no catalog, functions or plans.
//!
//! One recursive-descent parser reads all statements, with one function for each rule of
//! PostgreSQL's grammar. `sqlparser` supplies the tokenizer and the token cursor.
//!
//! | module | subject |
//! | --- | --- |
//! | [`parse`] | the entry points |
//! | [`lexer`] | text to tokens |
//! | `parser` | the cursor that rules read tokens through, and the limit on a tree's height |
//! | [`ast`], `grammar`, `print` | expressions, queries and DML: their tree, their rules, and their text |
//! | [`statement`] | all other statements, each with its tree and its rules |
//! | [`table`], [`clause`] | the definitions of tables and indexes; clauses that several statements have |
//! | `legacy` | the markers in definitions that earlier releases have stored |
//! | [`built_in_types`], [`output_name`] | what type names and unlabelled output columns mean without a catalog |
//! | [`literals`] | replaces literals by parameters, for the statement cache |
//! | [`constants`] | the text of a statement without its constants, for statistics and logs |
//! | [`variables`] | the variables of the routine that a statement is part of |
//! | [`position`] | positions in the text |

pub mod ast;
pub mod built_in_types;
pub mod clause;
pub mod constants;
mod grammar;
mod legacy;
pub mod lexer;
pub mod literals;
pub mod output_name;
pub mod parse;
mod parser;
pub mod position;
mod print;
pub mod statement;
pub mod table;
pub mod variables;
