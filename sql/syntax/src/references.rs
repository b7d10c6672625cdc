//! Finds the references by oid ([`common::ids::Oid::reference`]) in the text of a stored
//! definition.

use common::ids::REFERENCE;
use sqlparser::tokenizer::Token;

use crate::lexer::{Origin, span_of, tokenize};

/// The text before the first reference, and what follows the opening quote and the marker of each.
/// The same characters inside of a string are data.
pub fn split_at_references(text: &str) -> Vec<&str> {
    let tokens = text.contains(REFERENCE).then(|| tokenize(text, Origin::Stored).ok()).flatten();
    let (mut parts, mut from) = (Vec::new(), 0);
    for token in tokens.iter().flat_map(|(tokens, _)| tokens).filter(
        |token| matches!(&token.token, Token::Word(word) if word.value.starts_with(REFERENCE)),
    ) {
        let at = span_of(token).start();
        parts.push(text.get(from..at).unwrap_or_default());
        from = at + '"'.len_utf8() + REFERENCE.len_utf8();
    }
    parts.push(text.get(from..).unwrap_or_default());
    parts
}
