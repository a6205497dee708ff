//! Deliberate bugs, with which the simulation proves that its checks can fail. They exist only with
//! the `test-util` feature, and only on a thread that runs a simulation.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A commit to the log is acknowledged without a sync.
    MissingFsync,
    /// A follower serves a consistent read without waiting until it has applied the read index.
    StaleConsistentRead,
    /// A retried command is not recognized by its request ID.
    DoubleApply,
    /// A deposed leader keeps its session timers, and sends their expiry to the new leader.
    OldLeaderExpiresSessions,
    /// The installation of a snapshot does not wake blocking queries.
    LostWatch,
    /// Autopilot keeps a dead voter whenever the number of voters is odd.
    DeadVoterStays,
    /// A client agent accepts the version of a delta without applying its rows.
    LostAgentDelta,
    /// An importer acknowledges a delta without committing it.
    LostPeerDelta,
    /// A sole voter elects itself at once, and no server compares a leader's history.
    SecondHistory,
    /// A damaged entry that a follower needs stops the leader.
    UnreadableEntryStopsRaft,
    /// A comparison counts a copy of the leader's snapshot as an independent state.
    CopyOutvotesOriginal,
}

impl PlantedBug {
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(any(test, feature = "test-util"))]
        return PLANTED.get() == Some(self);
        #[cfg(not(any(test, feature = "test-util")))]
        false
    }
}

#[cfg(any(test, feature = "test-util"))]
thread_local! {
    pub(super) static PLANTED: std::cell::Cell<Option<PlantedBug>> =
        const { std::cell::Cell::new(None) };
}
