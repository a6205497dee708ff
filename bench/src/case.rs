//! The cases by name, in the order in which they run.

/// One case: some servers of one binary are started, loaded, checked and ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    /// From the start of the process to the first acknowledged write.
    Start,
    /// Memory and CPU of a server that nobody asks.
    Idle,
    /// Writing and reading keys.
    Kv,
    /// One writer alone.
    Lone,
    /// Writing while snapshots are taken.
    Snapshots,
    /// Transactions.
    Txn,
    /// Beginning and ending sessions.
    Session,
    /// A lock that changes hands.
    Lock,
    /// Writing while many sessions expire.
    Expiry,
    /// Registering services in the catalog.
    Register,
    /// Reading the health of a service.
    Health,
    /// The same with many tokens and policies.
    Tokens,
    /// A and SRV questions.
    Dns,
    /// Blocking queries for one service.
    Readers,
    /// Two clusters.
    Peering,
    /// Calls between services, through their sidecars.
    Calls,
    /// Single questions and changes beside many instances.
    Growth,
    /// Single questions and a restart beside many keys.
    Keys,
    /// Single questions and changes beside many configuration entries.
    Entries,
    /// Single changes and questions beside many services that a peer sees.
    Exports,
    /// One change that many peers see.
    Hub,
}

impl Case {
    /// All of them.
    pub const ALL: [Self; 21] = [
        Self::Start,
        Self::Idle,
        Self::Kv,
        Self::Lone,
        Self::Snapshots,
        Self::Txn,
        Self::Session,
        Self::Lock,
        Self::Expiry,
        Self::Register,
        Self::Health,
        Self::Tokens,
        Self::Dns,
        Self::Readers,
        Self::Peering,
        Self::Calls,
        Self::Growth,
        Self::Keys,
        Self::Entries,
        Self::Exports,
        Self::Hub,
    ];

    /// What the command line calls it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Idle => "idle",
            Self::Kv => "kv",
            Self::Lone => "lone",
            Self::Snapshots => "snapshots",
            Self::Txn => "txn",
            Self::Session => "session",
            Self::Lock => "lock",
            Self::Expiry => "expiry",
            Self::Register => "register",
            Self::Health => "health",
            Self::Tokens => "tokens",
            Self::Dns => "dns",
            Self::Readers => "readers",
            Self::Peering => "peering",
            Self::Calls => "calls",
            Self::Growth => "growth",
            Self::Keys => "keys",
            Self::Entries => "entries",
            Self::Exports => "exports",
            Self::Hub => "hub",
        }
    }

    /// The case of that name. The error lists the names.
    pub fn named(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|case| case.name() == name).ok_or_else(|| {
            // Hidden from the optimiser, which takes minutes over a join of so many constants.
            let names = std::hint::black_box(&Self::ALL.map(Self::name)[..]).join(", ");
            format!("\"{name}\" is no case; there are {names}")
        })
    }
}
