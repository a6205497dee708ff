//! `consul connect`: service mesh commands.

mod ca_get_config;
mod ca_set_config;
mod effective_ca_config;
mod envoy;
mod expose;
mod gateway;
mod host_gateway;
pub(super) mod lookup;
pub(super) mod named_ports;
mod proxy;
mod readiness;
mod redirect_traffic;
mod reload;
mod run;
mod slashed_name;

pub(crate) use ca_get_config::CaGetConfig;
pub(crate) use ca_set_config::CaSetConfig;
pub(crate) use envoy::Envoy;
pub(crate) use expose::Expose;
pub(crate) use host_gateway::HostGateway;
pub(crate) use proxy::Proxy;
pub(crate) use redirect_traffic::RedirectTraffic;
pub(crate) use reload::Reload;
pub(crate) use run::{HostServices, Install, List, Run, Uninstall, warn_of_kept_token};

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "connect",
    synopsis: "Add services to the mesh, run gateways, and manage its CA",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Add an application that listens on port 9001 to the service mesh. `run` keeps its sidecar \
         in the foreground, and `install` also starts it at every boot:",
        "$ consul connect run api -port 9001",
        "Allow web to call api, and give web a local port that leads there:",
        "$ consul intention create web api",
        "$ consul connect run web -upstream api:9100",
        "$ curl http://127.0.0.1:9100/",
        "Next, see `consul help peering` for calls between clusters.",
    ],
};

pub(crate) const CA: HelpPage = HelpPage {
    path: "connect ca",
    synopsis: "Manage the service mesh certificate authority",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Show or update the configuration of the certificate authority (CA) that issues the \
         service mesh's certificates:",
        "$ consul connect ca get-config",
    ],
};
