//! Containers of other objects: `databases` (with their `options` and `template_copy`), `schemas` (with `drop_schema`), and `extension`.

pub(crate) mod databases;
pub(crate) mod drop_schema;
pub(crate) mod extension;
mod options;
pub(crate) mod schemas;
mod template_copy;
