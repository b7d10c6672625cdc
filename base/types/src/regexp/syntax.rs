//! The parse tree of PostgreSQL's regular expressions, and their classes of characters.

use std::sync::Arc;

use regex_syntax::hir::{
    Capture, Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Look, Repetition,
};

use crate::text::letters::Letters;

/// A part of a regular expression.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    /// One of these characters.
    Atom(Arc<ClassUnicode>),
    Assertion(Look),
    /// Those that capture have numbers, from 1.
    Group {
        inner: Box<Node>,
        number: Option<usize>,
    },
    Look {
        ahead: bool,
        negated: bool,
        inner: Box<Node>,
    },
    /// `like` matches all texts that the group can have.
    BackReference {
        number: usize,
        like: Box<Node>,
    },
    /// `{m}` prefers no length; `{m,m}` does.
    Repeat {
        inner: Box<Node>,
        count: Count,
        preference: Option<Preference>,
    },
    Sequence(Vec<Node>),
    Branches(Vec<Node>),
}

/// How often something is repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Count {
    pub(crate) least: u32,
    pub(crate) most: Option<u32>,
}

impl Count {
    pub(crate) const ONCE: Self = Self { least: 1, most: Some(1) };
    pub(crate) const ANY: Self = Self { least: 0, most: None };

    pub(crate) fn allows(self, times: usize) -> bool {
        times >= self.least as usize && self.most.is_none_or(|most| times <= most as usize)
    }
}

/// Which of the matches that begin at one position is meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Preference {
    Longest,
    Shortest,
}

impl Node {
    pub(crate) const EMPTY: Self = Self::Sequence(Vec::new());

    /// PostgreSQL's rule: the first quantified part that prefers anything decides for a branch;
    /// branches prefer the longest.
    pub(crate) fn preference(&self) -> Option<Preference> {
        match self {
            Self::Repeat { preference: Some(preference), .. } => Some(*preference),
            Self::Branches(_) => Some(Preference::Longest),
            _ => self.parts().iter().find_map(Self::preference),
        }
    }

    /// The nodes that share this one's text.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Atom(_) | Self::Assertion(_) | Self::Look { .. } | Self::BackReference { .. } => {
                &[]
            }
            Self::Group { inner, .. } | Self::Repeat { inner, .. } => std::slice::from_ref(inner),
            Self::Sequence(parts) | Self::Branches(parts) => parts,
        }
    }

    /// Whether it is such a node, or has one among its parts.
    pub(crate) fn has(&self, is_it: &impl Fn(&Self) -> bool) -> bool {
        is_it(self) || self.parts().iter().any(|part| part.has(is_it))
    }

    pub(crate) fn is_back_reference(&self) -> bool {
        matches!(self, Self::BackReference { .. })
    }

    /// The ranges of characters in it, with repetitions written out. Compiling takes time in
    /// proportion.
    pub(crate) fn expanded_size(&self) -> usize {
        match self {
            Self::Atom(class) => class.ranges().len(),
            Self::BackReference { like, .. } => like.expanded_size(),
            Self::Repeat { inner, count, .. } => inner
                .expanded_size()
                .saturating_mul(count.most.unwrap_or(count.least).max(1) as usize),
            _ => self.parts().iter().map(Self::expanded_size).fold(1, usize::saturating_add),
        }
    }

    /// What matches all texts that this does, wherever they occur.
    pub(crate) fn anywhere(&self) -> Self {
        match self {
            Self::Atom(_) => self.clone(),
            Self::Assertion(_) | Self::Look { .. } => Self::EMPTY,
            Self::Group { inner, .. } => inner.anywhere(),
            // Copies of copies would grow beyond all bounds.
            Self::BackReference { .. } => Self::Repeat {
                inner: Box::new(Self::Atom(Arc::new(characters('\0', char::MAX)))),
                count: Count::ANY,
                preference: None,
            },
            Self::Repeat { inner, count, .. } => {
                Self::Repeat { inner: Box::new(inner.anywhere()), count: *count, preference: None }
            }
            Self::Sequence(parts) => Self::Sequence(parts.iter().map(Self::anywhere).collect()),
            Self::Branches(parts) => Self::Branches(parts.iter().map(Self::anywhere).collect()),
        }
    }

    /// For the `regex` crates: without lookaround, and with what back references are like.
    /// Quantifiers are all `greedy`, or none is.
    pub(crate) fn to_hir(&self, greedy: bool) -> Hir {
        let all = |parts: &[Self]| parts.iter().map(|part| part.to_hir(greedy)).collect();
        match self {
            Self::Atom(class) => Hir::class(Class::Unicode(ClassUnicode::clone(class))),
            Self::Assertion(assertion) => Hir::look(*assertion),
            Self::Look { .. } => Hir::empty(),
            Self::Group { inner, number: Some(number) } => Hir::capture(Capture {
                index: *number as u32,
                name: None,
                sub: Box::new(inner.to_hir(greedy)),
            }),
            Self::Group { inner, number: None } | Self::BackReference { like: inner, .. } => {
                inner.to_hir(greedy)
            }
            Self::Repeat { inner, count, .. } => Hir::repetition(Repetition {
                min: count.least,
                max: count.most,
                greedy,
                sub: Box::new(inner.to_hir(greedy)),
            }),
            Self::Sequence(parts) => Hir::concat(all(parts)),
            Self::Branches(parts) => Hir::alternation(all(parts)),
        }
    }
}

/// The characters from one to another.
pub(crate) fn characters(low: char, high: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(low, high)])
}

/// The characters of a named class.
pub(crate) fn class(name: &str, letters: Letters) -> Option<ClassUnicode> {
    let HirKind::Class(Class::Unicode(mut class)) =
        regex_syntax::parse(&format!("[{}]", class_text(name)?)).ok()?.into_kind()
    else {
        return None;
    };
    if letters == Letters::Ascii && name != "cntrl" {
        class.intersect(&characters('\0', '\x7f'));
    }
    Some(class)
}

fn class_text(name: &str) -> Option<&'static str> {
    Some(match name {
        "alpha" => r"[[\p{Alphabetic}\p{Nd}]--[0-9]]",
        "alnum" => r"\p{Alphabetic}\p{Nd}",
        "word" => r"\p{Alphabetic}\p{Nd}_",
        "digit" => "0-9",
        "xdigit" => "0-9A-Fa-f",
        "space" => {
            concat!(
                r"\x{9}-\x{d}\x{20}\x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}",
                r"\x{2028}\x{2029}\x{205f}\x{3000}"
            )
        }
        "blank" => r"\x{9}\x{20}",
        "upper" => r"\p{Uppercase}",
        "lower" => r"\p{Lowercase}",
        "punct" => r"[[\p{P}\p{S}]--\p{Alphabetic}]",
        "cntrl" => r"\p{Cc}",
        "graph" => r"[[^\p{Cc}\p{Cn}\p{Cs}\p{Zs}]--[\x{2028}\x{2029}]]",
        "print" => r"[[^\p{Cc}\p{Cn}\p{Cs}]--[\x{2028}\x{2029}]]",
        "ascii" => r"\x{0}-\x{7f}",
        _ => return None,
    })
}

/// A character by its name between `[.` and `.]`.
pub(crate) fn collating_element(name: &str) -> Option<char> {
    let mut chars = name.chars();
    if let (Some(only), None) = (chars.next(), chars.next()) {
        return Some(only);
    }
    NAMES.iter().find(|(known, _)| *known == name).map(|(_, c)| *c)
}

const NAMES: &[(&str, char)] = &[
    ("NUL", '\0'),
    ("alert", '\x07'),
    ("backspace", '\x08'),
    ("tab", '\t'),
    ("newline", '\n'),
    ("vertical-tab", '\x0b'),
    ("form-feed", '\x0c'),
    ("carriage-return", '\r'),
    ("space", ' '),
    ("exclamation-mark", '!'),
    ("quotation-mark", '"'),
    ("number-sign", '#'),
    ("dollar-sign", '$'),
    ("percent-sign", '%'),
    ("ampersand", '&'),
    ("apostrophe", '\''),
    ("left-parenthesis", '('),
    ("right-parenthesis", ')'),
    ("asterisk", '*'),
    ("plus-sign", '+'),
    ("comma", ','),
    ("hyphen", '-'),
    ("hyphen-minus", '-'),
    ("period", '.'),
    ("full-stop", '.'),
    ("slash", '/'),
    ("solidus", '/'),
    ("zero", '0'),
    ("one", '1'),
    ("two", '2'),
    ("three", '3'),
    ("four", '4'),
    ("five", '5'),
    ("six", '6'),
    ("seven", '7'),
    ("eight", '8'),
    ("nine", '9'),
    ("colon", ':'),
    ("semicolon", ';'),
    ("less-than-sign", '<'),
    ("equals-sign", '='),
    ("greater-than-sign", '>'),
    ("question-mark", '?'),
    ("commercial-at", '@'),
    ("left-square-bracket", '['),
    ("backslash", '\\'),
    ("reverse-solidus", '\\'),
    ("right-square-bracket", ']'),
    ("circumflex", '^'),
    ("circumflex-accent", '^'),
    ("underscore", '_'),
    ("low-line", '_'),
    ("grave-accent", '`'),
    ("left-brace", '{'),
    ("left-curly-bracket", '{'),
    ("vertical-line", '|'),
    ("right-brace", '}'),
    ("right-curly-bracket", '}'),
    ("tilde", '~'),
    ("DEL", '\x7f'),
];
