//! What every cluster has before its leader is reported. Scripts and service managers take a leader
//! to mean that the management token, the autopilot settings and the CA can be used.

use model::acl::ANONYMOUS_ACCESSOR;

use crate::Server;

impl Server {
    /// Waits until the first leader has written the initial state, or has logged why it could not.
    pub async fn initialised(&self) {
        self.initialisation().cancelled().await;
    }

    /// Whether the leader may be reported. After a failed attempt it may: an unusable CA
    /// configuration must not make the rest of the server look unavailable.
    pub(crate) fn is_initialised(&self) -> bool {
        // The store is asked too, so that a client that has seen the CA also sees a leader.
        self.initialisation().is_cancelled() || self.has_initial_state()
    }

    /// Makes one attempt; the leader's tasks retry what fails. Returns the result of
    /// [`Self::settle`].
    pub(super) async fn write_initial_state(&self) -> bool {
        if self.options().acl.enabled
            && let Err(error) = self.write_builtin_acl().await
        {
            tracing::warn!(%error, "failed to write the built-in ACL policies and tokens; retrying");
        }
        self.write_autopilot().await;
        let is_settled = self.settle().await;
        self.initialisation().cancel();
        is_settled
    }

    fn has_initial_state(&self) -> bool {
        let (options, store, now) = (self.options(), self.store(), self.now());
        let management = options.acl.initial_management.as_ref();
        let has_tokens = || {
            store.acl_token_by_accessor(ANONYMOUS_ACCESSOR, now).is_some()
                && management.is_none_or(|secret| store.acl_token(secret.expose(), now).is_some())
        };
        (!options.acl.enabled || has_tokens())
            && (!options.connect || store.ca_state().is_some())
            && self.has_autopilot()
            && self.is_registered()
    }
}
