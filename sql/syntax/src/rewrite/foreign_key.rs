//! `ON DELETE SET NULL (a, b)` in a FOREIGN KEY constraint, which `sqlparser` does not read: the
//! column list moves to the position where the parser reads the name of an index, which PostgreSQL
//! does not have.

use sqlparser::ast::ForeignKeyConstraint;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::is_keyword;

/// In front of each column of the list.
const MARK: char = '\u{1}';

/// The columns that ON DELETE SET NULL or SET DEFAULT names.
pub fn set_columns(tree: &ForeignKeyConstraint) -> Vec<String> {
    let name = tree.index_name.as_ref().map_or("", |name| name.value.as_str());
    name.split(MARK).skip(1).map(str::to_owned).collect()
}

/// Moves the lists of a CREATE TABLE or ALTER TABLE.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let mut positions: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let defines = positions.first().is_some_and(|at| {
        is_keyword(&tokens[*at], Keyword::CREATE) || is_keyword(&tokens[*at], Keyword::ALTER)
    });
    if !defines {
        return;
    }
    let mut key = None;
    let mut at = 0;
    while at < positions.len() {
        let is = |n: usize, keyword| {
            positions.get(at + n).is_some_and(|position| is_keyword(&tokens[*position], keyword))
        };
        if is(0, Keyword::FOREIGN) && is(1, Keyword::KEY) {
            key = positions.get(at + 1).copied();
        }
        let sets = is(0, Keyword::DELETE)
            && is(1, Keyword::SET)
            && (is(2, Keyword::NULL) || is(2, Keyword::DEFAULT));
        if let (true, Some(position)) = (sets, key)
            && let Some((list, columns)) = column_list(tokens, &positions[at + 3..])
        {
            let span = tokens[position].span;
            tokens.drain(list);
            let name: String =
                columns.iter().flat_map(|column| [MARK.to_string(), column.clone()]).collect();
            tokens.insert(
                position + 1,
                TokenWithSpan { token: Token::make_word(&name, Some('"')), span },
            );
            positions = (0..tokens.len())
                .filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)))
                .collect();
            key = None;
        }
        at += 1;
    }
}

/// The tokens of `(a, b)`, and the names.
fn column_list(
    tokens: &[TokenWithSpan],
    positions: &[usize],
) -> Option<(std::ops::Range<usize>, Vec<String>)> {
    let first = *positions.first()?;
    (tokens[first].token == Token::LParen).then_some(())?;
    let mut columns = Vec::new();
    let mut at = 1;
    loop {
        let Token::Word(word) = &tokens[*positions.get(at)?].token else { return None };
        columns.push(if word.quote_style.is_some() {
            word.value.clone()
        } else {
            word.value.to_ascii_lowercase()
        });
        match tokens[*positions.get(at + 1)?].token {
            Token::Comma => at += 2,
            Token::RParen => return Some((first..positions[at + 1] + 1, columns)),
            _ => return None,
        }
    }
}
