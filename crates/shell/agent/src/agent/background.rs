//! The agent's background tasks. Each ends when the agent stops.

use std::{collections::BTreeSet, sync::Arc};

use failures::Failure;
use model::{ConfigEntry, member::MemberStatus};

use super::{Agent, coordinate, event_delivery::deliver_events, proxy_reports};
use crate::{
    configuration::{auto_reload::FileWatcher, bootstrap_entries},
    identity::{
        agent_ca::ManagedFiles, auto_config, connect_roots, request::agent_id, requester::Requester,
    },
    node_partitions::FormerPartitions,
    storage::last_seen,
    system::wall_clock,
    tls::loaded,
};

fn spawn<F: Future<Output = ()> + Send + 'static>(agent: &Agent, task: impl FnOnce(Agent) -> F) {
    agent.spawn(task(agent.clone()));
}

/// Writes the bootstrap config entries that are missing from the store. Cancels writes still
/// pending from before a reload.
pub(super) fn write_bootstrap_entries(agent: &Agent, entries: Vec<ConfigEntry>) {
    if agent.server().is_none() {
        if !entries.is_empty() {
            tracing::warn!(
                "config_entries.bootstrap has no effect on a client agent; move it to the servers' configuration"
            );
        }
        return;
    }
    let stop = agent.stopping().child_token();
    let mut previous = agent.shared.bootstrap_cancel.lock();
    std::mem::replace(&mut *previous, stop.clone()).cancel();
    spawn(agent, |agent| async move {
        let writing = Box::pin(bootstrap_entries::write(entries, agent.cluster()));
        // Entries that are not written before the agent stops are written after the next start.
        stop.run_until_cancelled(writing).await;
    });
}

/// Deregisters this node from its previous partitions.
pub(super) fn deregister_from_former_partitions(agent: &Agent, former: FormerPartitions) {
    spawn(agent, |agent| async move {
        let leaving =
            Box::pin(former.leave(agent.local().node(), agent.cluster(), agent.agent_tokens()));
        // Cleanup that is interrupted by shutdown resumes after the next start.
        agent.stopping().run_until_cancelled(leaving).await;
    });
}

/// Warns periodically about operator-supplied certificates that expire soon.
pub(super) fn spawn_expiry_warnings(agent: &Agent) {
    spawn(agent, |agent| async move {
        let sleep = || tokio::time::sleep(loaded::WARNING_INTERVAL);
        while agent.stopping().run_until_cancelled(sleep()).await.is_some() {
            agent.shared.certificates.warn_of_problems();
        }
    });
}

/// Reloads the configuration whenever `watcher` reports a change. `watcher` is `None` unless
/// `auto_reload_config` is set.
pub(super) fn spawn_auto_reload(agent: &Agent, watcher: Option<FileWatcher>) {
    let Some(mut watcher) = watcher else { return };
    spawn(agent, |agent| async move {
        let tls = || agent.config().tls.clone();
        while let Some(is_due) = agent.stopping().run_until_cancelled(watcher.poll(tls())).await {
            if is_due {
                // Ignore the result: `reload` logs its own errors.
                drop(agent.reload().await);
            }
        }
    });
}

/// Renews the files of `agent_ca` and follows the servers' gossip keys, if it is enabled.
pub(super) fn spawn_agent_ca(agent: &Agent, files: Option<ManagedFiles>) {
    let Some(files) = files else { return };
    spawn(agent, |agent| async move {
        agent.stopping().run_until_cancelled(Box::pin(super::keyring::follow(&agent))).await;
    });
    spawn(agent, |agent| async move {
        let renew = Box::pin(files.run(agent.server(), agent.cluster(), agent.agent_tokens()));
        agent.stopping().run_until_cancelled(renew).await;
    });
}

/// Spawns this agent's half of `auto_encrypt`, if it is enabled.
pub(super) fn spawn_auto_encrypt(agent: &Agent) {
    spawn(agent, |agent| async move {
        let config = agent.startup_config();
        let node = &agent.shared.node;
        let cluster = node.cluster.clone();
        let rpc_tls = node.rpc_tls.clone();
        if let Some(server) = agent.server().filter(|_| config.tls.auto_encrypt.issues_certificates)
        {
            let follow = Box::pin(connect_roots::follow_roots(server, rpc_tls));
            agent.stopping().run_until_cancelled(follow).await;
        } else if config.tls.auto_encrypt.tls {
            let requester = Requester {
                settings: config.tls.auto_encrypt.clone(),
                id: agent_id(config),
                auto_config: config
                    .auto_config
                    .client
                    .clone()
                    .map(|it| (it, agent.shared.args.clone())),
                response: Default::default(),
                rpc: node.links.rpc.clone(),
                members: node.links.gossip.members(),
                tokens: agent.agent_tokens().clone(),
                cluster,
                rpc_tls,
                listener_certificate: node.certificate.clone(),
                last_error: node.doctor.auto_encrypt_error.clone(),
            };
            agent.stopping().run_until_cancelled(Box::pin(requester.run())).await;
        }
    });
}

/// Records periodically, and when the agent stops, that this server is running.
pub(super) fn spawn_last_seen_updates(agent: &Agent) {
    let directory = agent.startup_config().state_dir().map(std::path::Path::to_owned);
    let (Some(server), Some(directory)) = (agent.server().cloned(), directory) else { return };
    spawn(agent, |agent| async move {
        loop {
            let has_peers = server.local_status().cluster.servers.len() > 1;
            let directory = directory.clone();
            let record = move || last_seen::record(&directory, has_peers, unix_seconds());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(record).await {
                failures::raise!(warn, Failure::Storage, "last-seen", %error, "failed to record that this server is running");
            } else {
                Failure::Storage.clear("last-seen");
            }
            if agent.stopping().is_cancelled() {
                return;
            }
            agent
                .stopping()
                .run_until_cancelled(failures::sleep_until_retry(last_seen::UPDATE_INTERVAL))
                .await;
        }
    });
}

pub(super) fn unix_seconds() -> u64 {
    u64::try_from(wall_clock::now().0 / 1_000_000_000).unwrap_or_default()
}

pub(super) fn spawn_token_rotation(agent: &Agent) {
    spawn(agent, |agent| async move {
        agent.stopping().run_until_cancelled(Box::pin(super::token_rotation::run(&agent))).await;
    });
}

/// Spawns the leaf certificate renewal task.
pub(super) fn spawn_leaf_cert_renewal(agent: &Agent) {
    spawn(agent, |agent| async move {
        agent.stopping().run_until_cancelled(proxy_config::run_renewals(agent.leaf_certs())).await;
    });
}

/// Spawns the task that publishes this node's network coordinate, unless coordinates are
/// disabled.
pub(super) fn spawn_coordinate_updates(agent: &Agent) {
    if !agent.startup_config().coordinates {
        return;
    }
    spawn(agent, |agent| async move {
        let publish = Box::pin(coordinate::run(&agent));
        agent.stopping().run_until_cancelled(publish).await;
    });
}

pub(super) fn spawn_proxy_reports(agent: &Agent) {
    spawn(agent, |agent| async move {
        agent.stopping().run_until_cancelled(Box::pin(proxy_reports::run(&agent))).await;
    });
}

/// Requests a full sync when a server appears or an agent token changes, and keeps anti-entropy
/// informed of the cluster's size. Tells the other members while syncing fails.
pub(super) fn spawn_sync_triggers(agent: &Agent) {
    spawn(agent, |agent| async move {
        let monitor = Box::pin(super::diagnosis::doctor::sync_monitor::run(&agent));
        agent.stopping().run_until_cancelled(monitor).await;
    });
    spawn(agent, |agent| async move {
        let control = agent.local().sync_control();
        let mut members = agent.shared.node.links.gossip.members();
        let mut known_servers = BTreeSet::new();
        loop {
            let current = Arc::clone(&members.borrow_and_update());
            let alive = || current.values().filter(|member| member.status == MemberStatus::Alive);
            control.set_cluster_size(alive().count());
            let servers: BTreeSet<_> =
                alive().filter_map(|member| member.server_address()).collect();
            if !servers.is_subset(&known_servers) {
                control.request_full_sync();
            }
            known_servers = servers;
            tokio::select! {
                () = agent.stopping().cancelled() => return,
                Ok(()) = members.changed() => {}
                () = agent.agent_tokens().changed() => control.request_full_sync(),
            }
        }
    });
}

pub(super) fn spawn_cluster_choice(agent: &Agent) {
    if agent.server().is_none() {
        spawn(agent, |agent| async move {
            let choose = Box::pin(super::followed_cluster::run(&agent));
            agent.stopping().run_until_cancelled(choose).await;
        });
    }
}

pub(super) fn spawn_auto_config_rejoin(agent: &Agent) {
    spawn(agent, |agent| async move {
        let node = &agent.shared.node;
        let rejoin =
            auto_config::rejoin(agent.startup_config(), &node.pool, &node.links.rpc, &node.rpc_tls);
        agent.stopping().run_until_cancelled(Box::pin(rejoin)).await;
    });
}

pub(super) fn spawn_backups(agent: &Agent) {
    spawn(agent, |agent| async move {
        let Some(server) = agent.server() else { return };
        let run = Box::pin(agent.shared.backups.run(server, agent.subscribe_config()));
        agent.stopping().run_until_cancelled(run).await;
    });
}

pub(super) fn spawn_cutover(agent: &Agent) {
    spawn(agent, |agent| async move {
        let Some(coordinator) = agent.coordinator() else { return };
        let run = Box::pin(crate::cutover::driver::run(coordinator, agent.subscribe_config()));
        agent.stopping().run_until_cancelled(run).await;
    });
}

pub(super) fn spawn_event_delivery(agent: &Agent) {
    spawn(agent, |agent| async move {
        agent.stopping().run_until_cancelled(deliver_events(&agent)).await;
    });
}
