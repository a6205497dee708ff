//! Findings about the servers' settings.

use config::{AgentConfig, Warning};
use model::peering::PeeringEnabled;

use super::facts::{Facts, RuntimeSettings, listing};
use crate::report::{Code, Finding, Status};

/// Prefixes of the unimplemented settings that only tune Consul, or that matter only in a
/// federation, which has its own finding. Any other unimplemented setting is a feature in use.
const TUNING_PREFIXES: [&str; 22] = [
    "acl.enable_token_replication",
    "acl.tokens.replication",
    "cache.",
    "connect.ca_config.",
    "disable_kv_key_validation",
    "feature_gates.",
    "gossip_wan.",
    "http_config.idle_timeout",
    "http_config.read_",
    "http_config.write_timeout",
    "limits.grpc_",
    "limits.http_max_request_",
    "ports.",
    "protocol",
    "raft_",
    "reconnect_timeout_wan",
    "retry_interval_wan",
    "retry_max_wan",
    "telemetry.certificate.",
    "telemetry.disable_",
    "tls.https.verify_outgoing",
    "xds.",
];
const FILES: &str = "the configuration files";

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let files = facts.files.as_ref().and_then(|files| files.as_ref().ok());
    let config = files.map(|(config, _)| config);
    let matching = |in_memory: fn(&RuntimeSettings) -> bool, in_files: fn(&AgentConfig) -> bool| {
        let servers = facts.server_settings().filter(move |it| in_memory(it));
        servers.map(|it| it.node_name.as_str()).chain(config.is_some_and(in_files).then_some(FILES))
    };
    let has_peerings = facts.tables().peerings.rows().any(|row| row.peering.state.is_live());
    let unread = facts.servers.iter().map(|server| &server.node);
    let unread = unread.filter(|name| facts.server_settings().all(|it| it.node_name != **name));
    let (lacking, ignored): (Vec<&Warning>, Vec<&Warning>) = files
        .iter()
        .flat_map(|(_, warnings)| warnings)
        .partition(|warning| is_missing_feature(warning));
    let found = [
        listing(
            Finding::new(Code::MigrationLeaveOnTerminate, "a stopped server would leave, and so shrink Consul's quorum; remove leave_on_terminate and restart it"),
            matching(|it| it.leave_on_term, |it| it.leave.on_terminate),
        ),
        listing(
            Finding::new(Code::MigrationDevMode, "a server in -dev mode has no data directory; restore its snapshot into a new cluster instead"),
            matching(|it| it.dev_mode, |it| it.dev),
        ),
        listing(
            Finding::new(Code::MigrationPeeringDisabled, "the cluster has peerings, and Proconsul does not enable peering by default; set peering { enabled = true } on every server"),
            matching(|it| !it.peering_enabled, |it| it.peering != PeeringEnabled::On).filter(|_| has_peerings),
        ),
        listing(
            Finding::new(Code::MigrationSettingsUnknown, "the settings of some servers were not read; run the check there, or add -server-http-addr for each (needs agent:read)"),
            unread.chain(facts.settings.iter().filter_map(|settings| settings.as_ref().err())),
        ),
        facts.is_raft_mounted.then(|| {
            Finding::new(Code::MigrationRaftMounted, "the cutover renames the raft directory, which is on its own mount; mount that at data_dir instead")
        }),
        match &facts.files {
            None => Some(Finding::new(Code::MigrationFilesUnknown, "no configuration files were checked; run the check on a server with -config-dir")),
            Some(Err(cause)) => Some(Finding::new(Code::MigrationConfigInvalid, "Proconsul would not start with these configuration files").detail(cause)),
            Some(Ok(_)) => None,
        },
        listing(
            Finding::new(Code::MigrationSettingUnsupported, "the configuration uses features that Proconsul lacks; replace or remove these settings"),
            lacking,
        ),
        match &facts.certificate_problems {
            Ok(problems) => listing(
                Finding::new(Code::MigrationCertificate, "Proconsul would reject these certificates or keys; replace them while Consul runs"),
                problems,
            ),
            Err(cause) => Some(Finding::new(Code::MigrationCertificate, "the certificates were not checked; run the check on the server, as a user who may read them").with_status(Status::Unknown).detail(cause)),
        },
        value_limit(facts, config),
        listing(Finding::new(Code::MigrationSettingWarning, "Proconsul will warn about these settings"), ignored),
        config.filter(|config| facts.servers.len() > 1 && needs_approval(config)).map(|_| {
            Finding::new(Code::MigrationAdmission, "with ACLs, servers that share no gossip key, server certificate or initial management token must be approved when they join")
                .command("consul operator raft approve-peer")
        }),
        config.filter(|config| facts.servers.len() > 1 && !authenticates_servers(config)).map(|_| {
            Finding::new(Code::MigrationUnprotected, "any host that reaches the gossip and RPC ports can pose as a server, obtain your token and take over the standbys; set encrypt, or verify_incoming and verify_server_hostname, or restrict those ports")
        }),
    ];
    found.into_iter().flatten().collect()
}

/// Looks for signs that a client agent allows larger values than the servers. Consul's servers
/// accept whatever an agent forwards, whereas Proconsul's apply their own limit.
fn value_limit(facts: &Facts, config: Option<&AgentConfig>) -> Option<Finding> {
    let running = facts.server_settings().filter_map(|it| it.kv_max_value_size).min();
    let limit = config.map(|it| it.limits.kv_max_value_size).or(running)?;
    let largest = facts.tables().kv.rows().map(|entry| entry.value.len() as u64).max();
    let stored =
        largest.filter(|size| *size > limit).map(|size| format!("a value has {size} bytes"));
    let agents = facts.settings.iter().flatten().filter_map(|agent| {
        let size = agent.kv_max_value_size.filter(|size| *size > limit)?;
        Some(format!("{} allows {size} bytes", agent.node_name))
    });
    listing(
        Finding::new(
            Code::MigrationValueLimit,
            format!(
                "the servers will reject KV values above {limit} bytes, also from agents that allow more; raise limits.kv_max_value_size on every server"
            ),
        ),
        agents.chain(stored),
    )
}

fn is_missing_feature(warning: &Warning) -> bool {
    matches!(warning, Warning::Unimplemented { key, .. } if !TUNING_PREFIXES.iter().any(|prefix| key.starts_with(prefix)))
}

fn needs_approval(config: &AgentConfig) -> bool {
    config.acl.enabled
        && config.acl.initial_management.is_none()
        && !config.raft.admits_any_server
        && config.gossip_keys.initial_key.is_none()
        && !(config.tls.internal_rpc.verify_incoming && config.tls.verify_server_hostname)
}

fn authenticates_servers(config: &AgentConfig) -> bool {
    config.gossip_keys.initial_key.is_some() && config.gossip.verify_incoming
        || config.tls.internal_rpc.verify_incoming && config.tls.verify_server_hostname
}
