//! `consul connect install`: gives a service a token, a registration and a sidecar that systemd
//! keeps running.
//!
//! Each step compares the host with the flags, so a repeated command changes only what differs.

use model::Secret;
use model::join::{JoinToken, split_service};
use serde_json::Value;
use troubleshoot::report::{Code, Finding};

use super::diagnosis::diagnose;
use super::flags::{ServiceFlags, service_argument};
use super::foreground::Foreground;
use super::registration::{Request, sidecar_id};
use super::token::{Access, ServiceToken, may_send_installed_token, with_token};
use crate::client::flags::ClientFlags;
use crate::client::{self, flag_or_env};
use crate::commands::connect::readiness;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::{Host, InstalledSidecar, JoinTokenSource};
use crate::outcome::Outcome;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const USAGE: &str = ", and start its application separately: consul connect install api -port 9001";

#[derive(Default)]
pub(crate) struct Install {
    shared: ServiceFlags,
    removed_upstreams: Vec<String>,
    join_token: Option<String>,
    foreground: bool,
}

/// The result of looking for the sidecar's token.
enum Credential {
    /// A token, or `None` if the sidecar needs none.
    Found(Option<Secret<String>>),
    /// A dry run has not created the token.
    Planned,
}

impl Subcommand for Install {
    const PAGE: HelpPage = HelpPage {
        path: "connect install",
        synopsis: "Register a service and keep its sidecar running",
        usage: &["[NAMESPACE/]NAME [options]"],
        about: &[
            "Register a service and its health check with the local agent, save its token, and \
             start its sidecar now and at every boot:",
            "$ sudo consul connect install api -port 9001 -protocol http -check-path /health",
            "Repeating the command changes only what its flags name. To add one upstream:",
            "$ sudo consul connect install api -upstream db:5432",
            "Give all ports at once. Without -replace, no named port is removed:",
            "$ sudo consul connect install api -port http=9001 -port admin=9002",
            "A service that the host's join token did not name needs -join-token, or a token with \
             acl:write. Without the packaged systemd service, the sidecar runs in the foreground.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Interspersed;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.shared.bind(set);
        set.list(
            &mut self.removed_upstreams,
            "remove-upstream",
            "Upstream to remove, named as in -upstream, without the local port: db, or api:grpc \
             for a named port. Can be repeated.",
        );
        set.optional_string(
            &mut self.join_token,
            "join-token",
            "token",
            "Join token from `consul cluster token create -service NAME`, which lets this host run \
             the service. @FILE reads it from a file, and - from standard input.",
        );
        set.switch(
            &mut self.foreground,
            "foreground",
            "Run the sidecar in the foreground, with its files in the home directory, even if the \
             systemd service is installed.",
        );
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let source = self.join_token.as_deref().map(|text| {
            text.strip_prefix('@').map_or(JoinTokenSource::Argument(text), JoinTokenSource::File)
        });
        let join_token = source.map(|source| source.read(call.environment)).transpose()?;
        let service = service_argument(&mut self.shared.http, call, USAGE)?;
        let name = split_service(&service).1;
        let mut outcome = self.shared.output.start()?;
        let change = Box::pin(self.shared.supported_change(call)).await?;
        let change = change.removing(&self.removed_upstreams);
        let host = Host::detect(call.environment, self.foreground)?;
        let sidecar = InstalledSidecar::new(&host, &service);
        outcome.field("Service", &*service);
        Box::pin(call.client(&self.shared.http)?.require_agent_partition())
            .await
            .context("Error")?;

        let find = self.credential(&service, &host, join_token.as_ref(), call, &mut outcome);
        let Credential::Found(token) = Box::pin(find).await? else {
            outcome.step(true, format!("Register {name}"));
            outcome.step(true, format!("Run the sidecar of {name}"));
            return Ok(outcome.report());
        };
        if let Some(token) = &token
            && Box::pin(is_untracked(&service, token, &host, &self.shared.http, call)).await?
        {
            let summary = format!(
                "the token of {name} was not issued to this host, so it is not rotated, and stays \
                 valid after the host leaves or is removed; to replace it, add -join-token"
            );
            outcome.finding(Finding::new(Code::SetupTokenKept, summary));
        }
        let arguments = self.arguments(&service, &sidecar, token.is_some(), call)?;
        let client = call.client(&with_token(&self.shared.http, token.as_ref()))?;
        let is_connected = readiness::is_running(&client, &sidecar_id(name)).await;
        let has_unit = host.uses_systemd()
            && (sidecar.unit().is_active().await || sidecar.manual_unit().is_active().await);
        if host.uses_systemd() && is_connected && !has_unit {
            return Err(Failure::new(format!(
                "Another process runs the sidecar of {name}, and nothing was changed; stop that \
                 `consul connect run` or proxy, and repeat the command"
            )));
        }
        let replace = self.shared.replace;
        let protocol = self.shared.protocol.as_deref();
        let is_running = is_connected || has_unit;
        let request = Request { name, change, protocol, merges: true, replace, is_running };
        let ports = Box::pin(request.apply(&client, &mut outcome)).await?;
        let is_current = sidecar.has(token.as_ref(), &arguments)?;
        if outcome.step(!is_current, format!("Write the sidecar's files to {}", sidecar.path())) {
            // Stop the unit first, or after an interruption it would run on with the old files.
            if host.uses_systemd() {
                sidecar.unit().stop().await?;
            }
            sidecar.write(token.as_ref(), &arguments)?;
        }

        if host.uses_systemd() {
            Box::pin(start_unit(&sidecar, &mut outcome)).await?;
        } else if outcome.step(!is_running, format!("Run the sidecar of {name}")) {
            let token_file = token.is_some().then(|| sidecar.token_path());
            let http = ClientFlags { token_file, ..with_token(&self.shared.http, None) };
            let log_level = self.shared.log_level();
            let foreground =
                Foreground { name, ports: &ports, http: &http, log_level, install: None };
            return Box::pin(foreground.run(call, &client, outcome)).await;
        }
        if !outcome.is_dry_run() {
            let unit = sidecar.unit();
            tokio::select! {
                failure = unit.exited(), if host.uses_systemd() => return Err(failure),
                result = Box::pin(diagnose(&client, name, &ports, &mut outcome)) => result?,
            }
        }
        // The sidecar works. A broken upstream is no failure, because it may be installed later.
        Ok(outcome.report().exit(0))
    }
}

impl Install {
    /// Finds the sidecar's token. Unless the operator gives one, the first of these that works is
    /// used: the installed one, the host's, the one of a unit made by hand, and a saved or new one.
    async fn credential(
        &self,
        service: &str,
        host: &Host,
        join_token: Option<&JoinToken>,
        call: &Invocation<'_>,
        outcome: &mut Outcome,
    ) -> Result<Credential, Failure> {
        let http = &self.shared.http;
        let sidecar = InstalledSidecar::new(host, service);
        let given = client::token(http, call.environment).context("Error reading the token")?;
        let works = async |token: &Secret<String>| -> Result<bool, Failure> {
            let client = call.client(&with_token(http, Some(token)))?;
            Ok(Access::of(&client, split_service(service).1).await? == Access::Service)
        };
        if given.is_none() || join_token.is_some() {
            if let Some(token) = sidecar.token()?.filter(|_| join_token.is_none())
                && may_send_installed_token(&sidecar, http, call.environment)?
                && works(&token).await?
            {
                return Ok(Credential::Found(Some(token)));
            }
            if let Some(found) = host_token(service, host, http, join_token, call, outcome).await? {
                return Ok(found);
            }
            if let Some(token) = sidecar.manual_token()?
                && http.may_send_service_tokens(call.environment)
                && works(&token).await?
            {
                return Ok(Credential::Found(Some(token)));
            }
        }
        let is_joined = http.as_agent(host, call.environment)?.is_some();
        let obtain = ServiceToken::obtain(service, http, is_joined, call, outcome);
        let ServiceToken { flags, is_planned } = Box::pin(obtain).await?;
        if is_planned {
            return Ok(Credential::Planned);
        }
        // Without either flag the sidecar needs no token, and must not get the environment's.
        if flags.token.is_none() && flags.token_file.is_none() {
            return Ok(Credential::Found(None));
        }
        let token = client::token(&flags, call.environment).context("Error reading the token")?;
        Ok(Credential::Found(token.map(Secret::new)))
    }

    /// Returns the arguments of `consul connect proxy`, separated by spaces.
    fn arguments(
        &self,
        service: &str,
        sidecar: &InstalledSidecar,
        has_token: bool,
        call: &Invocation<'_>,
    ) -> Result<String, Failure> {
        let name = split_service(service).1;
        let address = flag_or_env(&self.shared.http.address, call.environment, "CONSUL_HTTP_ADDR");
        if address.as_deref().is_some_and(|address| address.contains(char::is_whitespace)) {
            return Err(Failure::new("The agent's address has a space; give another -http-addr"));
        }
        let installed = sidecar.argument("log-level")?.unwrap_or_else(|| "warn".to_owned());
        let flags = [
            ("proxy-id", Some(sidecar_id(name))),
            ("namespace", self.shared.http.namespace.clone()),
            ("http-addr", address),
            ("token-file", has_token.then(|| sidecar.token_path())),
            ("log-level", Some(self.shared.log_level.clone().unwrap_or(installed))),
        ];
        let words =
            flags.into_iter().filter_map(|(flag, value)| Some(format!("-{flag}={}", value?)));
        Ok(words.collect::<Vec<_>>().join(" "))
    }
}

/// Asks the servers for the token of `service` on this host, which `join_token` can create.
async fn host_token(
    service: &str,
    host: &Host,
    http: &ClientFlags,
    join_token: Option<&JoinToken>,
    call: &Invocation<'_>,
    outcome: &mut Outcome,
) -> Result<Option<Credential>, Failure> {
    let Some(as_agent) = http.as_agent(host, call.environment)? else {
        return match join_token {
            None => Ok(None),
            Some(_) => Err(Failure::new(
                "-join-token needs this host's running agent; set it up or start it with `consul \
                 cluster join`",
            )),
        };
    };
    let client = call.client(&as_agent)?;
    let path = format!("/v1/cluster/own-host/service/{service}");
    let found = |token: &Value| {
        let secret = token["SecretID"].as_str()?;
        Some(Credential::Found(Some(Secret::new(secret.to_owned()))))
    };
    // Ignore a failure, because servers of 0.4.0 lack the request. A saved token may still work.
    let existing = client.put(&path).fetch::<Value>().await.ok().as_ref().and_then(found);
    let Some(join_token) = join_token else { return Ok(existing) };
    outcome.step(existing.is_none(), format!("Exchange the join token for a token of {service}"));
    if existing.is_some() {
        return Ok(existing);
    }
    let request = client.put(&path).query("dry-run", outcome.is_dry_run().to_string());
    let request = request.bytes(join_token.encode().expose().clone().into_bytes());
    let token: Value = request.fetch().await.context(&format!("Cannot add {service}"))?;
    Ok(found(&token).or_else(|| outcome.is_dry_run().then_some(Credential::Planned)))
}

/// Returns `true` if the servers track this host's tokens, and `token` is not one of them.
async fn is_untracked(
    service: &str,
    token: &Secret<String>,
    host: &Host,
    http: &ClientFlags,
    call: &Invocation<'_>,
) -> Result<bool, Failure> {
    let Some(as_agent) = http.as_agent(host, call.environment)? else { return Ok(false) };
    let client = call.client(&as_agent)?;
    let own = client.put(&format!("/v1/cluster/own-host/service/{service}")).fetch::<Value>().await;
    Ok(own.is_ok_and(|own| own["SecretID"] != token.expose().as_str()))
}

/// Starts the sidecar's unit, in place of one that an operator has made by hand.
async fn start_unit(sidecar: &InstalledSidecar, outcome: &mut Outcome) -> Result<(), Failure> {
    let manual = sidecar.manual_unit();
    if (manual.is_in_use().await || sidecar.manual_token()?.is_some())
        && outcome.step(true, format!("Disable {manual}, and delete its copy of the token"))
    {
        manual.disable().await?;
        sidecar.remove_manual_token()?;
    }
    let unit = sidecar.unit();
    let is_started = unit.is_enabled().await && unit.is_active().await;
    outcome.field("Unit", unit.to_string());
    if outcome.step(!is_started, format!("Start {unit}, now and at every boot")) {
        unit.start().await?;
    }
    Ok(())
}
