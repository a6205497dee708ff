//! Renders findings about a CA or a stream secret that more than one cluster can use.

use model::peering::Finding;

use super::{Report, ReportContext, join_names};

pub(super) fn render_finding(finding: &Finding, context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    match finding {
        Finding::CompetingDialers { reason } => {
            let generate = if context.is_dialer {
                format!("{} -name {}", context.remote_command("generate-token"), context.local_name)
            } else {
                context.local_command("generate-token")
            };
            let location = if context.is_dialer { format!("on {peer}") } else { "here".to_owned() };
            Report::new("two clusters appear to use this peering's secret".into())
                .with_detail(format!("Reason: {reason}."))
                .with_detail(
                    "If one is a restored copy, stop it, or restore it with -omit-dialing-peerings.",
                )
                .with_detail("Establishing the peering again in one cluster locks out the other.")
                .with_step_at("For a new token:", &location, generate)
        }
        Finding::PreviousSecretInUse => Report::new("the previous secret is still valid".into())
            .with_detail(format!(
                "A new token was used, but {peer} has not reconnected with it. Restart its leader."
            )),
        Finding::SharedCa { peers, is_local } => {
            let mut names: Vec<&str> = peers.iter().map(|name| &**name).collect();
            names.extend(is_local.then_some("this cluster"));
            if names.is_empty() {
                names.push("a peer of another partition");
            }
            Report::new(format!("it shares a CA with {}", join_names(names.into_iter())))
                .with_detail(
                    "Callers are told apart by datacenter, but clusters with one CA key can \
                     impersonate each other.",
                )
        }
        Finding::IndistinguishablePeers { peers } => {
            let peers = join_names(peers.iter().map(|name| &**name));
            Report::new(format!("its services cannot be told apart from those of {peers}"))
                .with_detail(
                    "They have one trust domain, datacenter and partition, so an intention for one \
                 admits all. Unless they are one cluster, rename a datacenter and peer again.",
                )
        }
        Finding::UnidentifiablePeer => {
            Report::new(format!("calls from {peer} cannot be attributed to it")).with_detail(
                "It shares a CA, and its datacenter is unknown or has this cluster's name. Give it \
                 a datacenter name of its own, and establish the peering again.",
            )
        }
        _ => Report::default(),
    }
}
