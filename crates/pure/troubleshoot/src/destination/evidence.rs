//! Adds what proxies and agents observe to the facts that the store gives.

use std::time::Duration;

use model::{
    PeerName,
    intention::{Caller, Service},
    mesh::traffic::{Direction, Flow, FlowEnd, Reason},
};
use state::{Reader, query::LeaderView};

use super::{
    clues::Clue,
    facts::{Access, Facts, Target},
    observations::{Observation, Observations},
    proxies::{PathKind, Proxies, Proxy},
    reachability::{GatewayDials, Reachability},
    wording::{Subject, service_in},
};
use crate::{
    observed::{may_read, proxy_traffic},
    ports::may_include,
    traffic::Hop,
};

impl Facts {
    /// Returns the source's recent calls at each proxy, and failed calls of unknown sources.
    pub fn flows(&self) -> impl Iterator<Item = (Hop, &Flow)> + Clone {
        self.observations.listed.iter().map(|it| {
            let is_gateway = it.kind == PathKind::MeshGateway;
            (if is_gateway { Hop::Gateway } else { Hop::Destination }, &it.flow)
        })
    }

    /// Drops the calls that an earlier release has reported for the default port, if `subject`
    /// names a port.
    #[must_use]
    pub fn about(mut self, subject: &Subject) -> Self {
        if subject.port.is_some() && !self.is_about_port {
            self.observations = Observations::default();
        }
        self
    }

    /// Returns `true` if [`Self::flows`] has every call that reached the destination.
    pub const fn is_reporting(&self) -> bool {
        self.observations.is_complete
    }

    /// Returns `true` if the source's calls pass through mesh gateways of the destination.
    pub const fn has_gateways(&self) -> bool {
        self.gateways.in_service > 0
    }

    /// Returns `true` if the intentions deny every call of the source to one of the targets.
    pub(crate) fn forbids_source(&self) -> bool {
        self.targets.iter().any(|target| target.access.is_some() && !target.admits_source())
    }

    /// Returns `true` if an intention of one of the targets names the source, and denies it.
    pub(crate) fn denies_source_by_name(&self) -> bool {
        self.targets.iter().filter_map(|it| it.access.as_ref()).any(Access::denies_by_name)
    }

    /// Returns the facts with `elapsed` added to the age of each call and error.
    #[must_use]
    pub fn aged(mut self, elapsed: Duration) -> Self {
        for flow in self.observations.listed.iter_mut().map(|it| &mut it.flow) {
            flow.last_call_age = flow.last_call_age.saturating_add(elapsed);
            if let Some(error) = &mut flow.last_error {
                error.age = error.age.saturating_add(elapsed);
            }
        }
        self
    }

    pub fn record_reachability(&mut self, reachability: Reachability) {
        self.reachability = reachability;
    }

    /// Lists the test connections from the mesh gateways to the targets that admit the source. A
    /// source that the intentions deny must not cause a connection, or learn its result.
    pub(super) fn gateway_dials(&self, proxies: &Proxies) -> GatewayDials {
        let targets =
            self.targets.iter().zip(&proxies.targets).filter(|(it, _)| it.admits_source());
        let endpoints =
            targets.flat_map(|(target, all)| all.iter().map(|it| (it, target.is_destination)));
        GatewayDials::new(&proxies.gateways, endpoints)
    }

    pub(super) fn observe(
        &mut self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        (caller, destination, port): (&Caller, &Service, Option<&str>),
        proxies: &Proxies,
    ) {
        let Service { name, tenancy } = &caller.service;
        let is_local = caller.peer.is_local();
        let partition = if is_local { &tenancy.partition } else { &self.partition };
        let source = FlowEnd::new(&caller.peer, partition, &tenancy.namespace, name);
        let observer = Observer { reader, leader, source: &source, port };
        let mut all = Vec::new();
        let is_admitted = self.targets.iter().any(Target::admits_source);
        for gateway in &proxies.gateways {
            all.extend(observer.read(gateway, destination, true, is_admitted).0);
        }
        let mut is_complete = may_read(reader, &source);
        for (target, proxies) in self.targets.iter().zip(&proxies.targets) {
            is_complete &= !target.paths.is_hidden;
            let Some(name) = &target.name else { continue };
            let service = service_in(&self.partition, name);
            for proxy in proxies {
                let is_admitted = is_local || target.admits_source();
                let (seen, is_reporting) =
                    observer.read(proxy, &service, target.is_destination, is_admitted);
                is_complete &= is_reporting || !proxy.is_in_service;
                all.extend(seen);
            }
        }
        self.observations = Observations::new(all, is_complete);
    }
}

struct Observer<'a, 's> {
    reader: &'a Reader<'s>,
    leader: &'a dyn LeaderView,
    source: &'a FlowEnd,
    port: Option<&'a str>,
}

impl Observer<'_, '_> {
    /// Returns the calls to `service` at `proxy`, and whether the proxy reports all of its calls.
    fn read(
        &self,
        proxy: &Proxy,
        service: &Service,
        is_destination: bool,
        is_admitted: bool,
    ) -> (Vec<Observation>, bool) {
        let Some(traffic) = proxy_traffic(self.reader, self.leader, &proxy.row) else {
            return (Vec::new(), false);
        };
        let Service { name, tenancy } = service;
        let end = FlowEnd::new(&PeerName::local(), &tenancy.partition, &tenancy.namespace, name);
        let flows = traffic.flows.into_iter().filter(|flow| {
            let is_wanted = match &flow.key.source {
                Some(source) => source.matches(self.source),
                None => is_admitted && (flow.latest.failed() > 0 || !flow.failed_dials.is_empty()),
            };
            let is_to_service = match &flow.key.destination {
                Some(destination) => destination.matches(&end),
                None => {
                    proxy.kind == PathKind::Sidecar || flow.latest.failed_for(Reason::FileLimit) > 0
                }
            };
            flow.key.direction == Direction::Inbound
                && is_wanted
                && is_to_service
                && may_include(&flow.key, proxy.kind == PathKind::MeshGateway, self.port)
        });
        let observations = flows.map(|flow| Observation {
            kind: proxy.kind,
            node: proxy.row.node.node.clone(),
            is_replicated: proxy.is_replicated && is_destination,
            is_destination,
            service: Some(end.service.clone()),
            clues: (flow.latest.failures.keys())
                .filter_map(|it| Some((*it, Clue::read(self.reader, proxy, service, *it)?)))
                .collect(),
            flow,
        });
        (observations.collect(), !traffic.is_truncated)
    }
}
