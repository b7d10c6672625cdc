//! `ts_rewrite`: replaces each occurrence of a query inside of another.
//!
//! The order of the operands of AND and OR does not matter to a match. So a chain of one of them
//! becomes one node with sorted operands, and a target may match some of those. The result keeps
//! that order, which is PostgreSQL's.

use std::cmp::Ordering;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::size;
use crate::text_search::query::{Connective, Item, Node, Query};

/// How deep different operators may nest, because the functions here recurse.
const DEPTH_MAX: usize = 200;
/// The items that replacements may add.
const ADDED_ITEMS_MAX: usize = 1 << 20;

/// An item with its operands, the right one first.
#[derive(Clone)]
struct Tree<'a> {
    item: &'a Item,
    /// Of a lexeme.
    checksum: i32,
    operands: Vec<Self>,
    /// It is a replacement, in which nothing is replaced.
    is_final: bool,
}

/// `query` with `substitute` in place of each `target`. An empty substitute removes the target.
pub fn rewrite(query: &Query, target: &Query, substitute: &Query) -> Result<Query, ValueError> {
    let (Some(mut tree), Some(mut target)) = (Tree::of(query, true)?, Tree::of(target, true)?)
    else {
        return Ok(query.clone());
    };
    tree.sort();
    target.sort();
    let replacement = Tree::of(substitute, false)?.map(|it| Tree { is_final: true, ..it });
    let allowed = (ADDED_ITEMS_MAX / substitute.items.len().max(1)).max(1);
    let mut rewriter = Rewriter { target, replacement, allowed };
    let mut items = Vec::new();
    let rewritten = rewriter.apply(tree)?;
    // The tree borrows its lexemes; the result has a copy of the substitute's for each replacement.
    let bytes: usize = substitute.operands().map(|(_, operand)| operand.text.len()).sum();
    let _reserved = size::reserve(bytes.saturating_mul(allowed - rewriter.allowed))?;
    rewritten.iter().for_each(|tree| tree.write(&mut items));
    Ok(Query { items })
}

struct Rewriter<'a> {
    target: Tree<'a>,
    replacement: Option<Tree<'a>>,
    /// How many more replacements may be made.
    allowed: usize,
}

impl<'a> Rewriter<'a> {
    /// `None` if nothing is left of the tree.
    fn apply(&mut self, mut tree: Tree<'a>) -> Result<Option<Tree<'a>>, ValueError> {
        interrupt::tick();
        if tree.is_final {
            return Ok(Some(tree));
        }
        if tree.order(&self.target).is_eq() {
            return self.next_replacement();
        }
        if tree.operands.is_empty() {
            return Ok(Some(tree));
        }
        if tree.remove_operands_of(&self.target) {
            tree.operands.extend(self.next_replacement()?);
            tree.sort();
        }
        for operand in std::mem::take(&mut tree.operands) {
            tree.operands.extend(self.apply(operand)?);
        }
        let needed = if *tree.item == Item::Not { 1 } else { 2 };
        Ok(if tree.operands.len() < needed { tree.operands.pop() } else { Some(tree) })
    }

    fn next_replacement(&mut self) -> Result<Option<Tree<'a>>, ValueError> {
        let large = || ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "tsquery is too large");
        self.allowed = self.allowed.checked_sub(1).ok_or_else(large)?;
        Ok(self.replacement.clone())
    }
}

impl<'a> Tree<'a> {
    /// `None` for the empty query. With `flattens`, a chain of AND or of OR is one node.
    fn of(query: &'a Query, flattens: bool) -> Result<Option<Self>, ValueError> {
        let folded = query.fold(|at, node: Node<'a, Option<(Self, usize)>>| {
            let item = &query.items[at];
            let (checksum, parts) = match node {
                Node::Operand(operand) => (checksum(&operand.text), Vec::new()),
                Node::Not(operand) => (0, vec![operand?]),
                Node::Binary(_, left, right) => (0, vec![right?, left?]),
            };
            let chains = flattens && matches!(item, Item::Binary(Connective::And | Connective::Or));
            let (mut operands, mut depth) = (Vec::new(), 0);
            for (mut part, below) in parts {
                if chains && part.item == item {
                    // The shorter list moves, so that a long chain takes no quadratic time.
                    if part.operands.len() > operands.len() {
                        std::mem::swap(&mut part.operands, &mut operands);
                    }
                    operands.append(&mut part.operands);
                    depth = below.max(depth);
                } else {
                    operands.push(part);
                    depth = (below + 1).max(depth);
                }
            }
            (depth <= DEPTH_MAX)
                .then_some((Self { item, checksum, operands, is_final: false }, depth))
        });
        let deep = || ValueError::new(SqlState::STATEMENT_TOO_COMPLEX, "tsquery is too deep");
        folded.map(|tree| tree.map(|(tree, _)| tree).ok_or_else(deep)).transpose()
    }

    fn sort(&mut self) {
        self.operands.iter_mut().for_each(Self::sort);
        if !matches!(self.item, Item::Binary(Connective::FollowedBy(_))) {
            self.operands.sort_by(Self::order);
        }
    }

    /// The order of operands. Weights and prefixes do not count.
    fn order(&self, other: &Self) -> Ordering {
        interrupt::tick();
        let kind = |tree: &Self| match tree.item {
            Item::Operand(_) => 0,
            Item::Not => 1,
            Item::Binary(Connective::And) => 2,
            Item::Binary(Connective::Or) => 3,
            Item::Binary(Connective::FollowedBy(_)) => 4,
        };
        let key = |tree: &Self| (kind(tree), tree.operands.len(), tree.checksum);
        let by_operands = || {
            let mut pairs = self.operands.iter().zip(&other.operands).map(|(a, b)| a.order(b));
            pairs.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        };
        key(other).cmp(&key(self)).then_with(by_operands).then_with(|| {
            match (self.item, other.item) {
                (Item::Operand(own), Item::Operand(theirs)) => own.text.cmp(&theirs.text),
                (own, theirs) => theirs.cmp(own),
            }
        })
    }

    /// Removes the operands of a shorter chain of the same operator, if it has them all.
    fn remove_operands_of(&mut self, target: &Self) -> bool {
        if self.item != target.item || self.operands.len() <= target.operands.len() {
            return false;
        }
        let mut wanted = target.operands.iter().peekable();
        let mut is_wanted = |own: &Self| wanted.next_if(|it| it.order(own).is_eq()).is_some();
        let marks: Vec<bool> = self.operands.iter().map(&mut is_wanted).collect();
        if wanted.next().is_some() {
            return false;
        }
        let mut marks = marks.into_iter();
        self.operands.retain(|_| marks.next() == Some(false));
        true
    }

    /// Appends its items in postfix order. A chain nests to the right, around its first two
    /// operands.
    fn write(&self, items: &mut Vec<Item>) {
        interrupt::tick();
        let (first, others) = self.operands.split_at(self.operands.len().min(2));
        others.iter().chain(first.iter().rev()).for_each(|operand| operand.write(items));
        items.extend(std::iter::repeat_n(self.item.clone(), others.len() + 1));
    }
}

/// The checksum by which PostgreSQL sorts lexemes: the table of CRC-32, applied from the other end.
fn checksum(text: &str) -> i32 {
    const POLYNOMIAL: u32 = 0xEDB8_8320;
    let entry = |index: u32| (0..8).fold(index, |it, _| (it >> 1) ^ (POLYNOMIAL * (it & 1)));
    let sum =
        text.bytes().fold(u32::MAX, |sum, byte| entry((sum >> 24) ^ u32::from(byte)) ^ (sum << 8));
    (!sum).cast_signed()
}
