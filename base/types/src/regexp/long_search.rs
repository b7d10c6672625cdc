//! Searches that may take long. The `regex` crates' own search cannot be interrupted, so their lazy
//! DFA is driven here one byte at a time: forwards to find where the match ends, then backwards to
//! find where it begins.

use std::ops::Range;
use std::sync::Mutex;

use common::tasks::interrupt;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::Hir;

use super::COMPILED_MAX;

/// Bytes that are read between two interruption points. Each may cost a pass over the whole
/// expression.
const BYTES_PER_CHECK: usize = 64;

/// Finds the same match as the `regex` crates do.
pub(super) struct LongSearcher {
    forward: DFA,
    backward: DFA,
    /// The states that earlier searches have built.
    caches: Mutex<Option<[Cache; 2]>>,
}

impl LongSearcher {
    pub(super) fn new(expression: &Hir) -> Option<Self> {
        let build = |is_backward: bool, kind: MatchKind| {
            let config =
                thompson::Config::new().which_captures(WhichCaptures::None).reverse(is_backward);
            let nfa =
                thompson::Compiler::new().configure(config).build_from_hir(expression).ok()?;
            interrupt::check();
            let config = DFA::config().match_kind(kind).unicode_word_boundary(true);
            let config = config.cache_capacity(COMPILED_MAX / 8).skip_cache_capacity_check(true);
            DFA::builder().configure(config).build_from_nfa(nfa).ok()
        };
        Some(Self {
            forward: build(false, MatchKind::LeftmostFirst)?,
            backward: build(true, MatchKind::All)?,
            caches: Mutex::default(),
        })
    }

    /// The match, if there is one. The outer `None` means that a lazy DFA cannot decide: it knows
    /// word boundaries only in ASCII text.
    pub(super) fn search(&self, input: &Input<'_>) -> Option<Option<Range<usize>>> {
        let kept = self.caches.lock().ok()?.take();
        let mut caches =
            kept.unwrap_or_else(|| [self.forward.create_cache(), self.backward.create_cache()]);
        let found = self.search_with(input, &mut caches);
        *self.caches.lock().ok()? = Some(caches);
        found
    }

    fn search_with(
        &self,
        input: &Input<'_>,
        [forward, backward]: &mut [Cache; 2],
    ) -> Option<Option<Range<usize>>> {
        let (text, from) = (input.haystack(), input.start());
        let state = self.forward.start_state_forward(forward, input).ok()?;
        let bytes = text[from..].iter().copied().map(Some).chain([None]);
        let Some(length) =
            matched_bytes(&self.forward, forward, state, bytes, input.get_earliest())?
        else {
            return Some(None);
        };
        let end = from + length;
        let state = self
            .backward
            .start_state_reverse(
                backward,
                &Input::new(text).range(from..end).anchored(Anchored::Yes),
            )
            .ok()?;
        let bytes =
            text[from..end].iter().rev().copied().map(Some).chain([text[..from].last().copied()]);
        let start = end - matched_bytes(&self.backward, backward, state, bytes, false)??;
        // An empty match inside a character is none.
        input.is_char_boundary(start).then_some(Some(start..end))
    }
}

/// How many of the bytes lead to the last match, or to the first one. A DFA reports a match one
/// byte late, so `bytes` ends with the byte after those to be searched; `None` is the end of the
/// text.
fn matched_bytes(
    dfa: &DFA,
    cache: &mut Cache,
    mut state: LazyStateID,
    bytes: impl Iterator<Item = Option<u8>>,
    stops_at_first: bool,
) -> Option<Option<usize>> {
    let mut matched = None;
    for (count, byte) in bytes.enumerate() {
        if count.is_multiple_of(BYTES_PER_CHECK) {
            interrupt::check();
        }
        state = match byte {
            Some(byte) => dfa.next_state(cache, state, byte).ok()?,
            None => dfa.next_eoi_state(cache, state).ok()?,
        };
        if state.is_quit() {
            return None;
        }
        if state.is_match() {
            matched = Some(count);
        }
        if state.is_dead() || stops_at_first && matched.is_some() {
            break;
        }
    }
    Some(matched)
}
