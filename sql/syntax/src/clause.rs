//! Clauses that statements of several families have.
//!
//! | module | subject |
//! | --- | --- |
//! | [`options`], [`sequence`] | lists of options, and the options of a sequence |
//! | [`role_name`], [`object_kind`] | the name of a role, and the kind of a relation |
//! | [`execute`] | EXECUTE |

pub mod execute;
pub mod object_kind;
pub mod options;
pub mod role_name;
pub mod sequence;
