//! `consul join` and `consul force-leave`: change the cluster's membership.

use std::collections::BTreeSet;

use syntax::sanitize::redact_tokens;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Join {
    http: ClientFlags,
    wan: bool,
}

impl Subcommand for Join {
    const PAGE: HelpPage = HelpPage {
        path: "join",
        synopsis: "Join the agent to a cluster",
        usage: &["[options] ADDRESS..."],
        about: &[
            "Join the agent to a cluster by contacting existing members at the given addresses. \
             The command succeeds if at least one of them responds.",
            "$ consul join 10.0.0.2 10.0.0.3",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.switch(
            &mut self.wan,
            "wan",
            "Join the WAN gossip pool, which only lists servers. To connect datacenters, use \
             cluster peering.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if call.args.is_empty() {
            return Err(Failure::new("At least one address to join must be specified."));
        }
        if call.args.iter().any(|address| redact_tokens(address) != *address) {
            return Err(Failure::new(
                "`consul join` takes addresses, but this is a token; use a join token with \
                 `consul cluster join`, and a peering token with `consul peering establish`",
            ));
        }
        let client = call.client(&self.http)?;
        let wan = if self.wan { "1" } else { "" };
        let mut joined = 0;
        let mut warnings = BTreeSet::new();
        for address in call.args.clone() {
            let request = client.put(&format!("/v1/agent/join/{address}")).query_if_set("wan", wan);
            match request.send_ok().await {
                Ok(response) => {
                    joined += 1;
                    warnings.extend(response.warnings().map(str::to_owned));
                }
                Err(error) => {
                    call.print_stderr(&format!("Error joining address '{address}': {error}"))
                }
            }
        }
        match joined {
            0 => Err(Failure::new("Failed to join any nodes.")),
            _ => Ok(Report::text(format!(
                "Successfully joined cluster by contacting {joined} nodes."
            ))
            .warnings(warnings.iter().map(String::as_str))),
        }
    }
}

#[derive(Default)]
pub(crate) struct ForceLeave {
    http: ClientFlags,
    prune: bool,
    wan: bool,
}

impl Subcommand for ForceLeave {
    const PAGE: HelpPage = HelpPage {
        path: "force-leave",
        synopsis: "Force a failed member into the \"left\" state",
        usage: &["[options] NODE"],
        about: &[
            "Force a failed member into the `left` state, so that the cluster stops trying to \
             reconnect to it. Use this command for nodes that are permanently out of service. It \
             fails for a living member: run `consul leave` there, or stop that agent first.",
            "$ consul force-leave old-node",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.switch(&mut self.prune, "prune", "Also remove the member from the member list.");
        set.switch(&mut self.wan, "wan", "Force the member to leave only the WAN gossip pool.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let [node] = call.args.as_slice() else {
            return Err(Failure::new("A single node name must be specified to force leave."));
        };
        let flag_value = |flag: bool| if flag { "1" } else { "" };
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/agent/force-leave/{node}"));
        let request = request.query_if_set("prune", flag_value(self.prune));
        let request = request.query_if_set("wan", flag_value(self.wan));
        let response = request.send_ok().await.context("Error force leaving")?;
        Ok(Report::silent().warnings(response.warnings()))
    }
}
