//! `@@`: whether a query holds.
//!
//! Outside a phrase an operand is true or false. Within one, each part of the query has the set of
//! positions where a match of it ends.

use std::collections::BTreeSet;

use common::tasks::interrupt;

use crate::text_search::document::Document;
use crate::text_search::query::{Connective, Item, Node, Operand, Query};

/// Where an operand occurs; `None`: somewhere, in a lexeme without positions.
pub(super) type Occurrences = Option<BTreeSet<u32>>;

/// Where matches end.
#[derive(Default)]
struct Ends {
    word_numbers: BTreeSet<u32>,
    /// They end everywhere but there.
    is_complement: bool,
    /// From the first position of a match to its last.
    width: u32,
}

impl Ends {
    fn is_nowhere(&self) -> bool {
        self.word_numbers.is_empty() && !self.is_complement
    }

    fn complement(self) -> Self {
        Self { is_complement: !self.is_complement, ..self }
    }

    /// The same matches, ending later by `more` positions.
    fn shifted(self, more: u32) -> Self {
        Self {
            word_numbers: self
                .word_numbers
                .into_iter()
                .map(|word_number| word_number.saturating_add(more))
                .collect(),
            ..self
        }
    }

    fn intersection(&self, other: &Self, width: u32) -> Self {
        let word_numbers = match (self.is_complement, other.is_complement) {
            (false, false) => &self.word_numbers & &other.word_numbers,
            (false, true) => &self.word_numbers - &other.word_numbers,
            (true, false) => &other.word_numbers - &self.word_numbers,
            (true, true) => &self.word_numbers | &other.word_numbers,
        };
        Self { word_numbers, is_complement: self.is_complement && other.is_complement, width }
    }
}

/// The ends of two parts under an operator; `None` where positions are missing.
fn combined(connective: Connective, left: Option<Ends>, right: Option<Ends>) -> Option<Ends> {
    if connective != Connective::Or && left.iter().chain(&right).any(Ends::is_nowhere) {
        return Some(Ends::default());
    }
    let (left, right) = (left?, right?);
    if let Connective::FollowedBy(distance) = connective {
        let more = right.width.saturating_add(distance.into());
        let width = left.width.saturating_add(more);
        return Some(left.shifted(more).intersection(&right, width));
    }
    // Both begin in the same position, and are as wide as the wider one.
    let [of_left, of_right] =
        [&left, &right].map(|ends| if ends.is_nowhere() { 0 } else { ends.width });
    let width = of_left.max(of_right);
    let (left, right) = (left.shifted(width - of_left), right.shifted(width - of_right));
    Some(match connective {
        Connective::Or => left.complement().intersection(&right.complement(), width).complement(),
        _ => left.intersection(&right, width),
    })
}

/// For each item, whether it is an operand of FOLLOWED BY or a part of one.
fn within_phrases(query: &Query) -> Vec<bool> {
    let (mut within, mut expected) = (vec![false; query.items.len()], vec![false]);
    for (item, is_within) in query.items.iter().zip(&mut within).rev() {
        *is_within = expected.pop().unwrap_or(false);
        match item {
            Item::Operand(_) => {}
            Item::Not => expected.push(*is_within),
            Item::Binary(connective) => {
                expected.extend([*is_within || matches!(connective, Connective::FollowedBy(_)); 2])
            }
        }
    }
    within
}

/// Whether a query holds, given where its operands occur; these come with their indexes.
pub(super) fn holds(
    query: &Query,
    mut occurrences: impl FnMut(usize, &Operand) -> Occurrences,
) -> bool {
    let within = within_phrases(query);
    let result = query.fold(|at, node| {
        let ends = match node {
            Node::Operand(operand) => match occurrences(at, operand) {
                None if !within[at] => Some(Ends::default().complement()),
                word_numbers => {
                    word_numbers.map(|word_numbers| Ends { word_numbers, ..Ends::default() })
                }
            },
            Node::Not(ends) => Option::map(ends, Ends::complement),
            Node::Binary(connective, left, right) => combined(connective, left, right),
        };
        // True is everywhere, and false is nowhere.
        if within[at] {
            ends
        } else {
            Some(Ends {
                is_complement: ends.is_some_and(|ends| !ends.is_nowhere()),
                ..Ends::default()
            })
        }
    });
    result.flatten().is_some_and(|ends| !ends.is_nowhere())
}

/// `document @@ query`.
pub fn matches(document: &Document<'_>, query: &Query) -> bool {
    holds(query, |_, operand| {
        let lexemes = document.find(&operand.text, operand.is_prefix);
        interrupt::ticks(lexemes.len());
        let positions = lexemes
            .iter()
            .flat_map(|lexeme| &lexeme.positions)
            .filter(|position| operand.accepts(position.weight));
        lexemes
            .iter()
            .all(|lexeme| !lexeme.positions.is_empty())
            .then(|| positions.map(|position| position.word_number.into()).collect())
    })
}

/// Whether a query holds in a span of a document, given as the positions of operands, by the
/// operands' indexes.
pub(super) fn holds_among(
    query: &Query,
    found: impl Iterator<Item = (usize, u16)> + Clone,
) -> bool {
    holds(query, |at, _| {
        Some(
            found
                .clone()
                .inspect(|_| interrupt::tick())
                .filter(|(operand, _)| *operand == at)
                .map(|(_, word_number)| word_number.into())
                .collect(),
        )
    })
}
