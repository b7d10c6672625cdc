//! The scalars that a document must have for a path to match it, for index lookups.
//!
//! Only equalities with literals count. Arrays are ignored, so both modes require the same:
//! `$.a[*] ? (@.b == 1)` requires the number 1 under the keys `a`, `b`.

use super::{Chain, Comparison, Head, Path, Predicate, Step};
use crate::json::parse::Json;

/// Conditions that are nested deeper require nothing.
const DEPTH_MAX: usize = 200;

/// What a matching document has.
#[derive(Debug)]
pub enum Requirement<'a> {
    /// This scalar, under these keys.
    Scalar(Vec<&'a str>, &'a Json),
    /// All of these, which may be none.
    All(Vec<Requirement<'a>>),
    Any(Vec<Requirement<'a>>),
}

/// The keys that lead to some items, if they are known.
type Keys<'a> = Option<Vec<&'a str>>;

impl Path {
    /// What `@?` requires.
    pub fn required_to_exist(&self) -> Requirement<'_> {
        Requirement::All(of_items(&self.root, &None, 0).1)
    }

    /// What `@@` requires.
    pub fn required_to_hold(&self) -> Requirement<'_> {
        of_condition(&self.root, &None, 0)
    }
}

/// Where the items of a chain are, and what is required for it to have any.
fn of_items<'a>(
    chain: &'a Chain,
    current: &Keys<'a>,
    depth: usize,
) -> (Keys<'a>, Vec<Requirement<'a>>) {
    let mut keys = match chain.head {
        Head::Root => Some(Vec::new()),
        Head::Current => current.clone(),
        _ => None,
    };
    let mut required = Vec::new();
    for step in &chain.steps {
        match step {
            Step::Key(key) => keys.iter_mut().for_each(|keys| keys.push(key.as_str())),
            Step::AnyElement | Step::Elements(_) => {}
            Step::Filter(condition) => required.push(of_condition(condition, &keys, depth + 1)),
            Step::AnyKey
            | Step::AnyLevel { .. }
            | Step::Method(_)
            | Step::Datetime(_)
            | Step::Convert(..) => {
                keys = None;
            }
        }
    }
    (keys, required)
}

fn of_condition<'a>(chain: &'a Chain, current: &Keys<'a>, depth: usize) -> Requirement<'a> {
    let predicate = match &chain.head {
        Head::Predicate(predicate) if chain.steps.is_empty() && depth < DEPTH_MAX => &**predicate,
        _ => return Requirement::All(Vec::new()),
    };
    let inner = |operand: &'a Chain| of_condition(operand, current, depth + 1);
    let compared = |side: &'a Chain, op: Comparison, other: &'a Chain| {
        let (keys, mut required) = of_items(side, current, depth);
        if let (Some(keys), Comparison::Equal, Head::Literal(value), []) =
            (keys, op, &other.head, other.steps.as_slice())
        {
            required.push(Requirement::Scalar(keys, value));
        }
        Requirement::All(required)
    };
    Requirement::All(match predicate {
        Predicate::Or(left, right) => return Requirement::Any(vec![inner(left), inner(right)]),
        Predicate::And(left, right) => vec![inner(left), inner(right)],
        Predicate::Compare(op, left, right) => {
            vec![compared(left, *op, right), compared(right, *op, left)]
        }
        Predicate::Exists(operand)
        | Predicate::StartsWith(operand, _)
        | Predicate::LikeRegex { operand, .. } => of_items(operand, current, depth).1,
        Predicate::Not(_) | Predicate::IsUnknown(_) => Vec::new(),
    })
}
