//! Decoding and validation of the services, checks and config entries in configuration files.

use model::{
    ConfigEntry, Str, Tenancy,
    agent::{CheckDefinition, ServiceDefinition},
    config_entry::DecodeError,
    tenancy::DEFAULT,
};
use serde_json::Value;
use syntax::whitespace;

use crate::agent_config::{AgentConfig, Definition};
use crate::error::ConfigError;
use crate::warning::Warning;

const BOOTSTRAP_KEY: &str = "config_entries.bootstrap";

/// The decoded form of [`crate::Definitions`]. All lists are in source order.
#[derive(Debug, Default)]
pub struct FileDefinitions {
    pub services: Vec<ServiceDefinition>,
    pub checks: Vec<CheckDefinition>,
    /// Normalized config entries.
    pub config_entries: Vec<ConfigEntry>,
    /// Warnings about unsupported config entry kinds and names with stray whitespace.
    pub warnings: Vec<Warning>,
}

impl FileDefinitions {
    /// Decodes the definitions in `config` and validates each in isolation.
    ///
    /// # Errors
    /// Fails on the first invalid definition, reporting its source location.
    pub fn read(config: &AgentConfig) -> Result<Self, ConfigError> {
        let raw = &config.definitions;
        let agent_partition = config.node.partition.as_str();
        let entries = decode_all(BOOTSTRAP_KEY, &raw.config_entries, |raw| {
            decode_config_entry(raw, agent_partition)
        })?;
        let mut read = Self {
            services: decode_all("services", &raw.services, |raw| {
                let service = decode_service(raw, agent_partition)?;
                require_sidecar_port(&service, config)?;
                Ok(service)
            })?,
            checks: decode_all("checks", &raw.checks, |raw| decode_check(raw, agent_partition))?,
            ..Self::default()
        };
        for (entry, raw) in entries.into_iter().zip(&raw.config_entries) {
            match entry {
                Ok(entry) => read.config_entries.push(entry),
                Err(capability) => read.warnings.push(Warning::Unimplemented {
                    key: BOOTSTRAP_KEY.to_owned(),
                    capability,
                    origin: raw.origin.clone(),
                }),
            }
        }
        let embedded = read.services.iter().map(|service| {
            let sidecar = service.connect.sidecar_service.iter().flat_map(|it| &it.checks);
            service.checks.iter().chain(sidecar).collect::<Vec<_>>()
        });
        let checks = embedded.chain(read.checks.iter().map(|check| vec![check]));
        let is_remote = |check: &&CheckDefinition| {
            !check.alias_node.is_empty()
                && !check.alias_node.eq_ignore_ascii_case(&config.node.name)
        };
        for (checks, raw) in checks.zip(raw.services.iter().chain(&raw.checks)) {
            if checks.iter().any(is_remote) {
                read.warnings.push(Warning::Unimplemented {
                    key: "alias_node".to_owned(),
                    capability: "aliases of other nodes, so the check is always critical",
                    origin: raw.origin.clone(),
                });
            }
        }
        for raw in raw.services.iter().chain(&raw.config_entries) {
            let to_warning =
                |text| Warning::SurroundingWhitespace { text, origin: raw.origin.clone() };
            read.warnings.extend(whitespace::first_warning(&raw.object).map(to_warning));
        }
        Ok(read)
    }
}

fn decode_all<T>(
    section: &'static str,
    raw: &[Definition],
    decode: impl Fn(&Value) -> Result<T, String>,
) -> Result<Vec<T>, ConfigError> {
    let decode_one = |(index, raw): (usize, &Definition)| {
        decode(&Value::Object(raw.object.clone())).map_err(|cause| {
            let origin = raw.origin.clone();
            ConfigError::Definition { section, index, cause, origin }
        })
    };
    raw.iter().enumerate().map(decode_one).collect()
}

fn decode_service(raw: &Value, agent_partition: &str) -> Result<ServiceDefinition, String> {
    let mut service = ServiceDefinition::decode(raw).map_err(to_single_line)?;
    require_agent_partition(referenced_partitions(&service), agent_partition)?;
    // Set the partition before validating, because proxy validation compares it with the partitions
    // of the upstreams.
    service.partition = agent_partition.into();
    service.validate().map_err(to_single_line)?;
    Ok(service)
}

fn require_sidecar_port(service: &ServiceDefinition, config: &AgentConfig) -> Result<(), String> {
    if config.ports.sidecar.is_none() && service.sidecar().is_some_and(|it| it.port == 0) {
        return Err(
            "no port provided for sidecar_service and auto-assignment disabled in config; \
                    set its port, or ports.sidecar_min_port and ports.sidecar_max_port"
                .to_owned(),
        );
    }
    Ok(())
}

fn decode_check(raw: &Value, agent_partition: &str) -> Result<CheckDefinition, String> {
    let mut check = CheckDefinition::decode(raw).map_err(to_single_line)?;
    require_agent_partition(vec![&check.partition], agent_partition)?;
    if check.name.is_empty() {
        // A check in a configuration file may omit its name, unlike a check registered through the
        // HTTP API.
        check.name = check.id.clone();
    }
    check.validate_registration().map_err(to_single_line)?;
    Ok(check)
}

/// Decodes a config entry. If this version does not support writing its kind, returns the kind as
/// the inner `Err`.
fn decode_config_entry(
    raw: &Value,
    agent_partition: &str,
) -> Result<Result<ConfigEntry, &'static str>, String> {
    let mut entry = match ConfigEntry::decode(raw) {
        Ok(entry) => entry,
        Err(DecodeError::Unwritable(kind)) => return Ok(Err(kind.kind())),
        Err(error) => return Err(to_single_line(error)),
    };
    let or_default =
        |value: &Str, default: &str| if value.is_empty() { default.into() } else { value.clone() };
    let tenancy = entry.tenancy();
    let partition = or_default(tenancy.partition(), agent_partition);
    let namespace = or_default(tenancy.namespace(), DEFAULT);
    entry.set_tenancy(&Tenancy { partition, namespace });
    entry.normalize().map_err(to_single_line)?;
    Ok(Ok(entry))
}

/// Formats an error on one line, even if it lists several violations.
fn to_single_line(error: impl ToString) -> String {
    error.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns every partition referenced by a service, its checks and its sidecar.
fn referenced_partitions(service: &ServiceDefinition) -> Vec<&Str> {
    let mut referenced = vec![&service.partition];
    referenced.extend(service.checks.iter().map(|check| &check.partition));
    if let Some(sidecar) = &service.connect.sidecar_service {
        referenced.extend(referenced_partitions(sidecar));
    }
    referenced
}

/// Rejects any partition other than the agent's.
fn require_agent_partition(referenced: Vec<&Str>, agent_partition: &str) -> Result<(), String> {
    match referenced.into_iter().find(|name| !name.is_empty() && ***name != *agent_partition) {
        None => Ok(()),
        Some(other) => Err(format!(
            "partition \"{other}\" does not match the agent's partition \"{agent_partition}\"; remove the partition field, or move the definition to an agent in that partition"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Environment, Format, SourceText, assemble, parse_args};

    fn read(text: &str) -> Result<FileDefinitions, ConfigError> {
        let file = SourceText { name: "a.hcl", text, format: Format::Hcl };
        let (settings, _) = assemble(&parse_args(&["-dev"]).unwrap(), &[file]).unwrap();
        let environment = Environment {
            hostname: "n".to_owned(),
            node_id_candidate: "11111111-2222-3333-4444-555555555555".to_owned(),
            interfaces: Vec::new(),
            is_example: false,
        };
        FileDefinitions::read(&AgentConfig::build(settings, &environment).unwrap().0)
    }

    #[test]
    fn warns_about_an_alias_of_another_node() {
        for (hcl, count) in [
            ("check { name = \"a\" alias_node = \"other\" }", 1),
            ("service { name = \"a\" check { alias_node = \"other\" } }", 1),
            ("check { name = \"a\" alias_node = \"N\" }", 0),
        ] {
            let warnings = read(hcl).unwrap().warnings;
            let aliases = warnings.iter().filter(|it| it.to_string().contains("always critical"));
            assert_eq!(aliases.count(), count, "{hcl}");
        }
    }

    #[test]
    fn rejects_invalid_definitions_with_location() {
        for (hcl, text) in [
            ("service { port = 1 }", "services[0]: Missing service name"),
            ("check { ttl = \"1m\" }", "checks[0]: Missing check name"),
            (
                "check { name = \"a\" ttl = \"1m\" status = \"fluffy\" }",
                "checks[0]: Bad check status",
            ),
            (
                "service { name = \"a\" address = \"0.0.0.0\" }",
                "services[0]: Invalid service address",
            ),
            ("service { name = 7 }", "services[0]: \"name\" expected a string, got a number"),
            (
                "services = [{ name = \"a\" }, { name = \"b\" weights { passing = 0 } }]",
                "services[1]: Invalid Weights: Passing must be greater than 0",
            ),
            (
                "service { name = \"a\" connect { native = true } }",
                "services[0]: Validation failed: 1 error occurred: * Port or SocketPath must be set for a Connect native service.",
            ),
            (
                "config_entries { bootstrap { kind = \"service-defaults\" } }",
                "config_entries.bootstrap[0]: Name is required",
            ),
        ] {
            let error = read(hcl).unwrap_err().to_string();
            assert_eq!(error, format!("{text} (a.hcl line 1)"), "{hcl}");
        }
    }

    #[test]
    fn check_name_defaults_to_id() {
        assert_eq!(&*read("check { id = \"mem\" ttl = \"1m\" }").unwrap().checks[0].name, "mem");
    }

    #[test]
    fn skips_unsupported_config_entry_kinds_with_warning() {
        let entries =
            "config_entries { bootstrap = [{ kind = \"control-plane-request-limit\" name = \"a\" },
            { kind = \"proxy-defaults\" name = \"global\" config { protocol = \"http\" } }] }";
        let read = read(entries).unwrap();
        assert_eq!(read.config_entries[0].kind(), "proxy-defaults");
        assert!(
            read.warnings[0].to_string().ends_with("does not support control-plane-request-limit")
        );
    }

    #[test]
    fn sidecar_needs_a_port_if_none_can_be_assigned() {
        let hcl = "ports { sidecar_min_port = 0 sidecar_max_port = 0 }
            service { name = \"web\" port = 80 connect { sidecar_service { PORT } } }";
        read(&hcl.replace("PORT", "port = 81")).unwrap();
        let error = read(&hcl.replace("PORT", "")).unwrap_err().to_string();
        assert!(error.contains("ports.sidecar_min_port and ports.sidecar_max_port"), "{error}");
    }
}
