//! The built-in configurations and dictionaries, and the analysis of a text under a configuration.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::text_search::{Dictionary, Mapping, SearchKind, SearchObject, Template};

use crate::error::ValueError;
use crate::text_search::dictionaries::{Answer, Normalizer, has_stop_words, languages};
use crate::text_search::document::{Document, LEXEME_BYTES_MAX, Lexeme, Position};
use crate::text_search::tokens::{Kind, TYPES, tokens};

/// The default of `default_text_search_config`.
pub const ENGLISH: Oid = Oid(13_164);
/// The dictionary of the extension unaccent.
pub const UNACCENT: Oid = Oid(15_020);
const SIMPLE_CONFIGURATION: Oid = Oid(3748);
const SIMPLE_DICTIONARY: Oid = Oid(3765);
/// Each language has a dictionary, and a configuration with the next oid.
const FIRST_STEMMER: u32 = 13_151;
const PG_CATALOG: Oid = Oid(11);

static BUILT_IN: LazyLock<Vec<SearchObject>> = LazyLock::new(|| {
    let object = |oid, name: String, kind| SearchObject { oid, schema: PG_CATALOG, name, kind };
    let dictionary = |template, options: &[(&str, &str)]| {
        SearchKind::Dictionary(Dictionary {
            template,
            options: options
                .iter()
                .map(|(name, value)| ((*name).into(), (*value).into()))
                .collect(),
        })
    };
    let mut all = vec![
        object(
            SIMPLE_CONFIGURATION,
            "simple".into(),
            standard_mappings(SIMPLE_DICTIONARY, SIMPLE_DICTIONARY),
        ),
        object(SIMPLE_DICTIONARY, "simple".into(), dictionary(Template::Simple, &[])),
    ];
    for (language, oid) in languages().zip((FIRST_STEMMER..).step_by(2)) {
        let options = [("language", language), ("stopwords", language)];
        let options = if has_stop_words(language) { &options[..] } else { &options[..1] };
        // Words in Latin letters are taken for English in these languages.
        let of_ascii = if matches!(language, "hindi" | "russian") { ENGLISH.0 - 1 } else { oid };
        all.push(object(
            Oid(oid),
            format!("{language}_stem"),
            dictionary(Template::Snowball, options),
        ));
        all.push(object(Oid(oid + 1), language.into(), standard_mappings(Oid(of_ascii), Oid(oid))));
    }
    all.push(object(
        UNACCENT,
        "unaccent".into(),
        dictionary(Template::Unaccent, &[("rules", "unaccent")]),
    ));
    all
});

fn standard_mappings(of_ascii: Oid, of_letters: Oid) -> SearchKind {
    let is_any =
        |token_type: u8, kinds: &[Kind]| kinds.iter().any(|kind| *kind as u8 == token_type);
    let dictionary = |token_type| match token_type {
        _ if is_any(token_type, &[Kind::AsciiWord, Kind::AsciiPart, Kind::AsciiHyphenated]) => {
            of_ascii
        }
        _ if is_any(token_type, &[Kind::Word, Kind::Part, Kind::Hyphenated]) => of_letters,
        _ => SIMPLE_DICTIONARY,
    };
    let mapped = (1..).take(TYPES.len()).filter(|token_type| {
        !is_any(*token_type, &[Kind::Blank, Kind::Tag, Kind::Protocol, Kind::Entity])
    });
    SearchKind::Configuration(
        mapped
            .map(|token_type| Mapping { token_type, dictionaries: vec![dictionary(token_type)] })
            .collect(),
    )
}

/// The configurations and dictionaries that are compiled in, [`UNACCENT`] among them.
pub fn built_in() -> &'static [SearchObject] {
    &BUILT_IN
}

/// The object with an oid, built in or among `user_defined`.
pub fn find(oid: Oid, user_defined: &[SearchObject]) -> Option<&SearchObject> {
    built_in().iter().chain(user_defined).find(|object| object.oid == oid)
}

fn missing(what: &str, oid: Oid) -> ValueError {
    ValueError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("text search {what} with OID {oid} does not exist"),
    )
}

/// The dictionary with an oid.
pub fn normalizer(oid: Oid, user_defined: &[SearchObject]) -> Result<Normalizer, ValueError> {
    match find(oid, user_defined).map(|object| &object.kind) {
        Some(SearchKind::Dictionary(dictionary)) => Normalizer::new(dictionary),
        _ => Err(missing("dictionary", oid)),
    }
}

/// A token with what the dictionaries say of it.
#[derive(Clone, Debug)]
pub struct Analyzed<'a> {
    pub kind: Kind,
    pub text: &'a str,
    /// The dictionary that knew it.
    pub dictionary: Option<Oid>,
    /// `None` for stop words and unknown words.
    pub lexeme: Option<String>,
    /// How many of the tokens up to here were known.
    pub word_number: usize,
}

/// A configuration whose dictionaries have been found.
pub struct Analyzer {
    by_type: Vec<Vec<(Oid, Normalizer)>>,
}

impl Analyzer {
    /// That of the configuration with an oid.
    pub fn of(oid: Oid, user_defined: &[SearchObject]) -> Result<Arc<Self>, ValueError> {
        static READY: LazyLock<Vec<(Oid, Arc<Analyzer>)>> = LazyLock::new(|| {
            built_in()
                .iter()
                .filter_map(|object| Some((object.oid, Analyzer::new(object.oid, &[]).ok()?)))
                .collect()
        });
        READY
            .iter()
            .find(|ready| ready.0 == oid)
            .map_or_else(|| Self::new(oid, user_defined), |ready| Ok(Arc::clone(&ready.1)))
    }

    fn new(oid: Oid, user_defined: &[SearchObject]) -> Result<Arc<Self>, ValueError> {
        let configuration = find(oid, user_defined)
            .filter(|object| !object.is_dictionary())
            .ok_or_else(|| missing("configuration", oid))?;
        let mut by_type = vec![Vec::new(); TYPES.len() + 1];
        for mapping in configuration.mappings() {
            let dictionaries =
                mapping.dictionaries.iter().map(|oid| Ok((*oid, normalizer(*oid, user_defined)?)));
            by_type[usize::from(mapping.token_type)] =
                dictionaries.collect::<Result<_, ValueError>>()?;
        }
        Ok(Arc::new(Self { by_type }))
    }

    /// The dictionaries for a type of token.
    pub fn dictionaries(&self, kind: Kind) -> impl Iterator<Item = Oid> {
        self.by_type[kind as usize].iter().map(|dictionary| dictionary.0)
    }

    /// All tokens of a text.
    pub fn analyze<'a>(&self, text: &'a str) -> impl Iterator<Item = Analyzed<'a>> {
        let mut word_number = 0;
        tokens(text).into_iter().map(move |(kind, text)| {
            let (dictionary, lexeme) = self.look_up(kind, text).unzip();
            word_number += usize::from(dictionary.is_some());
            Analyzed { kind, text, dictionary, lexeme: lexeme.flatten(), word_number }
        })
    }

    fn look_up(&self, kind: Kind, token: &str) -> Option<(Oid, Option<String>)> {
        let mut word = Cow::Borrowed(Some(token).filter(|token| token.len() <= LEXEME_BYTES_MAX)?);
        for (oid, dictionary) in &self.by_type[kind as usize] {
            match dictionary.answer(&word) {
                Answer::Unknown => {}
                Answer::Changed(changed) => word = Cow::Owned(changed),
                Answer::StopWord => return Some((*oid, None)),
                Answer::Lexeme(lexeme) => return Some((*oid, Some(lexeme))),
            }
        }
        None
    }

    /// `to_tsvector` of some texts. A gap after each keeps phrases from spanning two.
    pub fn document<'t>(&self, texts: impl IntoIterator<Item = &'t str>) -> Document<'static> {
        let (mut lexemes, mut start) = (Vec::new(), 0);
        for text in texts {
            let (before, mut word_numbers) = (lexemes.len(), 0);
            for Analyzed { lexeme, word_number, .. } in self.analyze(text) {
                word_numbers = word_number;
                lexemes.extend(lexeme.map(|text| Lexeme {
                    text: text.into(),
                    positions: vec![Position::new(start + word_number, 0)],
                }));
            }
            start += word_numbers + usize::from(lexemes.len() > before);
        }
        let mut document = Document { lexemes }.normalized();
        document
            .lexemes
            .iter_mut()
            .for_each(|lexeme| lexeme.positions.truncate(ANALYZED_POSITIONS_MAX));
        document
    }
}

/// One less than a tsvector can have, as in PostgreSQL.
const ANALYZED_POSITIONS_MAX: usize = 255;
