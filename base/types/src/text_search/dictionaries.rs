//! Dictionaries: from a token to its lexeme.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use common::sqlstate::SqlState;
use common::user_types::text_search::{Dictionary, Template};
use rust_stemmers::Algorithm as Earlier;
use snowball_stemmers_rs::Algorithm as Later;

use crate::error::ValueError;
use crate::text::letters::Letters;
use crate::text::unaccent::unaccent;

/// Longer words are not stemmed.
const STEMMED_BYTES_MAX: usize = 1000;

/// Which library stems a language. Lexemes are stored, so a language must keep its revision of the
/// algorithm.
#[derive(Clone, Copy)]
enum Stemmer {
    Earlier(Earlier),
    Later(Later),
}

/// In the order of their oids.
const LANGUAGES: [(&str, Stemmer); 28] = [
    ("arabic", Stemmer::Later(Later::Arabic)),
    ("armenian", Stemmer::Later(Later::Armenian)),
    ("basque", Stemmer::Later(Later::Basque)),
    ("catalan", Stemmer::Later(Later::Catalan)),
    ("danish", Stemmer::Earlier(Earlier::Danish)),
    ("dutch", Stemmer::Earlier(Earlier::Dutch)),
    ("english", Stemmer::Earlier(Earlier::English)),
    ("finnish", Stemmer::Earlier(Earlier::Finnish)),
    ("french", Stemmer::Earlier(Earlier::French)),
    ("german", Stemmer::Earlier(Earlier::German)),
    ("greek", Stemmer::Later(Later::Greek)),
    ("hindi", Stemmer::Later(Later::Hindi)),
    ("hungarian", Stemmer::Earlier(Earlier::Hungarian)),
    ("indonesian", Stemmer::Later(Later::Indonesian)),
    ("irish", Stemmer::Later(Later::Irish)),
    ("italian", Stemmer::Earlier(Earlier::Italian)),
    ("lithuanian", Stemmer::Later(Later::Lithuanian)),
    ("nepali", Stemmer::Later(Later::Nepali)),
    ("norwegian", Stemmer::Earlier(Earlier::Norwegian)),
    ("portuguese", Stemmer::Earlier(Earlier::Portuguese)),
    ("romanian", Stemmer::Earlier(Earlier::Romanian)),
    ("russian", Stemmer::Earlier(Earlier::Russian)),
    ("serbian", Stemmer::Later(Later::Serbian)),
    ("spanish", Stemmer::Earlier(Earlier::Spanish)),
    ("swedish", Stemmer::Earlier(Earlier::Swedish)),
    ("tamil", Stemmer::Earlier(Earlier::Tamil)),
    ("turkish", Stemmer::Earlier(Earlier::Turkish)),
    ("yiddish", Stemmer::Later(Later::Yiddish)),
];

static STOP_WORDS: LazyLock<HashMap<&'static str, HashSet<&'static str>>> = LazyLock::new(|| {
    let mut lists: HashMap<_, HashSet<_>> = HashMap::new();
    for (language, words) in
        include_str!("stop_words.txt").lines().skip(1).filter_map(|line| line.split_once(' '))
    {
        lists.entry(language).or_default().extend(words.split(' '));
    }
    lists
});

/// The languages that have a stemmer, in the order of their oids.
pub fn languages() -> impl Iterator<Item = &'static str> {
    LANGUAGES.iter().map(|language| language.0)
}

/// Whether there is a list of stop words of that name.
pub fn has_stop_words(language: &str) -> bool {
    STOP_WORDS.contains_key(language)
}

/// What a dictionary says of a word.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The next dictionary is asked.
    Unknown,
    StopWord,
    Lexeme(String),
    /// The next dictionary is asked for this instead.
    Changed(String),
}

/// A dictionary whose options have been read.
#[derive(Clone, Copy)]
pub struct Normalizer {
    template: Template,
    stemmer: Option<Stemmer>,
    stop_words: Option<&'static HashSet<&'static str>>,
    accepts: bool,
}

impl Normalizer {
    /// Checks the options.
    pub fn new(dictionary: &Dictionary) -> Result<Self, ValueError> {
        let invalid = |message: String| ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let mut this =
            Self { template: dictionary.template, stemmer: None, stop_words: None, accepts: true };
        for (name, value) in &dictionary.options {
            let no_file = |what: &str| {
                ValueError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("the {what} file \"{value}\" is not supported"),
                )
            };
            match (this.template, name.as_str()) {
                (Template::Simple | Template::Snowball, "stopwords") => {
                    this.stop_words =
                        Some(STOP_WORDS.get(value.as_str()).ok_or_else(|| no_file("stop-word"))?);
                }
                (Template::Simple, "accept") => {
                    this.accepts = match value.to_ascii_lowercase().as_str() {
                        "true" | "on" | "1" => true,
                        "false" | "off" | "0" => false,
                        _ => return Err(invalid("accept requires a Boolean value".to_owned())),
                    };
                }
                (Template::Snowball, "language") => this.stemmer = Some(stemmer(value)?),
                (Template::Unaccent, "rules") if value == "unaccent" => {}
                (Template::Unaccent, "rules") => return Err(no_file("rules")),
                (Template::Simple, _) => {
                    return Err(invalid(format!(
                        "unrecognized simple dictionary parameter: \"{name}\""
                    )));
                }
                (Template::Snowball, _) => {
                    return Err(invalid(format!("unrecognized Snowball parameter: \"{name}\"")));
                }
                (Template::Unaccent, _) => {
                    return Err(invalid(format!("unrecognized Unaccent parameter: \"{name}\"")));
                }
            }
        }
        match this.template {
            Template::Snowball if this.stemmer.is_none() => {
                Err(invalid("missing Language parameter".to_owned()))
            }
            _ => Ok(this),
        }
    }

    /// Looks a word up.
    pub fn answer(&self, word: &str) -> Answer {
        if self.template == Template::Unaccent {
            return unaccent(word).map_or(Answer::Unknown, Answer::Changed);
        }
        let word = Letters::All.to_lower(word);
        if word.is_empty() || self.stop_words.is_some_and(|list| list.contains(word.as_str())) {
            return Answer::StopWord;
        }
        let stem = match self.stemmer.filter(|_| word.len() <= STEMMED_BYTES_MAX) {
            Some(Stemmer::Earlier(language)) => {
                rust_stemmers::Stemmer::create(language).stem(&word).into_owned()
            }
            Some(Stemmer::Later(language)) => {
                snowball_stemmers_rs::Stemmer::create(language).stem(&word).into_owned()
            }
            None if self.accepts => return Answer::Lexeme(word),
            None => return Answer::Unknown,
        };
        Answer::Lexeme(if stem.is_empty() { word } else { stem })
    }
}

fn stemmer(language: &str) -> Result<Stemmer, ValueError> {
    let known = LANGUAGES
        .into_iter()
        .chain([("porter", Stemmer::Later(Later::Porter))])
        .find(|known| known.0.eq_ignore_ascii_case(language));
    known.map(|known| known.1).ok_or_else(|| {
        let message = format!(
            "no Snowball stemmer available for language \"{language}\" and encoding \"UTF8\""
        );
        ValueError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}
