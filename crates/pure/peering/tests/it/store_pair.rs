//! An exporting and an importing store, joined by links whose frames a test delivers one by one.

use std::{collections::VecDeque, sync::Arc};

use model::{CheckServiceNode, ConfigEntry, Scope, Str, Tenancy};
use peering::{
    Effect, Event, ExportCache, ExportsChanged, ImportStep, ImportWriter, ImportWriterOptions,
    Link, StoreExports,
};
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, ServiceQuery, Store, exports::Affected};
use wire::Message;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{Payload, Response};

use crate::rules::acceptor_link;

pub(crate) struct Cluster {
    pub(crate) store: Store,
    pub(crate) cache: ExportCache,
    pub(crate) link: Link,
    datacenter: Str,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let mut cluster = Self {
            store: Store::default(),
            cache: ExportCache::default(),
            link: acceptor_link(0),
            datacenter: "dc1".into(),
        };
        cluster.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
        let row = json!({"peering": {"ID": "east", "Name": "east", "State": "PENDING"}});
        cluster.apply_json(json!({"PeeringGenerate": {"peering": row, "establishment": "t"}}));
        cluster
    }

    pub(crate) fn source(&self) -> StoreExports<'_> {
        StoreExports {
            store: Arc::new(self.store.clone()),
            cache: &self.cache,
            datacenter: &self.datacenter,
            partition: "default",
            peer_name: "east",
            connect: true,
            suspended: false,
            server_addresses: |_| Vec::new(),
            former_gateways: &[],
        }
    }

    pub(crate) fn export(&mut self, names: &[&str]) {
        let service = |name| json!({"Name": name, "Consumers": [{"Peer": "east"}]});
        let services: Value = names.iter().map(service).collect();
        self.write(&json!({"Kind": "exported-services", "Services": services}));
    }

    pub(crate) fn write(&mut self, entry: &Value) {
        let mut entry = ConfigEntry::decode(entry).unwrap();
        let tenancy = Tenancy::default();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        self.apply(Command::ConfigPut { tenancy, entry, cas: None });
    }

    /// Registers a typical instance on a node of its own. `fields` are added to the instance.
    pub(crate) fn register(&mut self, name: &str, node: &str, status: &str, fields: &Value) {
        let mut service = json!({
            "ID": "id", "Service": name, "Port": 8080, "Tags": ["primary", "v1", "blue"],
            "Meta": {"version": "1.2.3", "team": "payments", "zone": "eu-west-1a"},
        });
        service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        self.apply_json(json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "dc1"},
            "service": service,
            "checks": [{"Node": node, "CheckID": "c", "ServiceID": "id", "Status": status}],
        }}));
    }

    pub(crate) fn deregister(&mut self, node: &str) {
        self.apply_json(json!({"Deregister": {
            "scope": {"partition": "default", "peer": ""},
            "node": node, "namespace": "default", "service_id": "id",
        }}));
    }

    pub(crate) fn rows(&self, scope: Scope, name: &str) -> Vec<CheckServiceNode> {
        let namespace = "default".into();
        let tags = Vec::new();
        self.store.query(&ServiceQuery {
            scope,
            namespace,
            name: name.into(),
            connect: false,
            tags,
        })
    }

    pub(crate) fn apply_json(&mut self, command: Value) {
        self.apply(serde_json::from_value(command).unwrap());
    }

    fn apply(&mut self, command: Command) -> Reply {
        let index = self.store.index() + 1;
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        let applied = self.store.apply(index, &envelope);
        assert!(!matches!(applied.reply, Reply::Rejected(_)), "{:?}", applied.reply);
        let affected = Affected::from_touched(&self.store, "default", &applied.touched);
        let change = ExportsChanged::from_affected("default", index, affected);
        self.link.handle(Event::ExportsChanged(change), 0);
        applied.reply
    }

    fn transmit(&mut self) -> Vec<ReplicationMessage> {
        let mut link = std::mem::replace(&mut self.link, acceptor_link(0));
        let frames = std::iter::from_fn(|| link.poll_transmit(0, &self.source())).collect();
        self.link = link;
        frames
    }

    fn begin_import(&mut self) -> ImportWriter {
        let reply = self.apply(Command::ImportBegin { id: "east".into(), peer_id: None });
        let Reply::Index(epoch) = reply else { panic!("{reply:?}") };
        ImportWriter::new(ImportWriterOptions {
            id: "east".into(),
            epoch,
            partition: "default".into(),
            peer_name: "east".into(),
            max_entry_bytes: state::MAX_IMPORT_BYTES,
            check_roots: |_| Ok(()),
        })
    }
}

pub(crate) struct StorePair {
    pub(crate) exporter: Cluster,
    pub(crate) importer: Cluster,
    writer: ImportWriter,
    in_transit: VecDeque<ReplicationMessage>,
    /// Size of the delivered frames, in both directions.
    pub(crate) bytes: usize,
    /// The responses that the exporter has sent.
    pub(crate) sent: Vec<Response>,
    /// Changes each response in transit.
    pub(crate) corrupt: fn(&mut Response),
}

impl StorePair {
    pub(crate) fn new() -> Self {
        let mut importer = Cluster::new();
        Self {
            exporter: Cluster::new(),
            writer: importer.begin_import(),
            importer,
            in_transit: VecDeque::new(),
            bytes: 0,
            sent: Vec::new(),
            corrupt: |_| (),
        }
    }

    /// Starts a stream between new leaders, which have only their stores.
    pub(crate) fn reconnect(&mut self) {
        self.exporter.link = acceptor_link(0);
        self.importer.link = acceptor_link(0);
        self.writer = self.importer.begin_import();
        self.in_transit.clear();
    }

    /// Fills the send window and delivers one frame. Returns `false` if there is none.
    pub(crate) fn step(&mut self) -> bool {
        // The importer exports nothing, so only its subscription to services and its replies
        // matter.
        for frame in self.importer.transmit() {
            self.bytes += frame.encoded_len();
            if !matches!(frame.payload, Some(Payload::Response(_))) {
                self.exporter.link.handle(Event::Frame(frame), 0);
            }
        }
        for mut frame in self.exporter.transmit() {
            assert!(frame.encoded_len() <= 40 * 1024, "{}", frame.encoded_len());
            if let Some(Payload::Response(response)) = &mut frame.payload {
                self.sent.push(response.clone());
                (self.corrupt)(response);
            }
            self.in_transit.push_back(frame);
        }
        let Some(frame) = self.in_transit.pop_front() else { return false };
        self.bytes += frame.encoded_len();
        self.import(frame);
        true
    }

    /// Delivers all frames, and returns their size.
    pub(crate) fn run(&mut self) -> usize {
        let before = self.bytes;
        assert!((0..5_000).any(|_| !self.step()), "the stream does not become idle");
        self.bytes - before
    }

    pub(crate) fn imported(&self, name: &str) -> Vec<CheckServiceNode> {
        self.importer.rows(Scope::peer("default", "east"), name)
    }

    pub(crate) fn is_proven(&self) -> bool {
        let proof = self.importer.link.status().verified;
        proof.is_some_and(|proof| proof.index == self.exporter.link.status().notified_index)
    }

    #[track_caller]
    pub(crate) fn assert_synced(&self, name: &str) {
        let health = |rows: Vec<CheckServiceNode>| -> Vec<_> {
            rows.iter().map(|row| (row.node.node.clone(), row.status())).collect()
        };
        let exported = self.exporter.rows(Scope::local("default"), name);
        assert!(health(self.imported(name)) == health(exported), "{name} differs");
        assert!(self.is_proven(), "{:?}", self.importer.link.status());
    }

    fn import(&mut self, frame: ReplicationMessage) {
        self.importer.link.handle(Event::Frame(frame), 0);
        while let Some(effect) = self.importer.link.poll_effect() {
            match effect {
                Effect::Import(ticket, request) => self.writer.enqueue(ticket, request, 0),
                other => panic!("{other:?}"),
            }
        }
        while let Some(step) = self.writer.next_step(&self.importer.store, 0) {
            match step {
                ImportStep::Write(attempt) => {
                    let result = self.importer.apply(attempt.command).into_result();
                    self.writer.on_write_result(result.map_err(Into::into), &self.importer.store);
                }
                ImportStep::Notify(event) => self.importer.link.handle(event, 0),
                ImportStep::End { message, .. } => panic!("{message}"),
            }
        }
    }
}
