//! Paths, their labels, and the words with which both query languages name labels.

use std::fmt;

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::unicode::is_letter;

use crate::error::ValueError;
use crate::text::letters::Letters;

const LABEL_CHARACTERS_MAX: usize = 255;
/// The most labels of a path.
pub(super) const LEVELS_MAX: usize = 65_535;

/// The labels of a path.
pub fn labels(path: &str) -> Vec<&str> {
    path.split('.').filter(|label| !label.is_empty()).collect()
}

/// Whether the first path is the second, or an ancestor of it.
pub fn is_ancestor(ancestor: &str, path: &str) -> bool {
    ancestor.is_empty()
        || path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// 42601, for a text of which `rest` could not be read.
pub(super) fn syntax_error(type_name: &str, text: &str, rest: &str) -> ValueError {
    let (location, detail) = match rest {
        "" => (String::new(), Some("Unexpected end of input.".to_owned())),
        _ => {
            (format!(" at character {}", text[..text.len() - rest.len()].chars().count() + 1), None)
        }
    };
    ValueError::Other {
        sqlstate: SqlState::SYNTAX_ERROR,
        message: format!("{type_name} syntax error{location}"),
        detail,
        hint: None,
    }
}

fn split_label(text: &str) -> (&str, &str) {
    text.split_at(
        text.find(|c: char| !is_letter(c) && !c.is_ascii_digit() && c != '_').unwrap_or(text.len()),
    )
}

/// Refuses a text that is no path.
pub fn check_path(text: &str) -> Result<(), ValueError> {
    let (mut rest, mut levels) = (text, 0);
    while !text.is_empty() {
        let (label, after) = split_label(rest);
        if label.chars().count() > LABEL_CHARACTERS_MAX {
            return Err(ValueError::new(SqlState::NAME_TOO_LONG, "label string is too long"));
        }
        levels += 1;
        match after.strip_prefix('.') {
            Some(next) if !label.is_empty() => rest = next,
            None if !label.is_empty() && after.is_empty() => break,
            _ => return Err(syntax_error("ltree", text, after)),
        }
    }
    if levels > LEVELS_MAX {
        let message =
            format!("number of ltree labels ({levels}) exceeds the maximum allowed ({LEVELS_MAX})");
        return Err(ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// A label with the modifiers `%`, `@` and `*`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Word<'a> {
    text: &'a str,
    /// Its parts between underscores are looked for among those of the label.
    by_parts: bool,
    ignores_case: bool,
    is_prefix: bool,
}

impl<'a> Word<'a> {
    /// The word that a text begins with, and the rest.
    pub(super) fn read(text: &'a str) -> Option<(Self, &'a str)> {
        interrupt::tick();
        let (text, after) = split_label(text);
        let (marks, after) =
            after.split_at(after.find(|c| !"%@*".contains(c)).unwrap_or(after.len()));
        let word = Self {
            text,
            by_parts: marks.contains('%'),
            ignores_case: marks.contains('@'),
            is_prefix: marks.contains('*'),
        };
        (!text.is_empty()).then_some((word, after))
    }

    pub(super) fn names(self, label: &str) -> bool {
        let fits = |wanted: &str, found: &str| {
            interrupt::tick();
            if self.is_prefix { found.starts_with(wanted) } else { found == wanted }
        };
        let is_same = |wanted: &str, found: &str| match self.ignores_case {
            true => fits(&Letters::All.to_lower(wanted), &Letters::All.to_lower(found)),
            false => fits(wanted, found),
        };
        match self.by_parts {
            true => self.text.split('_').all(|wanted| {
                wanted.is_empty() || label.split('_').any(|found| is_same(wanted, found))
            }),
            false => is_same(self.text, label),
        }
    }
}

impl fmt::Display for Word<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let marks = [(self.by_parts, "%"), (self.ignores_case, "@"), (self.is_prefix, "*")];
        f.write_str(self.text)?;
        marks.into_iter().filter(|mark| mark.0).try_for_each(|mark| f.write_str(mark.1))
    }
}
