//! Positions in SQL text.

pub use tree::Span;

/// One-based position in characters of a byte offset.
pub fn char_position(text: &str, offset: usize) -> u32 {
    let before = text.get(..offset).map_or(0, |t| t.chars().count());
    u32::try_from(before + 1).unwrap_or(u32::MAX)
}
