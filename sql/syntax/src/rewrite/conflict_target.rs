//! Targets of ON CONFLICT that `sqlparser` does not read: expressions, operator classes, and a
//! condition after the list.
//!
//! `ON CONFLICT (lower(a), b) WHERE c DO …` becomes `ON CONFLICT ("…") DO …`, where the quoted name
//! carries the texts.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{is_keyword, written};

/// Begins the name that carries texts; no user can write it.
pub(crate) const CONFLICT_MARK: char = '\u{1}';
/// Stands between the elements, and before the condition.
pub(crate) const ELEMENT: char = '\u{2}';
pub(crate) const CONDITION: char = '\u{3}';

/// Rewrites the tokens of a statement that has such a target.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let found = significant.windows(3).filter(|three| {
        is_keyword(&tokens[three[0]], Keyword::ON)
            && is_keyword(&tokens[three[1]], Keyword::CONFLICT)
            && tokens[three[2]].token == Token::LParen
    });
    let parentheses: Vec<usize> = found.map(|three| three[2]).collect();
    parentheses.into_iter().rev().for_each(|open| carry_in_name(tokens, open));
}

/// Rewrites the target whose parenthesis opens at a position.
fn carry_in_name(tokens: &mut Vec<TokenWithSpan>, open: usize) {
    let Some(close) = closing(tokens, open) else { return };
    let end = (close + 1..tokens.len())
        .find(|at| is_keyword(&tokens[*at], Keyword::DO))
        .unwrap_or(tokens.len());
    let after = tokens[close + 1..end].iter().find(|t| !matches!(t.token, Token::Whitespace(_)));
    let has_condition = after.is_some_and(|token| is_keyword(token, Keyword::WHERE));
    let is_plain = |token: &TokenWithSpan| {
        matches!(token.token, Token::Word(_) | Token::Comma | Token::Whitespace(_))
    };
    let words_follow = |tokens: &[TokenWithSpan]| {
        let words: Vec<&TokenWithSpan> =
            tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))).collect();
        words.windows(2).any(|two| two.iter().all(|token| matches!(token.token, Token::Word(_))))
    };
    let list = &tokens[open + 1..close];
    if end == tokens.len() || (!has_condition && list.iter().all(is_plain) && !words_follow(list)) {
        return;
    }
    let mut text = String::from(CONFLICT_MARK);
    text.push_str(&elements(list));
    if has_condition {
        text.push(CONDITION);
        let at =
            (close + 1..end).find(|at| is_keyword(&tokens[*at], Keyword::WHERE)).unwrap_or(close);
        text.extend(tokens[at + 1..end].iter().map(written));
    }
    let span = tokens[open].span;
    let space = Token::Whitespace(sqlparser::tokenizer::Whitespace::Space);
    let target = [Token::LParen, Token::make_word(&text, Some('"')), Token::RParen, space];
    tokens.splice(open..end, target.into_iter().map(|token| TokenWithSpan { token, span }));
}

/// The elements of the list, without operator classes and collations.
fn elements(list: &[TokenWithSpan]) -> String {
    let (mut text, mut depth) = (String::new(), 0_usize);
    let mut ended = false;
    for token in list {
        match &token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Comma if depth == 0 => {
                text.push(ELEMENT);
                ended = false;
                continue;
            }
            _ => {}
        }
        let begun = text
            .rsplit(ELEMENT)
            .next()
            .is_some_and(|element| !element.trim().trim_start_matches(CONFLICT_MARK).is_empty());
        ended |= depth == 0
            && begun
            && matches!(token.token, Token::Word(_))
            && text.ends_with([' ', '\n', '\t']);
        if !ended {
            text.push_str(&written(token));
        }
    }
    text
}

/// The parenthesis that closes the one at `open`.
fn closing(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => continue,
        }
        if depth == 0 {
            return Some(at);
        }
    }
    None
}
