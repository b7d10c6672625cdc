//! `lquery`: a pattern for whole paths, such as `Top.*{1,2}.!football|tennis`.

use std::fmt;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::ltree::labels::{LEVELS_MAX, Word, labels, syntax_error};

/// What some consecutive labels must be.
#[derive(Debug)]
struct Step<'a> {
    /// None for `*`.
    words: Vec<Word<'a>>,
    is_negated: bool,
    /// The least and the most labels, if they were given.
    count: Option<(usize, usize)>,
}

/// An lquery.
#[derive(Debug)]
pub struct Pattern<'a> {
    steps: Vec<Step<'a>>,
}

impl<'a> Step<'a> {
    /// The error is where reading stopped.
    fn read(text: &'a str) -> Result<(Self, &'a str), &'a str> {
        interrupt::tick();
        let mut step = Self { words: Vec::new(), is_negated: text.starts_with('!'), count: None };
        let mut rest = &text[usize::from(text.starts_with(['!', '*']))..];
        while !text.starts_with('*') {
            let (word, after) = Word::read(rest).ok_or(rest)?;
            step.words.push(word);
            rest = after.strip_prefix('|').unwrap_or(after);
            if rest.len() == after.len() {
                break;
            }
        }
        let Some(bounds) = rest.strip_prefix('{') else { return Ok((step, rest)) };
        let number = |text: &'a str| {
            let (digits, after) =
                text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
            ((!digits.is_empty()).then(|| digits.parse().unwrap_or(usize::MAX)), after)
        };
        let (least, after) = number(bounds);
        let (most, after) = match after.strip_prefix(',') {
            Some(second) => number(second),
            None => (Some(least.ok_or(after)?), after),
        };
        step.count = Some((least.unwrap_or(0), most.unwrap_or(LEVELS_MAX)));
        Ok((step, after.strip_prefix('}').ok_or(after)?))
    }

    fn count(&self) -> (usize, usize) {
        self.count.unwrap_or(if self.words.is_empty() { (0, LEVELS_MAX) } else { (1, 1) })
    }

    fn accepts(&self, label: &str) -> bool {
        self.words.is_empty() || self.words.iter().any(|word| word.names(label)) != self.is_negated
    }
}

impl<'a> Pattern<'a> {
    /// Reads a pattern.
    pub fn parse(text: &'a str) -> Result<Self, ValueError> {
        let (mut steps, mut rest) = (Vec::new(), text);
        loop {
            let (step, after) =
                Step::read(rest).map_err(|rest| syntax_error("lquery", text, rest))?;
            match step.count() {
                (least, most) if least.max(most) > LEVELS_MAX => {
                    return Err(ValueError::new(
                        SqlState::PROGRAM_LIMIT_EXCEEDED,
                        "lquery syntax error",
                    ));
                }
                (least, most) if least > most => {
                    return Err(ValueError::new(SqlState::SYNTAX_ERROR, "lquery syntax error"));
                }
                _ => steps.push(step),
            }
            if after.is_empty() {
                return Ok(Self { steps });
            }
            rest = after.strip_prefix('.').ok_or_else(|| syntax_error("lquery", text, after))?;
        }
    }

    /// Whether it describes the whole path.
    pub fn matches(&self, path: &str) -> bool {
        let labels = labels(path);
        // For each number of labels, whether the steps so far can take just that many.
        let mut taken: Vec<bool> = (0..=labels.len()).map(|count| count == 0).collect();
        for step in &self.steps {
            interrupt::ticks(taken.len());
            let ((least, most), mut next) = (step.count(), vec![false; taken.len()]);
            for from in (0..taken.len()).filter(|from| taken[*from]) {
                let fitting = labels[from..]
                    .iter()
                    .take(most)
                    .take_while(|label| step.accepts(label))
                    .count();
                interrupt::ticks(fitting + 1);
                (least..=fitting).for_each(|count| next[from + count] = true);
            }
            taken = next;
        }
        taken[labels.len()]
    }
}

impl fmt::Display for Pattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, step) in self.steps.iter().enumerate() {
            let words = if step.words.is_empty() {
                "*".to_owned()
            } else {
                step.words.iter().map(Word::to_string).collect::<Vec<_>>().join("|")
            };
            write!(
                f,
                "{}{}{words}",
                if at == 0 { "" } else { "." },
                if step.is_negated { "!" } else { "" }
            )?;
            let bound = |count: usize, default: usize| {
                if count == default { String::new() } else { count.to_string() }
            };
            match step.count {
                Some((0, LEVELS_MAX)) if step.words.is_empty() => {}
                Some((least, most)) if least == most => write!(f, "{{{least}}}")?,
                Some((least, most)) => {
                    write!(f, "{{{},{}}}", bound(least, 0), bound(most, LEVELS_MAX))?
                }
                None => {}
            }
        }
        Ok(())
    }
}
