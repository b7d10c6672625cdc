//! `ltxtquery`: a condition on the labels that a path has anywhere, such as
//! `Europe & Russia*@ & !Transportation`.

use std::fmt;

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::ltree::labels::Word;

/// Reading, printing and matching recurse.
const DEPTH_MAX: usize = 1_000;

/// An ltxtquery.
#[derive(Debug)]
pub struct Condition<'a>(Node<'a>);

#[derive(Debug)]
enum Node<'a> {
    Word(Word<'a>),
    Not(Box<Node<'a>>),
    /// Two or more under `&` or `|`.
    List(char, Vec<Node<'a>>),
}

fn take(rest: &mut &str, symbol: char) -> bool {
    rest.trim_start().strip_prefix(symbol).map(|after| *rest = after).is_some()
}

fn list<'a>(rest: &mut &'a str, symbol: char, depth: usize) -> Option<Node<'a>> {
    let mut nodes = Vec::new();
    while nodes.is_empty() || take(rest, symbol) {
        nodes.push(if symbol == '|' {
            list(rest, '&', depth)?
        } else {
            operand(rest, depth.checked_sub(1)?)?
        });
    }
    if nodes.len() == 1 { nodes.pop() } else { Some(Node::List(symbol, nodes)) }
}

fn operand<'a>(rest: &mut &'a str, depth: usize) -> Option<Node<'a>> {
    if take(rest, '!') {
        return Some(Node::Not(Box::new(operand(rest, depth.checked_sub(1)?)?)));
    }
    if take(rest, '(') {
        return list(rest, '|', depth).filter(|_| take(rest, ')'));
    }
    let word;
    (word, *rest) = Word::read(rest.trim_start())?;
    Some(Node::Word(word))
}

impl<'a> Condition<'a> {
    /// Reads a condition.
    pub fn parse(mut text: &'a str) -> Result<Self, ValueError> {
        let node = list(&mut text, '|', DEPTH_MAX).filter(|_| text.trim_start().is_empty());
        node.map(Self).ok_or_else(|| ValueError::new(SqlState::SYNTAX_ERROR, "syntax error"))
    }

    /// The printed form of a text. That has more parentheses, and must be readable too.
    pub(super) fn canonical(text: &str) -> Result<String, ValueError> {
        let printed = Condition::parse(text)?.to_string();
        Condition::parse(&printed)?;
        Ok(printed)
    }

    /// Whether it holds for a path.
    pub fn matches(&self, path: &str) -> bool {
        self.0.holds(path)
    }
}

impl Node<'_> {
    fn holds(&self, path: &str) -> bool {
        match self {
            Self::Word(word) => path.split('.').any(|label| word.names(label)),
            Self::Not(node) => !node.holds(path),
            Self::List('&', nodes) => nodes.iter().all(|node| node.holds(path)),
            Self::List(_, nodes) => nodes.iter().any(|node| node.holds(path)),
        }
    }

    /// Each `|` but the outermost is in parentheses.
    fn text(&self, is_outermost: bool) -> String {
        match self {
            Self::Word(word) => word.to_string(),
            Self::Not(node) if matches!(**node, Self::Word(_)) => format!("!{}", node.text(true)),
            Self::Not(node) => format!("!( {} )", node.text(true)),
            Self::List(symbol, nodes) => {
                let texts: Vec<String> = nodes.iter().map(|node| node.text(false)).collect();
                let text = texts.join(&format!(" {symbol} "));
                if *symbol == '|' && !is_outermost { format!("( {text} )") } else { text }
            }
        }
    }
}

impl fmt::Display for Condition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text(true))
    }
}
