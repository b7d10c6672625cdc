//! Cursors: DECLARE, FETCH, MOVE, CLOSE.

use sqlparser::ast::{Ident, Query};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ident_name;
use crate::tokens::is_keyword;

/// A statement about cursors.
#[derive(Clone, Debug)]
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
#[derive(Clone, Debug)]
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

/// Whether the tokens begin a statement about a cursor.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let first = tokens.iter().find(|t| !matches!(t.token, Token::Whitespace(_))).map(|t| &t.token);
    let Some(Token::Word(word)) = first else { return false };
    word.quote_style.is_none()
        && matches!(
            word.value.to_ascii_lowercase().as_str(),
            "declare" | "fetch" | "move" | "close"
        )
}

type Parsed<T> = Result<T, ParserError>;

/// Parses it.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<CursorStatement> {
    if parser.parse_keyword(Keyword::DECLARE) {
        return declare(parser).map(CursorStatement::Declare);
    }
    if parser.parse_keyword(Keyword::CLOSE) {
        if parser.parse_keyword(Keyword::ALL) {
            return Ok(CursorStatement::Close(None));
        }
        return Ok(CursorStatement::Close(Some(name(parser)?)));
    }
    let is_move = accepts(parser, "move");
    if !is_move {
        parser.expect_keyword(Keyword::FETCH)?;
    }
    let movement = movement(parser)?;
    let _ = parser.parse_one_of_keywords(&[Keyword::FROM, Keyword::IN]);
    Ok(CursorStatement::Fetch { name: name(parser)?, movement, is_move })
}

fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    let ident: Ident = parser.parse_identifier()?;
    Ok(ident_name(&ident))
}

fn accepts(parser: &mut Parser<'_>, word: &str) -> bool {
    let found = matches!(&parser.peek_token().token, Token::Word(w)
        if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word));
    if found {
        parser.next_token();
    }
    found
}

fn declare(parser: &mut Parser<'_>) -> Parsed<DeclareCursor> {
    let name = name(parser)?;
    let (mut binary, mut scroll, mut insensitive, mut conflict) = (false, None, None, None);
    loop {
        if accepts(parser, "binary") {
            binary = true;
        } else if accepts(parser, "insensitive") {
            conflict =
                conflict.or((insensitive == Some(false)).then_some(("ASENSITIVE", "INSENSITIVE")));
            insensitive = Some(true);
        } else if accepts(parser, "asensitive") {
            conflict =
                conflict.or((insensitive == Some(true)).then_some(("ASENSITIVE", "INSENSITIVE")));
            insensitive = Some(false);
        } else if accepts(parser, "scroll") {
            conflict = conflict.or((scroll == Some(false)).then_some(("SCROLL", "NO SCROLL")));
            scroll = Some(true);
        } else if parser.parse_keyword(Keyword::NO) {
            if !accepts(parser, "scroll") {
                return parser.expected("SCROLL", parser.peek_token());
            }
            conflict = conflict.or((scroll == Some(true)).then_some(("SCROLL", "NO SCROLL")));
            scroll = Some(false);
        } else {
            break;
        }
    }
    if !accepts(parser, "cursor") {
        return parser.expected("CURSOR", parser.peek_token());
    }
    let hold = parser.parse_keyword(Keyword::WITH);
    if (hold || parser.parse_keyword(Keyword::WITHOUT)) && !accepts(parser, "hold") {
        return parser.expected("HOLD", parser.peek_token());
    }
    parser.expect_keyword(Keyword::FOR)?;
    let next = parser.peek_token();
    let is_query = next.token == Token::LParen
        || [Keyword::SELECT, Keyword::WITH, Keyword::VALUES, Keyword::TABLE]
            .iter()
            .any(|word| is_keyword(&next, *word));
    if !is_query {
        return parser.expected("a query", next);
    }
    Ok(DeclareCursor {
        name,
        binary,
        scroll,
        insensitive,
        hold,
        query: parser.parse_query()?,
        conflict,
    })
}

fn movement(parser: &mut Parser<'_>) -> Parsed<Movement> {
    const ALL: i64 = i64::MAX;
    // A word that stands before the end is the cursor's name, whatever it is.
    if matches!(parser.peek_nth_token(1).token, Token::EOF) {
        return Ok(Movement::Forward(1));
    }
    if let Some(count) = number(parser)? {
        return Ok(Movement::Forward(count));
    }
    let word = match &parser.peek_token().token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_lowercase(),
        _ => return Ok(Movement::Forward(1)),
    };
    let fixed = match word.as_str() {
        "next" => Movement::Forward(1),
        "prior" => Movement::Backward(1),
        "first" => Movement::Absolute(1),
        "last" => Movement::Absolute(-1),
        "all" => Movement::Forward(ALL),
        "absolute" | "relative" | "forward" | "backward" => {
            parser.next_token();
            let count = number(parser)?;
            return match (word.as_str(), count) {
                ("absolute", Some(count)) => Ok(Movement::Absolute(count)),
                ("relative", Some(count)) => Ok(Movement::Relative(count)),
                ("absolute" | "relative", None) => parser.expected("a number", parser.peek_token()),
                (direction, count) => {
                    let is_all = count.is_none()
                        && !matches!(parser.peek_nth_token(1).token, Token::EOF)
                        && parser.parse_keyword(Keyword::ALL);
                    let count = if is_all { ALL } else { count.unwrap_or(1) };
                    Ok(if direction == "forward" {
                        Movement::Forward(count)
                    } else {
                        Movement::Backward(count)
                    })
                }
            };
        }
        _ => return Ok(Movement::Forward(1)),
    };
    parser.next_token();
    Ok(fixed)
}

/// A number with its sign.
fn number(parser: &mut Parser<'_>) -> Parsed<Option<i64>> {
    let signed = matches!(parser.peek_token().token, Token::Minus | Token::Plus);
    let Token::Number(digits, _) = parser.peek_nth_token(usize::from(signed)).token else {
        return Ok(None);
    };
    // PostgreSQL's grammar takes an int4.
    let Ok(value) = digits.parse::<i32>() else {
        return parser.expected("an integer", parser.peek_nth_token(usize::from(signed)));
    };
    let is_negative = signed && parser.next_token().token == Token::Minus;
    parser.next_token();
    Ok(Some(if is_negative { -i64::from(value) } else { i64::from(value) }))
}
