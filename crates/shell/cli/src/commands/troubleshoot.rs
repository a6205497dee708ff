//! `consul troubleshoot`: diagnoses the service mesh.

mod call;
mod changes;
mod ports;
mod proxies;
mod proxy;
mod source;
mod traffic;
mod upstreams;

pub(crate) use call::Call;
pub(crate) use changes::Changes;
pub(crate) use ports::Ports;
pub(crate) use proxies::Proxies;
pub(crate) use proxy::Proxy;
pub(crate) use traffic::Traffic;
pub(crate) use upstreams::Upstreams;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "troubleshoot",
    synopsis: "Troubleshoot calls and proxies in the service mesh",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Find the cause of a problem in the service mesh. To follow a call from one service to \
         another, also across a peering:",
        "$ consul troubleshoot call web peer:east/api",
        "To see the rate, success and latency of the calls between services:",
        "$ consul troubleshoot traffic",
        "To see what changed recently:",
        "$ consul troubleshoot changes",
        "To check every sidecar and gateway of the cluster:",
        "$ consul troubleshoot proxies",
        "To list the upstreams of a local Envoy, and check one of them:",
        "$ consul troubleshoot upstreams",
        "$ consul troubleshoot proxy -upstream-envoy-id db",
    ],
};
