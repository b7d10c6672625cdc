//! Quoted identifiers and literals: writing them, and reading dotted names.

use std::sync::LazyLock;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::text::keywords::keywords;

/// Words that are no identifiers without quotes: all of PostgreSQL's keywords but the unreserved
/// ones, in order.
static QUOTED_WORDS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    keywords().filter(|(_, class, _)| *class != "U").map(|(word, ..)| word).collect()
});

/// An identifier as SQL reads it, in quotes where it needs them.
pub fn quote_ident(name: &str) -> String {
    let plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
        && QUOTED_WORDS.binary_search(&name).is_err();
    if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// A literal as SQL reads it; with backslashes it has an E before it.
pub fn quote_literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if quoted.contains('\\') {
        format!("E'{}'", quoted.replace('\\', "\\\\"))
    } else {
        format!("'{quoted}'")
    }
}

fn starts_identifier(c: char) -> bool {
    c.is_ascii_alphabetic() || c == '_' || !c.is_ascii()
}

fn continues_identifier(c: char) -> bool {
    starts_identifier(c) || c.is_ascii_digit() || c == '$'
}

fn is_whitespace(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

/// The parts of a dotted name; bare ones folded to small letters. What follows the name is refused
/// if `strict`.
pub fn parse_ident(text: &str, strict: bool) -> Result<Vec<String>, ValueError> {
    let refused = |detail: Option<&str>| ValueError::Other {
        sqlstate: SqlState::INVALID_PARAMETER_VALUE,
        message: format!("string is not a valid identifier: \"{text}\""),
        detail: detail.map(str::to_owned),
        hint: None,
    };
    let _reserved = crate::size::reserve_array(text.matches('.').count(), text.len())?;
    let mut parts = Vec::new();
    let mut rest = text.trim_start_matches(is_whitespace);
    let mut after_dot = false;
    loop {
        interrupt::tick();
        if let Some(quoted) = rest.strip_prefix('"') {
            let (name, after) = quoted_part(quoted)
                .ok_or_else(|| refused(Some("String has unclosed double quotes.")))?;
            if name.is_empty() {
                return Err(refused(Some("Quoted identifier must not be empty.")));
            }
            parts.push(name);
            rest = after;
        } else if rest.starts_with(starts_identifier) {
            let end = rest.find(|c| !continues_identifier(c)).unwrap_or(rest.len());
            parts.push(rest[..end].to_ascii_lowercase());
            rest = &rest[end..];
        } else if rest.starts_with('.') {
            return Err(refused(Some("No valid identifier before \".\".")));
        } else {
            return Err(refused(after_dot.then_some("No valid identifier after \".\".")));
        }
        rest = rest.trim_start_matches(is_whitespace);
        if let Some(after) = rest.strip_prefix('.') {
            after_dot = true;
            rest = after.trim_start_matches(is_whitespace);
        } else if rest.is_empty() || !strict {
            return Ok(parts);
        } else {
            return Err(refused(None));
        }
    }
}

/// What comes before the closing quote, and what follows it.
fn quoted_part(text: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut rest = text;
    loop {
        let at = rest.find('"')?;
        name.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        match rest.strip_prefix('"') {
            Some(after) => {
                name.push('"');
                rest = after;
            }
            None => return Some((name, rest)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_are_in_order() {
        assert!(QUOTED_WORDS.is_sorted());
    }
}
