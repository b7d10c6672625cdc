//! Who may change the schema, and who owns the result. GRANT and the other statements that change
//! privileges are in [`crate::role`].
//!
//! `statement_checks` runs before a statement, using the single checks of `privileges`.
//! `type_usage` and `new_objects` apply to every list of changes as it is proposed.

pub(crate) mod new_objects;
pub(crate) mod privileges;
pub(crate) mod statement_checks;
pub(crate) mod type_usage;
