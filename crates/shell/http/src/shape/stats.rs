//! The `Stats` field of `/v1/agent/self`, which `consul info` prints.

use std::collections::BTreeMap;

use agent::Agent;
use model::release::COMPATIBLE_VERSION;

/// Agent statistics as strings, keyed by section and then by name.
pub(crate) type Stats = BTreeMap<&'static str, BTreeMap<&'static str, String>>;

/// Collects the stats. `services` and `checks` count the agent's local registrations.
pub(crate) fn collect_stats(agent: &Agent, services: usize, checks: usize) -> Stats {
    let (status, node_id) = (agent.cluster().known_status(), agent.node_id());
    let local_server = status.servers.iter().find(|server| &*server.id == node_id);
    let leader = local_server.is_some_and(|server| server.is_leader);
    let address = local_server.map_or("", |server| &server.address);
    let index = status.index.to_string();
    let section = |pairs: &[(&'static str, String)]| pairs.iter().cloned().collect();
    let text = |text: &str| text.to_owned();
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let (scripts, ttls) = agent.local().count_script_and_ttl_checks();
    BTreeMap::from([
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
            "consul",
            section(&[
                ("acl", text(if agent.cluster().acls_enabled() { "enabled" } else { "disabled" })),
                ("bootstrap", agent.config().can_self_elect().to_string()),
                ("known_datacenters", text("1")),
                ("leader", leader.to_string()),
                ("leader_addr", status.leader.clone().unwrap_or_default()),
                ("server", text("true")),
            ]),
        ),
        (
            "raft",
            section(&[
                ("applied_index", index.clone()),
                ("commit_index", index.clone()),
                ("last_contact", text(if leader { "0" } else { "never" })),
                ("last_log_index", index),
                (
                    "latest_configuration",
                    format!("[{{Suffrage:Voter ID:{} Address:{address}}}]", node_id),
                ),
                ("num_peers", text("0")),
                ("protocol_version", text("3")),
                ("protocol_version_max", text("3")),
                ("protocol_version_min", text("0")),
                ("state", text(if leader { "Leader" } else { "Follower" })),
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
    ])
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
