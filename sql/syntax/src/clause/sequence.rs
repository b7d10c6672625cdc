//! The options of sequences and of identity columns.

use common::sqlstate::SqlState;

use crate::ast::{ObjectName, TypeName};
use crate::parser::{Parsed, Parser, error_at, once};
use crate::position::Span;

/// Options of a sequence, as written; those that were left out are `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SequenceOptions {
    pub ty: Option<Box<TypeName>>,
    pub increment: Option<i64>,
    /// `Some(None)`: NO MINVALUE.
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    /// `Some(None)`: where it started.
    pub restart: Option<Option<i64>>,
    pub cache: Option<i64>,
    pub cycle: Option<bool>,
    /// `Some(None)`: NONE.
    pub owned_by: Option<Option<ObjectName>>,
    /// The name of an identity column's sequence.
    pub name: Option<ObjectName>,
}

/// Options in any order, as far as they go.
pub(crate) fn options(parser: &mut Parser<'_>) -> Parsed<SequenceOptions> {
    let mut options = SequenceOptions::default();
    while option(parser, &mut options)? {}
    Ok(options)
}

/// `false` when what follows is no option.
pub(crate) fn option(parser: &mut Parser<'_>, options: &mut SequenceOptions) -> Parsed<bool> {
    let at = parser.span();
    if parser.take("as") {
        once(&mut options.ty, Box::new(parser.type_name()?), at)?;
    } else if parser.take("increment by") || parser.take("increment") {
        once(&mut options.increment, number(parser)?, at)?;
    } else if parser.take("minvalue") {
        once(&mut options.min, Some(number(parser)?), at)?;
    } else if parser.take("maxvalue") {
        once(&mut options.max, Some(number(parser)?), at)?;
    } else if parser.take("no minvalue") {
        once(&mut options.min, None, at)?;
    } else if parser.take("no maxvalue") {
        once(&mut options.max, None, at)?;
    } else if parser.is("cycle") || parser.is("no") {
        once(&mut options.cycle, parser.one_of(&[("cycle", true), ("no cycle", false)])?, at)?;
    } else if parser.take("start with") || parser.take("start") {
        once(&mut options.start, number(parser)?, at)?;
    } else if parser.take("restart") {
        let is_given = parser.take("with") || parser.is_number();
        once(&mut options.restart, is_given.then(|| number(parser)).transpose()?, at)?;
    } else if parser.take("cache") {
        once(&mut options.cache, number(parser)?, at)?;
    } else if parser.clause("owned by")? {
        let column = Some(parser.qualified_name()?).filter(|name| name.dotted() != "none");
        once(&mut options.owned_by, column, at)?;
    } else if parser.clause("sequence name")? {
        once(&mut options.name, parser.qualified_name()?, at)?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn number(parser: &mut Parser<'_>) -> Parsed<i64> {
    let digits = parser.number()?;
    digits.parse().map_err(|_| match digits.bytes().all(|it| it.is_ascii_digit() || it == b'-') {
        true => {
            let message = format!("value \"{digits}\" is out of range for type bigint");
            error_at(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message, Span::NONE)
        }
        false => {
            let message = format!("invalid input syntax for type bigint: \"{digits}\"");
            error_at(SqlState::INVALID_TEXT_REPRESENTATION, message, Span::NONE)
        }
    })
}
