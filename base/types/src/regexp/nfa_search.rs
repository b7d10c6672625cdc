//! Long searches that a lazy DFA cannot make: those for groups, and for word boundaries in text
//! that is not ASCII.
//!
//! All paths through the NFA are followed at once, one byte at a time, in the order of their
//! priority. Of two paths that meet, the earlier one goes on.

use std::rc::Rc;

use common::tasks::interrupt;
use regex_automata::nfa::thompson::{Compiler, NFA, State};
use regex_automata::util::prefilter::Prefilter;
use regex_automata::util::primitives::StateID;
use regex_automata::{Input, MatchKind};
use regex_syntax::hir::Hir;

/// Slots that are copied in the time of one [`interrupt::tick`].
const SLOTS_PER_TICK: usize = 16;

/// Where each group begins and ends; group 0 is the whole match.
pub(super) type Slots = Rc<[Option<usize>]>;

/// Finds the same match and groups as the `regex` crates do.
pub(super) struct NfaSearcher {
    nfa: NFA,
    /// Finds the positions where a match may begin.
    prefilter: Option<Prefilter>,
}

impl NfaSearcher {
    pub(super) fn new(expression: &Hir) -> Option<Self> {
        let nfa = Compiler::new().build_from_hir(expression).ok()?;
        Some(Self {
            nfa,
            prefilter: Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, expression),
        })
    }

    /// The first match. The input's range begins and ends between characters.
    pub(super) fn search(&self, input: &Input<'_>) -> Option<Slots> {
        let is_anchored = input.get_anchored().is_anchored() || self.nfa.is_always_start_anchored();
        let unset: Slots = vec![None; self.nfa.group_info().slot_len()].into();
        let mut paths = Paths {
            nfa: &self.nfa,
            waiting: Vec::new(),
            following: Vec::new(),
            seen: vec![usize::MAX; self.nfa.states().len()],
        };
        let (mut at, mut found) = (input.start(), None);
        while at <= input.end() {
            let may_begin = found.is_none() && (at == input.start() || !is_anchored);
            if paths.following.is_empty() {
                match &self.prefilter {
                    _ if !may_begin => break,
                    Some(prefilter) if !is_anchored => {
                        at = prefilter.find(input.haystack(), (at..input.end()).into())?.start
                    }
                    _ => {}
                }
            }
            if may_begin && input.is_char_boundary(at) {
                paths.following.push((self.nfa.start_anchored(), Rc::clone(&unset)));
            }
            found = paths.step(input, at).or(found);
            if found.is_some() && input.get_earliest() {
                break;
            }
            at += 1;
        }
        found
    }
}

struct Paths<'a> {
    nfa: &'a NFA,
    /// The paths that have yet to read the current byte; the last has the highest priority.
    waiting: Vec<(StateID, Slots)>,
    /// The paths that have read it; the first has the highest priority.
    following: Vec<(StateID, Slots)>,
    /// Where each state was reached last.
    seen: Vec<usize>,
}

impl Paths<'_> {
    /// Reads the byte at `at`, and returns the match that ends before it. Paths of lower priority
    /// than that match end.
    fn step(&mut self, input: &Input<'_>, at: usize) -> Option<Slots> {
        let (nfa, byte) = (self.nfa, input.haystack()[..input.end()].get(at).copied());
        self.waiting.extend(self.following.drain(..).rev());
        while let Some((state, mut slots)) = self.waiting.pop() {
            if std::mem::replace(&mut self.seen[state.as_usize()], at) == at {
                continue;
            }
            interrupt::tick();
            match nfa.state(state) {
                State::ByteRange { trans } => self
                    .following
                    .extend(byte.filter(|b| trans.matches_byte(*b)).map(|_| (trans.next, slots))),
                State::Sparse(all) => self
                    .following
                    .extend(byte.and_then(|b| all.matches_byte(b)).map(|next| (next, slots))),
                State::Dense(all) => self
                    .following
                    .extend(byte.and_then(|b| all.matches_byte(b)).map(|next| (next, slots))),
                State::Look { look, next } => {
                    self.waiting.extend(
                        nfa.look_matcher()
                            .matches(*look, input.haystack(), at)
                            .then_some((*next, slots)),
                    );
                }
                State::Union { alternates } => self
                    .waiting
                    .extend(alternates.iter().rev().map(|next| (*next, Rc::clone(&slots)))),
                State::BinaryUnion { alt1, alt2 } => {
                    self.waiting.extend([(*alt2, Rc::clone(&slots)), (*alt1, slots)])
                }
                State::Capture { next, slot, .. } => {
                    interrupt::ticks(slots.len() / SLOTS_PER_TICK);
                    Rc::make_mut(&mut slots)[slot.as_usize()] = Some(at);
                    self.waiting.push((*next, slots));
                }
                State::Fail => {}
                State::Match { .. } => {
                    self.waiting.clear();
                    return Some(slots);
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use regex_automata::{Anchored, meta};

    use super::*;

    const PARTS: [&str; 12] = [
        "", "a", "(a*)", "(é+?)", "(a|aé)", "(é?a)*", "(.{1,2})", "([^a])?", r"\b", r"\B", "^", "$",
    ];
    const TEXTS: [&str; 6] = ["", "a", "aéa", "éé aaé", " éaéa a", "aa€é"];

    #[test]
    fn finds_what_the_regex_crates_find() {
        for pattern in PARTS
            .iter()
            .flat_map(|a| PARTS.iter().flat_map(move |b| PARTS.map(|c| format!("{a}{b}{c}"))))
        {
            let expression = regex_syntax::parse(&pattern).unwrap();
            let (ours, theirs) = (
                NfaSearcher::new(&expression).unwrap(),
                meta::Builder::new().build_from_hir(&expression).unwrap(),
            );
            let mut expected = theirs.create_captures();
            for (text, start) in TEXTS.into_iter().flat_map(|text| {
                text.char_indices().map(|(at, _)| at).chain([text.len()]).map(move |at| (text, at))
            }) {
                for anchored in [Anchored::No, Anchored::Yes] {
                    let input = Input::new(text).range(start..).anchored(anchored);
                    theirs.search_captures(&input, &mut expected);
                    let slots = expected.is_match().then(|| {
                        expected
                            .slots()
                            .iter()
                            .map(|slot| slot.map(|at| at.get()))
                            .collect::<Slots>()
                    });
                    assert_eq!(ours.search(&input), slots, "{pattern} in {input:?}");
                }
            }
        }
    }
}
