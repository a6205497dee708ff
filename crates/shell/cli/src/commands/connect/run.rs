//! `consul connect run`: obtains a service's token, registers the service, and runs its sidecar.
//! `connect install` and `uninstall` share its steps.

mod application_ports;
mod diagnosis;
mod flags;
mod foreground;
mod install;
mod list;
mod local_node;
mod protocol;
mod registration;
mod settings;
mod token;
mod uninstall;
mod upstream;

use model::join::split_service;

pub(crate) use self::install::Install;
pub(crate) use self::list::{HostServices, List};
pub(crate) use self::uninstall::{Uninstall, warn_of_kept_token};

use self::flags::{ServiceFlags, service_argument};
use self::foreground::Foreground;
use self::token::ServiceToken;
use super::readiness;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::has_packaged_units;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const USAGE: &str = ", and start its application separately: consul connect run api -port 9001";

#[derive(Default)]
pub(crate) struct Run(ServiceFlags);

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
            "For an application with two ports, and a caller of the second:",
            "$ consul connect run api -port http=9001 -port grpc=9002",
            "$ consul connect run web -upstream api:9101:grpc",
            "The sidecar uses the service's token: the one in -token-file, or the one that `consul \
             cluster join` saved. A token with acl:write is used only to create the service's \
             token.",
            "The registration outlives the command. Without -port and -upstream, the command runs \
             the sidecar of an existing registration. `consul connect install` keeps a sidecar \
             running instead.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Interspersed;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.0.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let Self(mut flags) = self;
        let service = service_argument(&mut flags.http, call, USAGE)?;
        let name = split_service(&service).1;
        let mut outcome = flags.output.start()?;
        let change = Box::pin(flags.supported_change(call)).await?;
        outcome.field("Service", &*service);
        Box::pin(call.client(&flags.http)?.require_agent_partition()).await.context("Error")?;

        let obtain = ServiceToken::obtain(&service, &flags.http, false, call, &mut outcome);
        let token = Box::pin(obtain).await?;
        let client = call.client(&token.flags)?;
        let is_running = readiness::is_running(&client, &registration::sidecar_id(name)).await;
        let replace = flags.replace;
        let protocol = flags.protocol.as_deref();
        let request =
            registration::Request { name, change, protocol, merges: false, replace, is_running };
        let ports = Box::pin(request.apply(&client, &mut outcome)).await?;
        if outcome.step(!is_running, format!("Run the sidecar of {name}")) {
            let install =
                has_packaged_units().then(|| format!("sudo consul connect install {service}"));
            let log_level = flags.log_level();
            let foreground =
                Foreground { name, ports: &ports, http: &token.flags, log_level, install };
            return Box::pin(foreground.run(call, &client, outcome)).await;
        }
        if !outcome.is_dry_run() {
            Box::pin(diagnosis::diagnose(&client, name, &ports, &mut outcome)).await?;
        }
        Ok(outcome.report())
    }
}
