//! Replays recorded sessions between two Consul servers, with a link in place of one server. Given
//! the other server's frames, the link must send what Consul sent in each phase of the recording.
//!
//! The comparison ignores frame order within a phase, the order of map entries, and the link's own
//! nonces. [`DIFFERENCES`] lists all other deviations.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{CheckServiceNode, NodeService, Secret};
use peering::{
    Effect, Event, ExportsChanged, Link, LinkOptions, Resource, Role, import, import::LocalNames,
};
use wire::Message;
use wire::peering::{PeeringServerAddresses, PeeringTrustBundle};
use wire::peerstream::replication_message::{Open, Payload};
use wire::peerstream::{ExportedService, ExportedServiceList, ReplicationMessage};
use wire::transcript::{
    DIALER_DELETES, Direction, Event as RecordedEvent, EventKind, GENERATOR_DELETES, Phase,
    Transcript,
};

use crate::catalog::{FakeCatalog, services_change};

/// A known deviation from a recording, as (recording name, role, phase title, extra output,
/// reason).
type Difference = (&'static str, ReplayRole, &'static str, ExtraOutput, &'static str);

const DIFFERENCES: [Difference; 1] = [(
    "generator deletes",
    ReplayRole::Acceptor,
    "generator deletes the peering",
    ExtraOutput::Proconsul("end of the stream, status OK"),
    "the recorder stopped before the Consul acceptor's trailers",
)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplayRole {
    Dialer,
    Acceptor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExtraOutput {
    Proconsul(&'static str),
}

const HALF_CLOSE: &str = "half-close";
const END_OF_STREAM: &str = "end of the stream, status OK";

/// Covers `peering/I-40` in `tests/inventory/peering.md`.
#[test]
fn dialer_matches_recorded_consul_dialer() {
    replay("dialer deletes", DIALER_DELETES, ReplayRole::Dialer);
    replay("generator deletes", GENERATOR_DELETES, ReplayRole::Dialer);
}

/// Covers `peering/I-40` in `tests/inventory/peering.md`.
#[test]
fn acceptor_matches_recorded_consul_acceptor() {
    replay("dialer deletes", DIALER_DELETES, ReplayRole::Acceptor);
    replay("generator deletes", GENERATOR_DELETES, ReplayRole::Acceptor);
}

fn replay(name: &str, text: &str, side: ReplayRole) {
    let transcript = Transcript::parse(text).expect("the recording");
    let mut replayer = Replayer::new(&transcript, side);
    let mut sent = 0;
    for phase in &transcript.phases {
        let actual = replayer.replay_phase(phase);
        let mut expected: Vec<Output> = stream_events(phase)
            .filter(|event| event.direction == side.send_direction())
            .filter_map(|event| output(&replayer, event))
            .collect();
        for (recording, role, title, ExtraOutput::Proconsul(signal), _) in DIFFERENCES {
            if (recording, role, title) == (name, side, phase.title.as_str()) {
                expected.push(Output::Signal(signal));
            }
        }
        sent += actual.len();
        assert_same_output(
            &actual,
            &expected,
            &format!("{name}, our {side:?}, phase {:?}", phase.title),
        );
    }
    assert!(sent > 15, "only {sent} frames were replayed; the recording has more");
    assert_eq!(replayer.link.status().last_nack, None);
}

/// Output of one side, normalized for comparison.
#[derive(Clone, Debug, PartialEq)]
enum Output {
    Frame(Box<ReplicationMessage>),
    Signal(&'static str),
}

/// Asserts that the link's output equals Consul's recorded output, ignoring order.
fn assert_same_output(actual: &[Output], expected: &[Output], context: &str) {
    let mut missing = expected.to_vec();
    let mut extra = Vec::new();
    for output in actual {
        match missing.iter().position(|other| other == output) {
            Some(index) => drop(missing.swap_remove(index)),
            None => extra.push(output),
        }
    }
    assert!(
        missing.is_empty() && extra.is_empty(),
        "{context}\nonly Consul sent: {missing:#?}\nonly the link sent: {extra:#?}"
    );
}

/// Converts a recorded event to comparable output. Returns `None` for HTTP/2 framing events.
fn output(replayer: &Replayer, event: &RecordedEvent) -> Option<Output> {
    match &event.kind {
        EventKind::End => Some(Output::Signal(HALF_CLOSE)),
        EventKind::Headers { end: true, fields } => {
            assert!(fields.contains(&("grpc-status".into(), "0".into())));
            Some(Output::Signal(END_OF_STREAM))
        }
        _ => {
            let frame = event.frame()?.expect("a recorded frame");
            (!replayer.is_handled_by_server(&frame)).then(|| normalize_frame(frame))
        }
    }
}

/// Normalizes a frame by clearing its nonce and Proconsul extensions and re-encoding its payload.
fn normalize_frame(mut frame: ReplicationMessage) -> Output {
    fn reencode<M: Message + Default>(bytes: &[u8]) -> Vec<u8> {
        M::decode(bytes).expect("a payload").encode_to_vec()
    }
    if let Some(Payload::Request(request)) = &mut frame.payload {
        // `abilities` is a Proconsul extension that Consul neither sends nor reads.
        request.abilities = None;
    }
    if let Some(Payload::Response(response)) = &mut frame.payload {
        response.nonce.clear();
        let payload = response.resource.as_mut().expect("content");
        let bytes = payload.value.as_slice();
        payload.value = match Resource::from_url(&payload.type_url).expect("a known type") {
            Resource::ExportedService => reencode::<ExportedService>(bytes),
            Resource::ExportedServiceList => reencode::<ExportedServiceList>(bytes),
            Resource::TrustBundle => reencode::<PeeringTrustBundle>(bytes),
            Resource::ServerAddresses => reencode::<PeeringServerAddresses>(bytes),
        };
    }
    Output::Frame(Box::new(frame))
}

/// Iterates over the events of the replication stream.
fn stream_events(phase: &Phase) -> impl Iterator<Item = &RecordedEvent> {
    phase.events.iter().filter(|event| event.connection == 1 && event.stream == 1)
}

impl ReplayRole {
    const fn send_direction(self) -> Direction {
        match self {
            Self::Dialer => Direction::DialerToAcceptor,
            Self::Acceptor => Direction::AcceptorToDialer,
        }
    }
}

/// Drives a link against the recorded peer.
struct Replayer {
    link: Link,
    catalog: FakeCatalog,
    side: ReplayRole,
    now: u64,
}

impl Replayer {
    fn new(transcript: &Transcript, side: ReplayRole) -> Self {
        let (start, open) = recorded_open(transcript);
        let (role, peer_name) = match side {
            ReplayRole::Acceptor => (Role::Acceptor, "cluster-02"),
            ReplayRole::Dialer => {
                let role = Role::Dialer {
                    remote_id: open.peer_id.into(),
                    secret: Secret::new(open.stream_secret_id),
                    datacenter: open.remote.expect("remote").datacenter.into(),
                };
                (role, "cluster-01")
            }
        };
        let options =
            LinkOptions { role, peer_name: peer_name.into(), partition: "default".into() };
        let catalog = recorded_catalog(transcript, side);
        Self { link: Link::new(options, start), catalog, side, now: start }
    }

    /// Returns `true` if `frame` is an `Open` message and the link is the acceptor. The server
    /// handles that message before it starts the link.
    fn is_handled_by_server(&self, frame: &ReplicationMessage) -> bool {
        self.side == ReplayRole::Acceptor && matches!(frame.payload, Some(Payload::Open(_)))
    }

    /// Replays one phase and returns the link's output.
    fn replay_phase(&mut self, phase: &Phase) -> Vec<Output> {
        let mut output = Vec::new();
        if let Some(event) = self.replay_recorded_action(phase) {
            self.advance(phase.start_ms, &mut output);
            self.link.handle(event, self.now);
        }
        self.drain_link(&mut output);
        let arriving =
            stream_events(phase).filter(|event| event.direction != self.side.send_direction());
        for recorded in arriving.cloned().collect::<Vec<_>>() {
            self.advance(recorded.time_ms, &mut output);
            let event = match (&recorded.kind, recorded.frame()) {
                (_, Some(frame)) => Event::Frame(frame.expect("a recorded frame")),
                (EventKind::End | EventKind::Headers { end: true, .. }, _) => Event::PeerEof,
                _ => continue,
            };
            if let Event::Frame(frame) = &event
                && self.is_handled_by_server(frame)
            {
                continue;
            }
            self.link.handle(event, self.now);
            self.drain_link(&mut output);
        }
        output
    }

    /// Advances the clock to `until`, firing all timers on the way.
    fn advance(&mut self, until: u64, output: &mut Vec<Output>) {
        while let Some(due) = self.link.next_timeout().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.link.handle(Event::Timer, self.now);
            self.drain_link(output);
        }
        self.now = self.now.max(until);
    }

    fn drain_link(&mut self, output: &mut Vec<Output>) {
        let mut progressed = true;
        while std::mem::take(&mut progressed) {
            while let Some(frame) = self.link.poll_transmit(self.now, &self.catalog) {
                output.push(normalize_frame(frame));
            }
            while let Some(effect) = self.link.poll_effect() {
                progressed = true;
                match effect {
                    Effect::Import(ticket, _) => {
                        let event = Event::Imported { ticket, result: Ok(()) };
                        self.link.handle(event, self.now);
                    }
                    Effect::HalfClose => output.push(Output::Signal(HALF_CLOSE)),
                    // A Consul dialer sends nothing once the stream has ended.
                    Effect::Ended if self.side == ReplayRole::Dialer => {}
                    Effect::Ended => output.push(Output::Signal(END_OF_STREAM)),
                    Effect::Terminated => {}
                    Effect::Fail { message, .. } => panic!("failed: {message}"),
                }
            }
        }
    }

    /// Replays the action that started the recorded phase, if it affected the replayed cluster.
    fn replay_recorded_action(&mut self, phase: &Phase) -> Option<Event> {
        let is_exporter = self.side == ReplayRole::Acceptor;
        let change: ExportsChanged = match phase.title.as_str() {
            "establish" | "idle until heartbeats" => return None,
            "generator deletes the peering" => {
                return (self.side == ReplayRole::Acceptor).then_some(Event::LocalDelete);
            }
            "dialer deletes the peering" => {
                return (self.side == ReplayRole::Dialer).then_some(Event::LocalDelete);
            }
            _ if !is_exporter => return None,
            "exporter: backend-2 becomes passing" => {
                self.catalog.set_status("backend", 2, "passing")
            }
            "exporter: backend-2 deregistered" => self.catalog.deregister("backend", 2),
            "exporter: un-export all" => self.catalog.unexport("backend"),
            "exporter: export again" => {
                self.catalog.exported.insert("backend".into());
                services_change(true, &[])
            }
            other => panic!("unknown phase {other}"),
        };
        Some(Event::ExportsChanged(change))
    }
}

fn frames(transcript: &Transcript) -> impl Iterator<Item = (&RecordedEvent, ReplicationMessage)> {
    transcript.phases.iter().flat_map(stream_events).filter_map(|event| {
        let frame = event.frame()?.expect("a recorded frame");
        Some((event, frame))
    })
}

fn recorded_open(transcript: &Transcript) -> (u64, Open) {
    frames(transcript)
        .find_map(|(event, frame)| match frame.payload {
            Some(Payload::Open(open)) => Some((event.time_ms, open)),
            _ => None,
        })
        .expect("an Open")
}

/// Returns the first payload that the replayed side sent for each resource ID.
fn first_payloads(transcript: &Transcript, side: ReplayRole) -> BTreeMap<String, Vec<u8>> {
    let mut payloads = BTreeMap::new();
    for (event, frame) in frames(transcript) {
        if event.direction == side.send_direction()
            && let Some(Payload::Response(response)) = frame.payload
        {
            let value = response.resource.expect("content").value;
            payloads.entry(response.resource_id).or_insert(value);
        }
    }
    payloads
}

/// Reconstructs the replayed side's initial catalog. Nodes and addresses come from the recorded
/// payloads. The aggregate check of each instance is replaced with the individual checks of the
/// recorded scenario, and synthetic proxies are converted back to mesh gateways.
fn recorded_catalog(transcript: &Transcript, side: ReplayRole) -> FakeCatalog {
    let payloads = first_payloads(transcript, side);
    let decoded = |id: &str| payloads.get(id).map(Vec::as_slice).unwrap_or_default();
    let bundle = PeeringTrustBundle::decode(decoded("roots")).expect("a bundle");
    let addresses =
        PeeringServerAddresses::decode(decoded("server-addrs")).expect("addresses").addresses;
    let mut catalog = FakeCatalog::new(if side == ReplayRole::Acceptor { "dca" } else { "dcb" });
    catalog.trust_domain = bundle.trust_domain.into();
    catalog.roots = bundle.root_pe_ms;
    if side == ReplayRole::Acceptor {
        catalog.addresses = addresses;
    }
    let service = if side == ReplayRole::Acceptor { "backend" } else { "reports" };
    catalog.exported.insert(service.into());
    let rows = decode_local_rows(service, decoded(service));
    let rows = rows.into_iter().map(|mut row| {
        let number = row.service.id.rsplit('-').next().unwrap_or_default().to_owned();
        let status = if number == "2" { "critical" } else { "passing" };
        let service_check = (&*format!("check-{number}"), status);
        let checks = [("serfHealth", "passing"), service_check];
        row.checks = catalog.build_instance(&row.node.node, (*row.service).clone(), &checks).checks;
        row
    });
    let rows = rows.collect();
    catalog.instances.insert(service.into(), rows);
    if side == ReplayRole::Acceptor {
        catalog.mesh_services.insert(service.into());
        let proxies = decode_local_rows("backend-sidecar-proxy", decoded("backend-sidecar-proxy"));
        let gateways = proxies.into_iter().map(|proxy| gateway_from_proxy(&catalog, &proxy));
        catalog.gateways = Some(gateways.collect());
    }
    catalog
}

/// Converts a payload back to the exporter's local rows.
fn decode_local_rows(service: &str, payload: &[u8]) -> Vec<CheckServiceNode> {
    let local = LocalNames { peer_name: "".into(), partition: "default".into() };
    import::decode_service(service, payload, &local).expect("sound").instances
}

/// Reconstructs the mesh gateway behind a synthetic proxy. The gateway has the proxy's node and
/// addresses, but a different name, tags and metadata.
fn gateway_from_proxy(catalog: &FakeCatalog, proxy: &CheckServiceNode) -> CheckServiceNode {
    let mut gateway = NodeService::new("mesh-gateway".into(), "mesh-gateway".into());
    gateway.kind = "mesh-gateway".into();
    gateway.port = proxy.service.port;
    gateway.tagged_addresses = proxy.service.tagged_addresses.clone();
    gateway.tags = ["not exported".into()].into();
    gateway.meta.insert("not".into(), "exported".into());
    let checks = [("serfHealth", "passing"), ("service:mesh-gateway", "passing")];
    let mut row = catalog.build_instance(&proxy.node.node, gateway, &checks);
    row.node = Arc::clone(&proxy.node);
    row
}
