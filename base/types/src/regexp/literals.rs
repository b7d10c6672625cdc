//! The literal characters that every match of a regular expression has, for index lookups.
//!
//! An expression is reduced to a few *outlines*, of which each match follows one. Whatever is not
//! a plain character becomes a gap, so `^ab(c|d+)e?` has the outlines `^abc…` and `^abd…`.

use regex_syntax::hir::{ClassUnicode, Look};

use crate::regexp::parser::{Options, parse};
use crate::regexp::syntax::{Count, Node};
use crate::text::letters::Letters;

/// A choice that would give more outlines is a gap.
const OUTLINES_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Piece {
    Start,
    End,
    Character(char),
    Gap,
}

type Outline = Vec<Piece>;

/// The text that all texts begin with in which the expression has a match, case-sensitively.
pub fn fixed_start(pattern: &str) -> String {
    let start = |outline: Outline| -> String {
        let anchors = outline.iter().take_while(|piece| **piece == Piece::Start).count();
        let character = |piece: &Piece| match piece {
            Piece::Character(c) if anchors > 0 && *c != '\0' => Some(*c),
            _ => None,
        };
        outline[anchors..].iter().map_while(character).collect()
    };
    let common = |one: String, other: String| {
        one.chars().zip(other.chars()).map_while(|(a, b)| (a == b).then_some(a)).collect()
    };
    of_pattern(pattern, false, |c| c).into_iter().map(start).reduce(common).unwrap_or_default()
}

/// Patterns of ILIKE, of which one matches each text in which the expression has a match.
pub fn like_patterns(pattern: &str, ignores_case: bool) -> Vec<String> {
    let written = |outline: Outline| {
        let mut like = String::from(if outline.first() == Some(&Piece::Start) { "" } else { "%" });
        for piece in &outline {
            match piece {
                Piece::Character(c) => like.extend(['\\', *c]),
                Piece::Gap => like.push('%'),
                Piece::Start | Piece::End => {}
            }
        }
        like + if outline.last() == Some(&Piece::End) { "" } else { "%" }
    };
    of_pattern(pattern, ignores_case, |c| Letters::All.lower(c)).into_iter().map(written).collect()
}

/// The outlines in any collation. An invalid expression is a gap: matching reports its error.
fn of_pattern(pattern: &str, ignores_case: bool, fold: fn(char) -> char) -> Vec<Outline> {
    let mut all = Vec::new();
    for letters in [Letters::All, Letters::Ascii] {
        let parsed = parse(pattern, Options { ignores_case, letters, ..Options::default() });
        for outline in parsed.map_or_else(|_| gap(), |parsed| outlines(&parsed.node, fold)) {
            if !all.contains(&outline) {
                all.push(outline);
            }
        }
    }
    all
}

fn gap() -> Vec<Outline> {
    vec![vec![Piece::Gap]]
}

fn outlines(node: &Node, fold: fn(char) -> char) -> Vec<Outline> {
    match node {
        Node::Atom(class) => vec![vec![only(class, fold).map_or(Piece::Gap, Piece::Character)]],
        Node::Assertion(Look::Start) => vec![vec![Piece::Start]],
        Node::Assertion(Look::End) => vec![vec![Piece::End]],
        Node::Assertion(_) | Node::Look { .. } => vec![Vec::new()],
        Node::Group { inner, .. } | Node::Repeat { inner, count: Count::ONCE, .. } => {
            outlines(inner, fold)
        }
        Node::Repeat { inner, count, .. } if count.least > 0 => {
            followed(outlines(inner, fold), &gap())
        }
        Node::Repeat { .. } | Node::BackReference { .. } => gap(),
        Node::Sequence(parts) => parts
            .iter()
            .fold(vec![Vec::new()], |so_far, part| followed(so_far, &outlines(part, fold))),
        Node::Branches(parts) => {
            let all = parts.iter().flat_map(|part| outlines(part, fold));
            let all: Vec<_> = all.take(OUTLINES_MAX + 1).collect();
            if all.len() > OUTLINES_MAX { gap() } else { all }
        }
    }
}

fn followed(mut firsts: Vec<Outline>, seconds: &[Outline]) -> Vec<Outline> {
    match seconds {
        [second] => {
            firsts.iter_mut().for_each(|first| first.extend(second));
            firsts
        }
        _ if firsts.len() * seconds.len() > OUTLINES_MAX => followed(firsts, &gap()),
        _ => firsts
            .iter()
            .flat_map(|first| seconds.iter().map(|second| [first.as_slice(), second].concat()))
            .collect(),
    }
}

/// The character that all members of a class fold to.
fn only(class: &ClassUnicode, fold: fn(char) -> char) -> Option<char> {
    let mut members = class.iter().flat_map(|range| range.start()..=range.end()).map(fold);
    let first = members.next()?;
    members.all(|other| other == first).then_some(first)
}
