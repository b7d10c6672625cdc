//! All positions that a part of a regular expression can reach from one position, forwards or
//! backwards.
//!
//! The `regex` crates answer one match, and know no lookaround; [`crate::regexp::groups`] has to
//! choose among all. Here a back reference represents whatever its group could match.

use std::cell::Cell;
use std::sync::Arc;

use common::tasks::interrupt;
use regex_automata::util::look::{Look, LookMatcher};
use regex_syntax::hir::ClassUnicode;

use crate::error::ValueError;
use crate::regexp::parser::too_complex;
use crate::regexp::syntax::Node;

/// The state in which a match ends.
const ACCEPT: usize = 0;

/// How much work is left to compiling or to one search.
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    pub(crate) fn new(steps: usize) -> Self {
        Self(Cell::new(steps))
    }

    /// 2201B when there is not so much left.
    pub(crate) fn spend(&self, steps: usize) -> Result<(), ValueError> {
        interrupt::ticks(steps);
        self.0.set(self.0.get().checked_sub(steps).ok_or_else(too_complex)?);
        Ok(())
    }
}

/// Which way the text is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

/// A nondeterministic automaton in Thompson's construction.
pub(crate) struct Automaton {
    states: Vec<State>,
    entry: usize,
    direction: Direction,
}

/// The numbers are those of the states that follow.
enum State {
    Accept,
    Character(Arc<ClassUnicode>, usize),
    Assertion(Look, usize),
    Look { inner: Box<Automaton>, negated: bool, next: usize },
    Fork(Vec<usize>),
}

impl Automaton {
    /// Of parts that follow each other.
    pub(crate) fn new(
        parts: &[Node],
        direction: Direction,
        budget: &Budget,
    ) -> Result<Self, ValueError> {
        let mut automaton = Self { states: vec![State::Accept], entry: ACCEPT, direction };
        automaton.entry = automaton.add_all(parts, ACCEPT, budget)?;
        Ok(automaton)
    }

    /// The bytes of `text`, from `from` to `limit`, where a match from `from` ends; the nearest
    /// first.
    pub(crate) fn ends<'a>(
        &'a self,
        text: &'a str,
        from: usize,
        limit: usize,
        budget: &'a Budget,
    ) -> Ends<'a> {
        let seen = vec![usize::MAX; self.states.len()];
        Ends {
            automaton: self,
            text,
            at: from,
            limit,
            budget,
            waiting: vec![self.entry],
            following: Vec::new(),
            seen,
        }
    }

    fn add_all(
        &mut self,
        parts: &[Node],
        next: usize,
        budget: &Budget,
    ) -> Result<usize, ValueError> {
        match self.direction {
            Direction::Forward => {
                parts.iter().try_rfold(next, |next, part| self.add(part, next, budget))
            }
            Direction::Backward => {
                parts.iter().try_fold(next, |next, part| self.add(part, next, budget))
            }
        }
    }

    /// Adds the states of a node before `next`, and answers the first.
    fn add(&mut self, node: &Node, next: usize, budget: &Budget) -> Result<usize, ValueError> {
        budget.spend(1)?;
        let state = match node {
            Node::Atom(class) => State::Character(Arc::clone(class), next),
            Node::Assertion(assertion) => State::Assertion(
                Look::from_repr(assertion.as_repr()).ok_or_else(too_complex)?,
                next,
            ),
            Node::Look { ahead, negated, inner } => {
                let direction = if *ahead { Direction::Forward } else { Direction::Backward };
                State::Look {
                    inner: Box::new(Self::new(std::slice::from_ref(inner), direction, budget)?),
                    negated: *negated,
                    next,
                }
            }
            Node::Branches(branches) => State::Fork(
                branches
                    .iter()
                    .map(|branch| self.add(branch, next, budget))
                    .collect::<Result<_, _>>()?,
            ),
            Node::Group { inner, .. } | Node::BackReference { like: inner, .. } => {
                return self.add(inner, next, budget);
            }
            Node::Sequence(parts) => return self.add_all(parts, next, budget),
            Node::Repeat { inner, count, .. } => {
                let optional = match count.most {
                    Some(most) => (count.least..most).try_fold(next, |further, _| {
                        self.add(inner, further, budget)
                            .map(|once| self.push(State::Fork(vec![once, next])))
                    })?,
                    None => {
                        let again = self.push(State::Accept);
                        self.states[again] =
                            State::Fork(vec![self.add(inner, again, budget)?, next]);
                        again
                    }
                };
                return (0..count.least)
                    .try_fold(optional, |next, _| self.add(inner, next, budget));
            }
        };
        Ok(self.push(state))
    }

    fn push(&mut self, state: State) -> usize {
        self.states.push(state);
        self.states.len() - 1
    }
}

/// See [`Automaton::ends`].
pub(crate) struct Ends<'a> {
    automaton: &'a Automaton,
    text: &'a str,
    at: usize,
    limit: usize,
    budget: &'a Budget,
    /// The states that are reached at `at`, and those after its character.
    waiting: Vec<usize>,
    following: Vec<usize>,
    /// Where each state was reached last.
    seen: Vec<usize>,
}

impl Ends<'_> {
    /// Reads a character; answers whether a match ends before it.
    fn step(&mut self) -> Result<bool, ValueError> {
        let (text, at) = (self.text, self.at);
        let read = match self.automaton.direction {
            Direction::Forward => {
                text[at..self.limit].chars().next().inspect(|c| self.at += c.len_utf8())
            }
            Direction::Backward => {
                text[self.limit..at].chars().next_back().inspect(|c| self.at -= c.len_utf8())
            }
        };
        while let Some(state) = self.waiting.pop() {
            if std::mem::replace(&mut self.seen[state], at) == at {
                continue;
            }
            self.budget.spend(1)?;
            match &self.automaton.states[state] {
                State::Accept => {}
                State::Character(class, next) => {
                    self.following.extend(read.filter(|c| contains(class, *c)).map(|_| *next))
                }
                State::Assertion(assertion, next) => self.waiting.extend(
                    LookMatcher::new().matches(*assertion, text.as_bytes(), at).then_some(*next),
                ),
                State::Look { inner, negated, next } => {
                    let limit = if inner.direction == Direction::Forward { text.len() } else { 0 };
                    let is_there =
                        inner.ends(text, at, limit, self.budget).next().transpose()?.is_some();
                    self.waiting.extend((is_there != *negated).then_some(*next));
                }
                State::Fork(all) => self.waiting.extend(all),
            }
        }
        std::mem::swap(&mut self.waiting, &mut self.following);
        Ok(self.seen[ACCEPT] == at)
    }
}

impl Iterator for Ends<'_> {
    type Item = Result<usize, ValueError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.waiting.is_empty() {
            let at = self.at;
            match self.step() {
                Ok(false) => {}
                ended => return Some(ended.map(|_| at)),
            }
        }
        None
    }
}

fn contains(class: &ClassUnicode, c: char) -> bool {
    let ranges = class.ranges();
    ranges
        .get(ranges.partition_point(|range| range.end() < c))
        .is_some_and(|range| range.start() <= c)
}
