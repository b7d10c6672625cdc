//! The query languages: that of `tsquery` and `to_tsquery`, plain text, phrases, and that of web
//! searches.
//!
//! Stop words drop out of a query, but keep their positions in a phrase: `a <-> the <-> b` is
//! `a <2> b`.

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::unicode::is_letter_or_number;

use crate::error::ValueError;
use crate::text_search::configurations::{Analyzed, Analyzer};
use crate::text_search::document::{LEXEME_BYTES_MAX, weight_of};
use crate::text_search::lexeme_text;
use crate::text_search::query::{Connective, Item, Operand, Query, TIGHTEST};

/// The characters that operators begin with, and parentheses.
const OPERATORS: &str = "!&|()<";
/// What ends a bare lexeme.
const ENDS: &str = "!&|()<:";

/// A part of a query, with the positions that stop words took at its ends. If it is empty, both
/// numbers are its width.
#[derive(Default)]
pub struct Part {
    query: Query,
    before: u16,
    after: u16,
}

impl Part {
    fn joined(self, connective: Connective, right: Self) -> Self {
        let own =
            if let Connective::FollowedBy(distance) = connective { Some(distance) } else { None };
        let between =
            own.map(|own| self.after.saturating_add(own).saturating_add(right.before).min(1 << 14));
        let (before, after) =
            match (self.query.items.is_empty(), right.query.items.is_empty(), between) {
                (true, true, Some(width)) => (width, width),
                (true, true, None) => {
                    (self.before.max(right.before), self.before.max(right.before))
                }
                (true, false, _) => (between.unwrap_or(right.before), right.after),
                (false, true, _) => (self.before, between.unwrap_or(self.after)),
                (false, false, Some(_)) => (self.before, right.after),
                (false, false, None) => (0, 0),
            };
        Self {
            query: self
                .query
                .joined(between.map_or(connective, Connective::FollowedBy), right.query),
            before,
            after,
        }
    }

    fn negated(self) -> Self {
        Self { query: self.query.negated(), ..self }
    }
}

/// An operand as it is written.
pub fn verbatim(operand: Operand) -> Part {
    Part { query: Query { items: vec![Item::Operand(operand)] }, ..Part::default() }
}

/// The lexemes of an operand's text, as a phrase or under AND.
pub fn analyzed(analyzer: &Analyzer, operand: &Operand, is_phrase: bool) -> Part {
    let (mut query, mut last) = (Query::default(), 0);
    for Analyzed { lexeme, word_number, .. } in analyzer.analyze(&operand.text) {
        let Some(text) = lexeme else { continue };
        let distance =
            (word_number - std::mem::replace(&mut last, word_number)).min(1 << 14) as u16;
        let connective = if is_phrase { Connective::FollowedBy(distance) } else { Connective::And };
        query = query.joined(connective, verbatim(Operand { text, ..*operand }).query);
    }
    Part { query, ..Part::default() }
}

/// `plainto_tsquery` and `phraseto_tsquery`.
pub fn of_words(analyzer: &Analyzer, text: &str, is_phrase: bool) -> Query {
    analyzed(analyzer, &Operand { text: text.to_owned(), weights: 0, is_prefix: false }, is_phrase)
        .query
}

enum Pending {
    Parenthesis,
    Not,
    Binary(Connective),
}

/// Applies operators in the order of their precedence.
#[derive(Default)]
struct Builder {
    parts: Vec<Part>,
    pending: Vec<Pending>,
}

impl Builder {
    /// Applies the pending operators that bind at least so tightly.
    fn reduce(&mut self, least: u8) {
        let binds = |pending: &mut Pending| match pending {
            Pending::Parenthesis => false,
            Pending::Not => TIGHTEST >= least,
            Pending::Binary(connective) => connective.precedence() >= least,
        };
        while let Some(pending) = self.pending.pop_if(binds) {
            interrupt::tick();
            let right = self.parts.pop().unwrap_or_default();
            let whole = match pending {
                Pending::Binary(connective) => {
                    self.parts.pop().unwrap_or_default().joined(connective, right)
                }
                _ => right.negated(),
            };
            self.parts.push(whole);
        }
    }

    fn connect(&mut self, connective: Connective) {
        self.reduce(connective.precedence());
        self.pending.push(Pending::Binary(connective));
    }

    /// `None` if a parenthesis is open.
    fn finish(mut self) -> Option<Query> {
        self.reduce(0);
        self.pending.is_empty().then(|| self.parts.pop().unwrap_or_default().query)
    }
}

/// Reads the language of `tsquery`; `part` says what an operand stands for.
pub fn parse(text: &str, part: &mut dyn FnMut(Operand) -> Part) -> Result<Query, ValueError> {
    let error = || lexeme_text::syntax_error("tsquery", text);
    let (mut builder, mut rest) = (Builder::default(), text.trim_start());
    if rest.is_empty() {
        return Ok(Query::default());
    }
    loop {
        while let Some(after) = rest.strip_prefix(['!', '(']) {
            builder.pending.push(if rest.starts_with('!') {
                Pending::Not
            } else {
                Pending::Parenthesis
            });
            rest = after.trim_start();
        }
        if rest.is_empty() {
            return Err(ValueError::new(
                SqlState::SYNTAX_ERROR,
                format!("no operand in tsquery: \"{text}\""),
            ));
        }
        let (operand, after) = operand(rest).ok_or_else(error)?;
        let part = part(operand);
        if part.query.operands().any(|(_, operand)| operand.text.len() > LEXEME_BYTES_MAX) {
            return Err(ValueError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("word is too long in tsquery: \"{text}\""),
            ));
        }
        builder.parts.push(part);
        rest = after.trim_start();
        while let Some(after) = rest.strip_prefix(')') {
            builder.reduce(0);
            builder.pending.pop().ok_or_else(error)?;
            rest = after.trim_start();
        }
        if rest.is_empty() {
            return builder.finish().ok_or_else(error);
        }
        let (connective, after) = connective(rest).ok_or_else(error)?;
        builder.connect(connective?);
        rest = after.trim_start();
    }
}

fn operand(text: &str) -> Option<(Operand, &str)> {
    let (text, after) =
        lexeme_text::read(text, ENDS).filter(|_| !text.starts_with(|c| ENDS.contains(c)))?;
    let (marks, after) = match after.strip_prefix(':') {
        Some(marks) => marks
            .split_at(marks.find(|c| c != '*' && weight_of(c).is_none()).unwrap_or(marks.len())),
        None => ("", after),
    };
    let weights = marks.chars().filter_map(weight_of).fold(0, |bits, weight| bits | (1 << weight));
    Some((Operand { text, weights, is_prefix: marks.contains('*') }, after))
}

fn connective(text: &str) -> Option<(Result<Connective, ValueError>, &str)> {
    if let Some(after) = text.strip_prefix(['&', '|']) {
        return Some((
            Ok(if text.starts_with('&') { Connective::And } else { Connective::Or }),
            after,
        ));
    }
    let (distance, after) =
        text.strip_prefix('<')?.split_once('>').filter(|(_, after)| !after.is_empty())?;
    let distance = match distance {
        "-" => 1,
        digits if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            digits.parse().unwrap_or(i64::MAX)
        }
        _ => return None,
    };
    Some((Connective::at_distance(distance), after))
}

/// `websearch_to_tsquery`: words, `"phrases"`, `or` and `-`. Any text is a query.
pub fn of_web_search(analyzer: &Analyzer, text: &str) -> Query {
    let is_ignored = |c: char| c.is_whitespace() || OPERATORS.contains(c);
    let (mut builder, mut rest) = (Builder::default(), text.trim_start_matches(is_ignored));
    loop {
        while let Some(after) = rest.strip_prefix('-') {
            builder.pending.push(Pending::Not);
            rest = after.trim_start_matches(is_ignored);
        }
        let (words, after) = match rest.strip_prefix('"') {
            Some(phrase) => phrase.split_once('"').unwrap_or((phrase, "")),
            None => rest.split_at(
                rest.char_indices()
                    .skip(1)
                    .find(|(_, c)| is_ignored(*c) || "\":".contains(*c))
                    .map_or(rest.len(), |(at, _)| at),
            ),
        };
        builder.parts.push(Part { query: of_words(analyzer, words, true), ..Part::default() });
        rest = after.trim_start_matches(is_ignored);
        if rest.is_empty() {
            return builder.finish().unwrap_or_default();
        }
        let alternative = after_or(rest);
        builder.connect(if alternative.is_some() { Connective::Or } else { Connective::And });
        rest = alternative.unwrap_or(rest).trim_start_matches(is_ignored);
    }
}

/// What follows the word `or`, if the text begins with it and goes on.
fn after_or(text: &str) -> Option<&str> {
    let (_, after) =
        text.split_at_checked(2).filter(|(word, _)| word.eq_ignore_ascii_case("or"))?;
    let more = after.strip_prefix(|c: char| !is_letter_or_number(c) && c != '-' && c != '_')?;
    (!more.trim_start().is_empty()).then_some(after)
}
