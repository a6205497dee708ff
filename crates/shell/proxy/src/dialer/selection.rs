//! The choice of an endpoint across the members of a failover cluster, and the race of a call's
//! dials.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use mesh::{
    ApplicationAddress,
    endpoint_health::{Choice, Dial, Pick},
    plan::Discovery,
};
use model::Str;
use tokio::time::timeout;

use super::{DialError, Dialer};
use crate::{
    cluster::{Cluster, Clusters, Target, now},
    flows::FlowStats,
};

/// Interval at which a call with a pending dial considers another.
const RACE_INTERVAL: Duration = Duration::from_millis(90);

/// The properties of a call that its endpoint depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Selection<'s> {
    pub(crate) cluster: &'s str,
    pub(crate) hash: Option<u64>,
    /// The endpoints of a request's earlier attempts.
    pub(crate) retried: &'s [Target],
    /// The server name of a connection whose TLS passes through.
    pub(crate) passthrough_name: Option<&'s str>,
    /// The flow that reports the endpoints which the call avoids.
    pub(crate) flow: Option<&'s FlowStats>,
}

/// The dials of one call, each with the name of its cluster.
#[derive(Debug, Default)]
pub(crate) struct Dials(Vec<(Str, Dial)>);

impl Dials {
    pub(crate) fn add(&mut self, target: &Target) {
        if let Some(address) = target.host_port().cloned() {
            let dial = Dial { address, started_at: now(), has_failed: false };
            self.0.push((target.name().clone(), dial));
        }
    }

    /// Marks the oldest pending dial of `target` as failed, or all of them.
    pub(crate) fn fail(&mut self, target: &Target, includes_later: bool) {
        let pending = self.0.iter_mut().filter(|(cluster, dial)| {
            cluster == target.name()
                && Some(&dial.address) == target.host_port()
                && !dial.has_failed
        });
        for (_, dial) in pending.take(if includes_later { usize::MAX } else { 1 }) {
            dial.has_failed = true;
        }
    }

    fn remove_last(&mut self, target: &Target) {
        let is_match = |(cluster, dial): &(Str, Dial)| {
            cluster == target.name() && Some(&dial.address) == target.host_port()
        };
        if let Some(index) = self.0.iter().rposition(is_match) {
            self.0.remove(index);
        }
    }

    fn have_all_failed(&self) -> bool {
        self.0.iter().all(|(_, dial)| dial.has_failed)
    }
}

impl Dialer {
    /// Chooses the first endpoint of a call.
    pub(crate) fn select(&self, selection: &Selection<'_>) -> Result<Target, DialError> {
        self.select_after(selection, &Dials::default()).ok_or_else(|| {
            let clusters = self.clusters();
            let name = selection.cluster;
            let Some(cluster) = clusters.get(name) else {
                return DialError::Unavailable(format!("{name} is no longer configured"));
            };
            let reason = unavailable_reason(cluster, &clusters);
            cluster.stats.unavailable.increment();
            let description = &cluster.config.description;
            self.failures.warn(format_args!("cannot reach {description}: {reason}"));
            DialError::Unavailable(reason)
        })
    }

    /// Returns the endpoint that a call should dial now, if any.
    pub(crate) fn select_after(&self, selection: &Selection<'_>, dials: &Dials) -> Option<Target> {
        let clusters = self.clusters();
        let cluster = clusters.get(selection.cluster)?;
        for is_last_resort in [false, true] {
            for member in members(cluster, &clusters).filter(|it| it.has_usable_tls()) {
                let target = |address| Target { cluster: Arc::clone(member), address };
                if let Discovery::Application(address) = &member.config.discovery {
                    return dials.0.is_empty().then(|| target(address.clone()));
                }
                match self.pick(member, selection, dials, is_last_resort) {
                    Some(Pick::Endpoint(to)) => return Some(target(ApplicationAddress::Tcp(to))),
                    Some(Pick::Wait) => return None,
                    Some(Pick::Exhausted) | None => {}
                }
            }
        }
        None
    }

    fn pick(
        &self,
        member: &Arc<Cluster>,
        selection: &Selection<'_>,
        dials: &Dials,
        is_last_resort: bool,
    ) -> Option<Pick> {
        let health = member.health.as_ref()?;
        if let Some(name) = selection.passthrough_name {
            name.clone_into(&mut health.passthrough_name.lock());
        }
        let dials = dials.0.iter().filter(|(cluster, _)| *cluster == member.name);
        let retried = selection.retried.iter().filter(|it| *it.name() == member.name);
        let choice = Choice {
            hash: selection.hash,
            dials: &dials.map(|(_, dial)| dial.clone()).collect::<Vec<_>>(),
            retried: &retried.filter_map(Target::host_port).cloned().collect::<Vec<_>>(),
            is_last_resort,
            random: rand::random(),
            now: now(),
        };
        let list = &health.endpoints.get().endpoints;
        let (pick, avoids_any) =
            self.monitor.update(member, |state| (state.pick(list, &choice), state.avoids_any()))?;
        if let Some(flow) = selection.flow.filter(|_| avoids_any) {
            flow.watch(health);
        }
        Some(pick)
    }

    /// Returns `true` if a gateway has an endpoint for `cluster` that it has not ejected.
    pub(crate) fn accepts_probe(&self, cluster: &str) -> bool {
        let clusters = self.clusters();
        let accepts = |member: &Arc<Cluster>| {
            let list = &member.health.as_ref()?.endpoints.get().endpoints;
            self.monitor.update(member, |state| state.accepts_probe(list, now()))
        };
        let mut members = clusters.get(cluster).into_iter().flat_map(|it| members(it, &clusters));
        members.any(|member| accepts(member) == Some(true))
    }

    /// Runs `dial` for `first`, and for other endpoints while all dials are late or have failed.
    /// The losers are dropped before their handshakes end, so that no sidecar admits them.
    /// The second argument of `dial` is `true` while an earlier dial is pending.
    pub(crate) async fn race<T, F: Future<Output = Result<T, DialError>>>(
        &self,
        selection: &Selection<'_>,
        first: Target,
        dial: impl Fn(Target, bool) -> F,
    ) -> (Target, Result<T, DialError>) {
        if first.cluster.health.is_none() {
            return (first.clone(), dial(first, false).await);
        }
        let mut dials = Dials::default();
        let mut running = FuturesUnordered::new();
        let mut next = Some(first);
        loop {
            if let Some(target) = next {
                let has_rival = !dials.have_all_failed();
                dials.add(&target);
                running.push(dial(target.clone(), has_rival).map(move |result| (target, result)));
            }
            let ended = timeout(RACE_INTERVAL, running.next()).await.ok().flatten();
            next = match ended {
                None => self.select_after(selection, &dials),
                Some((ref target, Err(ref error @ DialError::Failed(_)))) => {
                    // Further dials of an endpoint do not extend its connect timeout.
                    dials.fail(target, error.is_timeout());
                    self.select_after(selection, &dials)
                }
                // A limit is no reason for a failover. Try again while another dial is pending.
                Some((ref target, Err(DialError::Overflow))) => {
                    dials.remove_last(target);
                    None
                }
                Some(outcome) => return outcome,
            };
            if let Some(failure) = ended.filter(|_| next.is_none() && dials.have_all_failed()) {
                return failure;
            }
        }
    }
}

/// Returns the members of a failover cluster in their order, or else the cluster itself.
fn members<'c>(
    cluster: &'c Arc<Cluster>,
    clusters: &'c Clusters,
) -> impl Iterator<Item = &'c Arc<Cluster>> {
    let names = match &cluster.config.discovery {
        Discovery::Failover(names) => &names[..],
        _ => &[],
    };
    let own = names.is_empty().then_some(cluster);
    own.into_iter().chain(names.iter().filter_map(|name| clusters.get(name)))
}

fn unavailable_reason(cluster: &Arc<Cluster>, clusters: &Clusters) -> String {
    let reasons = members(cluster, clusters).map(|member| {
        if Arc::ptr_eq(member, cluster) {
            member.unavailable_reason()
        } else {
            format!("{}: {}", member.config.description, member.unavailable_reason())
        }
    });
    reasons.collect::<Vec<_>>().join("; ")
}
