//! Small and capital letters, without a language's rules.

use common::tasks::interrupt;
use common::unicode::is_letter;
use icu_casemap::CaseMapper;

/// Which characters are letters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Letters {
    /// Those of Unicode, as in the database's collation.
    #[default]
    All,
    /// `A` to `Z`, as in the collation `C`.
    Ascii,
}

impl Letters {
    /// The text in capitals.
    pub fn to_upper(self, text: &str) -> String {
        if text.is_ascii() {
            text.to_ascii_uppercase()
        } else {
            characters(text).map(|c| self.upper(c)).collect()
        }
    }

    /// The text in small letters.
    pub fn to_lower(self, text: &str) -> String {
        if text.is_ascii() {
            text.to_ascii_lowercase()
        } else {
            characters(text).map(|c| self.lower(c)).collect()
        }
    }

    /// `casefold`: Unicode's simple folding.
    pub fn fold(self, text: &str) -> String {
        let mapper = CaseMapper::new();
        text.chars()
            .map(
                |c| {
                    if self == Self::Ascii { c.to_ascii_lowercase() } else { mapper.simple_fold(c) }
                },
            )
            .collect()
    }

    /// Each word with a capital first; words are made of letters and digits.
    pub fn initcap(self, text: &str) -> String {
        let mut inside = false;
        let changed = |c: char| {
            if std::mem::replace(&mut inside, self.knows(c) && (is_letter(c) || c.is_ascii_digit()))
            {
                self.lower(c)
            } else {
                self.upper(c)
            }
        };
        characters(text).map(changed).collect()
    }

    /// A letter's capital, where that is one character.
    pub(crate) fn upper(self, c: char) -> char {
        if self.knows(c) { CaseMapper::new().simple_uppercase(c) } else { c }
    }

    pub(crate) fn lower(self, c: char) -> char {
        if self.knows(c) { CaseMapper::new().simple_lowercase(c) } else { c }
    }

    fn knows(self, c: char) -> bool {
        self == Self::All || c.is_ascii()
    }
}

/// The characters of a text, with interruption points.
pub(crate) fn characters(text: &str) -> impl Iterator<Item = char> {
    text.chars().inspect(|_| interrupt::tick())
}
