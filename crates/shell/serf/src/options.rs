//! Options for starting a pool member.

use std::{fmt, io, net::SocketAddr, path::PathBuf, sync::Arc};

use gossip::{Config, codec::Envelope};
use metrics::Metrics;
use model::{Keyring, Str};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::cipher::AesGcm;

/// The current keys of a member; see [`crate::Serf::keys`].
#[derive(Clone, Debug)]
pub struct SharedKeys(pub(crate) Arc<RwLock<Arc<Envelope<AesGcm>>>>);

/// Durable storage for the keyring.
pub trait KeyringStore: fmt::Debug + Send + Sync {
    /// Persists a changed keyring before it takes effect. Runs on a thread that may block. An error
    /// is reported to the member that requested the change, and the keyring stays as it was.
    fn save(&self, keyring: &Keyring) -> io::Result<()>;
}

/// A member to contact after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownMember {
    pub name: Str,
    pub address: SocketAddr,
}

#[derive(Clone, Debug)]
pub struct SerfOptions {
    /// Name, advertised address, tags, timers and allowed networks.
    pub config: Config,
    /// Encryption is disabled if the keyring is empty.
    pub keyring: Keyring,
    /// `None` keeps changes to the keyring in memory.
    pub keyring_store: Option<Arc<dyn KeyringStore>>,
    /// Another member's keys, which replace `keyring` and the verification settings. This
    /// member then rejects keyring operations, so that its pool cannot change the other's keys.
    pub key_source: Option<SharedKeys>,
    /// The initial value of [`crate::Serf::is_managed`].
    pub is_managed: bool,
    /// `encrypt_verify_incoming`.
    pub verify_incoming: bool,
    /// `encrypt_verify_outgoing`.
    pub verify_outgoing: bool,
    /// The result of [`crate::Serf::known_members`] before a restart. These members are contacted
    /// in the background until each is a member again or `reconnect_timeout` has passed.
    pub rejoin: Vec<KnownMember>,
    /// Directory that holds `node-id`, for the error about a duplicate node ID.
    pub data_dir: Option<PathBuf>,
    pub metrics: Arc<Metrics>,
}

impl SerfOptions {
    /// Returns options without encryption or former members.
    pub fn new(config: Config, metrics: Arc<Metrics>) -> Self {
        Self {
            config,
            keyring: Keyring::default(),
            keyring_store: None,
            key_source: None,
            is_managed: false,
            verify_incoming: true,
            verify_outgoing: true,
            rejoin: Vec::new(),
            data_dir: None,
            metrics,
        }
    }
}
