//! Merges the findings of many peerings that have the same kind of fault, for `consul doctor`.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName,
    peering::{Diagnosis, Verdict},
};

use crate::{
    basis::{Basis, is_reconnecting},
    cluster::list_names,
    report::Finding,
};

/// Maximum number of peerings with one kind of fault that each keep their own finding.
const MAX_SEPARATE: usize = 3;

/// A finding about one or more peerings.
#[derive(Clone, Debug)]
pub struct PeeringFault {
    /// Case-folded.
    pub peers: BTreeSet<PeerName>,
    pub finding: Finding,
    /// `true` if the peerings have no stream.
    pub is_down: bool,
    pub basis: Basis,
}

impl PeeringFault {
    pub fn new(peer: &PeerName, finding: Finding, is_down: bool) -> Self {
        let basis = Basis::of_peering(&finding.code);
        Self { peers: BTreeSet::from([peer.folded()]), finding, is_down, basis }
    }

    /// Returns `None` if the peering itself needs no action.
    pub fn of(peer: &PeerName, diagnosis: &Diagnosis) -> Option<Self> {
        let is_down = !matches!(diagnosis.verdict, Verdict::Ok | Verdict::Impaired);
        let fault = Self::new(peer, super::finding(diagnosis)?, is_down);
        Some(if is_reconnecting(diagnosis) { Self { basis: Basis::Risk, ..fault } } else { fault })
    }

    /// Returns a number of faults that does not grow with the number of peerings.
    pub fn merge(faults: Vec<Self>) -> Vec<Self> {
        let mut kinds = BTreeMap::<_, Vec<Self>>::new();
        for fault in faults {
            let Finding { code, status, .. } = &fault.finding;
            let kind = (!fault.is_down, code.clone(), status.severity(), fault.basis);
            kinds.entry(kind).or_default().push(fault);
        }
        for alike in kinds.values_mut().filter(|alike| alike.len() > MAX_SEPARATE) {
            let others = alike.split_off(1);
            let Some(mut first) = alike.pop() else { continue };
            first.peers.extend(others.into_iter().flat_map(|it| it.peers));
            first.finding.peering = None;
            let names: Vec<String> = first.peers.iter().map(ToString::to_string).collect();
            let state = if first.is_down { "have no stream" } else { "have this kind of fault" };
            first.finding.summary =
                format!("{} peerings {state}; for example, {}", names.len(), first.finding.summary);
            let line =
                format!("Peers: {}. `consul peering doctor` shows each.", list_names(&names));
            first.finding = first.finding.evidence(line);
            alike.push(first);
        }
        kinds.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Code;

    #[test]
    fn many_sites_that_are_off_give_one_finding_and_hide_no_other_fault() {
        let fault = |number: usize| {
            let code = if number < 90 { Code::PeeringDisconnected } else { Code::PeeringRejected };
            let name = format!("site-{number}");
            PeeringFault::new(&name.as_str().into(), Finding::new(code, name.as_str()), true)
        };
        let merged = PeeringFault::merge((0..92).map(fault).collect());
        let mut found: Vec<_> =
            merged.iter().map(|it| (it.peers.len(), it.finding.summary.as_str())).collect();
        found.sort_unstable();
        let sites = (90, "90 peerings have no stream; for example, site-0");
        assert_eq!(found, [(1, "site-90"), (1, "site-91"), sites]);
    }
}
