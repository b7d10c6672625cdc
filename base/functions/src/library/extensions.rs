//! The functions and operators of the extensions ([`common::user_types::extensions`]).

mod citext;
mod distances;
pub(crate) mod hstore;
mod ltree;
mod pgcrypto;
mod similarity;
mod uuids;
pub(crate) mod vector;

use common::user_types::extensions::Extension;

use crate::definition::{Definition, of_extension};

pub(super) fn definitions() -> Vec<Definition> {
    let all = [
        (Extension::BtreeGist, distances::definitions()),
        (Extension::Citext, citext::definitions()),
        (Extension::Fuzzystrmatch, similarity::of_fuzzystrmatch()),
        (Extension::Hstore, hstore::definitions()),
        (Extension::Ltree, ltree::definitions()),
        (Extension::PgTrgm, similarity::of_trigrams()),
        (Extension::Pgcrypto, pgcrypto::definitions()),
        (Extension::Unaccent, similarity::of_unaccent()),
        (Extension::UuidOssp, uuids::definitions()),
        (Extension::Vector, vector::definitions()),
    ];
    all.into_iter()
        .flat_map(|(extension, definitions)| of_extension(extension, definitions))
        .collect()
}
