//! Runs a sidecar in this process.

use std::io;

use syntax::shell::quoted;
use troubleshoot::commands::tenancy_flags;

use super::diagnosis::{diagnose, registered_tenancy};
use super::registration::sidecar_id;
use super::settings::Ports;
use crate::client::Client;
use crate::client::flags::ClientFlags;
use crate::commands::connect::proxy::Proxy;
use crate::environment::Environment;
use crate::outcome::Outcome;
use crate::report::{Console, Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

pub(super) struct Foreground<'a> {
    pub(super) name: &'a str,
    pub(super) ports: &'a Ports,
    /// Flags that select the sidecar's token.
    pub(super) http: &'a ClientFlags,
    pub(super) log_level: &'a str,
    /// The command that keeps the sidecar running under systemd instead, if there is one.
    pub(super) install: Option<String>,
}

impl Foreground<'_> {
    /// Prints the report once the sidecar works, and runs until it is interrupted.
    pub(super) async fn run(
        self,
        call: &mut Invocation<'_>,
        client: &Client,
        mut outcome: Outcome,
    ) -> Result<Report, Failure> {
        let Self { name, ports, http, log_level, install } = self;
        let [partition, namespace] = registered_tenancy(client, name).await?;
        let tenancy = tenancy_flags(&partition, &namespace);
        let mut environment = without_tokens(call.environment);
        let mut invocation = Invocation { args: Vec::new(), environment: &mut environment };
        let proxy = Proxy::registered(&sidecar_id(name), http.clone(), log_level);
        let mut proxy = Box::pin(proxy.run(&mut invocation));
        tokio::select! {
            result = &mut proxy => return result,
            result = Box::pin(diagnose(client, name, ports, &mut outcome)) => result?,
        }
        client.disconnect();
        if let Some(command) = install {
            outcome
                .next("To keep the sidecar running under systemd, press Ctrl-C and run", command);
        }
        // Keep running even if the report shows a broken upstream or application, because either
        // may start later.
        call.print(&outcome.report());
        call.print_stderr(
            "Running in the foreground; continue in another terminal. Ctrl-C stops it, and the \
             same command starts it again.",
        );
        let flag = http.token_file.as_deref().map(|file| format!(" -token-file {}", quoted(file)));
        Ok(proxy.await?.notice(format!(
            "{name} stays registered with this agent, and is in the catalog while the agent runs. \
             To remove it: consul services deregister -id {name}{}{tenancy}",
            flag.unwrap_or_default()
        )))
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
