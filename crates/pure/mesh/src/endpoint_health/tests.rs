//! A cluster in virtual time, whose endpoints are named by their ports.

mod dials;
mod liveness;
mod requests;

use std::time::Duration;

use model::mesh::traffic::Reason;

use super::*;
use crate::{
    plan::{Cluster, Discovery, Endpoint, EndpointList, Health, Identity, UpstreamTls, mix},
    sidecar::HostPort,
};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn at(port: u16) -> HostPort {
    HostPort { address: "h".into(), port }
}

fn list(weights: &[u16]) -> EndpointList {
    let endpoint = |(port, &weight)| Endpoint {
        address: "h".into(),
        port,
        weight,
        health: Health::Healthy,
        locality: None,
    };
    (0..).zip(weights).map(endpoint).collect()
}

fn import(cluster: &mut Cluster) {
    let identity = Identity::MeshGateway { partition: "default".into() };
    let (sni, spiffe_ids) = Default::default();
    cluster.tls = Some(UpstreamTls::Mutual { identity, peer: "east".into(), sni, spiffe_ids });
}

fn balance(policy: &str) -> impl Fn(&mut Cluster) {
    move |cluster| cluster.load_balancer.get_or_insert_default().policy = policy.into()
}

struct Fixture {
    health: ClusterHealth,
    list: EndpointList,
    now: Duration,
    picks: u64,
}

impl Fixture {
    /// Each endpoint has had one dial of 5 ms, and the time is 1 s.
    fn new(weights: &[u16], configure: impl FnOnce(&mut Cluster)) -> Self {
        let mut cluster = Cluster::new("db".into(), Discovery::Failover(Vec::new()));
        configure(&mut cluster);
        let mut health = ClusterHealth::new(Policy::new(&cluster, false));
        let list = list(weights);
        for endpoint in list.iter() {
            health.record_dial(&endpoint.host_port(), DialEvent::Succeeded, ms(0), ms(5));
        }
        Self { health, list, now: ms(1_000), picks: 0 }
    }

    fn pick(&mut self, choice: Choice<'_>) -> Pick {
        self.picks += 1;
        self.health.pick(&self.list, &Choice { random: mix(self.picks), now: self.now, ..choice })
    }

    /// Returns the ports that get any of many calls.
    fn chosen(&mut self, choice: Choice<'_>) -> Vec<u16> {
        let picks: Vec<_> = (0..100).map(|_| self.pick(choice)).collect();
        let ports = self.list.iter().map(|it| it.port);
        ports.filter(|port| picks.contains(&Pick::Endpoint(at(*port)))).collect()
    }

    fn used(&mut self) -> Vec<u16> {
        self.chosen(Choice::default())
    }

    /// Starts a dial, and advances the time to its event.
    fn dial(&mut self, port: u16, event: DialEvent, millis: u64) -> Dial {
        let started_at = self.now;
        self.now += ms(millis);
        self.health.record_dial(&at(port), event, started_at, self.now);
        Dial { address: at(port), started_at, has_failed: matches!(event, DialEvent::Failed(_)) }
    }

    fn probe(&mut self, port: u16, event: DialEvent, millis: u64) {
        assert!(self.next_probe(port).is_some());
        self.health.record_probe(&at(port), event, self.now, self.now + ms(millis));
        self.now += ms(millis);
    }

    fn next_probe(&mut self, port: u16) -> Option<Duration> {
        self.health.next_probe(&at(port), &self.list, self.now)
    }

    fn effects(&mut self) -> Vec<Effect> {
        self.health.take_effects().into_iter().flatten().map(|(_, effect)| effect).collect()
    }

    fn ejected(&mut self) -> Vec<(Reason, u64)> {
        self.health.ejected(&self.list, self.now).iter().map(|it| (it.reason, it.count)).collect()
    }
}
