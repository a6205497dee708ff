//! The generated configuration, and its validation together with the operator's files.

use std::collections::BTreeMap;

use config::{AgentArgs, AgentConfig, FileDefinitions, Format, SourceText};
use model::join::{JoinAccepted, JoinRole, JoinToken, TokenPurpose};
use serde_json::{Value, json};

use crate::config_files::{self, ConfigFile};
use crate::environment::Environment;
use crate::host::Host;
use crate::host::record::{Identity, SetupFile};
use crate::report::{Failure, ResultExt};

const INVALID: &str = "The agent's configuration would be invalid";
const HEADER: &str = "# Written by `consul cluster`, which later changes only the address.\n\
                      # It is ordinary agent configuration, and may be edited.\n\n";
/// Prefixes of the generated settings for which the operator's files may choose another value.
const ADJUSTABLE: [&str; 11] = [
    "acl.down_policy",
    "acl.token_ttl",
    "addresses.",
    "agent_ca.cert_ttl",
    "backup.",
    "leave_on_terminate",
    "peering.",
    "ports.",
    "rejoin_after_leave",
    "telemetry.",
    "ui_config.",
];
/// Prefixes of the settings that tie an agent to a cluster.
const MEMBERSHIP: [&str; 14] = [
    "acl.tokens.agent",
    "acl.tokens.dns",
    "acl.tokens.initial_management",
    "auto_config.",
    "auto_encrypt.tls",
    "bootstrap",
    "encrypt",
    "partition",
    "primary_datacenter",
    "retry_join",
    "start_join",
    "tls.internal_rpc.ca_",
    "tls.internal_rpc.cert_file",
    "tls.internal_rpc.key_file",
];

/// Prefixes of the settings that a joining host accepts from the servers. They exclude
/// `backup.command`, with which a server could run a program on this host.
const INHERITED: [&str; 7] = [
    "acl.default_policy",
    "acl.down_policy",
    "acl.token_ttl",
    "agent_ca.",
    "backup.interval",
    "backup.retain",
    "default_intention_policy",
];

/// The settings to write, by dotted key.
pub(super) struct Generated(BTreeMap<String, Value>);

impl Generated {
    pub(super) fn new(host: &Host, identity: &Identity) -> Self {
        let is_server = identity.role == JoinRole::Server;
        let mut settings = vec![
            ("datacenter", json!(identity.datacenter)),
            ("node_name", json!(identity.node)),
            ("data_dir", json!(host.data.path().display().to_string())),
            ("bind_addr", json!(identity.address)),
            ("server", json!(is_server)),
            // Do not leave at a restart, so that the services stay in the catalog. Rejoin through
            // former members, in case the servers in `retry_join` are gone.
            ("leave_on_terminate", json!(false)),
            ("rejoin_after_leave", json!(true)),
            ("acl.enabled", json!(true)),
            ("acl.default_policy", json!("deny")),
            ("acl.enable_token_persistence", json!(true)),
            ("agent_ca.enabled", json!(true)),
            ("tls.internal_rpc.ca_file", json!(SetupFile::Ca.path(host))),
            ("tls.internal_rpc.verify_outgoing", json!(true)),
            ("tls.internal_rpc.verify_server_hostname", json!(true)),
            ("peering.enabled", json!(true)),
            ("ports.grpc", json!(8502)),
            ("ui_config.enabled", json!(true)),
            // The packaged alert rules need gauge names without the host name.
            ("telemetry.disable_hostname", json!(true)),
            ("telemetry.prometheus_retention_time", json!("1h")),
        ];
        if is_server {
            settings.extend([
                ("tls.internal_rpc.cert_file", json!(SetupFile::Certificate.path(host))),
                ("tls.internal_rpc.key_file", json!(SetupFile::Certificate.path(host))),
                ("tls.internal_rpc.verify_incoming", json!(true)),
                ("auto_encrypt.allow_tls", json!(true)),
                ("addresses.grpc_tls", json!(identity.address)),
                ("ports.serf_wan", json!(-1)),
                ("backup.directory", json!(host.data.path().join("backups").display().to_string())),
            ]);
        } else {
            settings.push(("auto_encrypt.tls", json!(true)));
        }
        Self(settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }

    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.0.insert(key.to_owned(), value.into());
    }

    /// Adds the settings of a joining host, and its secrets if they have been granted.
    pub(super) fn adopt(
        &mut self,
        token: &JoinToken,
        accepted: &JoinAccepted,
    ) -> Result<(), Failure> {
        // Require an address to join, because a server without one would elect itself.
        if accepted.retry_join.is_empty() {
            return Err(Failure::new("The cluster lists no server; run `consul doctor` on one"));
        }
        self.set("retry_join", accepted.retry_join.clone());
        self.set("domain", &*token.domain);
        if &*accepted.token.partition != model::tenancy::DEFAULT {
            self.set("partition", &*accepted.token.partition);
        }
        for (key, text) in &accepted.settings {
            let is_known = config::find(key).is_some_and(|known| known.path == key)
                && INHERITED.iter().any(|prefix| key.starts_with(prefix));
            let value = serde_json::from_str::<Value>(text).ok().filter(|_| is_known);
            let unknown = || {
                Failure::new(format!("The servers set {key:?}; install their release on this host"))
            };
            self.set(key, value.ok_or_else(unknown)?);
        }
        let Some(grant) = &accepted.grant else { return Ok(()) };
        if let Some(key) = &grant.gossip_key {
            self.set("encrypt", key.expose().as_str());
        }
        for token in &grant.tokens {
            let key = match token.purpose {
                TokenPurpose::Agent => "acl.tokens.agent",
                TokenPurpose::Dns => "acl.tokens.dns",
                TokenPurpose::Gateway | TokenPurpose::Service(_) => continue,
            };
            self.set(key, token.secret_id.expose().as_str());
        }
        Ok(())
    }

    /// Returns the generated files with the settings and the secrets. Adjustable settings to which
    /// the operator's files give another value are left out.
    ///
    /// Fails if the operator's files contradict any other setting, regardless of the order in which
    /// the agent would read the files.
    pub(super) fn into_files(
        mut self,
        environment: &Environment,
        host: &Host,
    ) -> Result<Vec<(SetupFile, String)>, Failure> {
        let files = read_directory(environment, host)?;
        let sources: Vec<_> = files.iter().map(ConfigFile::source).collect();
        let (existing, _) = config::assemble(&AgentArgs::default(), &sources).context(INVALID)?;
        let mut conflicts = Vec::new();
        for setting in existing.iter().filter(|setting| existing.is_explicit(&setting.path)) {
            let is_in = |prefixes: &[&str]| prefixes.iter().any(|it| setting.path.starts_with(it));
            match self.0.get(&setting.path) {
                Some(value) if *value == setting.value => {}
                Some(_) if is_in(&ADJUSTABLE) => drop(self.0.remove(&setting.path)),
                None if !is_in(&MEMBERSHIP) || setting.path == "acl.tokens.agent_recovery" => {}
                _ => conflicts.push(format!("{} in {}", setting.path, setting.origin)),
            }
        }
        if !conflicts.is_empty() {
            return Err(Failure::new(format!(
                "The existing configuration conflicts with the set-up, and was not changed: {}; \
                 remove these settings, or move their files away",
                conflicts.join(", ")
            )));
        }
        let is_secret = |(key, _): &(&str, _)| *key == "encrypt" || key.starts_with("acl.tokens.");
        let (secret, public): (Vec<_>, Vec<_>) =
            self.0.iter().map(|(key, value)| (key.as_str(), value)).partition(is_secret);
        let files = [(SetupFile::Secrets, secret), (SetupFile::Settings, public)];
        Ok(files.map(|(file, settings)| (file, format!("{HEADER}{}", render(&settings, 0)))).into())
    }
}

fn read_directory(environment: &Environment, host: &Host) -> Result<Vec<ConfigFile>, Failure> {
    let path = host.config.path();
    let paths = Vec::from_iter(path.exists().then(|| path.display().to_string()));
    Ok(config_files::read(environment, &paths, None).context(INVALID)?.0)
}

/// Builds the configuration that the agent will have once the `pending` files are written.
pub(super) fn load(
    environment: &Environment,
    host: &Host,
    pending: &[(SetupFile, String)],
) -> Result<AgentConfig, Failure> {
    let files = read_directory(environment, host)?;
    let pending: Vec<_> = pending
        .iter()
        .filter(|(file, _)| matches!(file, SetupFile::Secrets | SetupFile::Settings))
        .map(|(file, text)| (file.path(host), text))
        .collect();
    let mut sources: Vec<_> = files.iter().map(ConfigFile::source).collect();
    sources.extend(pending.iter().map(|(name, text)| SourceText {
        name,
        text,
        format: Format::Hcl,
    }));
    sources.sort_by_key(|source| source.name);
    sources.dedup_by_key(|source| source.name);
    let (settings, _) = config::assemble(&AgentArgs::default(), &sources).context(INVALID)?;
    let machine = config::Environment {
        interfaces: (environment.list_interfaces)(),
        is_example: false,
        ..config::Environment::example()
    };
    let (config, _) = AgentConfig::build(settings, &machine).context(INVALID)?;
    FileDefinitions::read(&config).context(INVALID)?;
    Ok(config)
}

/// Formats dotted keys as aligned attributes, followed by nested blocks.
pub(super) fn render(settings: &[(&str, &Value)], depth: usize) -> String {
    let indent = "  ".repeat(depth);
    let attributes = settings.iter().filter(|(key, _)| !key.contains('.'));
    let width = attributes.map(|(key, _)| key.len()).max().unwrap_or(0);
    let mut blocks = BTreeMap::<_, Vec<_>>::new();
    let mut text = String::new();
    for &(key, value) in settings {
        match key.split_once('.') {
            Some((block, rest)) => blocks.entry(block).or_default().push((rest, value)),
            None => text += &format!("{indent}{key:width$} = {}\n", literal(value)),
        }
    }
    for (name, settings) in blocks {
        let gap = if text.is_empty() { "" } else { "\n" };
        text += &format!("{gap}{indent}{name} {{\n{}{indent}}}\n", render(&settings, depth + 1));
    }
    text
}

fn literal(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            format!("[{}]", items.iter().map(literal).collect::<Vec<_>>().join(", "))
        }
        // Escape `${`, which would start an HCL interpolation. HCL has JSON's escapes, but does not
        // apply them inside an interpolation.
        scalar => scalar.to_string().replace("${", "\\u0024{"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_is_read_back_unchanged(text in r#"([\\"\n\x01{}#é a]|\$\{|\PC){1,12}"#) {
            let value = json!(text);
            let keys = ["data_dir", "tls.internal_rpc.ca_file"];
            let hcl = render(&keys.map(|key| (key, &value)), 0);
            let source = config::Source::parse("a.hcl", &hcl, Format::Hcl).unwrap();
            let values: Vec<_> = source.settings.iter().map(|setting| &setting.value).collect();
            prop_assert_eq!(values, [&value, &value]);
        }
    }
}
