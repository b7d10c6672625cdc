//! `BEGIN ATOMIC … END`, the body of a function in the words of the standard: it becomes the text
//! of a body, `AS '…'`, before the statements of the whole text are split at their semicolons.

use sqlparser::ast::DollarQuotedString;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::position::OffsetMap;
use crate::tokens::is_keyword;

/// Takes all of them together.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>, source: &str) {
    let is_atomic = |token: &TokenWithSpan| {
        matches!(&token.token, Token::Word(word)
            if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("atomic"))
    };
    let mut positions = OffsetMap::new(source);
    let mut at = 0;
    while let Some(atomic) = tokens[at..].iter().position(is_atomic).map(|position| at + position) {
        at = atomic + 1;
        let begin =
            tokens[..atomic].iter().rposition(|token| !matches!(token.token, Token::Whitespace(_)));
        let Some(begin) = begin.filter(|begin| is_keyword(&tokens[*begin], Keyword::BEGIN)) else {
            continue;
        };
        let Some(end) = end_of(tokens, atomic + 1) else { return };
        let (start, stop) =
            (positions.offset(tokens[atomic].span.end), positions.offset(tokens[end].span.start));
        let value = source.get(start..stop).unwrap_or_default().trim().to_owned();
        let span = tokens[begin].span;
        let body = [
            Token::make_keyword("LANGUAGE"),
            Token::Whitespace(Whitespace::Space),
            Token::make_word("sql", None),
            Token::Whitespace(Whitespace::Space),
            Token::make_keyword("AS"),
            Token::Whitespace(Whitespace::Space),
            Token::DollarQuotedString(DollarQuotedString { value, tag: None }),
        ];
        tokens.splice(begin..=end, body.map(|token| TokenWithSpan { token, span }));
        at = begin + 1;
    }
}

/// The END that belongs to the BEGIN before: CASE has one of its own.
fn end_of(tokens: &[TokenWithSpan], from: usize) -> Option<usize> {
    let mut cases = 0_usize;
    for (at, token) in tokens.iter().enumerate().skip(from) {
        if is_keyword(token, Keyword::CASE) {
            cases += 1;
        } else if is_keyword(token, Keyword::END) {
            match cases.checked_sub(1) {
                Some(rest) => cases = rest,
                None => return Some(at),
            }
        }
    }
    None
}
