//! Findings about a CA or a stream secret that more than one cluster can use.

use model::{
    Str,
    peering::{Finding, TrustBundle},
    tenancy::DEFAULT,
};
use state::{Reader, query::shared_ca::SharedCa};

use super::{
    DiagnosisInput, Findings,
    report::{Report, join_names},
};

pub(super) fn add_findings(
    reader: &Reader<'_>,
    input: &DiagnosisInput<'_>,
    found: &mut Findings<'_>,
) {
    let peering = &input.row.peering;
    let peer = &peering.name;
    let secrets = input.store.peering_secrets(&peering.id);
    if secrets.is_some_and(|secrets| secrets.pending.is_some() && secrets.active.is_some()) {
        let report = Report::new("the previous secret is still valid".into()).with_detail(format!(
            "A new token was used, but {peer} has not reconnected with it. Restart its leader."
        ));
        found.add(Finding::PreviousSecretInUse, false, report);
    }
    for ca in SharedCa::read_all(reader) {
        // Name only the peers of this partition, because the caller may not be allowed to know
        // those of other partitions.
        let visible = ca.peers.iter().filter(|(bundle, _)| bundle.partition == peering.partition);
        let (this, others): (Vec<_>, Vec<_>) =
            visible.partition(|(bundle, _)| bundle.peer_name.matches(&peering.name));
        let Some((bundle, datacenter)) = this.first() else { continue };
        if ca.spans_clusters() {
            let former = ca.former.iter().filter(|it| it.partition == peering.partition);
            let former = former.map(|it| Str::from(format!("the former peer {}", it.name)));
            let peers = others.iter().map(|(other, _)| other.peer_name.as_shared().clone());
            let peers: Vec<Str> = peers.chain(former).collect();
            let mut names: Vec<&str> = peers.iter().map(|name| &**name).collect();
            names.extend(ca.is_local.then_some("this cluster"));
            names.extend(names.is_empty().then_some("a peer of another partition"));
            let report = Report::new(format!("it shares a CA with {}", join_names(names.iter())));
            found.add_with_remedy(
                Finding::SharedCa { peers, is_local: ca.is_local },
                false,
                report,
            );
            if datacenter.is_empty()
                || (ca.is_local && datacenter.eq_ignore_ascii_case(input.local_name))
            {
                let report = Report::new(format!("calls from {peer} cannot be attributed to it")).with_detail(
                    "It shares a CA, and its datacenter is unknown or has this cluster's name. Give \
                     it a datacenter name of its own, and establish the peering again.",
                );
                found.add(Finding::UnidentifiablePeer, true, report);
            }
        }
        let alike = others.iter().filter(|(other, its_datacenter)| {
            its_datacenter == datacenter && partition(other).eq_ignore_ascii_case(partition(bundle))
        });
        let peers: Vec<Str> = alike.map(|(other, _)| other.peer_name.clone().into()).collect();
        if !peers.is_empty() {
            let names = join_names(peers.iter());
            let report = Report::new(format!(
                "its services cannot be told apart from those of {names}"
            ))
            .with_detail(
                "They have one trust domain, datacenter and partition, so an intention for one \
                 admits all. Unless they are one cluster, rename a datacenter and peer again.",
            );
            found.add(Finding::IndistinguishablePeers { peers }, false, report);
        }
    }
}

pub(super) fn add_competing_dialers(reason: &str, found: &mut Findings<'_>) {
    let context = found.context;
    let (location, generate) = if context.is_dialer {
        let command = context.remote_command("generate-token");
        (format!("on {}", context.peer), format!("{command} -name {}", context.local_name))
    } else {
        ("here".to_owned(), context.local_command("generate-token"))
    };
    let report = Report::new("two clusters appear to use this peering's secret".into())
        .with_detail(format!("Reason: {reason}."))
        .with_step("For a new token:", generate, "")
        .at(&location);
    found.add_with_remedy(Finding::CompetingDialers { reason: reason.to_owned() }, true, report);
}

fn partition(bundle: &TrustBundle) -> &str {
    if bundle.exported_partition.is_empty() { DEFAULT } else { &bundle.exported_partition }
}
