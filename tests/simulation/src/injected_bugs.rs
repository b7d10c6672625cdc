//! Injected bugs, which show that the simulation finds bugs: each breaks one thing
//! that the protocol relies on.

use clap::ValueEnum;

/// A bug that can be injected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum InjectedBug {
    /// Disks say that they have synced, and have not.
    SyncLies,
    /// A lost prepare outcome counts as prepared.
    LostVoteCounts,
    /// A participant commits, and releases its locks, as soon as it has prepared.
    DecidedEarly,
    /// A participant that receives a commit decision aborts.
    DecisionFlipped,
    /// A participant reports that it will never prepare, although it has.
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
    /// Workers do not exchange their wait-for edges.
    WaitsHidden,
    /// The oracle gives timestamps that it has given before.
    OracleGoesBack,
    /// Reads of the newest state see a commit while it is being applied.
    CommitVisibleInPart,
    /// A worker takes a commit or a prepare whose sync has failed for aborted.
    FailedSyncAborts,
    /// A writer that gets a lock early reads the stored row, not that of the commit before it.
    EarlyLockReadsOldRow,
    /// A leader serves without a majority's answers.
    LeaseNeverExpires,
    /// A new leader serves before it has applied what its predecessors had committed.
    LeaderServesEarly,
    /// A replica that has just started grants votes, whatever it had promised before.
    VotesAfterRestart,
    /// A commit takes effect before the oracle has passed its timestamp.
    CommitWaitSkipped,
    /// The rates of the nodes' clocks differ by more than a lease allows.
    ClocksDiverge,
    /// A partition is switched although its source was not sealed.
    SealSkipped,
    /// A group closes its part of the stream although a transaction is undecided.
    StreamClosedEarly,
    /// The weight of a piece of the stream depends on when it is read.
    StreamWeightVaries,
    /// The maintenance of a view does not notice that another has applied the same changes.
    ViewProgressUnchecked,
    /// A transaction that has written no rows commits whether or not it still has its locks.
    LocksUnconfirmed,
    /// A group reports a commit that it has forgotten as an abort.
    ForgottenAborts,
    /// A coordinator reports which sessions live, but not which advisory locks they hold.
    AdvisoryLocksUnreported,
    /// A flush or a merge removes a deletion although another run has the row that it hides.
    DeletionRemovedEarly,
}
