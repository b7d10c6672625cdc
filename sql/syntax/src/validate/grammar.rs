//! Finds where a query or DML statement departs from PostgreSQL's grammar (`grammar.txt`).
//!
//! The parser takes much that other databases have, and reports an error where it gave up its last
//! try. PostgreSQL reports the first token with which no statement goes on. That token is found
//! here, before the parser sees any: each rule returns all positions where it can end from a given
//! one, once, and the furthest token that any has taken is remembered. No tree is made.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use common::error::Report;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::position::{at_end, near};
use crate::tokens::significant;

/// Longer statements, which programs write, and those that take more steps or deeper rules, are
/// left to the parser.
const TOKENS_MAX: usize = 2_000;
const STEPS_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 400;

/// Operators that stand before no operand, or are written out in the grammar.
const SIGNS: [&str; 13] = ["+", "-", "*", "/", "%", "^", "<", ">", "=", "<=", ">=", "<>", "!="];

static GRAMMAR: LazyLock<Grammar> = LazyLock::new(|| Grammar::read(include_str!("grammar.txt")));

/// 42601 at the first token with which no query or change goes on. Statements that begin otherwise
/// pass.
pub(crate) fn check(tokens: &[TokenWithSpan], source: &str) -> Result<(), Report> {
    let tokens: Vec<&TokenWithSpan> =
        significant(tokens).map(|(_, token)| token).take(TOKENS_MAX + 1).collect();
    let symbol =
        |at: usize| GRAMMAR.symbol(&tokens[at].token, tokens.get(at + 1).map(|next| &next.token));
    let statement = &GRAMMAR.rules[0];
    if tokens.is_empty() || tokens.len() > TOKENS_MAX || !statement.first.meets(&symbol(0)) {
        return Ok(());
    }
    let mut run = Run { symbols: (0..tokens.len()).map(symbol).collect(), ..Run::default() };
    match run.ends(statement, 0, 0) {
        Some(()) if !run.positions.contains(&tokens.len()) => {
            Err(tokens.get(run.taken).map_or_else(|| at_end(source), |token| near(token, source)))
        }
        _ => Ok(()),
    }
}

/// Some of the grammar's kinds, keywords and punctuation.
#[derive(Clone, Copy, Default)]
struct Terminals([u64; 4]);

impl Terminals {
    fn with(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }

    fn meets(&self, other: &Self) -> bool {
        let ([a, b, c, d], [e, f, g, h]) = (self.0, other.0);
        a & e | b & f | c & g | d & h != 0
    }
}

/// A part of a rule.
#[derive(Clone)]
struct Part {
    form: Form,
    /// What it can begin with.
    first: Terminals,
    may_be_empty: bool,
}

#[derive(Clone)]
enum Form {
    Terminal,
    Rule(usize),
    Sequence(Vec<Part>),
    Choice(Vec<Part>),
    Repetition(Box<Part>),
}

impl From<Form> for Part {
    fn from(form: Form) -> Self {
        Self { form, first: Terminals::default(), may_be_empty: false }
    }
}

impl Part {
    /// Works out how it begins from what is known of the rules; answers whether that is news.
    fn learn(&mut self, rules: &[(Terminals, bool)]) -> bool {
        let before = (self.first.0, self.may_be_empty);
        (self.first, self.may_be_empty) = match &mut self.form {
            Form::Terminal => return false,
            Form::Rule(rule) => rules[*rule],
            Form::Sequence(parts) => {
                parts.iter_mut().fold((self.first, true), |(first, is_open), part| {
                    part.learn(rules);
                    if is_open {
                        (first.with(part.first), part.may_be_empty)
                    } else {
                        (first, false)
                    }
                })
            }
            Form::Choice(parts) => {
                parts.iter_mut().fold((self.first, false), |(first, may_be_empty), part| {
                    part.learn(rules);
                    (first.with(part.first), may_be_empty || part.may_be_empty)
                })
            }
            Form::Repetition(part) => {
                part.learn(rules);
                (part.first, true)
            }
        };
        before != (self.first.0, self.may_be_empty)
    }
}

#[derive(Default)]
struct Grammar {
    rules: Vec<Part>,
    names: Vec<&'static str>,
    /// As the grammar writes them, without quotes.
    terminals: HashMap<&'static str, Terminals>,
    /// All that each keyword of PostgreSQL is, in capitals; under the empty word, what a name is
    /// that is none.
    words: HashMap<String, Terminals>,
}

impl Grammar {
    fn read(text: &'static str) -> Self {
        let words: Vec<&str> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .flat_map(str::split_whitespace)
            .collect();
        let heads: Vec<usize> =
            (0..words.len()).filter(|at| words.get(at + 1) == Some(&"=")).collect();
        let mut grammar =
            Self { names: heads.iter().map(|at| words[*at]).collect(), ..Self::default() };
        for (head, end) in heads.iter().zip(heads[1..].iter().chain([&words.len()])) {
            let rule = grammar.choice(&mut words[head + 2..*end].iter().copied());
            grammar.rules.push(rule);
        }
        loop {
            let known: Vec<_> =
                grammar.rules.iter().map(|rule| (rule.first, rule.may_be_empty)).collect();
            if !grammar.rules.iter_mut().fold(false, |has_news, rule| rule.learn(&known) | has_news)
            {
                break;
            }
        }
        let words = types::text::keywords::keywords().chain([("", "U", true)]).map(
            |(word, class, is_bare)| {
                let (word, is_name) = (word.to_ascii_uppercase(), matches!(class, "U" | "C"));
                let kinds = [
                    (word.is_empty(), "<identifier>"),
                    (is_name, "<name>"),
                    (is_name && word != "SET", "<alias>"),
                    (
                        is_name && !matches!(&*word, "PARTITION" | "RANGE" | "ROWS" | "GROUPS"),
                        "<window>",
                    ),
                    (matches!(class, "U" | "T"), "<function>"),
                    (is_bare, "<bare_label>"),
                ];
                let all = grammar.all(
                    kinds
                        .into_iter()
                        .filter_map(|(is_it, kind)| is_it.then_some(kind))
                        .chain(["<label>", &word]),
                );
                (word, all)
            },
        );
        Self { words: words.collect(), ..grammar }
    }

    /// Reads up to a closing parenthesis, and that.
    fn choice(&mut self, words: &mut impl Iterator<Item = &'static str>) -> Part {
        let whole = |parts: Vec<Part>, form: fn(_) -> Form| {
            <[Part; 1]>::try_from(parts).map_or_else(|parts| form(parts).into(), |[only]| only)
        };
        let (mut choices, mut parts) = (Vec::new(), Vec::new());
        while let Some(word) = words.next().filter(|word| !matches!(*word, ")" | "]" | "}")) {
            match (word, word.strip_suffix(',')) {
                ("|", _) => choices.push(whole(std::mem::take(&mut parts), Form::Sequence)),
                ("(", _) => parts.push(self.choice(words)),
                ("[", _) => parts.push(
                    Form::Choice(vec![self.choice(words), Form::Sequence(Vec::new()).into()])
                        .into(),
                ),
                ("{", _) => parts.push(Form::Repetition(Box::new(self.choice(words))).into()),
                (_, Some(item)) => {
                    let further = Form::Sequence(vec![self.named("','"), self.named(item)]);
                    parts.extend([
                        self.named(item),
                        Form::Repetition(Box::new(further.into())).into(),
                    ]);
                }
                (_, None) => parts.push(self.named(word)),
            }
        }
        choices.push(whole(parts, Form::Sequence));
        whole(choices, Form::Choice)
    }

    fn named(&mut self, word: &'static str) -> Part {
        if let Some(rule) = self.names.iter().position(|name| *name == word) {
            return Form::Rule(rule).into();
        }
        let (mut new, count) = (Terminals::default(), self.terminals.len());
        new.0[count / 64] = 1 << (count % 64);
        Part {
            first: *self.terminals.entry(word.trim_matches('\'')).or_insert(new),
            ..Form::Terminal.into()
        }
    }

    /// A token of these kinds, which is no parenthesis.
    fn all<'w>(&self, kinds: impl IntoIterator<Item = &'w str>) -> Terminals {
        kinds
            .into_iter()
            .filter_map(|kind| self.terminals.get(kind))
            .fold(self.terminals["<no_bracket>"], |all, kind| all.with(*kind))
    }

    /// All that a token is before another.
    fn symbol(&self, token: &Token, next: Option<&Token>) -> Terminals {
        let word_of = |token: Option<&Token>| match token {
            Some(Token::Word(word)) if word.quote_style.is_none() => {
                word.value.to_ascii_uppercase()
            }
            _ => String::new(),
        };
        match token {
            Token::Word(_) => match word_of(Some(token)).as_str() {
                "NOT"
                    if matches!(
                        &*word_of(next),
                        "BETWEEN" | "IN" | "LIKE" | "ILIKE" | "SIMILAR"
                    ) =>
                {
                    self.all(["NOT_"])
                }
                "NULLS" if matches!(&*word_of(next), "FIRST" | "LAST") => self.all(["NULLS_"]),
                "WITH" if matches!(&*word_of(next), "TIME" | "ORDINALITY") => self.all(["WITH_"]),
                word => *self.words.get(word).unwrap_or_else(|| &self.words[""]),
            },
            Token::Number(digits, _) if digits.parse::<i32>().is_ok() => {
                self.all(["<integer>", "<number>"])
            }
            Token::Number(..) => self.all(["<number>"]),
            Token::SingleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::UnicodeStringLiteral(_) => self.all(["<string>"]),
            Token::HexStringLiteral(_)
            | Token::SingleQuotedByteStringLiteral(_)
            | Token::NationalStringLiteral(_) => self.all(["<bits>"]),
            Token::Placeholder(name) if name.starts_with('$') => self.all(["<parameter>"]),
            other => match other.to_string().as_str() {
                bracket @ ("(" | ")") => self.terminals[bracket],
                sign if SIGNS.contains(&sign) => self.all(["<sign>", sign]),
                operator
                    if operator != "=>"
                        && operator.starts_with(|c| "+-*/<>=~!@#%^&|`?".contains(c)) =>
                {
                    self.all(["<operator>"])
                }
                punctuation => self.all([punctuation]),
            },
        }
    }
}

/// One statement being read. A position is a number of tokens.
#[derive(Default)]
struct Run {
    symbols: Vec<Terminals>,
    /// A stack of what the parts answer.
    positions: Vec<usize>,
    /// Where in `answers` the ends of a rule from a position are.
    known: HashMap<(usize, usize), Range<usize>>,
    answers: Vec<usize>,
    /// The furthest position that anything has come to.
    taken: usize,
    steps: usize,
}

impl Run {
    /// Pushes the positions where a part ends that begins at one; `None`: that is too much work.
    fn ends(&mut self, part: &Part, at: usize, depth: usize) -> Option<()> {
        if !self.symbols.get(at).is_some_and(|symbol| symbol.meets(&part.first)) {
            self.positions.extend(part.may_be_empty.then_some(at));
            return Some(());
        }
        let (base, depth) =
            (self.positions.len(), Some(depth + 1).filter(|depth| *depth < DEPTH_MAX)?);
        match &part.form {
            Form::Terminal => {
                self.taken = self.taken.max(at + 1);
                self.positions.push(at + 1);
            }
            Form::Rule(rule) if let Some(known) = self.known.get(&(*rule, at)) => {
                self.positions.extend(&self.answers[known.clone()])
            }
            Form::Rule(rule) => {
                self.ends(&GRAMMAR.rules[*rule], at, depth)?;
                let start = self.answers.len();
                self.answers.extend(&self.positions[base..]);
                self.known.insert((*rule, at), start..self.answers.len());
            }
            Form::Choice(parts) => parts.iter().try_for_each(|part| self.ends(part, at, depth))?,
            Form::Sequence(parts) => {
                self.positions.push(at);
                for part in parts {
                    let reached = base..self.positions.len();
                    reached
                        .clone()
                        .try_for_each(|from| self.ends(part, self.positions[from], depth))?;
                    self.positions.drain(reached);
                    self.sort_from(base);
                }
            }
            Form::Repetition(part) => {
                self.positions.push(at);
                // Each round takes a token, so that what it adds is after its beginning.
                let mut from = base;
                while let Some(&at) = self.positions.get(from) {
                    self.ends(part, at, depth)?;
                    self.sort_from(from);
                    from += 1;
                }
            }
        }
        self.steps += 1 + self.positions.len() - base;
        (self.steps < STEPS_MAX).then_some(())
    }

    /// Sorts the top of the stack, and leaves each position there once.
    fn sort_from(&mut self, base: usize) {
        if !self.positions[base..].is_sorted_by(|a, b| a < b) {
            let mut top = self.positions.split_off(base);
            top.sort_unstable();
            top.dedup();
            self.positions.append(&mut top);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_word_is_a_rule_a_keyword_or_a_kind() {
        for word in GRAMMAR.terminals.keys().filter(|word| word.starts_with(char::is_alphabetic)) {
            assert!(GRAMMAR.words.contains_key(word.trim_end_matches('_')), "{word}");
        }
    }
}
