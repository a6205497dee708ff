//! `consul validate`.

use config::{AgentArgs, AgentConfig, ConfigError, FileDefinitions, Format};
use connector::forward::ProxySettings;
use model::{
    Node, Scope, Timestamp, agent::ServiceDefinition, catalog::Registration,
    peering::PeeringEnabled,
};
use state::{Command, Store, cost};
use tls_files::{CertificateUses, TlsFiles};

use crate::config_files::{self, ConfigFile};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Validate {
    config_format: String,
    quiet: bool,
}

impl Subcommand for Validate {
    const PAGE: HelpPage = HelpPage {
        path: "validate",
        synopsis: "Validate agent configuration files",
        usage: &["[options] FILE_OR_DIRECTORY..."],
        about: &[
            "Validate agent configuration files and directories without starting an agent. \
             Specify all of the agent's configuration files, because a partial configuration is \
             usually not valid on its own. The exit code is 0 if the configuration is valid.",
            "The TLS files are checked as at startup. A certificate with a wrong name, chain, \
             validity period or key usage is a warning, which -quiet does not suppress.",
            "$ consul validate /etc/consul.d",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.config_format,
            "config-format",
            "Parse all files as `hcl` or `json`, regardless of their extensions.",
        );
        set.switch(&mut self.quiet, "quiet", "Print nothing if the configuration is valid.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if call.args.is_empty() {
            return Err(Failure::new("Must specify at least one config file or directory"));
        }
        let forced_format = match self.config_format.as_str() {
            "" => None,
            "hcl" => Some(Format::Hcl),
            "json" => Some(Format::Json),
            _ => return Err(Failure::new("-config-format must be either 'hcl' or 'json'")),
        };
        let context = "Config validation failed";
        let (files, mut warnings) =
            config_files::read(call.environment, &call.args, forced_format).context(context)?;
        let sources: Vec<_> = files.iter().map(ConfigFile::source).collect();
        let (settings, new_warnings) =
            config::assemble(&AgentArgs::default(), &sources).context(context)?;
        warnings.extend(new_warnings);
        let (agent, new_warnings) =
            AgentConfig::build(settings, &config::Environment::example()).context(context)?;
        warnings.extend(new_warnings);
        let definitions = FileDefinitions::read(&agent).context(context)?;
        warnings.extend(definitions.warnings);
        check_data_dir(&agent, call.environment).context(context)?;
        let mut warnings: Vec<String> = warnings.iter().map(ToString::to_string).collect();
        warnings.extend(costly_services(&agent, &definitions.services));
        let problems = match TlsFiles::read(&agent) {
            // An unreadable file is only a warning, because the configuration may be validated on
            // another machine, or by another user.
            Err(error) if error.is_unavailable() => {
                warnings.push(format!(
                    "The certificates were not checked, and the agent needs this file: {error}"
                ));
                Vec::new()
            }
            files => {
                let files = files.context(context)?;
                warnings.extend(files.warnings.iter().cloned());
                let now = Timestamp::from_millis(super::tls::unix_now().saturating_mul(1_000));
                CertificateUses::new(&files, &agent, &agent).problems(now)
            }
        };
        // A certificate problem does not fail the command: the agent can start despite it, and a
        // failure would block every reload, before which systemd runs this command.
        let verdict = if problems.is_empty() {
            "Configuration is valid!"
        } else {
            "The agent can start, but TLS connections may fail because of its certificate."
        };
        let report = if self.quiet {
            Report::silent()
        } else {
            warnings.into_iter().fold(Report::text(verdict), Report::notice)
        };
        let report =
            problems.iter().map(|it| format!("Warning: {it}")).fold(report, Report::notice);
        let notices = agent.mesh_access_notices().into_iter().chain(acl_notices(&agent));
        let notices = notices.chain(rotation_notice(&agent)).map(str::to_owned);
        let notices = notices.chain(proxy_notice(&agent, call.environment, &call.args));
        let report = notices.filter(|_| !self.quiet).fold(report, Report::notice);
        let only_joins = agent.server
            && agent.raft.mode == config::BootstrapMode::Join
            && !agent.raft.read_replica;
        let report = if only_joins && !self.quiet { report.notice(JOIN_NOTICE) } else { report };
        // Only a notice, because the settings may be flags, or in a file that was not passed.
        Ok(if agent.server || agent.join.is_configured || self.quiet {
            report
        } else {
            report.notice(NO_ROLE_NOTICE)
        })
    }
}

/// Names the services that a leader with this agent's `limits.max_write_cost` would not register.
fn costly_services(agent: &AgentConfig, services: &[ServiceDefinition]) -> Vec<String> {
    let Some(limit) = agent.limits.max_write_cost else { return Vec::new() };
    let node = serde_json::from_value::<Node>(serde_json::json!({"Node": "node"}));
    let Ok(node) = node else { return Vec::new() };
    let store = Store::default();
    let sidecars: Vec<_> = services.iter().filter_map(ServiceDefinition::sidecar).collect();
    let problem = |definition: &ServiceDefinition| {
        let service = definition.instance();
        let id = service.id.clone();
        let checks = definition.planned_checks(&node.node, &service);
        let command = Command::Register(Registration {
            scope: Scope::default(),
            node: node.clone(),
            skip_node_update: true,
            service: Some(service),
            checks: checks.into_iter().map(|check| check.row).collect(),
        });
        let error = cost::check(&store, &command, limit).err()?;
        Some(format!("The servers would reject the service {id:?}: {error}"))
    };
    services.iter().chain(&sidecars).filter_map(problem).collect()
}

const JOIN_NOTICE: &str = "retry_join is set without bootstrap_expect: without data, this server \
    elects no leader and waits for a running cluster. To form a cluster, set bootstrap_expect to \
    the number of its servers.";
const NO_ROLE_NOTICE: &str = "This configures a client agent without servers: set retry_join, or \
    set server = true.";

const EXPORT_NOTICE: &str = "Writing or deleting a v2 ExportedServices resource also needs \
    mesh:write: grant it to the tokens that do so, or set acl.enforce_export_permission = false.";
const HOST_NODE_NOTICE: &str = "The ACL tokens of a joined host write only to its own node: give \
    each host its own tokens, or set acl.enforce_host_node = false.";

/// Names the writes that this server refuses, and that release 0.4.0 accepted.
fn acl_notices(agent: &AgentConfig) -> Vec<&'static str> {
    if !agent.server || !agent.acl.enabled {
        return Vec::new();
    }
    let notices = [
        (agent.acl.enforces_export_permission, EXPORT_NOTICE),
        (agent.acl.enforces_host_node && agent.agent_ca.is_some(), HOST_NODE_NOTICE),
    ];
    notices.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text).collect()
}

const ROTATION_NOTICE: &str = "This host replaces its ACL tokens every 30 days, which ends every \
    copy of them: give other programs their own tokens, or set agent_ca.token_rotation_period = \
    \"0s\".";

fn rotation_notice(agent: &AgentConfig) -> Option<&'static str> {
    let is_chosen = agent.settings.is_explicit("agent_ca.token_rotation_period");
    (agent.acl.enabled && agent.agent_ca.is_some() && !is_chosen).then_some(ROTATION_NOTICE)
}

/// Names the forward proxy of a server, and says whether its peerings use it.
fn proxy_notice(
    agent: &AgentConfig,
    environment: &Environment,
    paths: &[String],
) -> Option<String> {
    if !agent.server || agent.peering == PeeringEnabled::Off {
        return None;
    }
    // The service gets its variables from `consul.env`, which the operator's shell has not read.
    let in_files = paths.iter().filter_map(|path| {
        let path = environment.resolve_path(path);
        let directory = if path.is_dir() { path.as_path() } else { path.parent()? };
        let text = std::fs::read_to_string(directory.join("consul.env")).ok()?;
        Some(("consul.env", ProxySettings::from_variables(|name| assigned_value(&text, name))))
    });
    let own = ProxySettings::from_variables(|name| environment.variable(name).map(str::to_owned));
    let (source, address) = in_files
        .chain([("this environment", own)])
        .find_map(|(source, settings)| Some((source, settings.address().transpose()?)))?;
    let address = address.unwrap_or_else(|error| error.to_string());
    let proxy = format!("HTTPS_PROXY of {source} ({address})");
    Some(if agent.connect.dials_peers_through_proxy {
        format!(
            "This server dials peers through {proxy}, except those in NO_PROXY: check that the \
             proxy reaches them, or set peering.use_https_proxy = false."
        )
    } else {
        format!("This server dials peers directly, despite {proxy}.")
    })
}

/// Returns the last value of a variable in one of systemd's environment files.
fn assigned_value(text: &str, name: &str) -> Option<String> {
    let mut assignments = text.lines().filter_map(|line| line.split_once('='));
    let (_, value) = assignments.rfind(|(key, _)| key.trim() == name)?;
    Some(value.trim().trim_matches(['"', '\'']).to_owned())
}

fn check_data_dir(agent: &AgentConfig, environment: &Environment) -> Result<(), ConfigError> {
    let Some(path) = agent.data_dir.as_ref().and_then(|path| path.to_str()) else { return Ok(()) };
    let on_disk = environment.resolve_path(path);
    if on_disk.exists() && !on_disk.is_dir() {
        return Err(ConfigError::DataDirNotADirectory { path: path.to_owned() });
    }
    Ok(())
}
