//! `consul cluster join`.

use model::join::{JoinAccepted, JoinGrant, JoinRequest, JoinRole, JoinToken, TokenPurpose};
use model::{Secret, Timestamp};
use syntax::shell::quoted;
use troubleshoot::report::{Code, Finding};

use super::init::Init;
use super::local_agent::{LocalAgent, missing_servers};
use super::network;
use super::pinned_client::PinnedClient;
use super::settings::{self, Generated};
use super::setup::{Setup, SetupFlags, failpoint};
use crate::commands::connect::HostGateway;
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::record::{Identity, Record, SetupFile, UsedToken};
use crate::host::{JoinTokenSource, Processes};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const USAGE: &str = "Give one join token: as the argument, with -token-file, or on standard input \
                     with -. `consul cluster token create` on a server prints one";

#[derive(Default)]
pub(crate) struct Join {
    token_file: Option<String>,
    shared: SetupFlags,
}

impl Subcommand for Join {
    const PAGE: HelpPage = HelpPage {
        path: "cluster join",
        synopsis: "Add this host to a cluster with a join token",
        usage: &["[options] [TOKEN | -]"],
        about: &[
            "Add this host to a cluster, as a server or a client agent according to the token. The \
             command verifies the servers, checks the ports, obtains the host's credentials, writes \
             the configuration and starts the agent. Other users of the host can see an argument \
             for a moment, and throughout under sudo, so on a shared host use \
             -token-file, or - for standard input.",
            "$ consul cluster join -token-file join.token",
            "With the packaged systemd service, run it with sudo. Elsewhere the agent runs in the \
             foreground. Repeating the command does not count as another use of the token. Once \
             the host has joined, the command starts the agent and needs no token.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Interspersed;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.optional_string(
            &mut self.token_file,
            "token-file",
            "file",
            "File with the join token.",
        );
        self.shared.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let token = self.read_token(call)?;
        let mut setup = Setup::open(&self.shared, call.environment)?;
        let earlier = setup.record.identity.clone();
        if token.is_none() && earlier.as_ref().is_some_and(|it| it.joined_with.is_none()) {
            // Release the lock on the data directory, which `init` takes again.
            drop(setup);
            return Box::pin(Init::repeat(self.shared).run(call)).await;
        }
        setup
            .outcome
            .step(earlier.is_none(), "Exchange the join token for this host's credentials");
        match (earlier, token) {
            (Some(identity), token) => self.check_repeat(&mut setup, &identity, token.as_ref())?,
            (None, Some(token)) => {
                Box::pin(self.enroll(&mut setup, call.environment, token)).await?
            }
            (None, None) => return Err(Failure::new(USAGE)),
        }
        Box::pin(setup.change_address(call.environment)).await?;
        let config = Box::new(setup.config(call.environment)?);
        let agent = LocalAgent::new(&config, setup.timeout)?;
        setup.write_files(&config)?;
        save_service_tokens(&mut setup)?;
        let mut processes = Processes::new(&setup.host);
        let report = Box::pin(async {
            setup.start_agent(call, &mut processes, &agent).await?;
            let result = verify(&mut setup, call, &mut processes, &agent).await;
            setup.conclude(result)
        })
        .await;
        processes.finish(&mut call.environment.console, report).await
    }
}

impl Join {
    fn read_token(&self, call: &mut Invocation<'_>) -> Result<Option<JoinToken>, Failure> {
        if call.args.len() > 1 {
            return Err(Failure::new(USAGE));
        }
        let argument = call.args.pop();
        let source = match (argument.as_deref(), self.token_file.as_deref()) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err(Failure::new(USAGE)),
            (Some(text), None) => JoinTokenSource::Argument(text),
            (None, Some(path)) => JoinTokenSource::File(path),
        };
        source.read(call.environment).map(Some)
    }

    fn check_repeat(
        &self,
        setup: &mut Setup,
        identity: &Identity,
        token: Option<&JoinToken>,
    ) -> Result<(), Failure> {
        let Some(used) = &identity.joined_with else {
            return Err(Failure::new(format!(
                "This host is the first server of {}; use the token on another host, or omit it \
                 to start this server. To move the host to another cluster, first run `consul \
                 cluster leave`",
                identity.datacenter
            )));
        };
        let mut differences = setup.differences(&self.shared, identity);
        setup.record.gateway = self.shared.gateway(&setup.record.gateway);
        if setup.record.acl_token(&TokenPurpose::Gateway).is_none() {
            differences.compare("-gateway", "", &setup.record.gateway);
        }
        if let Some(token) = token.filter(|token| *token.id != *used.id) {
            differences.compare("the datacenter", &identity.datacenter, &token.datacenter);
            differences.compare("the role", identity.role, &token.role.to_string());
            // Compare the token's pin with the current CA file first, because the recorded pin is
            // out of date after a rotation.
            let ca = SetupFile::Ca.directory(&setup.host).read(SetupFile::Ca.name())?;
            if ca.and_then(|pem| pki::agent_ca::pin(&pem).ok()) != Some(token.ca_pin) {
                let given = format!("{:.16}", hex::encode(token.ca_pin));
                differences.compare("the agent CA", format!("{:.16}", used.ca_pin), &given);
            }
            let summary = "this host had already joined, so the new token was not used and its \
                           partition and services do not apply";
            let remedy = "To apply them, run `consul cluster leave` here, and join again.";
            setup.outcome.finding(Finding::new(Code::SetupTokenUnused, summary).fix(remedy));
            let command = format!("{} SERVICE -port PORT -join-token TOKEN", install(setup));
            setup.outcome.next("To only add one of its services, run", command);
        }
        differences.require_none(
            "start the agent with `consul cluster join` alone. To change the set-up, run `consul \
             cluster leave`, and join with a new token",
        )
    }

    /// Checks the join token, the configuration and the ports before it enrolls the host, so that a
    /// failed check does not consume one of the token's uses.
    async fn enroll(
        &self,
        setup: &mut Setup,
        environment: &Environment,
        token: JoinToken,
    ) -> Result<(), Failure> {
        let attempt =
            setup.record.attempt.get_or_insert_with(|| hex::encode(rand::random::<[u8; 32]>()));
        let csr = (token.role == JoinRole::Server).then(pki::agent_ca::generate_server_csr);
        let csr = csr.transpose().context("Error generating the server's key")?;
        let mut request = JoinRequest {
            token_id: token.id.clone(),
            secret: token.secret.clone(),
            attempt: Secret::new(attempt.clone()),
            node: self.shared.node_name()?.as_str().into(),
            server_csr_pem: csr.as_ref().map(|csr| csr.csr_pem.clone()),
            gateway: !self.shared.gateway("").is_empty(),
            check_only: true,
            listeners: Vec::new(),
            time: Timestamp::default(),
        };
        let mut servers =
            PinnedClient { token: token.clone(), source: setup.bind, timeout: setup.timeout };
        let (mut accepted, address) = servers.send(&request).await?;
        if self.shared.gateway("") == HostGateway::OUTBOUND
            && &*accepted.token.partition != model::tenancy::DEFAULT
        {
            return Err(Failure::new(
                "Only the default partition can have an outbound-only gateway; use a join token \
                 of that partition, or give -gateway an address",
            ));
        }
        let identity = Identity {
            datacenter: token.datacenter.to_string(),
            node: request.node.to_string(),
            address,
            role: token.role,
            joined_with: Some(UsedToken {
                id: token.id.to_string(),
                ca_pin: hex::encode(token.ca_pin),
            }),
        };
        // Read the saved service tokens now, so that an unusable directory fails the command before
        // it consumes one of the join token's uses.
        for service in &accepted.token.services {
            setup.saved_tokens.service(service)?;
        }
        let host = setup.host.clone();
        let files = |accepted: &JoinAccepted| {
            let mut generated = Generated::new(&host, &identity);
            generated.adopt(&token, accepted)?;
            generated.into_files(environment, &host)
        };
        let config = settings::load(environment, &host, &files(&accepted)?)?;
        network::http_address(&config)?;
        let _listeners = network::reserve_ports(&config, &host)?;
        network::check_gossip(address, &accepted.retry_join).await?;
        let mut listeners = vec![config.cluster.serf_lan_advertise];
        listeners.extend(config.server.then_some(config.cluster.rpc_advertise));
        let check = JoinRequest { listeners, ..request.clone() };
        tokio::select! {
            biased;
            result = network::echo_udp_tests(config.cluster.serf_lan_bind) => {
                result.context("Error testing UDP on the gossip port")?;
            }
            result = servers.send(&check) => drop(result?),
        }
        let mut record = Record::default();
        if setup.outcome.is_dry_run() {
            let summary =
                format!("{} accepts the token for {}", identity.datacenter, identity.node);
            setup.outcome.finding(Finding::new(Code::Setup, summary));
        } else {
            setup.save()?;
            request.check_only = false;
            accepted = servers.send(&request).await?.0;
            let incomplete = || {
                Failure::new("The credentials are incomplete; install the servers' release here")
            };
            let JoinGrant { ca_pem, server_cert_pem, tokens, .. } =
                accepted.grant.as_ref().ok_or_else(incomplete)?;
            record.set_acl_tokens(tokens);
            record.pending.push((SetupFile::Ca, ca_pem.clone()));
            if let Some(csr) = csr {
                let chain = server_cert_pem.as_ref().ok_or_else(incomplete)?;
                let file = pki::agent_ca::server_file(chain, &csr.private_key);
                record.pending.push((SetupFile::Certificate, file.expose().clone()));
            }
        }
        record.pending.extend(files(&accepted)?);
        let info = accepted.token;
        if let Some(servers) = info.planned_servers() {
            record.servers = servers;
        }
        record.services = info.services.iter().map(ToString::to_string).collect();
        record.gateway = self.shared.gateway("");
        record.identity = Some(identity);
        setup.record = record;
        setup.save()
    }
}

/// Returns the command that installs a service on this host.
const fn install(setup: &Setup) -> &'static str {
    if setup.host.uses_systemd() { "sudo consul connect install" } else { "consul connect install" }
}

fn save_service_tokens(setup: &mut Setup) -> Result<(), Failure> {
    let Setup { record, saved_tokens, outcome, .. } = setup;
    for service in &record.services {
        // Until the set-up is complete, replace a saved service token, which must be from another
        // cluster. Afterwards keep it, because the operator may have put it there.
        let is_needed = !record.is_complete || saved_tokens.service(service)?.is_none();
        let path = saved_tokens.service_path(service);
        if outcome.step(is_needed, format!("Save the token of {service} in {}", path.display()))
            && let Some(token) = record.acl_token(&TokenPurpose::Service(service.as_str().into()))
        {
            failpoint();
            saved_tokens.save_service(service, &token)?;
        }
    }
    Ok(())
}

/// Waits until the agent is a member, starts the gateway, and adds the diagnosis.
async fn verify(
    setup: &mut Setup,
    call: &mut Invocation<'_>,
    processes: &mut Processes,
    agent: &LocalAgent,
) -> Result<(), Failure> {
    if setup.outcome.is_dry_run() {
        return setup.start_gateway(call, processes, agent).await;
    }
    let client =
        |purpose| call.client(&agent.flags(&setup.record.acl_token(&purpose).unwrap_or_default()));
    let as_agent = client(TokenPurpose::Agent)?;
    // Count the servers with the DNS token, because the agent token may not read other nodes.
    let as_dns = client(TokenPurpose::Dns)?;
    agent.wait_for_leader(call, processes).await?;
    setup.outcome.finding(processes.watch(agent.diagnose(call, &as_agent)).await?);
    setup.start_gateway(call, processes, agent).await?;
    if let Some(finding) = missing_servers(&as_dns, setup.record.servers).await? {
        setup.outcome.finding(finding);
    }
    let summary = "Only this host was checked. To check the cluster, run on a server";
    setup.outcome.next(summary, "consul doctor");
    if let Some(service) = setup.record.services.first().filter(|_| !agent.is_server) {
        let run = format!("{} {}", install(setup), quoted(service));
        setup.outcome.next("To let the service accept calls, run", format!("{run} -port PORT"));
        let command = format!("{run} -upstream [peer:PEER/]SERVICE:LOCAL_PORT");
        setup.outcome.next("To let it call another service, use -upstream", command);
    } else if !agent.is_server && setup.record.gateway.is_empty() {
        let summary = "The join token allowed no service. To add one, run on a server";
        setup.outcome.next(summary, "consul cluster token create -service SERVICE");
        let command = format!("{} SERVICE -port PORT -join-token TOKEN", install(setup));
        setup.outcome.next("Then run here", command);
    }
    Ok(())
}
