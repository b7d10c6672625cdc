//! Lexes operators: the longest run of operator characters, split where PostgreSQL splits it.
//!
//! `a->-1` is `a -> -1`, for an operator of several characters ends in a plus or a minus only if it
//! also has one of the characters that no operator of the standard has; a comment ends it too. The
//! tokenizer knows some operators, and not where others end.

use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer};

use crate::dialect::PartitaDialect;
use crate::operator::{OWN, is_part};
use crate::position::OffsetMap;

/// Makes one token of each operator, from one token on. Where a comment begins that was taken for a
/// part of an operator, the tokens end; its position is returned.
pub(crate) fn normalise(
    tokens: &mut Vec<TokenWithSpan>,
    first: usize,
    text: &str,
) -> Option<Location> {
    let mut positions = OffsetMap::new(text);
    let mut at = first;
    while at < tokens.len() {
        let end = at + run_length(&tokens[at..]);
        if end == at || (end == at + 1 && is_final(&tokens[at].token)) {
            at = end.max(at + 1);
            continue;
        }
        let (start, run_end) = (tokens[at].span.start, tokens[end - 1].span.end);
        let run = positions.text_of(start, run_end);
        let comment = ["--", "/*"].iter().filter_map(|mark| run.find(mark)).min();
        let operators = operators(&run[..comment.unwrap_or(run.len())], start);
        let count = operators.len();
        if comment.is_some() {
            tokens.truncate(at);
            tokens.extend(operators);
            return comment.map(|column| advanced(start, column));
        }
        tokens.splice(at..end, operators);
        at += count;
    }
    None
}

/// How many of the first tokens are parts of operators, without anything between them.
fn run_length(tokens: &[TokenWithSpan]) -> usize {
    let joined = |at: &usize| *at == 0 || tokens[at - 1].span.end == tokens[*at].span.start;
    (0..tokens.len()).take_while(|at| is_part(&tokens[*at].token) && joined(at)).count()
}

/// Whether a token that stands alone is the operator that PostgreSQL would see.
fn is_final(token: &Token) -> bool {
    !matches!(
        token,
        Token::CustomBinaryOperator(_)
            | Token::Char(_)
            | Token::DoubleEq
            | Token::Spaceship
            | Token::ExclamationMark
            | Token::DoubleExclamationMark
    )
}

/// Splits a run of characters into operators.
fn operators(mut run: &str, mut start: Location) -> Vec<TokenWithSpan> {
    let mut found = Vec::new();
    while !run.is_empty() {
        // The first character is always one of it.
        let length = if run.contains(OWN) {
            run.len()
        } else {
            run.trim_end_matches(['+', '-']).len().max(1)
        };
        let end = advanced(start, length);
        found.push(TokenWithSpan { token: token(&run[..length]), span: Span::new(start, end) });
        (run, start) = (&run[length..], end);
    }
    found
}

fn token(operator: &str) -> Token {
    let known = Tokenizer::new(&PartitaDialect::default(), operator).tokenize().unwrap_or_default();
    match known.as_slice() {
        [known] if is_final(known) => known.clone(),
        _ => Token::CustomBinaryOperator(operator.to_owned()),
    }
}

fn advanced(start: Location, columns: usize) -> Location {
    Location::new(start.line, start.column + columns as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(run: &str) -> Vec<String> {
        operators(run, Location::new(1, 1))
            .into_iter()
            .map(|token| token.token.to_string())
            .collect()
    }

    #[test]
    fn operators_end_in_a_sign_only_beside_characters_of_their_own() {
        assert_eq!(split("->-"), ["->", "-"]);
        assert_eq!(split("=+-"), ["=", "+", "-"]);
        assert_eq!(split("!=-"), ["!=-"]);
        assert_eq!(split("==="), ["==="]);
    }

    #[test]
    fn a_comment_ends_an_operator() {
        let tree = crate::parse::parse_expression("1 |--2\n 3").unwrap();
        assert_eq!(tree.to_string(), "1 | 3");
    }
}
