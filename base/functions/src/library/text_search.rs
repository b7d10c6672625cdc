//! The functions and operators of full-text search: of [`values`] alone, and those that analyze
//! [`texts`] under a configuration, which [`objects`] finds.

pub(crate) mod objects;
mod texts;
mod values;

use crate::definition::Definition;

pub(super) fn definitions() -> Vec<Definition> {
    [objects::definitions(), texts::definitions(), values::definitions()]
        .into_iter()
        .flatten()
        .collect()
}
