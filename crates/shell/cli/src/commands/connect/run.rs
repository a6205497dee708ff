//! `consul connect run`: obtains a service's token, registers the service, and runs its sidecar.

mod diagnosis;
mod local_node;
mod registration;
mod token;

use std::io;

use model::join::{Workloads, split_service};
use syntax::shell::quoted;

use self::registration::Ports;
use self::token::ServiceToken;
use super::proxy::Proxy;
use super::readiness;
use crate::client::flag_or_env;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::has_packaged_units;
use crate::outcome::{Outcome, OutcomeFlags};
use crate::report::{Console, Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Run {
    http: ClientFlags,
    port: Option<u64>,
    upstreams: Vec<String>,
    replace: bool,
    log_level: Option<String>,
    output: OutcomeFlags,
}

impl Subcommand for Run {
    const PAGE: HelpPage = HelpPage {
        path: "connect run",
        synopsis: "Register a service and run its sidecar",
        usage: &["[NAMESPACE/]NAME [options]"],
        about: &[
            "Register a service and its health check with the local agent, and run the built-in \
             proxy as its sidecar until interrupted. For an application on 127.0.0.1:9001:",
            "$ consul connect run api -port 9001",
            "For an application that calls api in the peer east, at 127.0.0.1:9100:",
            "$ consul connect run web -upstream peer:east/api:9100",
            "The sidecar uses the service's token: the one in -token-file, or the one that `consul \
             cluster join` saved. A token with acl:write is used only to create the service's \
             token.",
            "The registration outlives the command. Without -port and -upstream, the command runs \
             the sidecar of an existing registration.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Interspersed;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.optional_uint(
            &mut self.port,
            "port",
            "Port on which the application listens at 127.0.0.1. Omit it for an application that \
             only makes calls.",
        );
        set.list(
            &mut self.upstreams,
            "upstream",
            "Service to call and the loopback port at which the application reaches it, as \
             SERVICE:PORT or peer:PEER/SERVICE:PORT. Can be repeated.",
        );
        set.switch(
            &mut self.replace,
            "replace",
            "Replace a different registration of the service.",
        );
        set.optional_string(
            &mut self.log_level,
            "log-level",
            "string",
            "Log level of the sidecar: trace, debug, info, warn or err. Default: warn.",
        );
        self.output.bind(set);
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let service = self.service(call)?;
        let name = split_service(&service).1;
        let mut outcome = self.output.start()?;
        let log_level = self.log_level.as_deref().unwrap_or("warn");
        log_level.parse::<config::LogLevel>().context("Invalid -log-level")?;
        let ports = Ports::parse(self.port, &self.upstreams)?;
        outcome.field("Service", &*service);

        let token =
            Box::pin(ServiceToken::obtain(&service, &self.http, call, &mut outcome)).await?;
        let client = call.client(&token.flags)?;
        let id = registration::sidecar_id(name);
        let is_running = readiness::is_running(&client, &id).await;
        let request = registration::Request { name, ports, replace: self.replace, is_running };
        let ports = request.apply(&client, &mut outcome).await?;
        outcome.step(!is_running, format!("Run the sidecar of {name}"));
        if outcome.is_dry_run() {
            return Ok(outcome.report());
        }
        if is_running {
            Box::pin(diagnosis::diagnose(&client, name, &ports, &mut outcome)).await?;
            return Ok(outcome.report());
        }

        let mut environment = without_tokens(call.environment);
        let mut invocation = Invocation { args: Vec::new(), environment: &mut environment };
        let proxy = Proxy::registered(&id, token.flags.clone(), log_level);
        let mut proxy = Box::pin(proxy.run(&mut invocation));
        tokio::select! {
            result = &mut proxy => return result,
            result = Box::pin(diagnosis::diagnose(&client, name, &ports, &mut outcome)) => result?,
        }
        client.disconnect();
        let token_file = token.flags.token_file.as_deref().map(quoted);
        suggest_unit(name, token_file.as_deref(), &mut outcome);
        // Keep running even if the report shows a broken upstream or application, because either
        // may start later.
        call.print(&outcome.report());
        call.print_stderr(
            "Running in the foreground; continue in another terminal. Ctrl-C stops it, and the \
             same command starts it again.",
        );
        let flag = token_file.map(|file| format!(" -token-file {file}")).unwrap_or_default();
        Ok(proxy.await?.notice(format!(
            "{name} stays registered with this agent, and is in the catalog while the agent runs. \
             To remove it: consul services deregister -id {name}{flag}"
        )))
    }
}

impl Run {
    /// Returns the service argument in the form that join tokens use, and sets the namespace of
    /// later requests to the service's.
    fn service(&mut self, call: &Invocation<'_>) -> Result<String, Failure> {
        let [service] = call.args.as_slice() else {
            return Err(Failure::new(
                "Name exactly one service, and start its application separately: consul connect \
                 run api -port 9001",
            ));
        };
        let service = match flag_or_env(&self.http.namespace, call.environment, "CONSUL_NAMESPACE")
        {
            Some(namespace) if !service.contains('/') => format!("{namespace}/{service}"),
            _ => service.clone(),
        };
        if let Some((namespace, _)) = service.split_once('/') {
            if self.http.namespace.as_ref().is_some_and(|flag| flag != namespace) {
                return Err(Failure::new(format!("-namespace contradicts {service}; omit it")));
            }
            self.http.namespace = Some(namespace.to_owned());
        }
        let workloads = Workloads { services: vec![service.into()], gateway: false };
        let workloads = workloads.normalized().context("Error")?;
        Ok(workloads.services.iter().map(ToString::to_string).collect())
    }
}

/// Returns the proxy's environment, without the variables that give a token.
///
/// The proxy rereads its token file, and would fall back to the operator's token in those variables
/// if the file became empty.
fn without_tokens(environment: &Environment) -> Environment {
    let mut variables = environment.variables.clone();
    variables
        .retain(|name, _| !name.starts_with("CONSUL_HTTP_TOKEN") && !name.starts_with("CONNECT_"));
    Environment {
        variables,
        stdin: Box::new(io::empty()),
        console: Console::new(Box::new(io::sink()), Box::new(io::sink())),
        directory: environment.directory.clone(),
        list_interfaces: environment.list_interfaces,
    }
}

fn suggest_unit(name: &str, token_file: Option<&str>, outcome: &mut Outcome) {
    if let Some(file) = token_file.filter(|_| has_packaged_units()) {
        outcome.next(
            "To keep the sidecar running under systemd, press Ctrl-C and run",
            format!(
                "sudo install -D -m 600 {file} /etc/consul-sidecar/{name}.token && \
                 sudo systemctl enable --now consul-sidecar@{name}"
            ),
        );
    }
}
