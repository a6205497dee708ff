//! Background tasks of the leader: autopilot, the catalog rows of members, CA maintenance, session
//! expiry, dialing peers, and cleanup of deleted peerings, partitions, namespaces and nodes whose
//! agents do not rejoin.
//!
//! [`LeaderTasks`] watches Raft's leadership signal. When this server has won an election and
//! applied all earlier entries, it writes the initial state and starts every task with a new
//! [`Term`]. That term outlasts a short lapse of the lease, and ends with a transfer, a higher Raft
//! term or an election timeout without a quorum. Tasks pass no state to the next leader: each
//! derives its work from the store, so it can be interrupted at any point.
//!
//! A task that belongs to a component is a method of that component; stateless tasks live in
//! submodules.

mod acl_warnings;
mod awaited_nodes;
mod chain_warnings;
mod removals;
mod route_status;
mod tenancy;
mod tombstones;
mod unverified_gateways;

use std::sync::Arc;

use raft::rt;

use crate::{
    acl::maintenance::maintain_acls,
    archives::SnapshotRestorer,
    ca::CaManager,
    initial_state::InitialState,
    leader::tunnel_reports::TunnelReports,
    links::NEW_LEADER_EVENT,
    membership::{
        autopilot::{Autopilot, maintain_autopilot_config},
        catalog::reconcile_members,
        self_registration::SelfRegistration,
    },
    peers::PeeringManager,
    replica::Replica,
    sessions::SessionManager,
    tasks::{RETRY_INTERVAL, Tasks, Term},
};
use acl_warnings::log_acl_warnings;
use awaited_nodes::expire_awaited_nodes;
use chain_warnings::log_chain_warnings;
use removals::expire_removals;
use route_status::check_pending_routes;
use tenancy::purge_deleted_tenancies;
use tombstones::reap_tombstones;
use unverified_gateways::watch_unverified_gateways;

/// Spawns the leader's background tasks at the start of each term.
#[derive(Debug)]
pub(crate) struct LeaderTasks {
    pub(crate) replica: Replica,
    pub(crate) tasks: Tasks,
    pub(crate) initial_state: Arc<InitialState>,
    pub(crate) self_registration: SelfRegistration,
    pub(crate) autopilot: Arc<Autopilot>,
    pub(crate) sessions: Arc<SessionManager>,
    pub(crate) ca: Arc<CaManager>,
    pub(crate) peerings: PeeringManager,
    pub(crate) restorer: Arc<SnapshotRestorer>,
    pub(crate) tunnel_reports: Arc<TunnelReports>,
}

impl LeaderTasks {
    /// Spawns a background task that starts the leader tasks whenever this server becomes leader,
    /// until the server stops.
    pub(crate) fn start(self) {
        let (tasks, initial_state) = (self.tasks.clone(), Arc::clone(&self.initial_state));
        self.tasks.spawn(async move {
            tokio::select! {
                () = initial_state.follow_first_leader() => {}
                () = tasks.stopping() => {}
            }
        });
        self.tasks.clone().spawn(Arc::new(self).watch_leadership());
    }

    async fn watch_leadership(self: Arc<Self>) {
        let mut leadership = self.replica.consensus().leadership();
        loop {
            let held_term = |now: &raft::Leadership| now.holds_term.then_some(now.term);
            let held = held_term(&leadership.borrow_and_update());
            let is_leader = held.is_some();
            let (term, end_of_term) = Term::begin(&self.tasks);
            let lead = async {
                if is_leader {
                    tracing::info!("cluster leadership acquired");
                    self.replica.record_election();
                    self.start_term(&term).await;
                }
                self.tasks.stopping().await;
            };
            tokio::select! {
                biased;
                changed = leadership.wait_for(|now| held_term(now) != held) => if changed.is_err() { return },
                () = lead => return,
            }
            drop(end_of_term);
            if is_leader {
                tracing::info!("cluster leadership lost");
                self.replica.metrics().count("raft.state.follower");
                self.sessions.stop_timers();
                self.autopilot.reset();
            }
        }
    }

    async fn start_term(self: &Arc<Self>, term: &Term) {
        if !self.initial_state.write_initial_state().await {
            let (initial_state, term) = (Arc::clone(&self.initial_state), term.clone());
            self.tasks.spawn(async move {
                while term.sleep(RETRY_INTERVAL).await
                    && !initial_state.register_and_init_ca().await
                {}
            });
        }
        self.peerings.warn_if_implicitly_enabled();
        let options = self.replica.options();
        options.links.gossip.fire_event(NEW_LEADER_EVENT, options.node_name.as_bytes());
        self.spawn_for_term(term, |this, term| async move { term.run(this.autopilot.run()).await });
        self.spawn_for_term(term, |this, term| async move {
            term.run(reconcile_members(&this.replica, &this.self_registration, &this.autopilot))
                .await
        });
        self.spawn_for_term(term, |this, _| async move {
            this.restorer.clean_up_interrupted_restore().await
        });
        self.spawn_for_term(term, |this, term| async move {
            maintain_autopilot_config(&this.replica, &term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            this.self_registration.maintain_registration(&term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            this.sessions.expire_sessions(&term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            expire_awaited_nodes(&this.replica, &term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            expire_removals(&this.replica, &term).await
        });
        self.spawn_for_term(term, |this, term| async move { this.peerings.reconcile(&term).await });
        if options.links.agent_ca.is_some() {
            self.spawn_for_term(term, |this, term| async move {
                term.run(crate::agent_ca::maintain(&this.replica)).await
            });
            self.spawn_for_term(term, |this, term| async move {
                term.run(Box::pin(crate::keyring::maintain(&this.replica))).await
            });
        }
        if self.replica.options().connect {
            self.spawn_for_term(
                term,
                |this, term| async move { this.ca.maintain_roots(&term).await },
            );
        }
        if self.replica.options().acl.enabled {
            self.spawn_for_term(term, |this, term| async move {
                maintain_acls(&this.replica, &term).await
            });
            self.spawn_for_term(
                term,
                |this, _| async move { log_acl_warnings(&this.replica).await },
            );
        }
        self.spawn_for_term(term, |this, _| async move { log_chain_warnings(&this.replica).await });
        self.spawn_for_term(term, |this, term| async move {
            term.run(check_pending_routes(&this.replica, &term)).await
        });
        self.spawn_for_term(term, |this, term| async move {
            term.run(watch_unverified_gateways(&this.replica, &term)).await
        });
        self.spawn_for_term(term, |this, term| async move {
            term.run(this.tunnel_reports.expire(&this.replica, &term)).await
        });
        self.spawn_for_term(term, |this, term| async move {
            reap_tombstones(&this.replica, &term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            purge_deleted_tenancies(&this.replica, &term).await
        });
        self.spawn_for_term(term, |this, term| async move {
            this.self_registration.maintain_partition_node(&term).await
        });
    }

    /// Spawns a task for the duration of one term. A task that panics is restarted, because the
    /// failure would otherwise go unnoticed until, for example, a certificate expires.
    fn spawn_for_term<F>(
        self: &Arc<Self>,
        term: &Term,
        task: impl Fn(Arc<Self>, Term) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let (this, term) = (Arc::clone(self), term.clone());
        self.tasks.spawn(async move {
            while rt::spawn(task(Arc::clone(&this), term.clone())).await.is_err() {
                tracing::error!(
                    "a leader task panicked and will be restarted; please report this bug"
                );
                if !term.sleep(RETRY_INTERVAL).await {
                    return;
                }
            }
        });
    }
}
