//! `WHERE CURRENT OF cursor` in UPDATE and DELETE.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::tokens::is_keyword;

/// The function that stands for CURRENT OF in a condition; its argument is the cursor's name.
pub const CURRENT_OF: &str = "\u{1}current of";

/// `WHERE CURRENT OF c` is said as a call of [`CURRENT_OF`].
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for positions in significant.windows(4).rev() {
        let is_it = [Keyword::WHERE, Keyword::CURRENT, Keyword::OF]
            .iter()
            .zip(positions)
            .all(|(word, at)| is_keyword(&tokens[*at], *word));
        let Token::Word(word) = &tokens[positions[3]].token else { continue };
        if !is_it {
            continue;
        }
        let name = if word.quote_style.is_some() {
            word.value.clone()
        } else {
            word.value.to_ascii_lowercase()
        };
        let span = tokens[positions[3]].span;
        let call = [
            Token::Whitespace(Whitespace::Space),
            Token::make_word(CURRENT_OF, Some('"')),
            Token::LParen,
            Token::SingleQuotedString(name),
            Token::RParen,
        ];
        tokens.splice(positions[1]..=positions[3], call.map(|token| TokenWithSpan { token, span }));
    }
}
