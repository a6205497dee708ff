//! Findings about a CA or a stream secret that more than one cluster can use.

use std::collections::BTreeMap;

use model::{
    PeerName, Str,
    peering::{Finding, TrustBundle},
    tenancy::DEFAULT,
};
use state::{Reader, query::shared_ca::SharedCa};

use super::{
    DiagnosisInput, Findings,
    report::{Report, join_names},
};
use crate::commands::PeeringVerb;

/// The peers of one partition whose trust domain is used more than once. Those of other partitions
/// are left out, because the caller may not be allowed to know them.
#[derive(Debug, Default)]
pub(super) struct SharedCas {
    /// Each with `true` if it spans clusters.
    all: Vec<(SharedCa, bool)>,
    /// Keyed by case-folded peer name.
    identities: BTreeMap<PeerName, Identity>,
    holders: BTreeMap<Identity, Vec<PeerName>>,
}

/// The identity of a cluster, from its certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    /// A position in [`SharedCas::all`].
    ca: usize,
    datacenter: Str,
    partition: String,
}

impl SharedCas {
    pub(super) fn read(reader: &Reader<'_>, local_partition: &Str) -> Self {
        let mut this = Self::default();
        for mut ca in SharedCa::read_all(reader) {
            let spans_clusters = ca.spans_clusters();
            ca.peers.retain(|(bundle, _)| bundle.partition == *local_partition);
            ca.former.retain(|it| it.partition == *local_partition);
            for (bundle, datacenter) in &ca.peers {
                let identity = Identity {
                    ca: this.all.len(),
                    datacenter: datacenter.clone(),
                    partition: partition(bundle).to_ascii_lowercase(),
                };
                this.identities.insert(bundle.peer_name.folded(), identity.clone());
                this.holders.entry(identity).or_default().push(bundle.peer_name.clone());
            }
            this.all.push((ca, spans_clusters));
        }
        this
    }
}

pub(super) fn add_findings(input: &DiagnosisInput<'_>, found: &mut Findings<'_>) {
    let peering = &input.row.peering;
    let peer = &peering.name;
    let secrets = input.store.peering_secrets(&peering.id);
    if secrets.is_some_and(|secrets| secrets.pending.is_some() && secrets.active.is_some()) {
        let report = Report::new("the previous secret is still valid".into()).with_detail(format!(
            "A new token was used, but {peer} has not reconnected with it. Restart its leader."
        ));
        found.add(Finding::PreviousSecretInUse, false, report);
    }
    let shared = &input.overview.shared_cas;
    let Some(identity) = shared.identities.get(&peer.folded()) else { return };
    let datacenter = &identity.datacenter;
    if let Some((ca, true)) = shared.all.get(identity.ca) {
        let former = ca.former.iter().map(|it| Str::from(format!("the former peer {}", it.name)));
        let others = ca.peers.iter().filter(|(other, _)| !other.peer_name.matches(peer));
        let peers = others.map(|(other, _)| other.peer_name.as_shared().clone());
        let peers: Vec<Str> = peers.chain(former).collect();
        let mut names: Vec<&str> = peers.iter().map(|name| &**name).collect();
        names.extend(ca.is_local.then_some("this cluster"));
        names.extend(names.is_empty().then_some("a peer of another partition"));
        let report = Report::new(format!("it shares a CA with {}", join_names(names.iter())));
        found.add_with_remedy(Finding::SharedCa { peers, is_local: ca.is_local }, false, report);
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
    let alike = shared.holders.get(identity).into_iter().flatten().filter(|it| !it.matches(peer));
    let peers: Vec<Str> = alike.map(|other| other.as_shared().clone()).collect();
    if !peers.is_empty() {
        let names = join_names(peers.iter());
        let report =
            Report::new(format!("its services cannot be told apart from those of {names}"))
                .with_detail(
                    "They have one trust domain, datacenter and partition, so an intention for one \
                 admits all. Unless they are one cluster, rename a datacenter and peer again.",
                );
        found.add(Finding::IndistinguishablePeers { peers }, false, report);
    }
}

pub(super) fn add_competing_dialers(reason: &str, found: &mut Findings<'_>) {
    let context = found.context;
    let (location, generate) = if context.is_dialer {
        let command = context.remote_command(PeeringVerb::GenerateToken, "NAME");
        (context.peer, command)
    } else {
        ("", context.local_command(PeeringVerb::GenerateToken))
    };
    let report = Report::new("two clusters appear to use this peering's secret".into())
        .with_detail(format!("Reason: {reason}."))
        .with_lines(context.is_dialer.then(|| context.unknown_name_notice()))
        .with_step("For a new token:", generate, "")
        .at(location);
    found.add_with_remedy(Finding::CompetingDialers { reason: reason.to_owned() }, true, report);
}

fn partition(bundle: &TrustBundle) -> &str {
    if bundle.exported_partition.is_empty() { DEFAULT } else { &bundle.exported_partition }
}
