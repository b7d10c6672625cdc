//! Parts of columns as targets: `UPDATE … SET a[1].f = x`, `INSERT INTO t (a[1:2], c.f)`. The
//! parser knows columns and names as targets only, so subscripts and what follows them are
//! put into one more name, which begins with a mark that no name has; the binder reads them from
//! there.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use crate::position::OffsetMap;
use crate::rewrite::insert::begins_query;
use crate::tokens::significant;

/// The first character of a name that holds subscripts.
pub(crate) const SUBSCRIPT_MARK: char = '\u{1}';

/// A list of targets, by the depth of parentheses at which its commas stand.
enum List {
    /// The assignments of a SET.
    Assignments(usize),
    /// The columns of an INSERT, or several that one value is assigned to.
    Names(usize),
}

impl List {
    fn depth(&self) -> usize {
        let (Self::Assignments(depth) | Self::Names(depth)) = self;
        *depth
    }
}

/// Rewrites the targets that have subscripts.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>, source: &str) {
    if !tokens.iter().any(|token| token.token == Token::LBracket) {
        return;
    }
    let mut positions = OffsetMap::new(source);
    let (mut depth, mut lists, mut expects_target) = (0_usize, Vec::<List>::new(), false);
    // The word before, and the INSERT or UPDATE whose targets are still to come.
    let (mut before, mut verb) = (Keyword::NoKeyword, Keyword::NoKeyword);
    let mut at = 0;
    while at < tokens.len() {
        let keyword = match &tokens[at].token {
            Token::Whitespace(_) => {
                at += 1;
                continue;
            }
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        };
        match &tokens[at].token {
            Token::LParen => {
                depth += 1;
                let is_tuple = expects_target && matches!(lists.last(), Some(List::Assignments(_)));
                expects_target =
                    is_tuple || (verb == Keyword::INSERT && !begins_query(&tokens[at + 1..]));
                if expects_target {
                    lists.push(List::Names(depth));
                }
                verb = Keyword::NoKeyword;
            }
            Token::LBracket => (depth, expects_target) = (depth + 1, false),
            Token::RParen | Token::RBracket => {
                while lists.last().is_some_and(|list| list.depth() >= depth) {
                    lists.pop();
                }
                (depth, expects_target) = (depth.saturating_sub(1), false);
            }
            Token::Comma => expects_target = lists.last().is_some_and(|list| list.depth() == depth),
            Token::Word(_) if expects_target => {
                let is_assignment = matches!(lists.last(), Some(List::Assignments(_)));
                hide_subscripts(tokens, at + 1, is_assignment, &mut positions);
                expects_target = false;
            }
            Token::Word(_) => match keyword {
                // The second is MERGE's.
                Keyword::INSERT
                    if next_keyword(&tokens[at + 1..]) == Keyword::INTO
                        || before == Keyword::THEN =>
                {
                    verb = keyword
                }
                Keyword::UPDATE if !matches!(before, Keyword::ON | Keyword::FOR) => verb = keyword,
                Keyword::SET if verb == Keyword::UPDATE => {
                    lists.push(List::Assignments(depth));
                    (verb, expects_target) = (Keyword::NoKeyword, true);
                }
                Keyword::FROM if before == Keyword::DISTINCT => {}
                Keyword::WHERE | Keyword::FROM | Keyword::RETURNING => {
                    if matches!(lists.last(), Some(List::Assignments(of)) if *of == depth) {
                        lists.pop();
                    }
                }
                Keyword::SELECT | Keyword::VALUES | Keyword::DEFAULT | Keyword::WITH => {
                    verb = Keyword::NoKeyword
                }
                _ => {}
            },
            _ => expects_target = false,
        }
        before = keyword;
        at += 1;
    }
}

fn next_keyword(tokens: &[TokenWithSpan]) -> Keyword {
    match significant(tokens).next() {
        Some((_, TokenWithSpan { token: Token::Word(word), .. })) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Puts what follows from that token on to the end of the target into a name, if it has subscripts.
fn hide_subscripts(
    tokens: &mut Vec<TokenWithSpan>,
    start: usize,
    is_assignment: bool,
    positions: &mut OffsetMap<'_>,
) {
    let (mut depth, mut end, mut has_subscripts, mut after_period) = (0_usize, start, false, false);
    for (at, token) in tokens.iter().enumerate().skip(start) {
        match &token.token {
            Token::LBracket => {
                depth += 1;
                has_subscripts = true;
            }
            Token::RBracket => depth = depth.saturating_sub(1),
            Token::Whitespace(_) => {}
            _ if depth > 0 => {}
            Token::Period => after_period = true,
            Token::Word(_) if after_period => after_period = false,
            Token::Eq if is_assignment => {
                end = at;
                break;
            }
            Token::Comma | Token::RParen if !is_assignment => {
                end = at;
                break;
            }
            _ => return,
        }
    }
    if end == start || !has_subscripts {
        return;
    }
    let span = tokens[start].span;
    // As it was written: tokens have lost their quotes.
    let value =
        format!("{SUBSCRIPT_MARK}{}", positions.text_of(span.start, tokens[end - 1].span.end));
    let name = Token::Word(Word { value, quote_style: Some('"'), keyword: Keyword::NoKeyword });
    tokens.splice(start..end, [Token::Period, name].map(|token| TokenWithSpan { token, span }));
}
