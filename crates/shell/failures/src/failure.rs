//! The kinds of lasting failures.

use std::time::Duration;

/// The condition on which a failure ends, unless its component clears it first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The failure counts only while it is raised repeatedly.
    Silence,
    /// The failure ends after this time, because the agent may never learn of the repair.
    After(Duration),
    /// Only the component ends the failure.
    Cleared,
}

const RECENT: Ending = Ending::After(Duration::from_secs(90));

macro_rules! failures {
    ($($name:ident: $ending:expr,)*) => {
        /// A kind of failure that lasts until its cause is repaired.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Failure {
            $($name,)*
        }

        impl Failure {
            /// All kinds, in the order of their discriminants.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub(crate) const fn ending(self) -> Ending {
                match self {
                    $(Self::$name => $ending,)*
                }
            }
        }
    };
}

failures! {
    Repeated: Ending::Silence,
    Sync: Ending::Cleared,
    Join: Ending::Cleared,
    JoinRefused: RECENT,
    Gossip: Ending::Silence,
    Rpc: Ending::Silence,
    Membership: RECENT,
    AgentCa: Ending::Cleared,
    TokenRotation: Ending::Cleared,
    Reload: Ending::Cleared,
    RestartNeeded: Ending::Cleared,
    Definition: Ending::Cleared,
    Startup: Ending::Cleared,
    Check: Ending::Cleared,
    Recursors: RECENT,
    Watch: Ending::Cleared,
    WatchHandler: Ending::Cleared,
    Audit: Ending::Cleared,
    Telemetry: Ending::Cleared,
    Storage: Ending::Cleared,
    LostFile: Ending::Cleared,
    AutoEncrypt: Ending::Cleared,
    Leaf: Ending::Cleared,
    Proxy: Ending::Silence,
    // Consul's agents retry only every one to two minutes.
    ProxyToken: Ending::After(Duration::from_secs(180)),
    Connections: RECENT,
    AuthMethod: RECENT,
}

impl Failure {
    /// Returns `true` if a component with this failure waits for [`crate::retry_requested`].
    pub const fn retries_on_request(self) -> bool {
        matches!(
            self,
            Self::Sync | Self::Join | Self::Watch | Self::Storage | Self::AutoEncrypt | Self::Leaf
        )
    }
}
