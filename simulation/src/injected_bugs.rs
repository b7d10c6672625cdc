//! Faults that can be planted, so that the simulation is seen to find them: each breaks one thing
//! that the protocol relies on.

use clap::ValueEnum;

/// A fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum InjectedBug {
    /// Disks say that they have synced, and have not.
    SyncLies,
    /// A vote that got lost counts as given.
    LostVoteCounts,
    /// A participant commits, and releases its locks, as soon as it has voted.
    DecidedEarly,
    /// A participant that is told to commit aborts.
    DecisionFlipped,
    /// A participant says that it will never vote, although it has.
    VoteDenied,
    /// A worker that has restarted takes part in transactions whose locks it has lost.
    RestartUnnoticed,
    /// What a serializable transaction has read is not validated.
    ValidationDropped,
    /// Reads at a snapshot see the newest state.
    SnapshotIgnored,
    /// ROLLBACK TO SAVEPOINT undoes nothing.
    UndoDropped,
    /// A transaction that nobody cares for any more is kept alive.
    KeptAliveForever,
    /// Workers do not tell each other who waits for whom.
    WaitsHidden,
    /// The oracle gives timestamps that it has given before.
    OracleGoesBack,
    /// Reads of the newest state see a commit while it is being applied.
    CommitVisibleInPart,
    /// A worker takes a commit or a prepare whose sync has failed for aborted.
    FailedSyncAborts,
    /// A leader serves without a majority's answers.
    LeaseNeverExpires,
    /// A new leader serves before it has applied what its predecessors had committed.
    LeaderServesEarly,
    /// A replica that has just started grants votes, whatever it had promised before.
    VotesAfterRestart,
    /// The rates of the nodes' clocks differ by more than a lease allows.
    ClocksDiverge,
    /// A partition is switched although its source was not sealed.
    SealSkipped,
}
