//! Cursors: DECLARE, FETCH, MOVE, CLOSE.

use crate::ast::Query;
use crate::parser::{Parsed, Parser};

/// A statement about cursors.
#[derive(Clone, PartialEq, Debug)]
pub enum CursorStatement {
    Declare(DeclareCursor),
    /// FETCH, or MOVE, which shows no rows.
    Fetch {
        name: String,
        movement: Movement,
        is_move: bool,
    },
    /// `None`: ALL.
    Close(Option<String>),
}

/// DECLARE name … CURSOR … FOR query.
#[derive(Clone, PartialEq, Debug)]
pub struct DeclareCursor {
    pub name: String,
    pub binary: bool,
    /// Some(false): NO SCROLL.
    pub scroll: Option<bool>,
    /// Some(false): ASENSITIVE.
    pub insensitive: Option<bool>,
    pub hold: bool,
    pub query: Box<Query>,
    /// SCROLL and NO SCROLL, or INSENSITIVE and ASENSITIVE: what was said besides its opposite.
    pub conflict: Option<(&'static str, &'static str)>,
}

/// Where FETCH goes. ALL is `i64::MAX` rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Movement {
    /// So many rows on; a negative number goes back. 0 is the row where the cursor stands.
    Forward(i64),
    Backward(i64),
    /// To the row of this number; a negative one counts from the end.
    Absolute(i64),
    Relative(i64),
}

pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<CursorStatement> {
    Ok(match parser.label()?.name.as_str() {
        "declare" => CursorStatement::Declare(declare(parser)?),
        "close" if parser.take("all") => CursorStatement::Close(None),
        "close" => CursorStatement::Close(Some(parser.plain_name()?)),
        verb => {
            let movement = movement(parser)?;
            _ = parser.take("from") || parser.take("in");
            CursorStatement::Fetch { name: parser.plain_name()?, movement, is_move: verb == "move" }
        }
    })
}

fn declare(parser: &mut Parser<'_>) -> Parsed<DeclareCursor> {
    let name = parser.plain_name()?;
    let (mut binary, mut scroll, mut insensitive, mut conflict) = (false, None, None, None);
    while !parser.take("cursor") {
        if parser.take("binary") {
            binary = true;
            continue;
        }
        let (is_scroll, value) = parser.one_of(&[
            ("insensitive", (false, true)),
            ("asensitive", (false, false)),
            ("scroll", (true, true)),
            ("no scroll", (true, false)),
        ])?;
        let (option, both) = match is_scroll {
            true => (&mut scroll, ("SCROLL", "NO SCROLL")),
            false => (&mut insensitive, ("ASENSITIVE", "INSENSITIVE")),
        };
        conflict = conflict.or((option.replace(value) == Some(!value)).then_some(both));
    }
    let hold = !parser.clause("without hold")? && parser.clause("with hold")?;
    parser.expect("for")?;
    let query = Box::new(parser.query()?);
    Ok(DeclareCursor { name, binary, scroll, insensitive, hold, query, conflict })
}

fn movement(parser: &mut Parser<'_>) -> Parsed<Movement> {
    // A word that stands before the end is the cursor's name, whatever it is.
    if parser.ends_after(1) {
        return Ok(Movement::Forward(1));
    }
    let fixed = parser.choice(&[
        ("next", Movement::Forward(1)),
        ("prior", Movement::Backward(1)),
        ("first", Movement::Absolute(1)),
        ("last", Movement::Absolute(-1)),
    ]);
    Ok(if let Some(fixed) = fixed {
        fixed
    } else if parser.take("absolute") {
        Movement::Absolute(parser.integer()?.into())
    } else if parser.take("relative") {
        Movement::Relative(parser.integer()?.into())
    } else if parser.take("backward") {
        Movement::Backward(count(parser)?)
    } else {
        parser.take("forward");
        Movement::Forward(count(parser)?)
    })
}

/// A number of rows, ALL, or nothing for one row.
fn count(parser: &mut Parser<'_>) -> Parsed<i64> {
    if parser.is_number() {
        return parser.integer().map(i64::from);
    }
    Ok(if parser.take("all") { i64::MAX } else { 1 })
}
