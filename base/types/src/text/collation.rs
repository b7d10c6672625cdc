//! Texts in the order of a locale, and in its language's capitals.
//!
//! Comparisons, sorting and grouping work over keys: bytes whose order is the texts'. A *class* is
//! one for all texts that the rules hold for equal; a *key* distinguishes these by their code
//! points, as a deterministic collation does, and has the text in it.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use common::sqlstate::SqlState;
use icu_casemap::options::TitlecaseOptions;
use icu_casemap::{CaseMapper, TitlecaseMapper};
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{Collator, CollatorBorrowed};
use icu_locale_core::Locale;
use icu_locale_core::extensions::unicode::key;
use unicode_segmentation::UnicodeSegmentation;

use crate::error::ValueError;

/// Ends the part of a key that the rules make; neither that part nor a text has it inside.
const END_OF_CLASS: u8 = 0;

/// The rules of one locale.
pub struct Rules {
    collator: CollatorBorrowed<'static>,
    locale: Locale,
}

/// Those that were requested, by tag. A server sees a handful.
static KNOWN: LazyLock<ArcSwap<HashMap<String, Arc<Rules>>>> = LazyLock::new(ArcSwap::default);

impl Rules {
    /// The rules of a language tag, as `de-AT`, `und-u-ks-level2` or ICU's older
    /// `de@collation=phonebook`; 22023 for what is none, 0A000 for keys that the collator does not
    /// follow.
    pub fn of(tag: &str) -> Result<Arc<Self>, ValueError> {
        if let Some(known) = KNOWN.load().get(tag) {
            return Ok(Arc::clone(known));
        }
        let unknown = |reason: &str| {
            let message = format!("could not open collator for locale \"{tag}\": {reason}");
            ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        };
        let locale: Locale =
            modern_tag(tag).parse().map_err(|_| unknown("U_ILLEGAL_ARGUMENT_ERROR"))?;
        if let Some(key) = [key!("kb"), key!("kr")]
            .into_iter()
            .find(|key| locale.extensions.unicode.keywords.get(key).is_some())
        {
            return Err(ValueError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("the key {key} of a locale is not supported"),
            ));
        }
        let collator = Collator::try_new((&locale).into(), options(&locale))
            .map_err(|error| unknown(&error.to_string()))?;
        let rules = Arc::new(Self { collator, locale });
        KNOWN.rcu(|known| {
            let mut known = HashMap::clone(known);
            known.insert(tag.to_owned(), Arc::clone(&rules));
            known
        });
        Ok(rules)
    }

    /// The order of two texts, of which different ones may be equal.
    pub fn compare(&self, a: &str, b: &str) -> std::cmp::Ordering {
        self.collator.compare(a, b)
    }

    /// Appends what is the same for all texts that the rules hold for equal.
    pub fn write_class(&self, text: &str, out: &mut Vec<u8>) {
        let Ok(()) = self.collator.write_sort_key_to(text, out);
    }

    /// Appends what sorts texts by the rules, and those that these hold for equal by code points.
    pub fn write_key(&self, text: &str, out: &mut Vec<u8>) {
        self.write_class(text, out);
        out.push(END_OF_CLASS);
        out.extend_from_slice(text.as_bytes());
    }

    /// The text in capitals.
    pub fn upper(&self, text: &str) -> String {
        CaseMapper::new().uppercase_to_string(text, &self.locale.id).into_owned()
    }

    /// The text in small letters.
    pub fn lower(&self, text: &str) -> String {
        CaseMapper::new().lowercase_to_string(text, &self.locale.id).into_owned()
    }

    /// Each word with a capital first.
    pub fn title(&self, text: &str) -> String {
        let mapper = TitlecaseMapper::new();
        let title = |word| {
            common::tasks::interrupt::tick();
            mapper.titlecase_segment_to_string(word, &self.locale.id, TitlecaseOptions::default())
        };
        text.split_word_bounds().map(title).collect::<Vec<Cow<'_, str>>>().concat()
    }
}

/// The text that [`Rules::write_key`] wrote the key of.
pub fn text_of_key(key: &[u8]) -> Option<&str> {
    let end = key.iter().rposition(|byte| *byte == END_OF_CLASS)?;
    std::str::from_utf8(&key[end + 1..]).ok()
}

/// The tag with ICU's older keywords, as in `de@collation=phonebook;colStrength=secondary`, written
/// as today.
fn modern_tag(tag: &str) -> String {
    let (language, keywords) = tag.split_once('@').unwrap_or((tag, ""));
    let mut out = match language.replace('_', "-") {
        root if root.is_empty() || root.eq_ignore_ascii_case("root") => "und".to_owned(),
        language => language,
    };
    let mut extension = "-u";
    for (keyword, value) in keywords.split(';').filter_map(|keyword| keyword.split_once('=')) {
        let value = value.to_ascii_lowercase();
        let (key, value) = match keyword.to_ascii_lowercase().as_str() {
            "collation" => (
                "co",
                if value == "phonebook" {
                    "phonebk"
                } else if value == "traditional" {
                    "trad"
                } else {
                    &value
                },
            ),
            "colstrength" => ("ks", strength_tag(&value)),
            "colnumeric" => ("kn", yes_or_no(&value)),
            "colbackwards" => ("kb", yes_or_no(&value)),
            "colreorder" => ("kr", value.as_str()),
            "colcaselevel" => ("kc", yes_or_no(&value)),
            "colcasefirst" => ("kf", if value == "no" { "false" } else { &value }),
            "colalternate" => ("ka", if value == "non-ignorable" { "noignore" } else { &value }),
            _ => continue,
        };
        out.push_str(std::mem::take(&mut extension));
        out.push_str(&format!("-{key}-{value}"));
    }
    out
}

fn strength_tag(name: &str) -> &str {
    match name {
        "primary" | "1" => "level1",
        "secondary" | "2" => "level2",
        "quaternary" | "4" => "level4",
        "identical" | "i" => "identic",
        _ => "level3",
    }
}

fn yes_or_no(value: &str) -> &str {
    if value == "yes" { "true" } else { "false" }
}

/// What a tag says of the comparison, besides its language, the numbers and which case comes first,
/// which the collator reads itself.
fn options(locale: &Locale) -> CollatorOptions {
    let keyword = |key| locale.extensions.unicode.keywords.get(&key).map(ToString::to_string);
    let mut options = CollatorOptions::default();
    options.strength = keyword(key!("ks")).map(|level| match level.as_str() {
        "level1" => Strength::Primary,
        "level2" => Strength::Secondary,
        "level4" => Strength::Quaternary,
        "identic" => Strength::Identical,
        _ => Strength::Tertiary,
    });
    options.alternate_handling = keyword(key!("ka")).map(|how| match how.as_str() {
        "shifted" => AlternateHandling::Shifted,
        _ => AlternateHandling::NonIgnorable,
    });
    options.max_variable = keyword(key!("kv")).map(|group| match group.as_str() {
        "space" => MaxVariable::Space,
        "symbol" => MaxVariable::Symbol,
        "currency" => MaxVariable::Currency,
        _ => MaxVariable::Punctuation,
    });
    options.case_level = keyword(key!("kc"))
        .map(|is_on| if is_on == "false" { CaseLevel::Off } else { CaseLevel::On });
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(tag: &str, mut texts: Vec<&'static str>) -> Vec<&'static str> {
        let rules = Rules::of(tag).expect("a locale");
        texts.sort_by_cached_key(|text| {
            let mut key = Vec::new();
            rules.write_key(text, &mut key);
            assert_eq!(text_of_key(&key), Some(*text));
            key
        });
        texts
    }

    /// After an update of these crates, raise the version unless no sort key has changed.
    #[test]
    fn the_collator_version_follows_icu() {
        let lock = include_str!("../../../../Cargo.lock");
        let releases = [["2.4.1", "2.4.0", "2.4.0"]];
        let releases = releases[common::collations::COLLATOR_VERSION as usize - 1];
        let names = ["icu_collator", "icu_collator_data", "icu_normalizer_data"];
        for (name, release) in names.into_iter().zip(releases) {
            assert!(lock.contains(&format!("\"{name}\"\nversion = \"{release}\"")), "{name}");
        }
    }

    #[test]
    fn each_language_has_its_order() {
        assert_eq!(
            sorted("en", vec!["b", "B", "á", "a", "ab", "z", "Z", "ö"]),
            ["a", "á", "ab", "b", "B", "ö", "z", "Z"]
        );
        assert_eq!(sorted("sv", vec!["ö", "z", "o"]), ["o", "z", "ö"]);
        assert_eq!(sorted("en-u-kn-true", vec!["a10", "a9"]), ["a9", "a10"]);
        assert_eq!(sorted("en@colNumeric=yes", vec!["a10", "a9"]), ["a9", "a10"]);
    }

    #[test]
    fn a_class_is_one_for_equal_texts() {
        let class = |tag: &str, text: &str| {
            let mut out = Vec::new();
            Rules::of(tag).expect("a locale").write_class(text, &mut out);
            out
        };
        assert_eq!(class("und-u-ks-level2", "Strasse"), class("und-u-ks-level2", "STRASSE"));
        assert_eq!(class("und-u-ks-level1", "Straße"), class("und-u-ks-level1", "STRASSE"));
        assert_ne!(class("und-u-ks-level2", "Straße"), class("und-u-ks-level2", "STRASSE"));
        assert_ne!(class("und-u-ks-level2", "a"), class("und-u-ks-level2", "á"));
        assert_eq!(class("und@colStrength=primary", "a"), class("und-u-ks-level1", "Á"));
        assert_ne!(class("und", "a"), class("und", "A"));
    }

    #[test]
    fn capitals_are_the_language_s() {
        let rules = Rules::of("tr").expect("a locale");
        assert_eq!(
            (rules.upper("işil"), rules.lower("IŞIL")),
            ("İŞİL".to_owned(), "ışıl".to_owned())
        );
        assert_eq!(
            Rules::of("en").expect("a locale").title("hello wORLD, don't"),
            "Hello World, Don't"
        );
    }
}
