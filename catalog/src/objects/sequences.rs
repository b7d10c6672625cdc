//! The definition of a sequence. Its current value is not part of the catalog state: see
//! [`crate::sequences`].

use common::ids::Oid;
use common::types::SqlType;
use serde::{Deserialize, Serialize};

/// The state of a sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequencePosition {
    pub last: i64,
    /// Whether `last` was handed out: otherwise it comes next.
    pub is_called: bool,
}

/// When a sequence was begun (again), and where.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequenceRestart {
    pub generation: u64,
    pub position: SequencePosition,
}

/// The column that a sequence goes with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SequenceOwner {
    pub table: Oid,
    pub attnum: i16,
    /// Whether it is the sequence of an identity column, which has no life of its own.
    pub is_identity: bool,
}

/// A sequence. Its state is not here: see [`crate::sequences`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Sequence {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// smallint, integer or bigint.
    pub ty: SqlType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    pub owner: Option<SequenceOwner>,
    /// Rises with each change that reserved values must not outlive.
    pub generation: u64,
    pub restart: SequenceRestart,
}

impl Sequence {
    /// The sequence begun again at a position.
    #[must_use]
    pub fn restarted(mut self, position: SequencePosition) -> Self {
        self.generation += 1;
        self.restart = SequenceRestart { generation: self.generation, position };
        self
    }
}
