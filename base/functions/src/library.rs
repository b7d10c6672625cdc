//! The built-in scalar functions, and the operators of types other than numbers, by subject.
//!
//! Each file lists its functions in `definitions()`; a new file is added to the list below. Larger
//! subjects have folders: [`text`], [`datetime`], [`json`], [`text_search`], [`extensions`],
//! [`container`] and [`system`].

mod bit_strings;
mod bytea;
mod cast_functions;
pub(crate) mod container;
pub(crate) mod datetime;
mod enums;
pub(crate) mod extensions;
pub(crate) mod geometry;
pub(crate) mod geometry_subscripts;
mod hashes;
pub(crate) mod information_schema;
mod io_functions;
pub(crate) mod json;
mod mathematics;
pub(crate) mod money;
mod monitoring;
pub(crate) mod networks;
mod operator_functions;
mod random;
pub(crate) mod system;
pub(crate) mod text;
pub(crate) mod text_search;
mod uuids;

mod xml;

use crate::definition::Definition;

pub(crate) fn definitions() -> Vec<Definition> {
    let families: Vec<Vec<Definition>> = vec![
        datetime::extract::definitions(),
        datetime::constructors::definitions(),
        datetime::now::definitions(),
        datetime::operators::definitions(),
        datetime::at_time_zone::definitions(),
        bit_strings::definitions(),
        cast_functions::definitions(),
        networks::definitions(),
        operator_functions::definitions(),
        container::ranges::definitions(),
        container::multiranges::definitions(),
        container::record_images::definitions(),
        container::records::definitions(),
        datetime::timetz::definitions(),
        enums::definitions(),
        text::formatting::definitions(),
        text::operators::definitions(),
        geometry_subscripts::definitions(),
        system::catalog_records::definitions(),
        geometry::definitions(),
        hashes::definitions(),
        money::definitions(),
        system::statistics::definitions(),
        system::transaction_ids::definitions(),
        system::view_functions::definitions(),
        io_functions::definitions(),
        information_schema::definitions(),
        monitoring::definitions(),
        crate::aggregates::transition_functions::definitions(),
        text::patterns::definitions(),
        container::arrays::definitions(),
        system::catalog_information::definitions(),
        json::constructors::definitions(),
        json::operators::definitions(),
        json::paths::definitions(),
        json::set_returning::definitions(),
        system::locking::definitions(),
        system::notifications::definitions(),
        system::lsn::definitions(),
        system::session_information::definitions(),
        container::record_sets::definitions(),
        bytea::definitions(),
        mathematics::definitions(),
        random::definitions(),
        uuids::definitions(),
        xml::definitions(),
        json::standard::definitions(),
        container::reordering::definitions(),
        text::regexps::definitions(),
        text::strings::definitions(),
        text::kernels::definitions(),
        text_search::definitions(),
        extensions::definitions(),
    ];
    families.into_iter().flatten().collect()
}
