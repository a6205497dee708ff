//! `consul migrate check`. It sends only `GET` requests to Consul. The snapshot is imported into a
//! bare store in memory, so its peering secrets are never used or written.

use std::collections::BTreeMap;

use config::{AgentArgs, AgentConfig, FileDefinitions, Format, SourceText, Warning};
use model::Timestamp;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;
use state::{Archive, MAX_ARCHIVE_BYTES};
use troubleshoot::migration::{ConsulServer, Facts, Readiness, RuntimeSettings};
use troubleshoot::report::{EXIT_COULD_NOT_RUN, Status};

use super::vault::try_vault;
use super::view::for_existing_agent;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::config_files::{self, ConfigFile};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::findings::format_local_findings;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Maximum number of names printed for one finding. JSON has them all.
const MAX_DETAILS: usize = 20;

#[derive(Default)]
pub(crate) struct Check {
    http: ClientFlags,
    inputs: Inputs,
    format: String,
}

/// The sources of facts besides the agent at `-http-addr`.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) config_dirs: Vec<String>,
    server_addresses: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServerList<T> {
    servers: Vec<T>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServerHealth {
    name: String,
    healthy: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentSelf {
    debug_config: RuntimeSettings,
}

impl Inputs {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Configuration directory of this server. May be repeated.";
        set.list(&mut self.config_dirs, "config-dir", doc);
        let doc = "HTTP address of another server whose settings are checked, with the same token \
            and TLS options. May be repeated.";
        set.list(&mut self.server_addresses, "server-http-addr", doc);
    }
}

impl Subcommand for Check {
    const PAGE: HelpPage = HelpPage {
        path: "migrate check",
        synopsis: "Check whether the servers of a Consul cluster can be replaced",
        usage: &["[options]"],
        about: &[
            "Read a running Consul cluster, import its snapshot in memory and export it again. \
             Print the blockers, the warnings, what could not be checked, and the expected pause \
             of writes. Nothing is changed, but a Vault CA is tried with a login.",
            "$ consul migrate check -config-dir /etc/consul.d",
            "With ACLs, the token needs acl:write and operator:read. A complete check also needs \
             agent:read and node:read.",
            "The exit code is 0 if there are at most warnings, 1 if there is a blocker, 2 if the \
             check could not be run, and 3 if there is no blocker but something could not be \
             checked.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;
    const FLAG_ERROR_EXIT: u8 = EXIT_COULD_NOT_RUN;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        self.inputs.bind(set);
        set.string(&mut self.format, "format", "Output format: pretty or json. Default: pretty.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !["", "pretty", "json"].contains(&self.format.as_str()) {
            let failure = Failure::new("Invalid format, valid formats are {pretty|json}");
            return Err(failure.exit(EXIT_COULD_NOT_RUN));
        }
        let readiness = inspect(call, &self.http, &self.inputs).await;
        let readiness = readiness.map_err(|it| for_existing_agent(it).exit(EXIT_COULD_NOT_RUN))?;
        let next = match readiness.status {
            Status::Broken => "fix the blockers, and check again",
            Status::Unknown => "check what is unknown, then run `consul migrate run`",
            Status::Ok | Status::Warning => "run `consul migrate run`",
        };
        let report = if self.format == "json" {
            Report::json(&json!(readiness), Layout::Compact)
        } else {
            Report::text(format!("{}\nNext: {next}.", format(&readiness)))
        };
        Ok(report.exit(readiness.status.exit_code()))
    }
}

/// Gathers the facts about the cluster and evaluates them.
pub(super) async fn inspect(
    call: &Invocation<'_>,
    http: &ClientFlags,
    inputs: &Inputs,
) -> Result<Readiness, Failure> {
    let (files, _) = config_files::read(call.environment, &inputs.config_dirs, None)
        .context("Error reading the configuration")?;
    if files.is_empty() && !inputs.config_dirs.is_empty() {
        return Err(Failure::new(
            "-config-dir has no .hcl or .json files; name the server's configuration directory",
        ));
    }
    let client = call.client(http)?;
    let archive = download(&client).await?;
    let raft: ServerList<ConsulServer> = read(&client, "/v1/operator/raft/configuration").await?;
    let datacenters = read(&client, "/v1/catalog/datacenters").await?;
    let members = read(&client, "/v1/agent/members").await?;
    let nodes = read(&client, "/v1/catalog/nodes").await?;
    let health = read_health(&client).await.map_err(|error| error.to_string());
    let mut settings = vec![read_settings(&client).await];
    for address in &inputs.server_addresses {
        let flags = ClientFlags { address: Some(address.clone()), ..http.clone() };
        settings.push(read_settings(&call.client(&flags)?).await);
    }
    let restored = archive.to_store().context("Error importing the snapshot")?;
    let is_ca_usable = restored.store.ca_state().is_none_or(|ca| {
        ca.vault.is_some()
            || ca.active_root().is_some_and(|root| pki::is_key_of(&ca.private_key, root))
    });
    let ca = restored.store.ca_state();
    let vault = Box::pin(try_vault(ca.as_deref(), call.environment, !files.is_empty())).await;
    let files = (!files.is_empty()).then(|| build_config(&files));
    let mut data_dirs = files.iter().flatten().filter_map(|(config, _)| config.data_dir.as_deref());
    let is_raft_mounted = data_dirs.any(raft::recovery::is_mounted);
    let now = Timestamp::from_millis(raft::rt::unix_millis());
    let certificate_problems = match &files {
        Some(Ok((config, _))) => super::certificates::problems(config, now),
        _ => Ok(Vec::new()),
    };
    Ok(Readiness::evaluate(&Facts {
        now,
        certificate_problems,
        datacenters,
        servers: raft.servers,
        health,
        members,
        settings,
        files,
        is_raft_mounted,
        restored,
        nodes,
        state_bytes: archive.meta().size,
        is_ca_usable,
        vault,
    }))
}

async fn read<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, Failure> {
    client
        .get(path)
        .fetch()
        .await
        .map_err(|error| Failure::new(format!("Error reading {path}: {error}")))
}

async fn download(client: &Client) -> Result<Archive, Failure> {
    let context = "Error reading the snapshot";
    let mut download = client.get("/v1/snapshot").download().await.context(context)?;
    let mut packed: Vec<u8> = Vec::new();
    while let Some(chunk) = download.next_chunk().await.context(context)? {
        packed.extend_from_slice(&chunk);
        if packed.len() as u64 > MAX_ARCHIVE_BYTES {
            return Err(Failure::new(format!(
                "{context}: it exceeds {MAX_ARCHIVE_BYTES} bytes, the maximum for an import; delete data first"
            )));
        }
    }
    let archive = Archive::open_for_restore(Box::new(packed)).context(context)?;
    if !archive.is_from_consul() {
        return Err(Failure::new("The servers already run Proconsul; see `consul migrate status`"));
    }
    Ok(archive)
}

async fn read_health(client: &Client) -> Result<BTreeMap<String, bool>, ClientError> {
    let response = client.get("/v1/operator/autopilot/health").send().await?;
    // Decode the body before checking the status, because an unhealthy cluster responds with the
    // status 429 and the same body.
    let list: ServerList<ServerHealth> =
        response.json().or_else(|_| response.require_ok()?.json())?;
    Ok(list.servers.into_iter().map(|server| (server.name, server.healthy)).collect())
}

async fn read_settings(client: &Client) -> Result<RuntimeSettings, String> {
    let agent = client.get("/v1/agent/self").fetch::<AgentSelf>().await;
    agent.map(|agent| agent.debug_config).map_err(|error| error.to_string())
}

fn build_config(files: &[ConfigFile]) -> Result<(AgentConfig, Vec<Warning>), String> {
    // Supply these two required settings, because operators often give them as flags and not in the
    // files.
    let flags = SourceText {
        name: "flags",
        text: "server = true\ndata_dir = \"data\"",
        format: Format::Hcl,
    };
    let sources: Vec<_> = [flags].into_iter().chain(files.iter().map(ConfigFile::source)).collect();
    let (settings, mut warnings) =
        config::assemble(&AgentArgs::default(), &sources).map_err(|error| error.to_string())?;
    let (agent, more) = AgentConfig::build(settings, &config::Environment::example())
        .map_err(|error| error.to_string())?;
    warnings.extend(more);
    warnings.extend(FileDefinitions::read(&agent).map_err(|error| error.to_string())?.warnings);
    Ok((agent, warnings))
}

/// Formats the findings, followed by their numbers and the estimate.
pub(super) fn format(readiness: &Readiness) -> String {
    let mut findings = readiness.findings.clone();
    for finding in findings.iter_mut().filter(|finding| finding.evidence.len() > MAX_DETAILS) {
        let more = finding.evidence.split_off(MAX_DETAILS).len();
        finding.evidence.push(format!("and {more} more; see `consul migrate check -format=json`"));
    }
    let [blockers, unknown, warnings] = [Status::Broken, Status::Unknown, Status::Warning]
        .map(|status| findings.iter().filter(|finding| finding.status == status).count());
    let summary = format!(
        "Blockers: {blockers}. Unknown: {unknown}. Warnings: {warnings}.\n\
         Servers: {}. State: {:.1} MB. Estimated pause of writes: one restart, plus {} s.",
        readiness.servers,
        readiness.state_bytes as f64 / 1e6,
        readiness.estimated_pause_seconds,
    );
    if findings.is_empty() {
        summary
    } else {
        format!("{}\n\n{summary}", format_local_findings(&findings))
    }
}
