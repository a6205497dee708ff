//! Initial state that must exist before a leader is reported to clients. Scripts and service
//! managers assume that the management token, the autopilot configuration and the CA are usable as
//! soon as a leader is reported.

use std::{sync::Arc, time::Duration};

use model::acl::ANONYMOUS_ACCESSOR;
use raft::rt;
use tokio_util::sync::CancellationToken;

use crate::{
    acl::maintenance::write_builtin_acl,
    agent_ca,
    ca::CaManager,
    membership::{
        autopilot::{has_autopilot_config, seed_autopilot_config},
        self_registration::SelfRegistration,
    },
    replica::Replica,
};

/// Maximum time that a follower waits for the initial state. The leader may have failed to write
/// it, or may be configured without some of it.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Writes the initial rows of a new or restored cluster, and signals when they exist.
#[derive(Debug)]
pub(crate) struct InitialState {
    replica: Replica,
    self_registration: SelfRegistration,
    ca: Arc<CaManager>,
    /// Signal that is cancelled once this server has attempted to write the initial state, or has
    /// followed a leader that had time to write it.
    initialized: CancellationToken,
}

impl InitialState {
    pub(crate) fn new(
        replica: Replica,
        self_registration: SelfRegistration,
        ca: Arc<CaManager>,
    ) -> Self {
        Self { initialized: CancellationToken::new(), replica, self_registration, ca }
    }

    /// Waits until the first leader has written the initial state, or has logged why it could not.
    pub(crate) async fn initialized(&self) {
        self.initialized.cancelled().await;
    }

    /// Returns `true` if the leader may be reported to clients, that is, once the initial state
    /// exists or an attempt to write it has finished. A failed attempt counts, because an unusable
    /// CA configuration must not make the whole server look unavailable.
    pub(crate) fn is_initialized(&self) -> bool {
        // Also check the store, so that a client that has seen the CA also sees a leader.
        self.initialized.is_cancelled() || self.has_initial_state()
    }

    /// Waits briefly for the initial state if a leader is elected, because the status names no
    /// leader until then. A client whose write that leader has acknowledged expects to see a
    /// leader.
    pub(crate) async fn wait_if_elected(&self) {
        if self.is_initialized() || !self.replica.consensus().has_leader() {
            return;
        }
        let hold = self.replica.options().rpc_hold_timeout;
        let timeout = if self.replica.is_leader() { hold } else { FOLLOWER_TIMEOUT };
        drop(rt::timeout_at(rt::now() + timeout, self.initialized()).await);
    }

    /// Attempts once to write the initial state; the leader tasks retry any failures. Returns the
    /// result of [`Self::register_and_init_ca`].
    pub(crate) async fn write_initial_state(&self) -> bool {
        if self.replica.options().acl.enabled
            && let Err(error) = write_builtin_acl(&self.replica).await
        {
            tracing::warn!(%error, "failed to write the built-in ACL policies and tokens; retrying");
        }
        if let Err(error) = agent_ca::import(&self.replica).await {
            tracing::warn!(%error, "failed to import the agent CA; retrying");
        }
        seed_autopilot_config(&self.replica).await;
        let succeeded = self.register_and_init_ca().await;
        self.initialized.cancel();
        succeeded
    }

    /// Waits until this server has caught up with another leader and has its initial state. Returns
    /// early if this server initializes the cluster itself.
    pub(crate) async fn follow_first_leader(&self) {
        let consensus = self.replica.consensus();
        let (local, mut leader) = (consensus.identity().server.raft_id, consensus.watch_leader());
        let follow = async {
            let mut deadline = None;
            while leader
                .wait_for(|it| it.as_ref().is_some_and(|it| it.raft_id != local))
                .await
                .is_ok()
            {
                if consensus.is_caught_up() {
                    let deadline = *deadline.get_or_insert_with(|| rt::now() + FOLLOWER_TIMEOUT);
                    if self.has_initial_state() || rt::now() >= deadline {
                        return self.initialized.cancel();
                    }
                }
                rt::sleep(POLL_INTERVAL).await;
            }
        };
        self.initialized.run_until_cancelled(follow).await;
    }

    fn has_initial_state(&self) -> bool {
        let (options, store, now) =
            (self.replica.options(), self.replica.store(), self.replica.now());
        let management = options.acl.initial_management.as_ref();
        let has_tokens = || {
            store.acl_token_by_accessor(ANONYMOUS_ACCESSOR, now).is_some()
                && management.is_none_or(|secret| store.acl_token(secret.expose(), now).is_some())
        };
        (!options.acl.enabled || has_tokens())
            && (!options.connect || store.ca_state().is_some())
            && agent_ca::awaiting_import(&self.replica).is_none()
            && has_autopilot_config(&self.replica)
            && self.self_registration.is_registered()
    }

    /// Registers this server and initializes the CA. Returns `true` if both succeed.
    pub(crate) async fn register_and_init_ca(&self) -> bool {
        // Register first: once roots exist, a client may generate a peering token, which contains
        // this server's registered address.
        let registered = self.self_registration.register_self().await;
        if let Err(error) = &registered {
            tracing::error!(%error, "failed to register this server in the catalog; retrying");
        }
        if !self.replica.options().connect {
            return registered.is_ok();
        }
        let initialized = self.ca.initialize_ca().await;
        if let Err(error) = &initialized {
            tracing::error!(%error, "failed to initialize the CA; peering is unavailable until this succeeds");
        }
        registered.is_ok() && initialized.is_ok()
    }
}
