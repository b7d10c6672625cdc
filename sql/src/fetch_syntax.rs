//! `FETCH FIRST (expression) ROWS …`: the parser reads a literal there, which carries the text of the expression.

use std::borrow::Cow;

use common::error::Report;
use sqlparser::ast::{Expr, Fetch, Value};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parse::{is_keyword, parse_expression};
use crate::token_cursor::{significant, written};

/// Begins the literal.
const MARK: char = '\u{1}';

/// Puts the expressions of a statement into literals.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let places: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for three in places.windows(3).rev() {
        let [fetch, which, open] = [0, 1, 2].map(|at| &tokens[three[at]]);
        let is_first = is_keyword(which, Keyword::FIRST) || is_keyword(which, Keyword::NEXT);
        if !is_keyword(fetch, Keyword::FETCH) || !is_first || open.token != Token::LParen {
            continue;
        }
        let mut depth = 0_usize;
        let close = (three[2]..tokens.len()).find(|at| {
            match tokens[*at].token {
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                _ => {}
            }
            depth == 0
        });
        let Some(close) = close else { return };
        let text: String = tokens[three[2]..=close].iter().map(written).collect();
        let span = open.span;
        tokens.splice(three[2]..=close, [TokenWithSpan { token: Token::SingleQuotedString(format!("{MARK}{text}")), span }]);
    }
}

/// How many rows are fetched: one, when nothing is said.
pub(crate) fn quantity(fetch: &Fetch) -> Result<Cow<'_, Expr>, Report> {
    let Some(quantity) = &fetch.quantity else { return Ok(Cow::Owned(Expr::value(Value::Number("1".into(), false)))) };
    let text = match quantity {
        Expr::Value(value) => {
            if let Value::SingleQuotedString(text) = &value.value {
                text.strip_prefix(MARK)
            } else {
                None
            }
        }
        _ => None,
    };
    text.map_or(Ok(Cow::Borrowed(quantity)), |text| parse_expression(text).map(Cow::Owned))
}
