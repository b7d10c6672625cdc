//! Where a match ends, and which text each group has: PostgreSQL's rules (its manual, 9.7.3.5).
//!
//! The whole match is the longest from its beginning, or the shortest where the expression prefers
//! that. Its text is then distributed from the top: in a sequence the earlier part takes as much
//! (or as little) as lets the rest match what remains; of branches the first that matches all of
//! the text has it; a repetition gives each round as much as it can, and its groups keep the last
//! round. Neighbours without groups that prefer the same are one part.
//!
//! `(a|ab)(c|bcd)?(d*)` in `abcd`: the match is all four letters. The first group could take `a` or
//! `ab`, and the rest matches after either: it takes `ab`. Of `cd` the second takes `c`, and the
//! third `d`. An engine that tries branches in their order finds `a`, `bcd` and nothing.
//!
//! A back reference is checked when its text is assigned to it; if that fails, the next split is
//! tried.

use std::collections::HashSet;
use std::ops::Range;
use std::slice::from_ref;

use common::tasks::interrupt;

use crate::error::ValueError;
use crate::regexp::Match;
use crate::regexp::automaton::{Automaton, Budget, Direction};
use crate::regexp::parser::{Options, Parsed};
use crate::regexp::syntax::{Count, Node, Preference};
use crate::text::strings::BYTES_PER_TICK;

/// The automata of one expression have no more states.
const STATES_MAX: usize = 1 << 20;

type Result<T> = std::result::Result<T, ValueError>;
type Offsets<'a> = Box<dyn Iterator<Item = Result<usize>> + 'a>;

/// An expression, ready to deal out texts.
pub(crate) struct CaptureResolver {
    whole: Part,
    groups: usize,
    options: Options,
}

/// A part of an expression whose end has to be chosen.
struct Part {
    automaton: Automaton,
    preference: Option<Preference>,
    inside: CapturePlan,
}

/// What becomes of the text that a part has got.
enum CapturePlan {
    Nothing,
    /// Counted from 0.
    Group(usize, Box<CapturePlan>),
    BackReference(usize, Count),
    /// Each part with all that follows it, read backwards.
    Sequence(Vec<(Part, Automaton)>),
    Branches(Vec<Part>),
    Rounds(Box<Part>, Count),
}

impl CaptureResolver {
    pub(crate) fn new(parsed: &Parsed) -> Result<Self> {
        Ok(Self {
            whole: Part::new(from_ref(&parsed.node), &Budget::new(STATES_MAX))?,
            groups: parsed.groups,
            options: parsed.options,
        })
    }

    /// The match that begins at a byte, if one does.
    pub(crate) fn match_at(
        &self,
        text: &str,
        start: usize,
        budget: &Budget,
    ) -> Result<Option<Match>> {
        let mut search =
            CaptureSearch { text, budget, options: self.options, groups: vec![None; self.groups] };
        for end in search.ends(&self.whole, start..text.len())? {
            let whole = start..end?;
            if search.give(&self.whole.inside, whole.clone())? {
                return Ok(Some(Match { whole, groups: search.groups }));
            }
        }
        Ok(None)
    }
}

impl Part {
    /// Of one node, or of several without groups.
    fn new(nodes: &[Node], budget: &Budget) -> Result<Self> {
        let automaton = Automaton::new(nodes, Direction::Forward, budget)?;
        let inside =
            if let [node] = nodes { CapturePlan::new(node, budget)? } else { CapturePlan::Nothing };
        Ok(Self { automaton, preference: nodes.iter().find_map(Node::preference), inside })
    }
}

impl CapturePlan {
    fn new(node: &Node, budget: &Budget) -> Result<Self> {
        Ok(match node {
            _ if !has_groups(node) => Self::Nothing,
            Node::Atom(_) | Node::Assertion(_) | Node::Look { .. } => Self::Nothing,
            Node::Group { inner, number: Some(number) } => {
                Self::Group(number - 1, Box::new(Self::new(inner, budget)?))
            }
            Node::Group { inner, number: None } => Self::new(inner, budget)?,
            Node::BackReference { number, .. } => Self::BackReference(number - 1, Count::ONCE),
            Node::Branches(all) => Self::Branches(
                all.iter()
                    .map(|branch| Part::new(from_ref(branch), budget))
                    .collect::<Result<_>>()?,
            ),
            Node::Sequence(nodes) => {
                let (mut parts, mut rest) = (Vec::new(), nodes.as_slice());
                while rest.iter().any(has_groups) {
                    let alike = alike(rest);
                    // The node that ends a run of neighbours is a part of its own.
                    for length in [alike, 1].into_iter().filter(|length| *length > 0) {
                        let part = Part::new(&rest[..length], budget)?;
                        rest = &rest[length..];
                        parts.push((part, Automaton::new(rest, Direction::Backward, budget)?));
                    }
                }
                Self::Sequence(parts)
            }
            Node::Repeat { inner, count, .. } => match **inner {
                Node::BackReference { number, .. } => Self::BackReference(number - 1, *count),
                _ if *count == Count::ONCE => Self::new(inner, budget)?,
                _ if count.least == 0 || inner.has(&Node::is_back_reference) => {
                    Self::Rounds(Box::new(Part::new(from_ref(inner), budget)?), *count)
                }
                // All rounds but the last are one part.
                _ => {
                    let count =
                        Count { least: count.least - 1, most: count.most.map(|most| most - 1) };
                    let earlier = Automaton::new(
                        &[Node::Repeat { inner: inner.clone(), count, preference: None }],
                        Direction::Forward,
                        budget,
                    )?;
                    let earlier = Part {
                        automaton: earlier,
                        preference: node.preference(),
                        inside: Self::Nothing,
                    };
                    let backwards = |nodes| Automaton::new(nodes, Direction::Backward, budget);
                    Self::Sequence(vec![
                        (earlier, backwards(from_ref(inner))?),
                        (Part::new(from_ref(inner), budget)?, backwards(&[])?),
                    ])
                }
            },
        })
    }

    /// Takes their texts from the groups in here.
    fn clear(&self, groups: &mut [Option<Range<usize>>]) {
        match self {
            Self::Nothing | Self::BackReference(..) => {}
            Self::Group(index, inside) => {
                groups[*index] = None;
                inside.clear(groups);
            }
            Self::Sequence(parts) => parts.iter().for_each(|(part, _)| part.inside.clear(groups)),
            Self::Branches(parts) => parts.iter().for_each(|part| part.inside.clear(groups)),
            Self::Rounds(part, _) => part.inside.clear(groups),
        }
    }
}

fn has_groups(node: &Node) -> bool {
    node.has(&|node| {
        matches!(node, Node::Group { number: Some(_), .. } | Node::BackReference { .. })
    })
}

/// How many of the first nodes have no groups, and nothing in them that prefers another length than
/// the others.
fn alike(nodes: &[Node]) -> usize {
    let (mut longest, mut shortest) = (false, false);
    let fits = |node: &&Node| {
        longest |= node.has(&|part| part.preference() == Some(Preference::Longest));
        shortest |= node.has(&|part| part.preference() == Some(Preference::Shortest));
        !(has_groups(node) || longest && shortest)
    };
    nodes.iter().take_while(fits).count()
}

/// One text being distributed among the groups.
struct CaptureSearch<'a> {
    text: &'a str,
    budget: &'a Budget,
    options: Options,
    groups: Vec<Option<Range<usize>>>,
}

impl<'a> CaptureSearch<'a> {
    /// Where a part can end that begins where the span does; the preferred position first.
    fn ends(&self, part: &'a Part, span: Range<usize>) -> Result<Offsets<'a>> {
        let ends = part.automaton.ends(self.text, span.start, span.end, self.budget);
        Ok(match part.preference {
            Some(Preference::Shortest) => Box::new(ends),
            _ => Box::new(ends.collect::<Result<Vec<_>>>()?.into_iter().rev().map(Ok)),
        })
    }

    /// Distributes a span that the part's automaton has matched; false when back references do not
    /// fit.
    fn give(&mut self, inside: &'a CapturePlan, span: Range<usize>) -> Result<bool> {
        inside.clear(&mut self.groups);
        let fits = match inside {
            CapturePlan::Nothing => true,
            CapturePlan::Group(index, inside) => {
                self.groups[*index] = Some(span.clone());
                self.give(inside, span)?
            }
            CapturePlan::BackReference(index, count) => self.repeats(*index, *count, span),
            CapturePlan::Sequence(parts) => self.give_in_turn(parts, span)?,
            CapturePlan::Branches(branches) => self.give_to_first(branches, &span)?,
            CapturePlan::Rounds(part, count) => {
                let needs_none = count.least == 0 && span.is_empty();
                let takes_none = needs_none && part.preference == Some(Preference::Shortest);
                takes_none || self.give_in_rounds(part, *count, span)? || needs_none
            }
        };
        if !fits {
            inside.clear(&mut self.groups);
        }
        Ok(fits)
    }

    /// Whether a span is a group's text, so many times.
    fn repeats(&self, group: usize, count: Count, span: Range<usize>) -> bool {
        let Some(group) = self.groups[group].clone() else { return false };
        interrupt::ticks((group.len() + span.len()) / BYTES_PER_TICK);
        let (once, all) = (self.text[group].chars(), self.text[span].chars());
        let (length, whole) = (once.clone().count(), all.clone().count());
        let is_same = |(a, b): (char, char)| {
            a == b
                || self.options.ignores_case
                    && self.options.letters.lower(a) == self.options.letters.lower(b)
        };
        match whole.checked_div(length) {
            None => whole == 0,
            Some(times) => {
                whole % length == 0 && count.allows(times) && all.zip(once.cycle()).all(is_same)
            }
        }
    }

    fn give_in_turn(&mut self, parts: &'a [(Part, Automaton)], span: Range<usize>) -> Result<bool> {
        let Some(((part, following), rest)) = parts.split_first() else { return Ok(true) };
        let beginnings = following
            .ends(self.text, span.end, span.start, self.budget)
            .collect::<Result<Vec<_>>>()?;
        for split_at in self.ends(part, span.clone())? {
            let split_at = split_at?;
            let rest_matches =
                beginnings.binary_search_by(|beginning| split_at.cmp(beginning)).is_ok();
            if rest_matches
                && self.give(&part.inside, span.start..split_at)?
                && self.give_in_turn(rest, split_at..span.end)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn give_to_first(&mut self, branches: &'a [Part], span: &Range<usize>) -> Result<bool> {
        for branch in branches {
            let last = branch
                .automaton
                .ends(self.text, span.start, span.end, self.budget)
                .try_fold(None, |_, end| end.map(Some))?;
            if last == Some(span.end) && self.give(&branch.inside, span.clone())? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// At least one round. A round is empty only where there would be too few otherwise.
    fn give_in_rounds(&mut self, part: &'a Part, count: Count, span: Range<usize>) -> Result<bool> {
        let least = count.least as usize;
        let mut tried = HashSet::new();
        let mut rounds = vec![(span.start, self.ends(part, span.clone())?)];
        while let (round, Some((start, ends))) = (rounds.len(), rounds.last_mut()) {
            let (start, Some(end)) = (*start, ends.next().transpose()?) else {
                rounds.pop();
                continue;
            };
            let is_last = end == span.end;
            let is_needed =
                || round < least && self.text[end..span.end].chars().nth(least - round).is_none();
            let may_be = if is_last {
                round >= least
            } else {
                count.most.is_none_or(|most| round < most as usize) && (end > start || is_needed())
            };
            if !may_be || !self.give(&part.inside, start..end)? {
                continue;
            }
            if is_last {
                return Ok(true);
            }
            if tried.insert((end, if count.most.is_some() { round } else { round.min(least) })) {
                rounds.push((end, self.ends(part, end..span.end)?));
            }
        }
        Ok(false)
    }
}
