//! The `Stats` field of `/v1/agent/self`, which `consul info` prints.

use std::collections::BTreeMap;

use agent::Agent;
use model::{member::MemberStatus, release::COMPATIBLE_VERSION};
use server::{LocalStatus, Server, ServerStatus};
use syntax::duration::GoDuration;

/// Agent statistics as strings, keyed by section and then by name.
pub(crate) type Stats = BTreeMap<&'static str, BTreeMap<&'static str, String>>;

/// Collects the stats. `services` and `checks` count the agent's local registrations.
pub(crate) fn collect_stats(agent: &Agent, services: usize, checks: usize) -> Stats {
    let section = |pairs: &[(&'static str, String)]| pairs.iter().cloned().collect();
    let text = |text: &str| text.to_owned();
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let (scripts, ttls) = agent.local().count_script_and_ttl_checks();
    let mut stats = BTreeMap::from([
        (
            "agent",
            section(&[
                ("check_monitors", scripts.to_string()),
                ("check_ttls", ttls.to_string()),
                ("checks", checks.to_string()),
                ("services", services.to_string()),
            ]),
        ),
        (
            "build",
            section(&[
                ("prerelease", text("")),
                ("product", format!("Proconsul {}", env!("CARGO_PKG_VERSION"))),
                ("revision", text(model::release::Build::current().revision)),
                ("version", text(COMPATIBLE_VERSION)),
                ("version_metadata", text("")),
            ]),
        ),
        (
            "runtime",
            section(&[
                ("arch", text(go_arch(std::env::consts::ARCH))),
                ("cpu_count", cpus.to_string()),
                ("os", text(std::env::consts::OS)),
                ("version", text("rust")),
            ]),
        ),
        ("serf_lan", gossip_section(agent)),
    ]);
    let status = agent.server().map(Server::local_status);
    stats.insert("consul", consul_section(agent, status.as_ref()));
    stats.extend(status.map(|status| ("raft", raft_section(&status, agent.node_id()))));
    stats
}

/// Builds the `consul` section. `status` is `None` on a client agent.
fn consul_section(agent: &Agent, status: Option<&LocalStatus>) -> BTreeMap<&'static str, String> {
    let acl = if agent.cluster().acls_enabled() { "enabled" } else { "disabled" };
    let mut section =
        BTreeMap::from([("acl", acl.to_owned()), ("server", status.is_some().to_string())]);
    let Some(status) = status else {
        let members = agent.pool().members();
        let alive = members.values().filter(|member| member.status == MemberStatus::Alive);
        let servers = alive.filter(|member| member.server_address().is_some());
        section.insert("known_servers", servers.count().to_string());
        return section;
    };
    section.extend([
        ("bootstrap", agent.config().can_self_elect().to_string()),
        ("known_datacenters", "1".to_owned()),
        ("leader", (!status.health.is_empty()).to_string()),
        ("leader_addr", status.cluster.leader.clone().unwrap_or_default()),
    ]);
    section
}

fn raft_section(status: &LocalStatus, node_id: &str) -> BTreeMap<&'static str, String> {
    let (raft, servers) = (&status.raft, &status.cluster.servers);
    let describe = |server: &ServerStatus| {
        let suffrage = if server.is_voter { "Voter" } else { "Nonvoter" };
        format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", server.id, server.address)
    };
    let configuration = servers.iter().map(describe).collect::<Vec<_>>().join(" ");
    let peers = servers.iter().filter(|server| server.is_voter && *server.id != *node_id);
    let last_contact = match status.last_contact {
        None => "never".to_owned(),
        Some(age) if age.is_zero() => "0".to_owned(),
        Some(age) => GoDuration::from_std(age).to_string(),
    };
    let numbers = [
        ("applied_index", raft.applied_index),
        ("apply_version", status.apply_version.into()),
        ("apply_version_max", status.max_apply_version.into()),
        ("commit_index", raft.commit_index),
        ("fsm_pending", raft.commit_index.saturating_sub(raft.applied_index)),
        ("last_log_index", raft.last_log_index),
        ("last_log_term", raft.last_log_term),
        ("last_snapshot_index", raft.last_snapshot_index),
        ("last_snapshot_term", raft.last_snapshot_term),
        ("latest_configuration_index", raft.configuration_index),
        ("protocol_version", 3),
        ("protocol_version_max", 3),
        ("protocol_version_min", 0),
        ("term", raft.term),
    ];
    let texts = [
        ("last_contact", last_contact),
        ("latest_configuration", format!("[{configuration}]")),
        ("num_peers", peers.count().to_string()),
        ("state", raft.state.to_owned()),
    ];
    numbers.into_iter().map(|(name, value)| (name, value.to_string())).chain(texts).collect()
}

fn gossip_section(agent: &Agent) -> BTreeMap<&'static str, String> {
    let serf = agent.pool().serf();
    let stats = serf.stats();
    BTreeMap::from([
        ("coordinate_resets", stats.coordinate_resets.to_string()),
        ("encrypted", serf.is_encrypted().to_string()),
        ("event_queue", stats.event_queue.to_string()),
        ("event_time", stats.event_time.to_string()),
        ("failed", stats.failed.to_string()),
        ("health_score", stats.health_score.to_string()),
        ("intent_queue", stats.intent_queue.to_string()),
        ("left", stats.left.to_string()),
        ("member_time", stats.member_time.to_string()),
        ("members", stats.members.to_string()),
        ("query_queue", stats.query_queue.to_string()),
        ("query_time", stats.query_time.to_string()),
    ])
}

/// Maps a Rust architecture name to the `GOARCH` name that clients expect.
fn go_arch(arch: &'static str) -> &'static str {
    match arch {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
