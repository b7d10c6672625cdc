//! Measures the nesting depth of expressions without parentheses: `1+1+1` is a tree of two levels.
//!
//! Whoever works on a tree of expressions goes down it, so its depth must have an end. That of
//! parentheses is for the parser to count; chains of operators are counted here. AND, OR and UNION
//! do not nest, however many there are.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::significant;

/// Operators that may lie on the path from a statement to one of its constants.
const OPERATORS_MAX: usize = 2_000;

/// Words and signs in the name of a type that stands by itself.
const TYPE_TOKENS_MAX: usize = 200;

/// 54001 for a text with longer chains.
pub(crate) fn refuse_long_chains(tokens: &[TokenWithSpan]) -> Result<(), Report> {
    // One count for each open parenthesis, the innermost apart.
    let (mut around, mut chain, mut depth) = (Vec::new(), 0_usize, 0_usize);
    let (mut before, mut dimensions) = (&Token::EOF, 0);
    for (_, token) in significant(tokens) {
        // `int[][]` nests too.
        if token.token == Token::LBracket {
            dimensions = if *before == Token::RBracket { dimensions + 1 } else { 0 };
            if dimensions > OPERATORS_MAX {
                return Err(too_deep());
            }
        }
        before = &token.token;
        match &token.token {
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Period => {}
            Token::LParen | Token::LBracket => around.push(std::mem::take(&mut chain)),
            Token::RParen | Token::RBracket => {
                depth -= chain;
                chain = around.pop().unwrap_or(0);
            }
            Token::Word(word)
                if word.quote_style.is_some() || word.keyword == Keyword::NoKeyword => {}
            Token::Word(word) if !is_operator(word.keyword) => depth -= std::mem::take(&mut chain),
            Token::Comma | Token::SemiColon => depth -= std::mem::take(&mut chain),
            _ => {
                (chain, depth) = (chain + 1, depth + 1);
                if depth > OPERATORS_MAX {
                    return Err(too_deep().with_hint(
                        "The expressions of the statement have too many operators in a row.",
                    ));
                }
            }
        }
    }
    Ok(())
}

/// 54001 for the name of a type with so many words that they could nest too deep: each `[]` is a
/// level.
pub(crate) fn refuse_long_type(tokens: &[TokenWithSpan]) -> Result<(), Report> {
    if significant(tokens).count() > TYPE_TOKENS_MAX { Err(too_deep()) } else { Ok(()) }
}

fn too_deep() -> Report {
    Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
}

/// Keywords that chain as symbols do, or stand inside of a chain.
fn is_operator(keyword: Keyword) -> bool {
    matches!(
        keyword,
        Keyword::LIKE
            | Keyword::ILIKE
            | Keyword::SIMILAR
            | Keyword::IS
            | Keyword::NOT
            | Keyword::BETWEEN
            | Keyword::AT
            | Keyword::COLLATE
            | Keyword::EXCEPT
            | Keyword::INTERSECT
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(text: &str) -> bool {
        let tokens =
            sqlparser::tokenizer::Tokenizer::new(&sqlparser::dialect::PostgreSqlDialect {}, text)
                .tokenize_with_location();
        refuse_long_chains(&tokens.unwrap()).is_err()
    }

    #[test]
    fn dimensions_of_a_type_are_a_chain() {
        assert!(is_refused(&format!("select null::int{}", "[]".repeat(3_000))));
        assert!(!is_refused(&format!("select array[{}]", vec!["a[1][2]"; 3_000].join(", "))));
    }

    #[test]
    fn chains_end_at_commas_and_clauses() {
        let sum = |count: usize| vec!["1"; count].join("+");
        assert!(is_refused(&format!("select {}", sum(3_000))));
        assert!(is_refused(&format!("select {}({})", "1+".repeat(1_500), sum(1_500))));
        assert!(!is_refused(&format!("select {}, {}", sum(1_500), sum(1_500))));
        assert!(!is_refused(&format!("select 1 where {}", vec!["a = 1"; 5_000].join(" or "))));
        assert!(!is_refused(&vec!["select 1+1"; 5_000].join(" union all ")));
    }
}
