//! Name resolution for DDL: from a name in a statement to a catalog object, and from an object to
//! its name in a message.
//!
//! Start with [`context::DdlContext`]. Nothing here changes the catalog.
//!
//! | file | contents |
//! | --- | --- |
//! | `context` | the catalog state and settings in which names are resolved |
//! | `relations`, `columns`, `type_names`, `collation_names` | lookup by kind of object, with the errors for missing ones |
//! | `signatures`, `support_functions` | routines and operators by signature; the functions that implement other objects |
//! | `built_in_objects` | built-in objects, which statements may name but not change |
//! | `new_names` | generated names, and conflicts with existing ones |
//! | `descriptions` | how messages name objects |

pub(crate) mod built_in_objects;
pub(crate) mod collation_names;
pub(crate) mod columns;
pub(crate) mod context;
pub(crate) mod descriptions;
pub(crate) mod new_names;
pub(crate) mod relations;
pub(crate) mod signatures;
pub(crate) mod support_functions;
pub(crate) mod type_names;
