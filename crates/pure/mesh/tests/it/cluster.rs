//! Test fixture: a state store with a CA, populated through commands.

use mesh::{
    DefaultPolicy,
    planner::{PlanQuery, ProxyRef},
};
use model::Tenancy;
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reader, Reply, RequestId, Store};

/// A test cluster. Each peering's ID equals its name, and `add_peer` imports the peer's trust
/// bundle.
pub(crate) struct Cluster {
    pub(crate) store: Store,
}

fn root(name: &str) -> Value {
    json!({
        "ID": name, "Name": "Consul CA Root Cert", "SerialNumber": 8, "SigningKeyID": "cc:dd",
        "ExternalTrustDomain": "home", "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z",
        "RootCert": name, "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    })
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let mut cluster = Self { store: Store::default() };
        cluster.apply(&json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        cluster.apply(&json!({"CaInitialise": {
            "cluster_id": "home", "roots": [root("home root")], "private_key": "none",
        }}));
        cluster
    }

    pub(crate) fn apply(&mut self, command: &Value) -> Reply {
        let index = self.store.index() + 1;
        let command: Command = serde_json::from_value(command.clone()).unwrap();
        let request_id = RequestId(index, 7);
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    /// Registers a service instance on a node in `dc1`. `service` has the JSON form used by
    /// `/v1/catalog/register`.
    pub(crate) fn register(&mut self, node: &str, service: &Value, status: &str) {
        self.apply(&json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "dc1"},
            "skip_node_update": false, "service": service,
            "checks": [{"Node": node, "CheckID": service["ID"], "ServiceID": service["ID"], "Status": status}],
        }}));
    }

    /// Writes a config entry given in its user-facing JSON form.
    pub(crate) fn write_config_entry(&mut self, raw: &Value) {
        self.write_config_entry_in(&Tenancy::default(), raw);
    }

    pub(crate) fn write_config_entry_in(&mut self, tenancy: &Tenancy, raw: &Value) {
        let mut entry = model::ConfigEntry::decode(raw).unwrap();
        entry.set_tenancy(tenancy);
        entry.normalize().unwrap();
        let entry = serde_json::to_value(entry).unwrap();
        self.apply(&json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    /// Creates a peering with `name`, whose trust domain is `domain`, and returns the import epoch.
    pub(crate) fn add_peer(&mut self, name: &str, domain: &str) -> u64 {
        self.apply(&json!({"PeeringGenerate": {
            "peering": {"peering": {"ID": name, "Name": name, "Partition": "default", "State": "PENDING"}},
            "establishment": "none",
        }}));
        let reply = self.apply(&json!({"ImportBegin": {"id": name}}));
        let Reply::Index(epoch) = reply else { panic!("{reply:?}") };
        self.apply(&json!({"TrustBundlePut": {"id": name, "epoch": epoch, "bundle": {
            "TrustDomain": domain, "PeerName": name, "Partition": "default",
            "RootPEMs": [format!("{name} root")], "ExportedPartition": "",
        }}}));
        epoch
    }

    /// Exports `db` to a peer.
    pub(crate) fn export_db_to(&mut self, peer: &str) {
        self.write_config_entry(&json!({
            "Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "db", "Consumers": [{"Peer": peer}]}],
        }));
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader::new(&self.store)
    }
}

/// Returns the plan query for proxy `id` on `node-1`.
pub(crate) fn plan_query(id: &str) -> PlanQuery {
    let proxy =
        ProxyRef::Registered { tenancy: Tenancy::default(), node: "node-1".into(), id: id.into() };
    PlanQuery::new(proxy, "dc1".into(), DefaultPolicy::Implied(true))
}
