//! Removing accents, and spelling ligatures and typographic signs in ASCII.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::text::letters::characters;

static RULES: LazyLock<HashMap<char, &'static str>> = LazyLock::new(|| {
    let rule = |rule: &'static str| {
        let (code, replacement) = rule.split_once('=')?;
        Some((char::from_u32(u32::from_str_radix(code, 16).ok()?)?, replacement))
    };
    include_str!("unaccent.txt")
        .lines()
        .skip(1)
        .flat_map(str::split_ascii_whitespace)
        .filter_map(rule)
        .collect()
});

/// The text without accents; `None` if it has none.
pub fn unaccent(text: &str) -> Option<String> {
    if text.is_ascii() {
        return None;
    }
    let mut plain = String::with_capacity(text.len());
    for character in characters(text) {
        match RULES.get(&character) {
            Some(replacement) => plain.push_str(replacement),
            None => plain.push(character),
        }
    }
    (plain != text).then_some(plain)
}
