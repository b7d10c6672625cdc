//! Text search configurations and dictionaries, as the catalog stores them.

use serde::{Deserialize, Serialize};

use crate::ids::Oid;

/// A configuration or a dictionary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SearchObject {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub kind: SearchKind,
}

/// Which of the two it is. Each has its own name space.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SearchKind {
    Configuration(Vec<Mapping>),
    Dictionary(Dictionary),
}

/// The dictionaries that are asked for the tokens of one type, in order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mapping {
    pub token_type: u8,
    pub dictionaries: Vec<Oid>,
}

/// A template with its options.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Dictionary {
    pub template: Template,
    /// Names in lower case, and values.
    pub options: Vec<(String, String)>,
}

/// What a dictionary does with a word.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Template {
    /// Changes it to lower case.
    Simple,
    /// Stems it.
    Snowball,
    /// Removes its accents, and passes it on.
    Unaccent,
}

impl SearchObject {
    /// Whether it is a dictionary.
    pub fn is_dictionary(&self) -> bool {
        matches!(self.kind, SearchKind::Dictionary(_))
    }

    /// Those of a configuration, by token type.
    pub fn mappings(&self) -> &[Mapping] {
        match &self.kind {
            SearchKind::Configuration(mappings) => mappings,
            SearchKind::Dictionary(_) => &[],
        }
    }

    /// The dictionaries that a configuration uses, with repetitions.
    pub fn dictionaries(&self) -> impl Iterator<Item = Oid> {
        self.mappings().iter().flat_map(|mapping| mapping.dictionaries.iter().copied())
    }
}

impl Dictionary {
    /// The value of an option.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|option| option.0 == name).map(|option| option.1.as_str())
    }
}
