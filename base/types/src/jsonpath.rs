//! SQL/JSON path expressions, the type `jsonpath`: what they are made of and how they print.
//!
//! A [`Path`] is read by [`Path::parse`] (`parser`) and applied to a document by the functions of
//! `execute`, which run the `evaluator` over `items`. The printed form is PostgreSQL's: keys in
//! quotes, spaces around operators, parentheses where precedence needs them.

mod evaluator;

mod conversions;
mod execute;
mod items;
mod lexer;
mod moments;
mod object_ids;
mod parser;
mod requirements;

use std::fmt;
use std::sync::Arc;

pub use execute::{Options, exists, query, query_with_moments, test};
pub use requirements::Requirement;

use common::tasks::{interrupt, stack};
use conversions::Conversion;

use crate::error::ValueError;
use crate::json::parse::{Json, write_string};
use crate::regexp::Regexp;

/// A path expression.
#[derive(Debug, Clone)]
pub struct Path {
    /// Structural errors are errors, and arrays are not unwrapped.
    strict: bool,
    root: Chain,
}

/// A value and the accessors that are applied to it one after the other.
#[derive(Debug, Clone)]
struct Chain {
    head: Head,
    steps: Vec<Step>,
    /// The levels of operators, filters and subscripts in it.
    height: usize,
}

#[derive(Debug, Clone)]
enum Head {
    /// `$`
    Root,
    /// `@`
    Current,
    /// `last`
    Last,
    Literal(Json),
    /// `$name`
    Variable(String),
    Binary(Arithmetic, Box<Chain>, Box<Chain>),
    /// Unary minus, or plus.
    Sign {
        negative: bool,
        operand: Box<Chain>,
    },
    Predicate(Box<Predicate>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

#[derive(Debug, Clone)]
enum Predicate {
    And(Box<Chain>, Box<Chain>),
    Or(Box<Chain>, Box<Chain>),
    Not(Box<Chain>),
    IsUnknown(Box<Chain>),
    Compare(Comparison, Box<Chain>, Box<Chain>),
    StartsWith(Box<Chain>, Box<Chain>),
    LikeRegex { operand: Box<Chain>, pattern: String, flags: String, regex: Regex },
    Exists(Box<Chain>),
}

/// A compiled pattern.
#[derive(Clone)]
struct Regex(Arc<Regexp>);

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a regular expression")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone)]
enum Step {
    /// `.key`
    Key(String),
    /// `.*`
    AnyKey,
    /// `[*]`
    AnyElement,
    /// `[1, 2 to last]`
    Elements(Vec<(Chain, Option<Chain>)>),
    /// `.**{first to last}`; `None` is the last level.
    AnyLevel {
        first: Option<u32>,
        last: Option<u32>,
    },
    /// `?(…)`
    Filter(Chain),
    Method(Method),
    /// `.datetime("template")`
    Datetime(Option<String>),
    /// A method that converts to an SQL type, with the type's modifiers.
    Convert(Conversion, Vec<i32>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Method {
    Type,
    Size,
    Abs,
    Floor,
    Ceiling,
    Double,
    KeyValue,
}

impl Path {
    /// Reads a path.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        parser::parse(text)
    }
}

impl Arithmetic {
    fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
        }
    }
}

impl Comparison {
    fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }
}

impl Method {
    const ALL: [Self; 7] = [
        Self::Type,
        Self::Size,
        Self::Abs,
        Self::Floor,
        Self::Ceiling,
        Self::Double,
        Self::KeyValue,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Type => "type",
            Self::Size => "size",
            Self::Abs => "abs",
            Self::Floor => "floor",
            Self::Ceiling => "ceiling",
            Self::Double => "double",
            Self::KeyValue => "keyvalue",
        }
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.strict {
            f.write_str("strict ")?;
        }
        self.root.write(f, true)
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    write_string(text, &mut out);
    out
}

impl Chain {
    /// One without steps.
    fn new(head: Head) -> Self {
        let above = |left: &Self, right: &Self| 1 + left.height.max(right.height);
        let height = match &head {
            Head::Root | Head::Current | Head::Last | Head::Literal(_) | Head::Variable(_) => 0,
            Head::Binary(_, left, right) => above(left, right),
            Head::Sign { operand, .. } => 1 + operand.height,
            Head::Predicate(predicate) => match &**predicate {
                Predicate::And(left, right)
                | Predicate::Or(left, right)
                | Predicate::Compare(_, left, right)
                | Predicate::StartsWith(left, right) => above(left, right),
                Predicate::Not(operand)
                | Predicate::IsUnknown(operand)
                | Predicate::LikeRegex { operand, .. }
                | Predicate::Exists(operand) => 1 + operand.height,
            },
        };
        Self { head, steps: Vec::new(), height }
    }

    fn push(&mut self, step: Step) {
        let inside = match &step {
            Step::Filter(condition) => Some(condition.height),
            Step::Elements(ranges) => {
                let ends = ranges.iter().flat_map(|(from, to)| to.iter().chain([from]));
                ends.map(|end| end.height).max()
            }
            _ => None,
        };
        self.height = self.height.max(inside.map_or(0, |height| height + 1));
        self.steps.push(step);
    }

    /// The priority of what occurs at the head, when nothing follows it: of two operators the one
    /// with the lower needs parentheses inside the other.
    fn priority(&self) -> u8 {
        if self.steps.is_empty() { self.priority_of_head() } else { 6 }
    }

    fn priority_of_head(&self) -> u8 {
        match &self.head {
            Head::Predicate(predicate) => match predicate.as_ref() {
                Predicate::Or(..) => 0,
                Predicate::And(..) => 1,
                Predicate::Compare(..) | Predicate::StartsWith(..) => 2,
                Predicate::Not(_)
                | Predicate::IsUnknown(_)
                | Predicate::LikeRegex { .. }
                | Predicate::Exists(_) => 6,
            },
            Head::Binary(Arithmetic::Add | Arithmetic::Subtract, ..) => 3,
            Head::Binary(..) => 4,
            Head::Sign { .. } => 5,
            Head::Root | Head::Current | Head::Last | Head::Literal(_) | Head::Variable(_) => 6,
        }
    }

    /// Whether the head prints in parentheses when `wanted`.
    fn takes_parentheses(&self) -> bool {
        match &self.head {
            Head::Binary(..) | Head::Sign { .. } => true,
            Head::Predicate(predicate) => !matches!(
                **predicate,
                Predicate::Not(_) | Predicate::IsUnknown(_) | Predicate::Exists(_)
            ),
            // Before a method a number looks like a part of it.
            Head::Literal(Json::Number(_)) => !self.steps.is_empty(),
            Head::Root | Head::Current | Head::Last | Head::Literal(_) | Head::Variable(_) => false,
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, parentheses: bool) -> fmt::Result {
        let parentheses = self.takes_parentheses() && (parentheses || !self.steps.is_empty());
        if parentheses {
            f.write_str("(")?;
        }
        interrupt::tick();
        stack::guarded(|| self.write_head(f))?;
        if parentheses {
            f.write_str(")")?;
        }
        self.steps.iter().try_for_each(|step| stack::guarded(|| step.write(f)))
    }

    fn write_head(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.priority_of_head();
        match &self.head {
            Head::Root => f.write_str("$"),
            Head::Current => f.write_str("@"),
            Head::Last => f.write_str("last"),
            Head::Literal(value) => f.write_str(&value.to_text()),
            Head::Variable(name) => write!(f, "${}", quoted(name)),
            Head::Binary(op, left, right) => write_binary(f, left, op.symbol(), right, own),
            Head::Sign { negative, operand } => {
                f.write_str(if *negative { "-" } else { "+" })?;
                operand.write(f, operand.priority() <= own)
            }
            Head::Predicate(predicate) => predicate.write(f, own),
        }
    }
}

fn write_binary(
    f: &mut fmt::Formatter<'_>,
    left: &Chain,
    symbol: &str,
    right: &Chain,
    own: u8,
) -> fmt::Result {
    left.write(f, left.priority() <= own)?;
    write!(f, " {symbol} ")?;
    right.write(f, right.priority() <= own)
}

impl Predicate {
    fn write(&self, f: &mut fmt::Formatter<'_>, own: u8) -> fmt::Result {
        let inside = |f: &mut fmt::Formatter<'_>, before: &str, operand: &Chain, after: &str| {
            f.write_str(before)?;
            operand.write(f, false)?;
            f.write_str(after)
        };
        match self {
            Self::And(left, right) => write_binary(f, left, "&&", right, own),
            Self::Or(left, right) => write_binary(f, left, "||", right, own),
            Self::Compare(op, left, right) => write_binary(f, left, op.symbol(), right, own),
            Self::StartsWith(left, right) => write_binary(f, left, "starts with", right, own),
            Self::Not(operand) => inside(f, "!(", operand, ")"),
            Self::IsUnknown(operand) => inside(f, "(", operand, ") is unknown"),
            Self::Exists(operand) => inside(f, "exists (", operand, ")"),
            Self::LikeRegex { operand, pattern, flags, .. } => {
                operand.write(f, operand.priority() <= own)?;
                write!(f, " like_regex {}", quoted(pattern))?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag {}", quoted(flags)) }
            }
        }
    }
}

impl Step {
    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => write!(f, ".{}", quoted(key)),
            Self::AnyKey => f.write_str(".*"),
            Self::AnyElement => f.write_str("[*]"),
            Self::Elements(elements) => {
                f.write_str("[")?;
                for (at, (from, to)) in elements.iter().enumerate() {
                    if at > 0 {
                        f.write_str(",")?;
                    }
                    from.write(f, false)?;
                    if let Some(to) = to {
                        f.write_str(" to ")?;
                        to.write(f, false)?;
                    }
                }
                f.write_str("]")
            }
            Self::AnyLevel { first, last } => {
                let level =
                    |level: Option<u32>| level.map_or("last".to_owned(), |level| level.to_string());
                match (first, last) {
                    (Some(0), None) => f.write_str(".**"),
                    (first, last) if first == last => write!(f, ".**{{{}}}", level(*first)),
                    (first, last) => write!(f, ".**{{{} to {}}}", level(*first), level(*last)),
                }
            }
            Self::Filter(condition) => {
                f.write_str("?(")?;
                condition.write(f, false)?;
                f.write_str(")")
            }
            Self::Method(method) => write!(f, ".{}()", method.name()),
            Self::Convert(conversion, modifiers) => {
                let modifiers: Vec<String> = modifiers.iter().map(i32::to_string).collect();
                write!(f, ".{}({})", conversion.name, modifiers.join(","))
            }

            Self::Datetime(template) => {
                write!(f, ".datetime({})", template.as_deref().map(quoted).unwrap_or_default())
            }
        }
    }
}
