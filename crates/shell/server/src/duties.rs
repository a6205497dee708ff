//! What the leader does by itself: it keeps the CA and the server's certificate, registers the
//! server in the catalog, ends sessions that nobody renews, dials peers, and removes what deleted
//! peerings, partitions and namespaces left behind, and restored nodes whose agents do not join.

mod acl;
mod acl_warnings;
mod autopilot;
mod awaited_nodes;
mod ca;
mod chain_warnings;
mod dialer;
mod initial_state;
mod member;
mod peerings;
mod sessions;
mod tenancy;
mod tombstones;

use std::{future::Future, time::Duration};

use model::peering::PeeringSwitch;
use raft::Subscription;
use tokio_util::sync::CancellationToken;

use crate::{Server, rt};

/// Pause after a failed duty, unless a change calls for it earlier.
const RETRY: Duration = Duration::from_secs(15);

impl Server {
    /// Runs the duties whenever this server leads.
    pub(crate) fn start_duties(&self) {
        let server = self.clone();
        self.spawn(async move {
            let mut leadership = server.consensus().leadership();
            loop {
                let leads = leadership.borrow_and_update().is_leader;
                let term = CancellationToken::new();
                let _end_of_term = term.clone().drop_guard();
                if leads && server.ready_soon().await.is_ok() {
                    tracing::info!("cluster leadership acquired");
                    server.leads_from_now();
                    server.lead(&term).await;
                }
                tokio::select! {
                    changed = leadership.changed() => if changed.is_err() { return },
                    () = server.stopping() => return,
                }
            }
        });
    }

    async fn lead(&self, term: &CancellationToken) {
        if !self.write_initial_state().await {
            let (server, token) = (self.clone(), term.clone());
            self.spawn(async move {
                while server.pause(RETRY, &token).await && !server.settle().await {}
            });
        }
        self.warn_of_unset_peering();
        self.duty(term, |server, _| async move { server.forget_broken_restore().await });
        self.duty(term, |server, term| async move { server.keep_autopilot(&term).await });
        self.duty(term, |server, term| async move { server.keep_registered(&term).await });
        self.duty(term, |server, term| async move { server.expire_sessions(&term).await });
        self.duty(term, |server, term| async move { server.expire_awaited_nodes(&term).await });
        self.duty(term, |server, term| async move { server.keep_peerings(&term).await });
        if self.options().connect {
            self.duty(term, |server, term| async move { server.keep_certificate(&term).await });
        }
        if self.options().acl.enabled {
            self.duty(term, |server, term| async move { server.keep_acl(&term).await });
            self.duty(term, |server, _| async move { server.log_acl_warnings().await });
        }
        self.duty(term, |server, _| async move { server.log_chain_warnings().await });
        self.duty(term, |server, term| async move { server.reap_tombstones(&term).await });
        self.duty(term, |server, term| async move { server.empty_deleted_tenancies(&term).await });
        self.duty(term, |server, term| async move { server.keep_node_in_partition(&term).await });
    }

    /// Runs a duty as long as this server leads. If it panics, which is a bug, it is started again:
    /// otherwise nobody would notice until something breaks.
    fn duty<F>(
        &self,
        term: &CancellationToken,
        run: impl Fn(Self, CancellationToken) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let (server, token) = (self.clone(), term.clone());
        self.spawn(async move {
            while rt::spawn(run(server.clone(), token.clone())).await.is_err() {
                tracing::error!("a duty of the leader broke; it is started again. This is a bug");
                if !server.pause(RETRY, &token).await {
                    return;
                }
            }
        });
    }

    /// Registers this server and makes the CA. True if both worked.
    pub(crate) async fn settle(&self) -> bool {
        // Before the CA: once there are roots, a client may ask for a token, which names this
        // server's registered address.
        let registered = self.register_self().await;
        if let Err(error) = &registered {
            tracing::error!(%error, "failed to register this server in the catalog; it is tried again");
        }
        if !self.options().connect {
            return registered.is_ok();
        }
        let initialised = self.initialise_ca().await;
        if let Err(error) = &initialised {
            tracing::error!(%error, "failed to initialise the CA; peering is not possible until it works");
        }
        registered.is_ok() && initialised.is_ok()
    }

    /// Waits for `span`. False if this server does not lead any more or stops.
    async fn pause(&self, span: Duration, term: &CancellationToken) -> bool {
        tokio::select! {
            () = rt::sleep(span) => true,
            () = term.cancelled() => false,
            () = self.stopping() => false,
        }
    }

    /// Waits for a change that a duty has subscribed to or, if the duty `has_failed`, until it is
    /// time to try again. False if this server does not lead any more or stops.
    async fn called_for(
        &self,
        changes: &mut Subscription,
        has_failed: bool,
        term: &CancellationToken,
    ) -> bool {
        let again = rt::now() + RETRY;
        tokio::select! {
            change = changes.next() => change.is_some(),
            () = rt::sleep_until(again), if has_failed => true,
            () = term.cancelled() => false,
            () = self.stopping() => false,
        }
    }

    fn warn_of_unset_peering(&self) {
        if self.options().peering == PeeringSwitch::Unset && self.peering_enabled() {
            tracing::warn!(
                "the state holds peerings and peering.enabled is not set: peering is on; set peering {{ enabled = true }} to say so"
            );
        }
    }
}
