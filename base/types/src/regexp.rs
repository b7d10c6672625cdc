//! PostgreSQL's regular expressions: compiled, cached, and matched.
//!
//! An expression is parsed ([`crate::regexp::parser`]) and searched for by the `regex` crates.
//! These take the first match in the order of branches, and know neither lookaround nor back
//! references. Where that could show, they only determine where a match may begin, and
//! [`crate::regexp::groups`] does the rest.

mod automaton;
mod brackets;
pub mod functions;
mod groups;
pub mod literals;
mod long_search;
mod nfa_search;
mod parser;
mod posix;
mod syntax;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use regex_automata::{Anchored, Input, meta};
use regex_syntax::hir::Hir;

use crate::error::ValueError;
use crate::regexp::automaton::Budget;
use crate::regexp::groups::CaptureResolver;
use crate::regexp::parser::{Options, Parsed, parse, too_complex};
use crate::regexp::syntax::{Node, Preference};
use crate::text::letters::Letters;
use crate::text::strings::BYTES_PER_TICK;
use long_search::LongSearcher;
use nfa_search::NfaSearcher;

/// A thread keeps so many compiled expressions.
const CACHED_MAX: usize = 32;
/// Bytes that a compiled expression may take.
const COMPILED_MAX: usize = 64 << 20;
/// What the trees of an expression take for each of its bytes, about.
const TREE_BYTES_PER_BYTE: usize = 400;
/// The search for one match visits no more states: some seconds' work.
const STEPS_MAX: usize = 1 << 30;
/// The length of a text times the size of the expression, both in bytes, up to which a search needs
/// no interruption point: at worst 0.1 s.
const SHORT_SEARCH_MAX: usize = 1 << 30;
const WORK_PER_TICK: usize = 1 << 14;
/// The expanded size up to which an expression is compiled in some milliseconds.
const SHORT_COMPILE_MAX: usize = 1 << 13;

/// The letters of a function's flags argument.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Flags {
    options: Options,
    /// All matches.
    pub global: bool,
}

impl Flags {
    /// Reads the letters.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        let mut flags = Self::default();
        for letter in text.chars() {
            if letter == 'g' {
                flags.global = true;
            } else if !flags.options.apply(letter) {
                let message = format!("invalid regular expression option: \"{letter}\"");
                return Err(ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
        Ok(flags)
    }

    /// Those of `like_regex` in paths: by its letters, of which PostgreSQL's own functions
    /// understand other things.
    pub(crate) fn of_path(letters: &str) -> Self {
        let has = |letter: char| letters.contains(letter);
        let literal = has('q');
        let options = Options {
            ignores_case: has('i'),
            newline_stops: !literal && !has('s'),
            newline_anchors: !literal && has('m'),
            literal,
            ..Options::default()
        };
        Self { options, global: false }
    }

    /// The same in a collation that knows these letters.
    #[must_use]
    pub fn with_letters(self, letters: Letters) -> Self {
        Self { options: Options { letters, ..self.options }, ..self }
    }

    /// What `~*` asks for.
    pub fn ignoring_case() -> Self {
        Self { options: Options { ignores_case: true, ..Options::default() }, global: false }
    }
}

/// A compiled expression.
pub struct Regexp {
    parsed: Parsed,
    searcher: meta::Regex,
    /// The searcher's size in bytes.
    size: usize,
    /// Made for the first search that may take long; `None` when the expression has no lazy DFA.
    long_searcher: OnceLock<Option<LongSearcher>>,
    /// Made for the first long search that a lazy DFA cannot make.
    nfa_searcher: OnceLock<Option<NfaSearcher>>,
    /// Where the searcher finds something, there is a match.
    is_exact: bool,
    /// `None` where the searcher's match is the one. Made when it is first needed.
    resolver: Option<OnceLock<Result<CaptureResolver, ValueError>>>,
}

/// A match: the whole and its groups, as ranges of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Match {
    pub whole: Range<usize>,
    pub groups: Vec<Option<Range<usize>>>,
}

impl Regexp {
    /// A compiled expression from this thread's cache, or compiled now.
    pub fn cached(pattern: &str, flags: Flags) -> Result<Arc<Self>, ValueError> {
        thread_local! {
            static CACHE: RefCell<VecDeque<(String, Options, Arc<Regexp>)>> =
                const { RefCell::new(VecDeque::new()) };
        }
        CACHE.with_borrow_mut(|cache| {
            let at = cache
                .iter()
                .position(|(text, options, _)| text == pattern && *options == flags.options);
            if let Some(entry) = at.and_then(|at| cache.remove(at)) {
                let found = Arc::clone(&entry.2);
                cache.push_front(entry);
                return Ok(found);
            }
            let compiled = Arc::new(Self::compile(pattern, flags)?);
            cache.truncate(CACHED_MAX - 1);
            cache.push_front((pattern.to_owned(), flags.options, Arc::clone(&compiled)));
            Ok(compiled)
        })
    }

    /// Compiles an expression.
    pub fn compile(pattern: &str, flags: Flags) -> Result<Self, ValueError> {
        let _reserved =
            crate::size::reserve_memory(pattern.len().saturating_mul(TREE_BYTES_PER_BYTE))?;
        let parsed = parse(pattern, flags.options)?;
        let is_exact = !parsed
            .node
            .has(&|node| matches!(node, Node::Look { .. } | Node::BackReference { .. }));
        let is_plain = is_exact && !parsed.node.has(&is_choice);
        let searcher = compiled(&parsed.node, is_plain, |expression| {
            let config = meta::Config::new()
                .nfa_size_limit(Some(COMPILED_MAX))
                .hybrid_cache_capacity(COMPILED_MAX / 8);
            meta::Builder::new().configure(config).build_from_hir(expression).ok()
        });
        let searcher = searcher.ok_or_else(too_complex)?;
        interrupt::check();
        let (size, long_searcher, nfa_searcher) =
            (searcher.memory_usage(), OnceLock::new(), OnceLock::new());
        Ok(Self {
            searcher,
            size,
            long_searcher,
            nfa_searcher,
            is_exact,
            resolver: (!is_plain).then(OnceLock::new),
            parsed,
        })
    }

    /// How many groups the expression has.
    pub fn groups(&self) -> usize {
        self.parsed.groups
    }

    /// Whether it matches anywhere.
    pub fn is_match(&self, text: &str) -> Result<bool, ValueError> {
        let input = Input::new(text).earliest(true);
        let is_found = if self.may_take_long(&input) {
            self.search(&input).is_some()
        } else {
            self.searcher.is_match(text)
        };
        Ok(is_found && (self.is_exact || self.find_at(text, 0)?.is_some()))
    }

    /// The first match that begins at or after a byte; 2201B when the search takes too long.
    pub fn find_at(&self, text: &str, mut start: usize) -> Result<Option<Match>, ValueError> {
        let Some(resolver) = &self.resolver else {
            return Ok(self.find_plain(&Input::new(text).range(start..)));
        };
        let resolver = resolver
            .get_or_init(|| CaptureResolver::new(&self.parsed))
            .as_ref()
            .map_err(Clone::clone)?;
        let budget = Budget::new(STEPS_MAX);
        while let Some(candidate) = self.search(&Input::new(text).range(start..)) {
            budget.spend(candidate.len())?;
            if let Some(found) = resolver.match_at(text, candidate.start, &budget)? {
                return Ok(Some(found));
            }
            let Some(passed) = text[candidate.start..].chars().next() else { break };
            start = candidate.start + passed.len_utf8();
        }
        Ok(None)
    }

    fn search(&self, input: &Input<'_>) -> Option<Range<usize>> {
        if !self.may_take_long(input) {
            return self.searcher.search(input).map(|found| found.range());
        }
        self.search_by_dfa(input)
            .unwrap_or_else(|| self.search_groups(input).map(|found| found.whole))
    }

    fn find_plain(&self, input: &Input<'_>) -> Option<Match> {
        if self.groups() == 0 {
            return Some(Match { whole: self.search(input)?, groups: Vec::new() });
        }
        match self.may_take_long(input).then(|| self.search_by_dfa(input)).flatten() {
            Some(whole) => self.search_groups(&input.clone().range(whole?).anchored(Anchored::Yes)),
            None => self.search_groups(input),
        }
    }

    /// Whether a search needs interruption points inside. This is the one before it.
    fn may_take_long(&self, input: &Input<'_>) -> bool {
        let work = input.get_span().len().saturating_mul(self.size);
        interrupt::ticks(1 + input.get_span().len() / BYTES_PER_TICK + work / WORK_PER_TICK);
        work > SHORT_SEARCH_MAX
    }

    /// The result of a long search; `None` when a lazy DFA cannot decide.
    fn search_by_dfa(&self, input: &Input<'_>) -> Option<Option<Range<usize>>> {
        self.long_searcher
            .get_or_init(|| compiled(&self.parsed.node, self.resolver.is_none(), LongSearcher::new))
            .as_ref()?
            .search(input)
    }

    fn search_groups(&self, input: &Input<'_>) -> Option<Match> {
        let with_groups = |group: &dyn Fn(usize) -> Option<Range<usize>>| {
            Some(Match { whole: group(0)?, groups: (1..=self.groups()).map(group).collect() })
        };
        if self.may_take_long(input)
            && let Some(searcher) = self.nfa_searcher.get_or_init(|| {
                compiled(&self.parsed.node, self.resolver.is_none(), NfaSearcher::new)
            })
        {
            let slots = searcher.search(input)?;
            let slot = |index: usize| slots.get(index).copied().flatten();
            return with_groups(&|number| Some(slot(2 * number)?..slot(2 * number + 1)?));
        }
        let mut captures = self.searcher.create_captures();
        self.searcher.search_captures(input, &mut captures);
        with_groups(&|number| captures.get_group(number).map(|span| span.range()))
    }
}

/// What `compile` makes of an expression. The `regex` crates' compiler has no interruption point.
fn compiled<T: Send + 'static>(node: &Node, greedy: bool, compile: fn(&Hir) -> T) -> T {
    let expression = node.to_hir(greedy);
    if node.expanded_size() <= SHORT_COMPILE_MAX {
        compile(&expression)
    } else {
        interrupt::detached(move || compile(&expression))
    }
}

/// Whether the first match in the order of branches may be another one than PostgreSQL's. Where
/// only single characters are repeated, all greedily, one match has each part end at least as late
/// as any other has it, and both rules find that one.
fn is_choice(node: &Node) -> bool {
    match node {
        Node::Branches(_) => true,
        Node::Repeat { inner, preference, .. } => {
            *preference == Some(Preference::Shortest) || !matches!(**inner, Node::Atom(_))
        }
        _ => false,
    }
}
