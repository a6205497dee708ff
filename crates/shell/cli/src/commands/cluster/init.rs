//! `consul cluster init`.

use model::Secret;
use model::agent_ca::DEFAULT_CERT_TTL;
use model::join::{HostToken, JoinRole, TokenPurpose, Workloads};
use serde_json::json;

use super::local_agent::{LocalAgent, diagnose_cluster, missing_servers};
use super::restore::{self, Backup};
use super::settings::{self, Generated};
use super::setup::{Setup, SetupFlags, failpoint};
use super::{defaults, first_tokens, network};
use crate::client::{Client, ClientError};
use crate::commands::{keygen, tls::unix_now};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::Processes;
use crate::host::record::{Identity, Record, SetupFile};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const MAX_SERVERS: u32 = 9;
const BOOTSTRAP_STEP: &str = "Bootstrap ACLs, which deny by default";
const TOKENS_STEP: &str = "Create the agent's ACL tokens";

#[derive(Default)]
pub(crate) struct Init {
    datacenter: String,
    servers: Option<u64>,
    services: Vec<String>,
    restore: Option<String>,
    shared: SetupFlags,
}

impl Subcommand for Init {
    const PAGE: HelpPage = HelpPage {
        path: "cluster init",
        synopsis: "Create a secure cluster with this host as its first server",
        usage: &["[options]"],
        about: &[
            "Create a cluster with mutual TLS, gossip encryption, ACLs that deny by default, \
             peering, backups, metrics and the web UI. The command writes the configuration, starts the \
             server, saves the management token for later commands, and prints the commands with \
             which other hosts join.",
            "$ consul cluster init -datacenter east -servers 3 -service api",
            "With the packaged systemd service, run it with sudo. Elsewhere the server runs in the \
             foreground. Repeating the command completes an interrupted set-up, or starts the \
             server again. It never overwrites configuration or data.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.datacenter, "datacenter", "Name of the datacenter. Default: dc1.");
        set.optional_uint(
            &mut self.servers,
            "servers",
            "Number of servers, including this one. Three tolerate the loss of one. Default: 1.",
        );
        set.list(
            &mut self.services,
            "service",
            "A service that the joining hosts may run. May be repeated.",
        );
        set.optional_string(
            &mut self.restore,
            "restore",
            "file",
            "Create the cluster with the data of this backup or snapshot.",
        );
        self.shared.bind(set);
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let servers = self.normalize()?;
        let mut setup = Setup::open(&self.shared, call.environment)?;
        let backup = self.restore.as_ref().map(|path| Backup::open(call.environment, path));
        let backup = backup.transpose()?;
        let earlier = setup.record.identity.clone();
        setup.outcome.step(earlier.is_none(), "Create the agent CA and the gossip key");
        if let Some(identity) = earlier {
            self.check_repeat(&setup, &identity)?;
            let Record { backup: saved, is_complete, .. } = &setup.record;
            restore::check_repeat(saved.as_deref(), backup.as_ref(), *is_complete)?;
            setup.record.gateway = self.shared.gateway(&setup.record.gateway);
        } else {
            setup.record = self.plan(&setup, call.environment, servers, backup.as_ref())?;
            setup.save()?;
        }
        Box::pin(setup.change_address(call.environment)).await?;
        let config = Box::new(setup.config(call.environment)?);
        let agent = LocalAgent::new(&config, setup.timeout)?;
        let token = management_token(&mut setup, &agent)?;
        if let Some(token) = token.as_ref().filter(|_| !setup.record.pending.is_empty()) {
            // Write the management token before the configuration, so that the server never accepts
            // an ACL bootstrap with another token.
            setup.record.pending.insert(0, (SetupFile::BootstrapToken, token.expose().clone()));
        }
        setup.write_files(&config)?;
        let mut processes = Processes::new(&setup.host);
        let report = Box::pin(async {
            setup.start_agent(call, &mut processes, &agent).await?;
            let client = call.client(&agent.flags(&token.clone().unwrap_or_default()))?;
            let server = FirstServer { agent, client, token, backup };
            let result = server.configure(&mut setup, call, &mut processes).await;
            setup.conclude(result)
        })
        .await;
        processes.finish(&mut call.environment.console, report).await
    }
}

impl Init {
    /// Returns the command that repeats the set-up of the first server.
    pub(super) fn repeat(shared: SetupFlags) -> Self {
        Self { shared, ..Self::default() }
    }

    /// Validates the flags, and returns the number of servers.
    fn normalize(&mut self) -> Result<u32, Failure> {
        self.datacenter.make_ascii_lowercase();
        let services = self.services.iter().map(|name| name.as_str().into()).collect();
        let workloads = Workloads { services, gateway: false }.normalized();
        let services = workloads.context("Error in -service")?.services;
        self.services = services.iter().map(ToString::to_string).collect();
        if let Some(name) = self.services.iter().find(|name| name.contains('/')) {
            return Err(Failure::new(format!(
                "A new cluster has no namespace for -service {name}; omit it, create the \
                 namespace, and then run `consul cluster token create -service {name}`"
            )));
        }
        let servers = u32::try_from(self.servers.unwrap_or(1)).ok();
        servers.filter(|count| (1..=MAX_SERVERS).contains(count)).ok_or_else(|| {
            Failure::new(format!("-servers must be from 1 to {MAX_SERVERS}; use 3 for production"))
        })
    }

    fn check_repeat(&self, setup: &Setup, identity: &Identity) -> Result<(), Failure> {
        if identity.joined_with.is_some() {
            return Err(Failure::new(format!(
                "This host has joined {}; start its agent with `consul cluster join`, or {}",
                identity.datacenter,
                setup.start_over()
            )));
        }
        let mut differences = setup.differences(&self.shared, identity);
        differences.compare("-datacenter", &identity.datacenter, &self.datacenter);
        differences.require_none(&format!("omit what differs, or {}", setup.start_over()))?;
        let more_servers = self.servers.is_some_and(|it| it != u64::from(setup.record.servers));
        if !more_servers && (self.services.is_empty() || self.services == setup.record.services) {
            return Ok(());
        }
        let (flag, role) =
            if more_servers { ("-servers", "server") } else { ("-service", "client") };
        let services: String = self.services.iter().map(|it| format!(" -service {it}")).collect();
        Err(Failure::new(format!(
            "{flag} applies only to the join tokens of the first run, so nothing was changed. Omit \
             it, and get a new token with `consul cluster token create -role {role}{services}`"
        )))
    }

    /// Checks the host, and generates the keys and the configuration in memory.
    fn plan(
        self,
        setup: &Setup,
        environment: &Environment,
        servers: u32,
        backup: Option<&Backup>,
    ) -> Result<Record, Failure> {
        if setup.saved_tokens.management()?.is_some() {
            return Err(Failure::new(format!(
                "{} holds the management token of another cluster, and was not changed; move it \
                 away and repeat the command",
                setup.saved_tokens.management_path().display()
            )));
        }
        let interfaces = (environment.list_interfaces)();
        let identity = Identity {
            datacenter: match backup {
                Some(backup) => backup.datacenter(&self.datacenter)?,
                None if self.datacenter.is_empty() => "dc1".to_owned(),
                None => self.datacenter,
            },
            node: self.shared.node_name()?,
            address: setup.bind.map_or_else(|| network::only_address(&interfaces), Ok)?,
            role: JoinRole::Server,
            joined_with: None,
        };
        let mut generated = Generated::new(&setup.host, &identity);
        generated.set("encrypt", keygen::generate());
        let files = generated.into_files(environment, &setup.host)?;
        let config = settings::load(environment, &setup.host, &files)?;
        network::http_address(&config)?;
        network::reserve_ports(&config, &setup.host)?;
        let name =
            format!("server.{}.{}", identity.datacenter, config.dns.domain.trim_matches('.'));
        let context = "Error creating the agent CA; check -datacenter";
        let ca = pki::agent_ca::create(&name, unix_now()).context(context)?;
        let certificate = pki::agent_ca::issue_server_file(&ca, None, DEFAULT_CERT_TTL, unix_now());
        let mut pending = vec![
            (SetupFile::Ca, ca.trusted().to_file()),
            (SetupFile::CaKey, ca.private_key.expose().clone()),
            (SetupFile::Certificate, certificate.context(context)?.expose().clone()),
        ];
        pending.extend(files);
        Ok(Record {
            identity: Some(identity),
            pending,
            servers,
            services: self.services,
            gateway: self.shared.gateway(""),
            backup: backup.map(|backup| backup.id().to_owned()),
            ..Record::default()
        })
    }
}

/// Returns the saved management token, or generates and saves one before ACLs are bootstrapped with
/// it.
///
/// Returns `None` if the set-up is complete and the operator has removed the token from the host.
fn management_token(
    setup: &mut Setup,
    agent: &LocalAgent,
) -> Result<Option<Secret<String>>, Failure> {
    let saved = setup.saved_tokens.management()?;
    if saved.is_none() && setup.record.is_complete {
        return Ok(None);
    }
    let path = setup.saved_tokens.management_path().display().to_string();
    setup.outcome.step(saved.is_none(), format!("Save the management token in {path}"));
    setup.outcome.field("ManagementTokenFile", path);
    let token = saved.unwrap_or_else(|| {
        Secret::new(uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string())
    });
    if !setup.outcome.is_dry_run() && !setup.record.is_complete {
        failpoint();
        setup.saved_tokens.save_management(&token, &setup.host, agent.http)?;
    }
    Ok(Some(token))
}

/// The steps that need the running server.
struct FirstServer {
    agent: LocalAgent,
    /// A client that authenticates with the management token in `token`.
    client: Client,
    token: Option<Secret<String>>,
    backup: Option<Backup>,
}

impl FirstServer {
    async fn configure(
        &self,
        setup: &mut Setup,
        call: &mut Invocation<'_>,
        processes: &mut Processes,
    ) -> Result<(), Failure> {
        let Self { agent, client, .. } = self;
        let is_new = !setup.record.is_complete;
        let backup = self.backup.as_ref().filter(|_| is_new);
        if setup.outcome.is_dry_run() {
            setup.outcome.step(is_new, BOOTSTRAP_STEP);
            if let Some(backup) = backup {
                backup.plan(&mut setup.outcome);
            }
            setup.outcome.step(is_new, TOKENS_STEP);
            defaults::create(setup, client).await?;
            setup.start_gateway(call, processes, agent).await?;
            if setup.record.servers > 1 {
                first_tokens::offer(setup, call.environment, client, JoinRole::Server).await?;
            }
            return first_tokens::offer(setup, call.environment, client, JoinRole::Client).await;
        }
        agent.wait_for_leader(call, processes).await?;
        let is_manager = self.check_token(setup).await?;
        if let Some(backup) = backup {
            backup.restore(call.environment, client, &mut setup.outcome).await?;
        }
        if is_manager {
            self.install_tokens(setup).await?;
            defaults::create(setup, client).await?;
        }
        let agent_token = setup.record.acl_token(&TokenPurpose::Agent).unwrap_or_default();
        let as_agent = call.client(&agent.flags(&agent_token))?;
        // Diagnose with the management token if it is valid, because the operator may have replaced
        // the recorded agent token. `consul doctor` checks the one in use.
        let reader = if is_manager { client } else { &as_agent };
        setup.outcome.finding(processes.watch(agent.diagnose(call, reader)).await?);
        setup.start_gateway(call, processes, agent).await?;
        if !is_manager {
            let summary = "This host has no valid management token. With one, check the cluster";
            setup.outcome.next(summary, "consul doctor");
            return Ok(());
        }
        if let Some(finding) = missing_servers(client, setup.record.servers).await? {
            setup.outcome.finding(finding);
            first_tokens::offer(setup, call.environment, client, JoinRole::Server).await?;
        }
        first_tokens::offer(setup, call.environment, client, JoinRole::Client).await?;
        for finding in diagnose_cluster(client).await {
            setup.outcome.finding(finding);
        }
        setup.outcome.next("Then check the cluster from this host", "consul doctor");
        if is_new {
            setup.outcome.next(
                "Backups are hourly, and stay on each server until you set backup.command. After \
                 the set-up, save one that has your changes",
                "consul snapshot save backup.snap",
            );
        }
        Ok(())
    }

    /// Returns `true` if the cluster accepts the management token.
    async fn check_token(&self, setup: &mut Setup) -> Result<bool, Failure> {
        if self.token.is_none() {
            return Ok(false);
        }
        let is_valid = match self.client.get("/v1/acl/token/self").send_ok().await {
            Err(ClientError::Status { code: 403, .. }) => false,
            result => result.map(|_| true).context("Error checking the management token")?,
        };
        if setup.record.is_complete {
            return Ok(is_valid);
        }
        if !is_valid {
            return Err(Failure::new(format!(
                "The server rejects the token in {}; write a management token of this cluster to \
                 that file, or {}",
                setup.saved_tokens.management_path().display(),
                setup.start_over()
            )));
        }
        failpoint();
        setup.outcome.step(true, BOOTSTRAP_STEP);
        Ok(true)
    }

    /// Creates this host's agent, DNS and gateway ACL tokens. Once the set-up is complete, a
    /// repeated command does not replace tokens that the operator has deleted or set.
    async fn install_tokens(&self, setup: &mut Setup) -> Result<(), Failure> {
        let context = "Error creating the agent's ACL tokens";
        let record = &mut setup.record;
        let gateway = !record.gateway.is_empty();
        record.acl_tokens.retain(|(purpose, _)| gateway || *purpose != TokenPurpose::Gateway);
        if record.is_complete && (!gateway || record.acl_token(&TokenPurpose::Gateway).is_some()) {
            setup.outcome.step(false, TOKENS_STEP);
            return Ok(());
        }
        let workloads = Workloads { services: Vec::new(), gateway };
        let request = self.client.put(&format!("/v1/cluster/host/{}", self.agent.node));
        let tokens: Vec<HostToken> =
            request.json(&json!(workloads)).fetch().await.context(context)?;
        let mut is_changed = false;
        for HostToken { purpose, secret_id, .. } in &tokens {
            let path = match purpose {
                TokenPurpose::Agent => "/v1/agent/token/agent",
                TokenPurpose::Dns => "/v1/agent/token/dns",
                TokenPurpose::Gateway | TokenPurpose::Service(_) => continue,
            };
            if !setup.record.is_complete
                && setup.record.acl_token(purpose).as_ref() != Some(secret_id)
            {
                is_changed = true;
                let body = json!({"Token": secret_id.expose()});
                self.client.put(path).json(&body).send_ok().await.context(context)?;
            }
        }
        setup.outcome.step(is_changed, TOKENS_STEP);
        setup.record.set_acl_tokens(&tokens);
        Ok(())
    }
}
