//! `consul cluster leave`: removes this host from its cluster, and deletes its secrets.
//!
//! The host's files are deleted only once the removal is certain, because they hold the token that
//! a repeated command needs. The servers close the connections of a removed host, so their response
//! can be lost. The agent's marker file then proves the removal.

use std::time::Duration;

use model::Secret;
use model::agent_ca::REMOVED_FILE;
use model::join::{JoinRole, TokenPurpose};
use model::tenancy::ALL_PARTITIONS;
use serde_json::Value;
use troubleshoot::commands::tenancy_flag;
use troubleshoot::report::{Code, Finding};

use super::local_agent::LocalAgent;
use super::setup::{Setup, SetupFlags, failpoint};
use crate::client::flags::ClientFlags;
use crate::client::{Client, ClientError};
use crate::commands::connect::{HostServices, warn_of_kept_token};
use crate::commands::live_peers;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::record::Record;
use crate::host::{Host, InstalledSidecar};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const CONTEXT: &str = "Error leaving the cluster";
/// Time for the agent to learn of its removal, or to leave gossip, and to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Leave {
    force: bool,
    token_file: Option<String>,
    shared: SetupFlags,
}

/// The reason why the cluster still has this host.
enum NotRemoved {
    Failed(Failure),
    /// No other server votes, so that deleting this one's files deletes the cluster. Holds the
    /// description of its peers, if it may have any.
    OnlyVoter(Option<String>),
}

impl From<Failure> for NotRemoved {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Subcommand for Leave {
    const PAGE: HelpPage = HelpPage {
        path: "cluster leave",
        synopsis: "Remove this host from its cluster, and delete its secrets",
        usage: &["[options]"],
        about: &[
            "Undo `consul cluster join` or `init`: remove this host from the cluster, stop and \
             disable its agent, gateway and sidecars, and delete its configuration, keys, tokens \
             and data. Backups and a saved management token are kept. The host can then join any \
             cluster, and recreate its services with the printed commands.",
            "$ sudo consul cluster leave",
            "A client agent needs no token. A server needs an operator's, such as the one that \
             `consul cluster login` saves, and stays if the others would have no quorum. To stop \
             the agent and keep its files, use `consul leave`.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.switch(
            &mut self.force,
            "force",
            "Delete the host's files even if the cluster cannot remove it. On the last server, \
             this deletes the cluster.",
        );
        let doc = "On a server: file with an operator's ACL token. Default: the saved token.";
        set.optional_string(&mut self.token_file, "token-file", "file", doc);
        self.shared.bind_host(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let host = self.shared.host(call.environment)?;
        if Record::load(&host)?.is_none() {
            return self.without_record(&host);
        }
        let mut setup = Setup::open_any(&self.shared, call.environment)?;
        let node = match &setup.record.identity {
            Some(identity) => identity.node.clone(),
            None => self.shared.node_name()?,
        };
        let services = HostServices::read(&host);
        let was_removed = setup.record.has_left || is_marked_removed(&host);
        setup.outcome.step(!was_removed, format!("Remove {node} from the cluster"));
        let config = setup.config(call.environment);
        let partition = config.as_ref().map_or("PARTITION", |it| it.node.partition.as_str());
        let target = format!("{} {node}", tenancy_flag("partition", partition));
        let agent = config.and_then(|it| LocalAgent::new(&it, setup.timeout));
        let result = if was_removed {
            Ok(())
        } else {
            if let Ok(agent) = &agent {
                Box::pin(warn_of_kept_tokens(&mut setup, call, agent)).await?;
            }
            Box::pin(self.remove(&setup, call, agent.as_ref())).await
        };
        match result {
            Ok(()) => {
                setup.record.has_left = true;
                setup.save()?;
            }
            Err(reason) => self.override_rejection(reason, &mut setup, &node, &target)?,
        }
        let what =
            if host.uses_systemd() { "and disable the agent and its proxies" } else { "the agent" };
        if setup.outcome.step(true, format!("Stop {what}")) {
            Box::pin(stop(&setup, call, agent.ok().as_ref())).await?;
        }
        // This host's agent must not receive these tokens, so their validity is unknown.
        for service in setup.saved_tokens.services_at_other_addresses() {
            let summary =
                format!("a token of {service} that was created at another address may stay valid");
            setup.outcome.finding(Finding::new(Code::SetupTokenKept, summary));
        }
        let mut kept = host.kept_files();
        let summary = format!(
            "Delete the set-up's files in {} and {}, and the saved service tokens",
            host.config.path().display(),
            host.data.path().display()
        );
        if setup.outcome.step(true, summary) {
            failpoint();
            let tokens = &setup.saved_tokens;
            tokens.remove_services()?;
            tokens.remove_login()?;
            // A repeated command may no longer find the registrations, so a failure prints them.
            host.delete_files().map_err(|failure| {
                let lines = services.commands.values().map(|it| format!("\nAfter joining: {it}"));
                failure.append(&lines.collect::<String>())
            })?;
        }
        kept.extend(Some(setup.saved_tokens.management_path()).filter(|path| path.exists()));
        let kept: Vec<String> = kept.iter().map(|path| path.display().to_string()).collect();
        if !kept.is_empty() {
            let summary = format!("These files stay, and may hold secrets: {}", kept.join(", "));
            setup.outcome.finding(Finding::new(Code::SetupFilesKept, summary));
        }
        setup.outcome.field("Kept", kept);
        let summary = if setup.record.has_left {
            "Open connections of the host's sidecars stay, and the gossip key is replaced within \
             an hour. To end both now, and to list any access that remains, run on a server"
        } else {
            "If the cluster still runs, the host's tokens, certificates and gossip key stay valid \
             until you run on a server"
        };
        setup.outcome.next(summary, format!("consul cluster remove -force{target}"));
        for warning in services.warnings {
            setup.outcome.finding(Finding::new(Code::SetupServiceDeleted, warning));
        }
        for (service, command) in services.commands {
            let summary =
                format!("To recreate {service}, join with a token that names it, and run");
            setup.outcome.next(summary, command);
        }
        Ok(setup.outcome.report())
    }
}

impl Leave {
    /// Fails unless `-force` allows deleting the files of a host that was not removed.
    fn override_rejection(
        &self,
        reason: NotRemoved,
        setup: &mut Setup,
        node: &str,
        target: &str,
    ) -> Result<(), Failure> {
        let is_server =
            setup.record.identity.as_ref().is_some_and(|it| it.role == JoinRole::Server);
        let peer_warning = match &reason {
            NotRemoved::OnlyVoter(peers) => peers.as_ref().map(|peers| {
                format!("Deleting the cluster ends the calls to and from {peers}, without notice")
            }),
            NotRemoved::Failed(_) => is_server.then(|| {
                "If this is the last server, deleting it ends the calls of any peers".to_owned()
            }),
        };
        let failure = match reason {
            NotRemoved::OnlyVoter(_) => Failure::new(
                "This server is the cluster's only voter; add another server first, or use -force \
                 to delete the cluster",
            ),
            // Any failure counts: a server without a leader may have the only copy of the data.
            NotRemoved::Failed(failure) if is_server && setup.host.agent_is_running() => {
                return Err(failure.append(
                    "\nNothing was deleted. The cluster may depend on this server, so -force \
                     applies only once its agent is stopped.",
                ));
            }
            NotRemoved::Failed(failure) => failure,
        };
        if !self.force {
            let peers = peer_warning.map(|it| format!("\n{it}.")).unwrap_or_default();
            return Err(failure.append(&format!(
                "{peers}\nNothing was deleted. Fix the cause and repeat the command, or run \
                 `consul cluster remove{target}` on a server and add -force here."
            )));
        }
        setup.outcome.retract_step();
        let summary = format!("{node} may still be a member, with valid tokens: {failure}");
        setup.outcome.finding(Finding::new(Code::SetupNotRemoved, summary));
        if let Some(summary) = peer_warning {
            setup.outcome.finding(Finding::new(Code::SetupPeersLost, summary));
        }
        Ok(())
    }

    fn without_record(&self, host: &Host) -> Result<Report, Failure> {
        if host.data.path().join("node-id").exists() {
            return Err(Failure::new(
                "`consul cluster init` or `join` did not set up this agent, so nothing was changed; \
                 run `consul leave`, and delete its files yourself",
            ));
        }
        let mut outcome = self.shared.outcome()?;
        let data = host.data.path();
        outcome.step(false, format!("Leave the cluster: {} has no set-up", data.display()));
        Ok(outcome.report())
    }

    async fn remove(
        &self,
        setup: &Setup,
        call: &Invocation<'_>,
        agent: Result<&LocalAgent, &Failure>,
    ) -> Result<(), NotRemoved> {
        let agent = agent.map_err(Failure::clone)?;
        if !setup.host.agent_listens_on(agent.http.port()) {
            return Err(NotRemoved::Failed(Failure::new(
                "The agent is not running, so it cannot tell the cluster; repeat this host's \
                 `consul cluster init` or `join` to start it",
            )));
        }
        let mut flags =
            agent.flags(&setup.record.acl_token(&TokenPurpose::Agent).unwrap_or_default());
        if agent.is_server {
            flags = ClientFlags { token: None, token_file: self.token_file.clone(), ..flags };
        }
        let client = call.client(&flags)?;
        let path = "/v1/cluster/own-host/leave";
        client.put(path).query("dry-run", "true").send_ok().await.context(CONTEXT)?;
        if agent.is_server {
            hand_over(&client, agent, setup.outcome.is_dry_run()).await?;
        }
        if setup.outcome.is_dry_run() {
            return Ok(());
        }
        failpoint();
        let Err(error) = client.put(path).send_ok().await else { return Ok(()) };
        if !matches!(error, ClientError::Status { code: 400 | 409, .. }) {
            setup.host.wait_for_agent_exit(EXIT_TIMEOUT).await;
        }
        if is_marked_removed(&setup.host) {
            return Ok(());
        }
        Err(NotRemoved::Failed(Failure::new(format!("{CONTEXT}: {error}"))))
    }
}

/// Reports the valid service tokens in this host's files that its removal will not delete.
async fn warn_of_kept_tokens(
    setup: &mut Setup,
    call: &Invocation<'_>,
    agent: &LocalAgent,
) -> Result<(), Failure> {
    if !setup.host.agent_listens_on(agent.http.port()) {
        return Ok(());
    }
    let mut services = InstalledSidecar::services(&setup.host);
    services.extend(setup.saved_tokens.services());
    services.extend(setup.record.services.iter().cloned());
    let agent_token = setup.record.acl_token(&TokenPurpose::Agent).unwrap_or_default();
    let as_agent = call.client(&agent.flags(&agent_token))?;
    let mut known: Vec<Secret<String>> = Vec::new();
    let mut held: Vec<(&String, Secret<String>)> = Vec::new();
    for service in &services {
        let sidecar = InstalledSidecar::new(&setup.host, service);
        // Skip an unreadable file, which must not keep the host from leaving.
        let files = [sidecar.token(), sidecar.manual_token(), setup.saved_tokens.service(service)];
        held.extend(files.into_iter().flatten().flatten().map(|token| (service, token)));
        let path = format!("/v1/cluster/own-host/service/{service}");
        let own = match as_agent.put(&path).fetch::<Value>().await {
            Ok(own) => own,
            // A unit that was made by hand may be named after an instance, and not a service.
            Err(ClientError::Status { code: 400, .. }) => continue,
            // The removal fails too, and reports the cause.
            Err(_) => return Ok(()),
        };
        known.extend(own["SecretID"].as_str().map(|secret| Secret::new(secret.to_owned())));
    }
    for (service, token) in held {
        if !known.contains(&token) {
            let client = call.client(&agent.flags(&token))?;
            warn_of_kept_token(&client, service, &mut setup.outcome).await;
            known.push(token);
        }
    }
    Ok(())
}

fn is_marked_removed(host: &Host) -> bool {
    host.data.path().join(REMOVED_FILE).exists()
}

/// Transfers leadership if this server leads, because a leader does not remove itself.
async fn hand_over(
    client: &Client,
    agent: &LocalAgent,
    is_dry_run: bool,
) -> Result<(), NotRemoved> {
    let leader: String = client.get("/v1/status/leader").fetch().await.context(CONTEXT)?;
    if leader != agent.rpc.to_string() {
        return Ok(());
    }
    let voters: Vec<String> = client.get("/v1/status/peers").fetch().await.context(CONTEXT)?;
    if voters.len() < 2 {
        let request = client.get("/v1/peerings").override_query("partition", ALL_PARTITIONS);
        let peerings = request.fetch::<Vec<Value>>().await.ok();
        return Err(NotRemoved::OnlyVoter(live_peers::describe(peerings.as_deref())));
    }
    if !is_dry_run {
        let request = client.post("/v1/operator/raft/transfer-leader");
        request.send_ok().await.context("Error transferring leadership")?;
    }
    Ok(())
}

async fn stop(
    setup: &Setup,
    call: &Invocation<'_>,
    agent: Option<&LocalAgent>,
) -> Result<(), Failure> {
    let host = &setup.host;
    if let Some(agent) = agent.filter(|agent| host.agent_listens_on(agent.http.port())) {
        let token = setup.record.acl_token(&TokenPurpose::Agent).unwrap_or_default();
        let client = call.client(&agent.flags(&token))?;
        // Ignore the result, because the agent may already be exiting.
        let leave = client.put("/v1/agent/leave").query("force", "true").send();
        drop(tokio::time::timeout(EXIT_TIMEOUT, leave).await);
    }
    if host.uses_systemd() {
        Host::disable_units().await?;
    }
    host.wait_for_agent_exit(EXIT_TIMEOUT).await;
    host.stop_agent().await
}
