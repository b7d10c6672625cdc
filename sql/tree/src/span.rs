//! Positions in SQL text.

use common::error::Report;

/// Where in its source a node was parsed.
///
/// All spans are equal, so that trees compare by their structure alone.
#[derive(Clone, Copy, Default, Eq)]
pub struct Span {
    start: u32,
    end: u32,
    /// That of the first character, from 1; 0 for none.
    position: u32,
}

impl Span {
    /// The span of a node that was built and not parsed.
    pub const NONE: Self = Self { start: 0, end: 0, position: 0 };

    /// From the offsets of its bytes, and the position of its first character.
    pub fn new(start: u64, end: u64, position: u64) -> Self {
        let narrow = |number| u32::try_from(number).unwrap_or(u32::MAX);
        Self { start: narrow(start), end: narrow(end), position: narrow(position) }
    }

    /// From its start to the end of another.
    pub fn to(self, last: Self) -> Self {
        Self { end: last.end, ..self }
    }

    /// The same text, with the position of another span.
    pub fn positioned(self, first: Self) -> Self {
        Self { position: first.position, ..self }
    }

    /// The offset of the first byte.
    pub fn start(self) -> usize {
        self.start as usize
    }

    /// The offset after the last byte.
    pub fn end(self) -> usize {
        self.end as usize
    }

    /// The position of the first character, as errors report it. A node has none if it was built,
    /// or parsed from a stored definition.
    pub fn position(self) -> Option<u32> {
        (self.position > 0).then_some(self.position)
    }

    /// An error at this position, unless it has another.
    pub fn locate(self, error: impl Into<Report>) -> Report {
        error.into().with(|report| report.position = report.position.or(self.position()))
    }

    /// The text of the node.
    pub fn text(self, source: &str) -> &str {
        source.get(self.start()..self.end()).unwrap_or_default()
    }
}

impl PartialEq for Span {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl std::fmt::Debug for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}..{}", self.start, self.end)
    }
}
