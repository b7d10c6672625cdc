//! Half-open ranges of keys.

use bytes::Bytes;

/// The keys at or above `lo` and below `hi`; `hi` of `None` is open.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRange {
    pub lo: Bytes,
    pub hi: Option<Bytes>,
}

impl KeyRange {
    /// All keys.
    pub fn all() -> Self {
        Self { lo: Bytes::new(), hi: None }
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        let mut buffer = Vec::with_capacity(2 * prefix.len());
        buffer.extend_from_slice(prefix);
        Self::owned_prefix(buffer)
    }

    /// The same, with both bounds in the prefix's buffer.
    pub fn owned_prefix(mut prefix: Vec<u8>) -> Self {
        let Some(last) = prefix.iter().rposition(|&byte| byte != u8::MAX) else {
            return Self { lo: prefix.into(), hi: None };
        };
        let length = prefix.len();
        prefix.extend_from_within(..=last);
        prefix[length + last] += 1;
        let mut hi = Bytes::from(prefix);
        Self { lo: hi.split_to(length), hi: Some(hi) }
    }

    /// One key.
    pub fn point(key: &[u8]) -> Self {
        let mut hi = key.to_vec();
        hi.push(0);
        Self { lo: Bytes::copy_from_slice(key), hi: Some(hi.into()) }
    }

    /// Whether the key is inside.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.lo.as_ref() <= key && self.hi.as_ref().is_none_or(|hi| key < hi.as_ref())
    }

    /// Whether no key can be inside.
    pub fn is_empty(&self) -> bool {
        self.hi.as_ref().is_some_and(|hi| hi <= &self.lo)
    }

    /// The keys that are in both.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Self {
        let lo = self.lo.clone().max(other.lo.clone());
        let hi = match (&self.hi, &other.hi) {
            (Some(a), Some(b)) => Some(a.clone().min(b.clone())),
            (Some(one), None) | (None, Some(one)) => Some(one.clone()),
            (None, None) => None,
        };
        Self { lo, hi }
    }
}

/// The least key above every key that begins with `prefix`; `None` when there is none.
pub fn successor(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    let mut next = prefix[..=last].to_vec();
    next[last] += 1;
    Some(next.into())
}

/// The keys that are in a range of each list; both are as [`normalise`] leaves them, and so is the
/// result.
pub fn intersection(a: &[KeyRange], b: &[KeyRange]) -> Vec<KeyRange> {
    let (mut at_a, mut at_b) = (0, 0);
    let mut both = Vec::new();
    while let (Some(first), Some(second)) = (a.get(at_a), b.get(at_b)) {
        both.push(first.intersect(second));
        // The one that ends first meets nothing further.
        let first_ends =
            first.hi.as_ref().is_some_and(|end| second.hi.as_ref().is_none_or(|other| end < other));
        if first_ends { at_a += 1 } else { at_b += 1 }
    }
    both.retain(|range| !range.is_empty());
    both
}

/// Sorts ranges, drops empty ones, and joins those that touch.
pub fn normalise(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_by(|a, b| a.lo.cmp(&b.lo));
    let mut merged: Vec<KeyRange> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match merged.last_mut() {
            Some(last) if last.hi.as_ref().is_none_or(|hi| *hi >= range.lo) => {
                last.hi = match (last.hi.take(), range.hi) {
                    (Some(a), Some(b)) => Some(a.max(b)),
                    _ => None,
                };
            }
            _ => merged.push(range),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(proptest::sample::select(vec![0, 1, 254, 255]), 0..4)
    }

    proptest! {
        #[test]
        fn a_prefix_range_holds_the_keys_that_begin_with_it(prefix in bytes(), key in bytes()) {
            prop_assert_eq!(KeyRange::prefix(&prefix).contains(&key), key.starts_with(&prefix));
        }
    }
}
