//! A peer's own findings about a call to one of its services, as the trace gets them.

use model::intention::{Caller, Service};
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};

use crate::{
    authorization::Effect,
    destination::{Facts, Subject, cached_peer_facts},
    links::ServiceRef,
    report::{Code, Finding, Group, Status},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerDecision {
    /// The effect of the peer's intentions on the call. `None` if an earlier hop is broken, so that
    /// the intentions were not reached.
    pub effect: Option<Effect>,
    /// The hops that are not OK.
    pub faults: Vec<Finding>,
}

/// Returns the peer's latest reply about a call, if the token may have it.
pub(super) fn peer_facts(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    from: &ServiceRef,
    to: &ServiceRef,
    port: Option<model::Str>,
) -> Option<(Facts, Subject)> {
    if to.peer.is_local() || !from.is_in_catalog() || !to.is_in_catalog() {
        return None;
    }
    let service = |end: &ServiceRef| Service { name: end.name.clone(), tenancy: end.tenancy() };
    let source = Caller { peer: from.peer.clone(), service: service(from) };
    let subject = Subject { source, destination: service(to), peer: to.peer.clone(), port };
    Some((cached_peer_facts(reader, leader, &subject)?, subject))
}

impl PeerDecision {
    pub(super) fn of(findings: Vec<Finding>) -> Self {
        let intentions = findings.iter().filter(|it| it.code.group() == Group::Intention);
        let effect =
            intentions.max_by_key(|it| it.status.severity()).and_then(|it| match it.status {
                Status::Ok => Some(Effect::Allow),
                Status::Broken => Some(Effect::Deny),
                _ => {
                    matches!(it.code, Code::IntentionL7 | Code::IntentionJwt).then_some(Effect::L7)
                }
            });
        Self { effect, faults: findings.into_iter().filter(|it| it.status != Status::Ok).collect() }
    }
}
