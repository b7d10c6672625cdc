//! EXECUTE, which is a statement and a source of CREATE TABLE AS.

use crate::ast::Expr;
use crate::parser::{Parsed, Parser};

/// EXECUTE.
#[derive(Clone, PartialEq, Debug)]
pub struct Execute {
    pub name: String,
    pub arguments: Vec<Expr>,
}

pub(crate) fn execute(parser: &mut Parser<'_>) -> Parsed<Execute> {
    parser.expect("execute")?;
    Ok(Execute { name: parser.plain_name()?, arguments: parser.optional_list(Parser::expression)? })
}
