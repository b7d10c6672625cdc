//! Containers of other objects: `databases` (with their `options` and `template_copy`), `schemas`
//! (with `drop_schema`), and `extension` (with `text_search`).

pub(crate) mod databases;
pub(crate) mod drop_schema;
pub(crate) mod extension;
mod options;
pub(crate) mod schemas;
mod template_copy;
pub(crate) mod text_search;
