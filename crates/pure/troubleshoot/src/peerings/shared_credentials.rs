//! Findings about a CA or a stream secret that more than one cluster can use.

use model::{
    Str,
    peering::{Finding, TrustBundle},
    tenancy::DEFAULT,
};
use state::{Reader, query::shared_ca::SharedCa};

use super::{DiagnosisInput, Findings};

pub(super) fn add_findings(reader: &Reader<'_>, input: &DiagnosisInput<'_>, found: &mut Findings) {
    let peering = &input.row.peering;
    let secrets = input.store.peering_secrets(&peering.id);
    if secrets.is_some_and(|secrets| secrets.pending.is_some() && secrets.active.is_some()) {
        found.inconclusive.push(Finding::PreviousSecretInUse);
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
            let peers = peers.chain(former).collect();
            found.inconclusive.push(Finding::SharedCa { peers, is_local: ca.is_local });
            let is_ours = ca.is_local && datacenter.eq_ignore_ascii_case(input.local_name);
            found
                .conclusive
                .extend((is_ours || datacenter.is_empty()).then_some(Finding::UnidentifiablePeer));
        }
        let alike = others.iter().filter(|(other, its_datacenter)| {
            its_datacenter == datacenter && partition(other).eq_ignore_ascii_case(partition(bundle))
        });
        let peers: Vec<_> = alike.map(|(other, _)| other.peer_name.clone().into()).collect();
        if !peers.is_empty() {
            found.inconclusive.push(Finding::IndistinguishablePeers { peers });
        }
    }
}

fn partition(bundle: &TrustBundle) -> &str {
    if bundle.exported_partition.is_empty() { DEFAULT } else { &bundle.exported_partition }
}
