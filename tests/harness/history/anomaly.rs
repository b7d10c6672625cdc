//! The anomalies that a history can contain.

/// What kind of thing went wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// A cycle of ww edges.
    G0,
    /// Something was read that was never committed.
    G1a,
    /// Something was read that its transaction had not finished.
    G1b,
    /// A cycle of ww and wr edges.
    G1c,
    /// A cycle in which no two rw edges follow one another.
    GSingle,
    /// Any other cycle.
    G2,
    /// A read began after an append was acknowledged, and does not have it.
    Stale,
    /// A read lacks an append although an earlier read, of any list, has seen its transaction.
    VisibleInPart,
    /// Two reads of a list cannot both be the beginning of it.
    IncompatibleOrder,
    DuplicateElement,
    GarbageRead,
    /// A transaction does not see what it has written, or sees more than its snapshot.
    Internal,
    WrongTotal,
}

/// Something that must not have happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Anomaly {
    pub kind: Kind,
    /// By their indexes in the history.
    pub transactions: Vec<usize>,
    pub what: String,
}
