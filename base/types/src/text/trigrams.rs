//! The trigrams of pg_trgm: each three consecutive characters of a word in lower case, with two
//! spaces before it and one after it.

use std::collections::{BTreeSet, HashMap};

use common::tasks::interrupt;
use common::unicode::is_letter;

use crate::text::letters::{Letters, characters};

/// Three characters.
pub type Trigram = [char; 3];

fn is_word_character(c: char) -> bool {
    is_letter(c) || c.is_ascii_digit()
}

/// The trigrams of the words among some characters, in order. `None` is a wildcard, at which a word
/// is split without padding.
fn of_characters(characters: impl Iterator<Item = Option<char>>) -> Vec<Trigram> {
    let (mut trigrams, mut last) = (Vec::new(), [Some(' '); 2]);
    for next in characters.chain([Some(' ')]) {
        let next = next.map(|c| if is_word_character(c) { Letters::All.lower(c) } else { ' ' });
        if let ([Some(a), Some(b)], Some(c)) = (last, next)
            && (b != ' ' || c != ' ')
        {
            trigrams.push([a, b, c]);
        }
        last = if next == Some(' ') { [next; 2] } else { [last[1], next] };
    }
    trigrams
}

fn in_order(text: &str) -> Vec<Trigram> {
    of_characters(characters(text).map(Some))
}

/// The distinct trigrams of a text.
pub fn trigrams(text: &str) -> BTreeSet<Trigram> {
    in_order(text).into_iter().collect()
}

/// Trigrams that every text has which matches a pattern of LIKE or ILIKE.
pub fn of_pattern(pattern: &str) -> Vec<Trigram> {
    let mut rest = pattern.chars();
    of_characters(std::iter::from_fn(|| match rest.next()? {
        '%' | '_' => Some(None),
        '\\' => Some(rest.next()),
        plain => Some(Some(plain)),
    }))
}

fn share(common: usize, of_one: usize, of_other: usize) -> f32 {
    if common == 0 { 0.0 } else { common as f32 / (of_one + of_other - common) as f32 }
}

/// The share of all their trigrams that both texts have.
pub fn similarity(a: &str, b: &str) -> f32 {
    let (a, b) = (trigrams(a), trigrams(b));
    share(a.intersection(&b).count(), a.len(), b.len())
}

/// A span of a text's trigrams, compared with those that are wanted.
#[derive(Clone, Copy, Default)]
struct Extent {
    first: usize,
    distinct: usize,
    common: usize,
}

/// The greatest similarity between `words` and a span of `text`; with `is_strict`, a span of
/// whole words.
///
/// As in PostgreSQL, the beginning of the span only moves forward, so a better span that
/// overlaps an earlier best one can be missed.
pub fn word_similarity(words: &str, text: &str, is_strict: bool) -> f32 {
    let (wanted, found) = (trigrams(words), in_order(text));
    let score = |extent: &Extent| share(extent.common, wanted.len(), extent.distinct);
    let start = if is_strict {
        0
    } else {
        found.iter().position(|trigram| wanted.contains(trigram)).unwrap_or(found.len())
    };
    let (mut extent, mut best) = (Extent { first: start, ..Extent::default() }, 0.0_f32);
    let mut latest: HashMap<Trigram, usize> = HashMap::new();
    for (last, trigram) in found.iter().enumerate().skip(start) {
        if latest.insert(*trigram, last).is_none_or(|earlier| earlier < extent.first) {
            extent.distinct += 1;
            extent.common += usize::from(wanted.contains(trigram));
        }
        if if is_strict { trigram[2] != ' ' } else { !wanted.contains(trigram) } {
            continue;
        }
        let mut shorter = extent;
        for (at, dropped) in found.iter().enumerate().take(last).skip(extent.first) {
            interrupt::tick();
            let is_gone = latest.get(dropped) == Some(&at);
            shorter.first = at + 1;
            shorter.distinct -= usize::from(is_gone);
            shorter.common -= usize::from(is_gone && wanted.contains(dropped));
            if (!is_strict || dropped[2] == ' ') && score(&shorter) > score(&extent) {
                extent = shorter;
            }
        }
        best = best.max(score(&extent));
    }
    best
}
