//! `tsquery`: lexemes under AND, OR, NOT and FOLLOWED BY.
//!
//! A query is a list in postfix order, so that nothing recurses however deep it is. It is stored as
//! it is sent: the number of items (4 bytes), and the items from the last to the first.

use std::collections::BTreeSet;
use std::fmt;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::text_search::document::{WEIGHTS, WORD_NUMBER_MAX};
use crate::text_search::lexeme_text;
use crate::wire::{Input, incorrect};

/// A lexeme that is looked for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Operand {
    pub text: String,
    /// A bit for each weight that counts; with none, all do.
    pub weights: u8,
    pub is_prefix: bool,
}

impl Operand {
    /// Whether a position of that weight counts.
    pub fn accepts(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights & (1 << weight) != 0
    }

    /// Whether it stands for this lexeme.
    pub fn names(&self, lexeme: &str) -> bool {
        if self.is_prefix { lexeme.starts_with(&self.text) } else { lexeme == self.text }
    }
}

/// An operator with two operands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Connective {
    Or,
    And,
    /// The right operand begins so many positions after the end of the left one.
    FollowedBy(u16),
}

/// The precedence of NOT, and of operands.
pub(super) const TIGHTEST: u8 = 3;

impl Connective {
    /// `<distance>`.
    pub fn at_distance(distance: i64) -> Result<Self, ValueError> {
        u16::try_from(distance)
            .ok()
            .filter(|distance| *distance <= WORD_NUMBER_MAX + 1)
            .map(Self::FollowedBy)
            .ok_or_else(|| {
                let message = "distance in phrase operator must be an integer value between zero \
                               and 16384 inclusive";
                ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            })
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Self::Or => 0,
            Self::And => 1,
            Self::FollowedBy(_) => 2,
        }
    }
}

/// One step of a query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Item {
    Operand(Operand),
    Not,
    Binary(Connective),
}

/// An item with the results of its operands; see [`Query::fold`].
pub enum Node<'a, T> {
    Operand(&'a Operand),
    Not(T),
    Binary(Connective, T, T),
}

/// A tsquery, which may be empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Query {
    pub items: Vec<Item>,
}

impl Query {
    /// Computes a result for each item, given its index, from those of its operands; `None` for the
    /// empty query.
    pub fn fold<'a, T>(&'a self, mut step: impl FnMut(usize, Node<'a, T>) -> T) -> Option<T> {
        let mut stack = Vec::new();
        for (at, item) in self.items.iter().enumerate() {
            interrupt::tick();
            let node = match item {
                Item::Operand(operand) => Node::Operand(operand),
                Item::Not => Node::Not(stack.pop()?),
                Item::Binary(connective) => {
                    let right = stack.pop()?;
                    Node::Binary(*connective, stack.pop()?, right)
                }
            };
            stack.push(step(at, node));
        }
        stack.pop().filter(|_| stack.is_empty())
    }

    /// Its operands, with their indexes.
    pub fn operands(&self) -> impl Iterator<Item = (usize, &Operand)> {
        self.items.iter().enumerate().filter_map(|(at, item)| {
            if let Item::Operand(operand) = item { Some((at, operand)) } else { None }
        })
    }

    /// `@>`: whether it has all lexemes of the other.
    pub fn contains(&self, other: &Self) -> bool {
        let lexemes: BTreeSet<&str> =
            self.operands().map(|(_, operand)| operand.text.as_str()).collect();
        other.operands().all(|(_, operand)| lexemes.contains(operand.text.as_str()))
    }

    /// Both under an operator; an empty query leaves the other as it is.
    #[must_use]
    pub fn joined(mut self, connective: Connective, mut right: Self) -> Self {
        let has_both = !self.items.is_empty() && !right.items.is_empty();
        interrupt::ticks(1 + right.items.len());
        self.items.append(&mut right.items);
        self.items.extend(has_both.then_some(Item::Binary(connective)));
        self
    }

    /// Its negation.
    #[must_use]
    pub fn negated(mut self) -> Self {
        self.items.extend((!self.items.is_empty()).then_some(Item::Not));
        self
    }

    /// `querytree`: the part without negations that each matching document satisfies; empty if
    /// there is none.
    #[must_use]
    pub fn positive_part(&self) -> Self {
        let part = self.fold(|_, node: Node<'_, Self>| match node {
            Node::Operand(operand) => Self { items: vec![Item::Operand(operand.clone())] },
            Node::Binary(Connective::Or, left, right)
                if left.items.is_empty() || right.items.is_empty() =>
            {
                Self::default()
            }
            Node::Binary(connective, left, right) => left.joined(connective, right),
            Node::Not(_) => Self::default(),
        });
        part.unwrap_or_default()
    }

    /// Reads the stored form.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ValueError> {
        Self::read(&mut Input { rest: bytes })
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, ValueError> {
        let count = input.count()?;
        let item = |_| {
            interrupt::tick();
            Ok(match input.take()? {
                [1, weights @ 0..16] => {
                    let is_prefix = input.take()? != [0];
                    Item::Operand(Operand {
                        text: input.terminated_text()?.to_owned(),
                        weights,
                        is_prefix,
                    })
                }
                [2, 1] => Item::Not,
                [2, 2] => Item::Binary(Connective::And),
                [2, 3] => Item::Binary(Connective::Or),
                [2, 4] => Item::Binary(Connective::at_distance(input.u16()?.into())?),
                _ => return Err(incorrect("invalid tsquery: unrecognized item")),
            })
        };
        let mut query = Self { items: (0..count).map(item).collect::<Result<_, _>>()? };
        query.items.reverse();
        if count > 0 && query.fold(|_, _| ()).is_none() {
            return Err(incorrect("malformed tsquery: operators and operands do not match"));
        }
        Ok(query)
    }

    /// The stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = (self.items.len() as u32).to_be_bytes().to_vec();
        for item in self.items.iter().rev() {
            match item {
                Item::Operand(Operand { text, weights, is_prefix }) => {
                    interrupt::copying(text.len());
                    out.extend(
                        [1, *weights, u8::from(*is_prefix)]
                            .into_iter()
                            .chain(text.bytes())
                            .chain([0]),
                    );
                }
                Item::Not => out.extend([2, 1]),
                Item::Binary(Connective::And) => out.extend([2, 2]),
                Item::Binary(Connective::Or) => out.extend([2, 3]),
                Item::Binary(Connective::FollowedBy(distance)) => {
                    out.extend([2, 4].into_iter().chain(distance.to_be_bytes()))
                }
            }
        }
        out
    }
}

impl fmt::Display for Operand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        lexeme_text::write(&self.text, f)?;
        let letters = WEIGHTS
            .into_iter()
            .enumerate()
            .rev()
            .filter(|(weight, _)| self.weights & (1 << weight) != 0);
        let marks: String = self
            .is_prefix
            .then_some('*')
            .into_iter()
            .chain(letters.map(|(_, letter)| letter))
            .collect();
        if marks.is_empty() { Ok(()) } else { write!(f, ":{marks}") }
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let within = |(text, precedence): (String, u8), least: u8| {
            interrupt::copying(text.len());
            if precedence < least { format!("( {text} )") } else { text }
        };
        let text = self.fold(|_, node| match node {
            Node::Operand(operand) => (operand.to_string(), TIGHTEST),
            Node::Not(operand) => (format!("!{}", within(operand, TIGHTEST)), TIGHTEST),
            Node::Binary(connective, left, right) => {
                let own = connective.precedence();
                // FOLLOWED BY is not associative.
                let (symbol, of_right) = match connective {
                    Connective::Or => (" | ".to_owned(), own),
                    Connective::And => (" & ".to_owned(), own),
                    Connective::FollowedBy(1) => (" <-> ".to_owned(), TIGHTEST),
                    Connective::FollowedBy(distance) => (format!(" <{distance}> "), TIGHTEST),
                };
                (within(left, own) + &symbol + &within(right, of_right), own)
            }
        });
        f.write_str(&text.unwrap_or_default().0)
    }
}
