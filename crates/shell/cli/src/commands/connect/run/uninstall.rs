//! `consul connect uninstall`: undoes `consul connect install`.
//!
//! The token is deleted after the registration, which needs it, and the files last, so that an
//! interrupted command can continue.

use model::Secret;
use model::join::split_service;
use serde_json::Value;
use troubleshoot::commands::tenancy_flags;
use troubleshoot::report::{Code, Finding};

use super::flags::service_argument;
use super::registration::sidecar_id;
use super::token::{
    Access, may_send_installed_token, tokens_of_other_address, with_token, withheld,
};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::record::Record;
use crate::host::{Host, InstalledSidecar, SavedTokens};
use crate::outcome::{Outcome, OutcomeFlags};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Uninstall {
    http: ClientFlags,
    foreground: bool,
    output: OutcomeFlags,
}

impl Subcommand for Uninstall {
    const PAGE: HelpPage = HelpPage {
        path: "connect uninstall",
        synopsis: "Remove a service, its sidecar and its token from this host",
        usage: &["[NAMESPACE/]NAME [options]"],
        about: &[
            "Deregister a service, stop and disable its sidecar, and delete its token, in the \
             cluster and on this host. Its intentions and config entries are kept, and its \
             certificates stay valid until they expire.",
            "$ sudo consul connect uninstall api",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Interspersed;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        let doc = "Use the files in the home directory, even if the systemd service is installed.";
        set.switch(&mut self.foreground, "foreground", doc);
        self.output.bind(set);
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let service = service_argument(&mut self.http, call, ": consul connect uninstall api")?;
        let name = split_service(&service).1;
        let mut outcome = self.output.start()?;
        let host = Host::detect(call.environment, self.foreground)?;
        let sidecar = InstalledSidecar::new(&host, &service);
        let mut saved_tokens = SavedTokens::locate(call.environment)?;
        let mut withheld_path = Some(saved_tokens.service_path(&service).display().to_string());
        if let Some(other) = tokens_of_other_address(&saved_tokens, &self.http, call.environment)
            && other.service(&service)?.is_some()
        {
            saved_tokens = other;
            withheld_path = None;
        }
        let as_agent = self.http.as_agent(&host, call.environment)?;
        let mut agent = as_agent.map(|flags| call.client(&flags)).transpose()?;
        outcome.field("Service", &*service);
        Box::pin(call.client(&self.http)?.require_agent_partition()).await.context("Error")?;

        let path = format!("/v1/cluster/own-host/service/{service}");
        let mut host_token = None;
        if let Some(client) = &agent {
            let plan = client.delete(&path).query("dry-run", "true").send_ok().await;
            // If the servers do not let this host delete the token, continue, and report it below.
            if matches!(plan, Err(ClientError::Status { code: 400, .. })) {
                agent = None;
            } else {
                plan.context(&format!("Cannot uninstall {name}"))?;
            }
        }
        if let Some(agent) = &agent {
            let token = agent.put(&path).fetch::<Value>().await;
            let token = token.context("Error reading the service's token")?;
            host_token = token["SecretID"].as_str().map(|secret| Secret::new(secret.to_owned()));
        }
        let files = [sidecar.token()?, sidecar.manual_token()?, saved_tokens.service(&service)?];
        let sendable = self.sendable(&files, &sidecar, withheld_path, call, &mut outcome)?;
        let mut valid: Vec<&Secret<String>> = Vec::new();
        for token in host_token.iter().chain(sendable) {
            let client = call.client(&with_token(&self.http, Some(token)))?;
            if !valid.contains(&token) && Access::of(&client, name).await? == Access::Service {
                valid.push(token);
            }
        }
        let writer = match valid.first() {
            Some(&token) => call.client(&with_token(&self.http, Some(token)))?,
            None => call.client(&self.http)?,
        };
        // Deregister before stopping the sidecar, so that callers turn away from it first.
        Box::pin(deregister(name, &writer, agent.as_ref(), &mut outcome)).await?;
        if host.uses_systemd() {
            let unit = sidecar.unit();
            let manual = sidecar.manual_unit();
            if outcome.step(unit.is_in_use().await, format!("Stop and disable {unit}")) {
                unit.disable().await?;
            }
            if manual.is_in_use().await && outcome.step(true, format!("Stop and disable {manual}"))
            {
                manual.disable().await?;
            }
        }
        if let Some(agent) = &agent {
            outcome
                .step(host_token.is_some(), format!("Delete this host's ACL token of {service}"));
            if !outcome.is_dry_run() {
                agent
                    .delete(&path)
                    .send_ok()
                    .await
                    .context("Error deleting the service's token")?;
            }
        }
        for token in valid.iter().copied().filter(|&it| Some(it) != host_token.as_ref()) {
            let client = call.client(&with_token(&self.http, Some(token)))?;
            warn_of_kept_token(&client, name, &mut outcome).await;
        }
        let has_files = sidecar.exists() || files.iter().any(Option::is_some);
        if outcome.step(has_files, format!("Delete {} and the saved token", sidecar.path())) {
            Record::forget_service(&host, &service)?;
            saved_tokens.remove_service(&service)?;
            if host.uses_systemd() {
                sidecar.remove_manual_token()?;
            }
            sidecar.remove()?;
        }
        if outcome.is_unchanged() {
            let summary = format!("no service {service} was found on this host");
            outcome.finding(Finding::new(Code::SetupServiceAbsent, summary));
        }
        if !valid.is_empty() {
            let summary = format!(
                "Certificates that {name} got on this host stay valid until they expire, by default \
                 within 72 hours. If they may have been copied, remove the whole host on a server"
            );
            outcome.next(summary, "consul cluster remove -force -partition PARTITION NODE");
        }
        Ok(outcome.report())
    }
}

impl Uninstall {
    /// Selects the tokens that may go to the addressed agent, of the installed, the manual and the
    /// saved one. `host_path` is the saved one's file, unless it was created at that address.
    fn sendable<'t>(
        &self,
        files: &'t [Option<Secret<String>>; 3],
        sidecar: &InstalledSidecar,
        host_path: Option<String>,
        call: &Invocation<'_>,
        outcome: &mut Outcome,
    ) -> Result<Vec<&'t Secret<String>>, Failure> {
        let mut tokens = files.iter().flatten();
        if self.http.may_send_service_tokens(call.environment) {
            return Ok(tokens.collect());
        }
        let may_send = may_send_installed_token(sidecar, &self.http, call.environment)?;
        let [installed, _, saved] = files;
        let mut sendable = Vec::from_iter(installed.as_ref().filter(|_| may_send));
        sendable.extend(saved.as_ref().filter(|_| host_path.is_none()));
        if tokens.any(|token| !sendable.contains(&token)) {
            if sendable.is_empty() && !self.http.gives_token(call.environment) {
                let path = installed.as_ref().map(|_| sidecar.token_path()).or(host_path);
                return Err(withheld(&path.unwrap_or_default()));
            }
            let summary = "a saved token stays valid, because the address is not this host's agent";
            outcome.finding(Finding::new(Code::SetupTokenKept, summary));
        }
        Ok(sendable)
    }
}

/// Deregisters the service and its sidecar. `agent` can read them even if `writer` cannot.
async fn deregister(
    name: &str,
    writer: &Client,
    agent: Option<&Client>,
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let context = &format!("Error deregistering {name}");
    let reader = agent.unwrap_or(writer);
    let response = reader.get("/v1/agent/services").send_ok().await.context(context)?;
    let services = response.value().context(context)?;
    let ids = [sidecar_id(name), name.to_owned()];
    let ids: Vec<&String> = ids.iter().filter(|id| !services[id.as_str()].is_null()).collect();
    if ids.is_empty() && agent.is_none() && reader.acl_notice(&response).is_some() {
        let summary = format!("ACLs may hide a registration of {name}; repeat with -token-file");
        outcome.finding(Finding::new(Code::SetupNotChecked, summary));
    }
    if outcome.step(!ids.is_empty(), format!("Deregister {name}")) {
        for id in ids {
            let request = writer.put(&format!("/v1/agent/service/deregister/{id}"));
            request.send_ok().await.context(context)?;
        }
    }
    Ok(())
}

/// Reports a token of the service that the servers do not track for this host. Other hosts may use
/// it too, so only an operator deletes it.
pub(crate) async fn warn_of_kept_token(client: &Client, name: &str, outcome: &mut Outcome) {
    let token: Value = client.get("/v1/acl/token/self").fetch().await.unwrap_or_default();
    let Some(accessor) = token["AccessorID"].as_str() else { return };
    let summary = format!("a token of {name} stays valid, because this host may not delete it");
    outcome.finding(Finding::new(Code::SetupTokenKept, summary));
    let part = |field: &str| token[field].as_str().unwrap_or_default();
    let flags = tenancy_flags(part("Partition"), part("Namespace"));
    let command = format!("consul acl token delete{flags} -accessor-id {accessor}");
    outcome.next("If no other host uses it, delete it with an operator's token", command);
}
