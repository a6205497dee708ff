//! Simulation of two links joined by an in-memory connection, in virtual time.

use std::collections::{BTreeMap, VecDeque};

use model::peering::TrustBundle;
use model::{CheckServiceNode, QualifiedName, Secret, Str};
use peering::{Effect, Event, ExportsChanged, ImportRequest, Link, LinkOptions, Role, Ticket};
use state::ImportedService;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::Payload;

use crate::catalog::FakeCatalog;

pub(crate) const REMOTE_ID: &str = "7f32665f-0c4d-2a02-de51-62f9723374da";

/// A message or close signal in transit.
#[derive(Clone, Debug)]
enum Packet {
    Frame(ReplicationMessage),
    Eof,
    Broken,
}

/// Outcome of one side's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    Clean,
    Failed(String),
    /// The other side failed.
    Broken,
}

/// One cluster: its link, exports and imported data.
pub(crate) struct Side {
    pub(crate) link: Link,
    pub(crate) catalog: FakeCatalog,
    pub(crate) services: BTreeMap<Str, Vec<CheckServiceNode>>,
    pub(crate) list: Option<Vec<Str>>,
    pub(crate) bundle: Option<TrustBundle>,
    pub(crate) addresses: Option<Vec<Str>>,
    /// A service whose imports the store rejects, and the error message.
    pub(crate) rejected_import: Option<(Str, String)>,
    /// While `true`, imports are queued instead of committed.
    pub(crate) store_stalled: bool,
    pending_imports: VecDeque<(Ticket, ImportRequest)>,
    pub(crate) terminated: bool,
    pub(crate) end: Option<StreamEnd>,
    /// Sent frames with their timestamps.
    pub(crate) sent: Vec<(u64, ReplicationMessage)>,
    inbox: VecDeque<(u64, Packet)>,
}

impl Side {
    fn new(catalog: FakeCatalog, role: Role, peer_name: &str) -> Self {
        let options =
            LinkOptions { role, peer_name: peer_name.into(), partition: "default".into() };
        Self {
            link: Link::new(options, 0),
            catalog,
            services: BTreeMap::new(),
            list: None,
            bundle: None,
            addresses: None,
            rejected_import: None,
            store_stalled: false,
            pending_imports: VecDeque::new(),
            terminated: false,
            end: None,
            sent: Vec::new(),
            inbox: VecDeque::new(),
        }
    }

    /// Returns the resource ID of each response sent since frame number `since`.
    pub(crate) fn sent_ids(&self, since: usize) -> Vec<String> {
        let ids = self.sent.iter().skip(since).filter_map(|(_, frame)| match &frame.payload {
            Some(Payload::Response(response)) => Some(response.resource_id.clone()),
            _ => None,
        });
        ids.collect()
    }

    /// Returns the ID and health status of each instance of an imported service.
    pub(crate) fn statuses(&self, service: &str) -> Vec<(String, String)> {
        let rows = self.services.get(service).into_iter().flatten();
        rows.map(|row| (row.service.id.to_string(), row.status().to_string())).collect()
    }

    fn commit(&mut self, request: ImportRequest) -> Result<(), String> {
        match request {
            ImportRequest::Unchanged(name, _) => panic!("{name} was not offered for resuming"),
            ImportRequest::Delta(_) => panic!("deltas were not negotiated"),
            ImportRequest::Service(service) => {
                let ImportedService { namespace, name, .. } = &service;
                let name = QualifiedName { namespace: namespace.clone(), name: name.clone() };
                let text = Str::from(name.to_string());
                if let Some((name, cause)) = &self.rejected_import
                    && *name == text
                {
                    return Err(cause.clone());
                }
                if service.instances.is_empty() {
                    self.services.remove(&text);
                } else {
                    self.services.insert(text, service.instances);
                }
            }
            ImportRequest::List(list) => {
                let names = list.display_names();
                self.services.retain(|service, _| {
                    let owner = service.strip_suffix("-sidecar-proxy").unwrap_or(service);
                    names.iter().any(|name| **name == **service || **name == *owner)
                });
                self.list = Some(names);
            }
            ImportRequest::RemoveProxies(names) => {
                for name in names {
                    self.services.remove(&*format!("{name}-sidecar-proxy"));
                }
            }
            ImportRequest::Prune => unreachable!("a link does not request it"),
            ImportRequest::TrustBundle(bundle, _) => self.bundle = Some(bundle),
            ImportRequest::ServerAddresses(addresses) => self.addresses = Some(addresses),
        }
        Ok(())
    }
}

/// Both clusters and the connection between them.
pub(crate) struct Simulation {
    pub(crate) now: u64,
    /// One-way latency, in milliseconds.
    latency: u64,
    /// While `true`, everything sent is silently dropped.
    pub(crate) partitioned: bool,
    pub(crate) dialer: Side,
    pub(crate) acceptor: Side,
}

impl Simulation {
    pub(crate) fn new(dialer: FakeCatalog, acceptor: FakeCatalog, latency: u64) -> Self {
        let role = Role::Dialer {
            remote_id: REMOTE_ID.into(),
            secret: Secret::new("secret".to_owned()),
            datacenter: dialer.datacenter.into(),
        };
        Self {
            now: 0,
            latency,
            partitioned: false,
            dialer: Side::new(dialer, role, "cluster-01"),
            acceptor: Side::new(acceptor, Role::Acceptor, "cluster-02"),
        }
    }

    /// Applies a change to the acceptor's catalog and notifies its link.
    pub(crate) fn change_acceptor_exports(
        &mut self,
        change: impl FnOnce(&mut FakeCatalog) -> ExportsChanged,
    ) {
        let change = change(&mut self.acceptor.catalog);
        self.acceptor.link.handle(Event::ExportsChanged(change), self.now);
    }

    /// Runs the simulation up to time `until`.
    pub(crate) fn run_until(&mut self, until: u64) {
        for _ in 0..1_000_000 {
            while self.run_round() {}
            let next = [&self.dialer, &self.acceptor].into_iter().filter_map(|side| {
                let arrival = side.inbox.front().map(|(arrival_time, _)| *arrival_time);
                let timer = side.link.next_timeout().filter(|_| side.end.is_none());
                arrival
                    .into_iter()
                    .chain(timer)
                    .filter(|arrival_time| *arrival_time > self.now)
                    .min()
            });
            match next.min() {
                Some(next) if next <= until => self.now = next,
                _ => {
                    self.now = self.now.max(until);
                    return;
                }
            }
        }
        panic!("the simulation did not settle");
    }

    /// Steps both sides once at the current virtual time. Returns `true` if progress was made.
    fn run_round(&mut self) -> bool {
        let Self { now, latency, partitioned, dialer, acceptor } = self;
        let arrival_time = *now + *latency;
        let first = step_side(dialer, acceptor, *now, arrival_time, *partitioned);
        let second = step_side(acceptor, dialer, *now, arrival_time, *partitioned);
        first || second
    }
}

/// Advances `side` by receiving frames, sending frames and executing effects. Returns `true` if
/// progress was made.
fn step_side(
    side: &mut Side,
    other: &mut Side,
    now: u64,
    arrival_time: u64,
    partitioned: bool,
) -> bool {
    if side.end.is_some() {
        side.inbox.clear();
        return false;
    }
    let mut progressed = false;
    let mut send = |packet| {
        if !partitioned {
            other.inbox.push_back((arrival_time, packet));
        }
    };
    while side.link.is_ready() && side.inbox.front().is_some_and(|(due, _)| *due <= now) {
        progressed = true;
        match side.inbox.pop_front() {
            Some((_, Packet::Frame(frame))) => side.link.handle(Event::Frame(frame), now),
            Some((_, Packet::Eof)) => side.link.handle(Event::PeerEof, now),
            _ => {
                side.end = Some(StreamEnd::Broken);
                return true;
            }
        }
    }
    if side.link.next_timeout().is_some_and(|due| due <= now) {
        side.link.handle(Event::Timer, now);
    }
    while let Some(mut frame) = side.link.poll_transmit(now, &side.catalog) {
        // Deltas need a real store, so each side poses as a peer that takes whole services.
        if let Some(Payload::Request(request)) = &mut frame.payload
            && let Some(abilities) = &mut request.abilities
        {
            abilities.deltas = false;
        }
        progressed = true;
        side.sent.push((now, frame.clone()));
        send(Packet::Frame(frame));
    }
    while let Some(effect) = side.link.poll_effect() {
        progressed = true;
        match effect {
            Effect::Import(ticket, request) => side.pending_imports.push_back((ticket, request)),
            Effect::Terminated => side.terminated = true,
            Effect::HalfClose => send(Packet::Eof),
            Effect::Ended => {
                side.end = Some(StreamEnd::Clean);
                send(Packet::Eof);
            }
            Effect::Fail { code, message } => {
                side.end = Some(StreamEnd::Failed(format!("{} {message}", code.number())));
                send(Packet::Broken);
            }
        }
    }
    while !side.store_stalled
        && let Some((ticket, request)) = side.pending_imports.pop_front()
    {
        progressed = true;
        let result = side.commit(request);
        side.link.handle(Event::Imported { ticket, result }, now);
    }
    progressed
}
