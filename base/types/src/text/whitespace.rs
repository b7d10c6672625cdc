//! The whitespace that input functions skip: the six ASCII characters, and no Unicode spaces.

/// C's isspace.
pub(crate) fn is_space(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == 0x0b
}

/// The text without leading and trailing whitespace.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_ascii() && is_space(c as u8))
}
