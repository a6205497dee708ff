//! Compares a server's stored data with its configuration.

use troubleshoot::{cluster::stored_data, report::Finding};

use crate::{Agent, storage::datacenter};

/// Reads the datacenter of the data, and logs the findings once the store is current.
pub(in crate::agent) fn check_at_startup(agent: &Agent) {
    let Some(server) = agent.server().cloned() else { return };
    let Some(directory) = agent.startup_config().state_dir() else { return };
    match datacenter::resolve(directory, &server) {
        Ok(name) => {
            agent.shared.node.doctor.stored_datacenter.get_or_init(|| name);
        }
        Err(error) => tracing::warn!(%error, "failed to check the datacenter of the stored data"),
    }
    // Log this without waiting for a leader, because a server with the wrong datacenter may never
    // find one.
    log(other_datacenter(agent));
    let task = agent.clone();
    agent.spawn(async move {
        if task.stopping().run_until_cancelled(server.initialized()).await.is_some() {
            log(acls_disabled(&task));
        }
    });
}

pub(super) fn findings(agent: &Agent) -> impl Iterator<Item = Finding> {
    other_datacenter(agent).into_iter().chain(acls_disabled(agent))
}

fn other_datacenter(agent: &Agent) -> Option<Finding> {
    let node = &agent.startup_config().node;
    let stored = agent.shared.node.doctor.stored_datacenter.get()?;
    (*stored != node.datacenter)
        .then(|| stored_data::other_datacenter(&node.name, &node.datacenter, stored))
}

fn acls_disabled(agent: &Agent) -> Option<Finding> {
    let config = agent.startup_config();
    (!config.acl.enabled && agent.server()?.store().acl_is_bootstrapped())
        .then(|| stored_data::acls_disabled(&config.node.name))
}

fn log(finding: Option<Finding>) {
    if let Some(finding) = finding {
        tracing::warn!("{}. {}", finding.summary, finding.details().join(" "));
    }
}
