//! Rewrites the parts of a window frame that `sqlparser` cannot parse: EXCLUDE, and offsets that
//! begin with a string.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::EXCLUSION;
use crate::tokens::{is_keyword, significant};

/// A string that begins the distance of a window frame is put in parentheses: the parser would take
/// it for an interval's, and nothing after it.
pub(super) fn distances(tokens: &mut Vec<TokenWithSpan>) {
    use Keyword::{AND, BETWEEN, FOLLOWING, GROUPS, PRECEDING, RANGE, ROWS};
    let is_one_of = |token: &TokenWithSpan, keywords: &[Keyword]| {
        keywords.iter().any(|keyword| is_keyword(token, *keyword))
    };
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for found in positions.windows(3).rev() {
        let [before, string, after] = [0, 1, 2].map(|n| &tokens[found[n]]);
        let is_distance =
            after.token == Token::DoubleColon || is_one_of(after, &[PRECEDING, FOLLOWING]);
        if is_distance
            && matches!(string.token, Token::SingleQuotedString(_))
            && is_one_of(before, &[AND, BETWEEN, RANGE, ROWS, GROUPS])
        {
            let span = string.span;
            tokens.insert(found[1] + 1, TokenWithSpan { token: Token::RParen, span });
            tokens.insert(found[1], TokenWithSpan { token: Token::LParen, span });
        }
    }
}

/// `EXCLUDE …` at the end of a window frame becomes a name at the beginning of the window,
/// [`EXCLUSION`]; `EXCLUDE NO OTHERS` says nothing.
pub(super) fn exclusions(tokens: &mut Vec<TokenWithSpan>) {
    let word = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        Token::RParen => ")".to_owned(),
        _ => String::new(),
    };
    for at in (0..tokens.len()).rev() {
        if !tokens.get(at).is_some_and(|token| is_keyword(token, Keyword::EXCLUDE)) {
            continue;
        }
        let (positions, words): (Vec<usize>, Vec<String>) = significant(&tokens[at..])
            .skip(1)
            .take(3)
            .map(|(offset, token)| (at + offset, word(token)))
            .unzip();
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["NO", "OTHERS", ")"] => drop(tokens.drain(at..positions[2])),
            ["CURRENT", "ROW", ")"] => exclude(tokens, at, positions[2], "current row"),
            ["GROUP", ")", ..] => exclude(tokens, at, positions[1], "group"),
            ["TIES", ")", ..] => exclude(tokens, at, positions[1], "ties"),
            _ => {}
        }
    }
}

/// Takes out the tokens of a clause that ends before the parenthesis at `end`, and puts its name
/// after the one that opens there.
fn exclude(tokens: &mut Vec<TokenWithSpan>, start: usize, end: usize, what: &str) {
    let mut depth = 0_usize;
    let opening = tokens[..start].iter().rposition(|token| match token.token {
        Token::RParen => {
            depth += 1;
            false
        }
        Token::LParen if depth == 0 => true,
        Token::LParen => {
            depth -= 1;
            false
        }
        _ => false,
    });
    let Some(opening) = opening else { return };
    tokens.drain(start..end);
    let first = tokens
        .iter()
        .enumerate()
        .skip(opening + 1)
        .find(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    let begins =
        [Keyword::PARTITION, Keyword::ORDER, Keyword::ROWS, Keyword::RANGE, Keyword::GROUPS];
    let named = first.and_then(|(at, token)| match &token.token {
        Token::Word(word) if word.quote_style.is_some() || !begins.contains(&word.keyword) => {
            Some((at, word.clone()))
        }
        _ => None,
    });
    let span = tokens[opening].span;
    let name = |base: &str| TokenWithSpan {
        token: Token::make_word(&format!("{EXCLUSION}{what}{EXCLUSION}{base}"), Some('"')),
        span,
    };
    match named {
        Some((at, base)) => {
            let base = if base.quote_style.is_some() {
                base.value
            } else {
                base.value.to_ascii_lowercase()
            };
            tokens[at] = name(&base);
        }
        None => tokens.insert(opening + 1, name("")),
    }
}
