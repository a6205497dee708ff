//! Asks other servers to describe themselves, and describes this server to them.
//!
//! Gossip only tells where a server might be. Bootstrap, autopilot and a graceful leave act on the
//! server's own [`Description`], which travels over RPC and is therefore protected by TLS where
//! that is configured.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use model::{
    Str,
    autopilot::RESET_STEPS,
    catalog::Registration,
    member::{Member, MemberStatus, Members},
};
use parking_lot::Mutex;
use raft::{
    ClusterId, ServerInfo,
    rt::{self, channel::watch},
};
use serde::{Deserialize, Serialize};
use throttle::KeyedLogThrottle;

use crate::{
    Bootstrap,
    forward::{Failure, Forwarder},
    membership::{admission::ServerAdmission, self_registration::SelfRegistration},
    replica::Replica,
};

pub(crate) const DESCRIBE: &str = "server.describe";

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONCURRENT_PROBES: usize = 32;

/// A server's account of itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) server: ServerInfo,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) has_log: bool,
    pub(crate) voters: Vec<ServerInfo>,
    /// Raft IDs of the voters and learners.
    pub(crate) configuration: Vec<u64>,
    pub(crate) is_leader: bool,
    pub(crate) max_apply_version: u32,
    /// `bootstrap_expect`. It is 1 if the server elects itself unless it finds a cluster.
    pub(crate) expect: Option<usize>,
    /// The ID of the cluster that the server is ready to form.
    pub(crate) proposal: Option<ClusterId>,
    pub(crate) read_replica: bool,
    /// Set if the server asks the leader to remove it.
    pub(crate) is_leaving: bool,
    /// The Consul version with which the server is compatible.
    pub(crate) version: Str,
    /// Proconsul's own version. A server of release 0.4 sends none.
    #[serde(default)]
    pub(crate) release: Str,
    /// The partition of the server's agent.
    pub(crate) partition: Str,
    pub(crate) registration: Registration,
}

/// The request for a [`Description`]. It lets the receiver explain why it is not being added.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    name: Str,
    cluster_id: Option<ClusterId>,
    apply_version: u32,
}

impl Inquiry {
    /// Returns a request that names no cluster, and so never makes its receiver log an error.
    pub(super) const fn without_cluster(name: Str) -> Self {
        Self { name, cluster_id: None, apply_version: 0 }
    }
}

impl Description {
    /// Returns the reason, with the remedy, why this server can never enter the given cluster.
    pub(crate) fn incompatibility(
        &self,
        cluster_id: Option<ClusterId>,
        apply_version: u32,
    ) -> Option<String> {
        let name = &self.server.name;
        if (self.has_log || self.cluster_id.is_some()) && self.cluster_id != cluster_id {
            let text =
                |id: Option<ClusterId>| id.map_or_else(|| "unknown".into(), |id| id.to_string());
            return Some(format!(
                "server {name:?} has the Raft log of another cluster ({}, not {}), and logs cannot \
                 be merged; choose the cluster whose data you keep, and for each server of the \
                 other, {RESET_STEPS}",
                text(self.cluster_id),
                text(cluster_id)
            ));
        }
        (self.max_apply_version < apply_version).then(|| {
            format!(
                "server {name:?} supports apply versions up to {}, but the cluster uses version \
                 {apply_version}; upgrade it, or raise its raft_max_apply_version",
                self.max_apply_version
            )
        })
    }
}

/// Exchanges descriptions with other servers.
#[derive(Debug)]
pub(crate) struct ServerProbe {
    replica: Replica,
    self_registration: SelfRegistration,
    admission: Arc<ServerAdmission>,
    forwarder: Forwarder,
    proposal: Mutex<Option<ClusterId>>,
    is_leaving: AtomicBool,
    log: KeyedLogThrottle,
}

impl ServerProbe {
    pub(crate) fn new(
        replica: Replica,
        self_registration: SelfRegistration,
        admission: Arc<ServerAdmission>,
    ) -> Self {
        let options = replica.options();
        let (links, metrics) = (options.links.clone(), options.metrics.clone());
        Self {
            forwarder: Forwarder::new(links, PROBE_TIMEOUT, metrics),
            proposal: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            log: KeyedLogThrottle::default(),
            replica,
            self_registration,
            admission,
        }
    }

    pub(crate) fn set_proposal(&self, proposal: Option<ClusterId>) {
        *self.proposal.lock() = proposal;
    }

    pub(crate) fn set_leaving(&self, is_leaving: bool) {
        self.is_leaving.store(is_leaving, Ordering::Relaxed);
    }

    pub(crate) fn describe(&self) -> Description {
        let (options, consensus) = (self.replica.options(), self.replica.consensus());
        // Read first: a new proposal must never be reported together with an outdated `has_log`.
        let proposal = *self.proposal.lock();
        let identity = consensus.identity();
        Description {
            server: identity.server,
            cluster_id: identity.cluster_id,
            has_log: identity.has_log,
            voters: identity.voters,
            configuration: consensus.configuration().iter().map(|(it, _)| it.raft_id).collect(),
            is_leader: self.replica.is_leader(),
            max_apply_version: identity.max_apply_version,
            expect: match options.bootstrap {
                Bootstrap::Expect(servers) => usize::try_from(servers).ok(),
                Bootstrap::Alone | Bootstrap::Join => None,
            },
            proposal,
            read_replica: options.read_replica,
            is_leaving: self.is_leaving.load(Ordering::Relaxed),
            version: options.version.into(),
            release: env!("CARGO_PKG_VERSION").into(),
            partition: options.partition.clone(),
            registration: self.self_registration.local_registration(),
        }
    }

    /// Serves [`DESCRIBE`].
    pub(crate) fn respond(&self, inquiry: &Inquiry) -> Description {
        let local = self.describe();
        if inquiry.cluster_id.is_some()
            && let Some(problem) = local.incompatibility(inquiry.cluster_id, inquiry.apply_version)
            && self.log.is_due(&problem, rt::now())
        {
            let other = &inquiry.name;
            tracing::error!("this server cannot enter the cluster of {other:?}: {problem}");
        }
        local
    }

    /// Asks the server at `address`, and checks that it has the node ID `node_id` and is admitted.
    pub(crate) async fn ask(
        &self,
        address: SocketAddr,
        node_id: &str,
    ) -> Result<Description, String> {
        let inquiry = Inquiry {
            name: self.replica.options().node_name.clone(),
            cluster_id: self.replica.consensus().identity().cluster_id,
            apply_version: self.replica.store().apply_version(),
        };
        let call = self.forwarder.call_unproven::<_, Description>(address, DESCRIBE, &inquiry);
        match rt::timeout_at(rt::now() + PROBE_TIMEOUT, call).await {
            Err(_) => Err(format!("{address} did not respond within {PROBE_TIMEOUT:?}")),
            Ok(Err(Failure::NotSent(cause) | Failure::Lost(cause))) => Err(cause),
            Ok(Err(Failure::Failed(error))) => Err(error.to_string()),
            Ok(Ok((it, false))) if !self.admission.tolerates(&it.server, it.cluster_id) => {
                Err(format!("{address} is not admitted yet"))
            }
            Ok(Ok((response, _))) if *response.server.node_id == *node_id => Ok(response),
            Ok(Ok((other, _))) => Err(format!("{address} belongs to {:?}", other.server.name)),
        }
    }

    /// Asks the given members, and returns their names and responses in the same order.
    pub(crate) async fn ask_members(
        &self,
        members: Vec<Member>,
    ) -> Vec<(Str, Result<Description, String>)> {
        let ask = |member: Member| async move {
            let response = match (member.server_address(), member.node_id()) {
                (Some(address), Some(id)) => self.ask(address, id).await,
                _ => Err("its gossip tags have no node ID".to_owned()),
            };
            (member.name, response)
        };
        stream::iter(members).map(ask).buffered(MAX_CONCURRENT_PROBES).collect().await
    }
}

/// Returns the Proconsul servers other than `local_name` that have not left the pool.
pub(crate) fn other_servers(members: &watch::Receiver<Members>, local_name: &str) -> Vec<Member> {
    let members = Members::clone(&members.borrow());
    let servers = members.values().filter(|member| member.server_address().is_some());
    let others = servers.filter(|it| *it.name != *local_name && it.status != MemberStatus::Left);
    others.map(|member| Member::clone(member)).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    pub(crate) fn cluster_id(number: u64) -> ClusterId {
        ClusterId::of(&[empty_server(number).server])
    }

    pub(crate) fn node_id(number: u64) -> Str {
        format!("{number:08}-0000-4000-8000-000000000000").into()
    }

    /// Describes the server `sNUMBER` at 10.0.0.NUMBER, which has no data.
    pub(crate) fn empty_server(number: u64) -> Description {
        let (name, ip) = (format!("s{number}"), format!("10.0.0.{number}"));
        let mut registration: Registration = serde_json::from_value(json!({
            "scope": {"partition": "default", "peer": ""}, "skip_node_update": false,
            "node": {"Node": name, "Address": ip, "ID": node_id(number), "Datacenter": "dc1"},
            "service": {"ID": "consul", "Service": "consul", "Port": 8300},
            "checks": [],
        }))
        .unwrap();
        registration.checks.push(crate::membership::self_registration::serf_health_check(
            &name.as_str().into(),
            true,
        ));
        Description {
            server: ServerInfo {
                raft_id: number,
                node_id: node_id(number),
                name: name.into(),
                address: format!("{ip}:8300"),
            },
            cluster_id: None,
            has_log: false,
            voters: Vec::new(),
            configuration: Vec::new(),
            is_leader: false,
            max_apply_version: 6,
            expect: None,
            proposal: None,
            read_replica: false,
            is_leaving: false,
            version: "1.22.0".into(),
            release: "".into(),
            partition: "default".into(),
            registration,
        }
    }
}
