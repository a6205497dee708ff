//! `consul leave`.

use rustix::process::geteuid;

use crate::client::ClientError;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::{Host, has_packaged_units};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand, help_page};

const USE_SUDO: &str = "\nIf `consul cluster init` or `join` set up this host, use sudo.";

#[derive(Default)]
pub(crate) struct Leave {
    http: ClientFlags,
    force: bool,
}

impl Subcommand for Leave {
    const PAGE: HelpPage = HelpPage {
        path: "leave",
        synopsis: "Gracefully leave the cluster and stop the agent",
        usage: &["[options]"],
        about: &[
            "Make the agent leave the cluster gracefully and shut down. Other members then \
             report its status as `left` instead of `failed`.",
            "A server first hands over leadership and is removed from the Raft configuration. It \
             refuses to leave if the remaining servers would have no quorum.",
            "On a host that `consul cluster init` or `join` set up, the host's administrator needs \
             no token; with systemd, use sudo. The host can return. `consul cluster leave` removes \
             it for good.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.switch(
            &mut self.force,
            "force",
            "Leave even if the remaining servers would have no quorum.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            // A stray argument may be meant as a node name; fail rather than stop the wrong agent.
            let text = format!("Error found unexpected args: [{}]", call.args.join(" "));
            return Ok(Report::text(help_page::<Self>().trim_end()).notice(text).exit(1));
        }
        let mut client = call.client(&self.http)?;
        let mut remedy = "";
        if !self.http.gives_token(call.environment) && !client.has_token() {
            let hosts = [false, true].map(|foreground| Host::detect(call.environment, foreground));
            let as_agent = |host: &Host| self.http.as_agent(host, call.environment).ok()?;
            match hosts.iter().flatten().find_map(as_agent) {
                Some(flags) => client = call.client(&flags)?,
                None if has_packaged_units() && !geteuid().is_root() => remedy = USE_SUDO,
                None => {}
            }
        }
        let force = if self.force { "1" } else { "" };
        let result = client.put("/v1/agent/leave").query_if_set("force", force).send_ok().await;
        let is_denied = matches!(result, Err(ClientError::Status { code: 403, .. }));
        result
            .context("Error leaving")
            .map_err(|it| it.append(if is_denied { remedy } else { "" }))?;
        Ok(Report::text("Graceful leave complete"))
    }
}
