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
    let unchecked = Finding::new(Code::MigrationCertificate, "the certificates were not checked")
        .fix("Run the check on the server, as a user who may read them.");
    let joining = config.filter(|_| facts.servers.len() > 1);
    let found = [
        listing(
            Code::MigrationLeaveOnTerminate,
            matching(|it| it.leave_on_term, |it| it.leave.on_terminate),
        ),
        listing(Code::MigrationDevMode, matching(|it| it.dev_mode, |it| it.dev)),
        listing(
            Code::MigrationPeeringDisabled,
            matching(|it| !it.peering_enabled, |it| it.peering != PeeringEnabled::On)
                .filter(|_| has_peerings),
        ),
        listing(
            Code::MigrationSettingsUnknown,
            unread.chain(facts.settings.iter().filter_map(|settings| settings.as_ref().err())),
        ),
        facts.is_raft_mounted.then(|| Finding::from(Code::MigrationRaftMounted)),
        match &facts.files {
            None => Some(Finding::from(Code::MigrationFilesUnknown)),
            Some(Err(cause)) => Some(Finding::from(Code::MigrationConfigInvalid).evidence(cause)),
            Some(Ok(_)) => None,
        },
        listing(Code::MigrationSettingUnsupported, lacking),
        match &facts.certificate_problems {
            Ok(problems) => listing(Code::MigrationCertificate, problems),
            Err(cause) => Some(unchecked.with_status(Status::Unknown).evidence(cause)),
        },
        value_limit(facts, config),
        listing(Code::MigrationSettingWarning, ignored),
        joining.filter(|it| needs_approval(it)).map(|_| Finding::from(Code::MigrationAdmission)),
        joining.filter(|it| !authenticates_servers(it)).map(|_| Code::MigrationUnprotected.into()),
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
    let summary = format!(
        "the servers will reject KV values above {limit} bytes, also from agents that allow more"
    );
    let finding = Finding::new(Code::MigrationValueLimit, summary)
        .fix("Raise limits.kv_max_value_size on every server.");
    listing(finding, agents.chain(stored))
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
