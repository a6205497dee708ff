//! `consul peering addresses`.

use serde_json::json;

use super::{Format, parse_format};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::dialing_peers::{DialingPeer, lacking};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Addresses {
    http: ClientFlags,
    require: Option<String>,
    format: String,
}

impl Subcommand for Addresses {
    const PAGE: HelpPage = HelpPage {
        path: "peering addresses",
        synopsis: "Show the addresses that peers have for this cluster",
        usage: &["[options]"],
        about: &[
            "List the peers that dial this cluster, with the addresses that each has confirmed to \
             the current leader. Before you give up an address, check that all have the new one:",
            "$ consul peering addresses -partition '*' -require hub.example.net:443",
            "A peer whose token was generated with -server-external-addresses dials only those, \
             and so fails this check. Peers that run Consul or a release before 0.6.0 fail it \
             too, because they do not say which kind of token they have.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.optional_string(
            &mut self.require,
            "require",
            "address",
            "Exit with 1 unless there are peers, and each has confirmed this HOST:PORT.",
        );
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let peers = DialingPeer::list(&client).await?;
        let report = match format {
            Format::Json => Report::json(&json!(peers), Layout::Compact),
            Format::Pretty if peers.is_empty() => Report::text("No peer dials this cluster."),
            Format::Pretty => {
                let heading = ["Name", "State", "Confirmed Addresses"].map(str::to_owned);
                Report::text(columns::table(std::iter::once(heading).chain(peers.iter().map(row))))
            }
        };
        let Some(address) = &self.require else { return Ok(report) };
        let problem = match lacking(&peers, address) {
            Some(names) => format!(
                "{address} is not confirmed by {names}; announce it with `-gateway OLD,NEW`, and \
                 keep the old address until they have connected; a peer that may dial only its \
                 token's addresses needs a token without -server-external-addresses, and 0.6.0"
            ),
            None if peers.is_empty() => "No peer was checked; check -partition".to_owned(),
            None => return Ok(report),
        };
        Ok(report.notice(problem).exit(1))
    }
}

fn row(peer: &DialingPeer) -> [String; 3] {
    let addresses = peer.confirmed_addresses.join(", ");
    let addresses = if addresses.is_empty() {
        "unknown".to_owned()
    } else if peer.follows_addresses {
        addresses
    } else {
        format!("{addresses} (may dial only its token's addresses)")
    };
    [peer.label(), peer.state.to_string(), addresses]
}
