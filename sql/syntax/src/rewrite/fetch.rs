//! `FETCH FIRST (expression) ROWS …`: the parser reads a literal there, which carries the text of
//! the expression.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{is_keyword, significant, written};

/// Begins the literal.
pub(crate) const FETCH_MARK: char = '\u{1}';

/// Puts the expressions of a statement into literals.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for three in positions.windows(3).rev() {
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
        tokens.splice(
            three[2]..=close,
            [TokenWithSpan {
                token: Token::SingleQuotedString(format!("{FETCH_MARK}{text}")),
                span,
            }],
        );
    }
}
