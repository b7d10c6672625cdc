//! The library of functions and of operators on other things than numbers, by subject.

mod aggregate_steps;
mod arrays;
mod bit_strings;
mod bytea;
mod cast_functions;
pub(crate) mod catalog_information;
mod catalog_records;
mod datetime_extract;
mod datetime_make;
mod datetime_now;
mod datetime_operators;
mod datetime_zone;
mod enums;
pub(crate) mod figure_parts;
mod formatting;
pub(crate) mod geometry;
mod hashes;
pub(crate) mod json_building;
mod json_operators;
mod json_paths;
mod json_sets;
mod locking;
mod log_positions;
mod mathematics;
pub(crate) mod money;
pub(crate) mod multiranges;
pub(crate) mod networks;
mod notifications;
mod operator_functions;
pub(crate) mod patterns;
mod random;
pub(crate) mod ranges;
mod record_images;
pub(crate) mod records;
mod regexps;
pub(crate) mod session_information;
pub(crate) mod sets;
mod strings;
mod text_columns;
mod times_with_zone;
mod transaction_ids;
mod wire_forms;

use crate::definition::Definition;

pub(crate) fn definitions() -> Vec<Definition> {
    let families: Vec<Vec<Definition>> = vec![
        datetime_extract::definitions(),
        datetime_make::definitions(),
        datetime_now::definitions(),
        datetime_operators::definitions(),
        datetime_zone::definitions(),
        bit_strings::definitions(),
        cast_functions::definitions(),
        networks::definitions(),
        operator_functions::definitions(),
        ranges::definitions(),
        multiranges::definitions(),
        record_images::definitions(),
        records::definitions(),
        times_with_zone::definitions(),
        enums::definitions(),
        formatting::definitions(),
        figure_parts::definitions(),
        catalog_records::definitions(),
        geometry::definitions(),
        hashes::definitions(),
        money::definitions(),
        transaction_ids::definitions(),
        wire_forms::definitions(),
        aggregate_steps::definitions(),
        patterns::definitions(),
        arrays::definitions(),
        catalog_information::definitions(),
        json_building::definitions(),
        json_operators::definitions(),
        json_paths::definitions(),
        json_sets::definitions(),
        locking::definitions(),
        notifications::definitions(),
        log_positions::definitions(),
        session_information::definitions(),
        sets::definitions(),
        bytea::definitions(),
        mathematics::definitions(),
        random::definitions(),
        regexps::definitions(),
        strings::definitions(),
        text_columns::definitions(),
    ];
    families.into_iter().flatten().collect()
}
