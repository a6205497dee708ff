//! A fully populated sample of every command, and the store that results from applying them.

use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, Store};

/// Marker string contained in every secret in the samples.
pub(crate) const SECRET: &str = "hunter2";

const ID: &str = "1b7d6ac2-94b3-4a35-9b34-2a2b2ff9f0c1";
pub(crate) const SESSION_ID: &str = "6d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d";
const POLICY_ID: &str = "8d7c6b5a-4938-4271-a06f-5e4d3c2b1a0f";
/// Import epoch: the index at which the `ImportBegin` sample is applied.
const EPOCH: u64 = 18;

pub(crate) fn tenancy() -> Value {
    json!({"partition": "default", "namespace": "default"})
}

pub(crate) fn node() -> Value {
    json!({
        "ID": "5c9c1d2e-3f40-4a51-8b62-7c8d9e0f1a2b", "Node": "node-1", "Address": "10.0.0.1", "Datacenter": "dc1",
        "TaggedAddresses": {"lan": "10.0.0.1", "wan": "192.0.2.1"}, "Meta": {"rack": "7"},
    })
}

pub(crate) fn service() -> Value {
    json!({
        "ID": "web-1", "Service": "web", "Tags": ["v1", "primary"], "Address": "10.0.0.2", "Port": 8080,
        "Meta": {"version": "1.2.3"}, "Weights": {"Passing": 10, "Warning": 2}, "EnableTagOverride": true,
        "TaggedAddresses": {"lan": {"Address": "10.0.0.2", "Port": 8080}},
    })
}

fn check() -> Value {
    json!({
        "Node": "node-1", "CheckID": "web-1:http", "Name": "HTTP", "Status": "warning", "Notes": "slow",
        "Output": "took 3 s", "ServiceID": "web-1", "ServiceName": "web", "ServiceTags": ["v1", "primary"],
        "Type": "http", "Interval": "10s", "Timeout": "2s",
        "Definition": {"HTTP": "http://10.0.0.2:8080/health", "Interval": "10s", "Timeout": "2s"},
    })
}

fn peering() -> Value {
    json!({
        "peering": {
            "ID": ID, "Name": "beta", "Partition": "default", "Meta": {"env": "prod"}, "State": "PENDING",
            "PeerID": "", "PeerServerName": "", "PeerServerAddresses": [],
        },
        "manual_addresses": ["192.0.2.9:8503"],
    })
}

fn dialer() -> Value {
    json!({
        "peering": {
            "ID": "9f8e7d6c-5b4a-4392-8170-6f5e4d3c2b1a", "Name": "gamma", "Partition": "default",
            "State": "ESTABLISHING", "PeerID": "00000000-0000-4000-8000-000000000001",
            "PeerCAPems": ["-----BEGIN CERTIFICATE-----\n"], "PeerServerName": "server.dc2.peering.x.consul",
            "PeerServerAddresses": ["192.0.2.7:8503"], "Remote": {"Partition": "default", "Datacenter": "dc2"},
        },
        "manual_addresses": [],
    })
}

fn ca() -> Value {
    json!({
        "cluster_id": "11111111-2222-4333-8444-555555555555",
        "roots": [{
            "ID": "aa:bb", "Name": "Consul CA Root Cert", "SerialNumber": 8, "SigningKeyID": "cc:dd",
            "ExternalTrustDomain": "11111111-2222-4333-8444-555555555555", "NotBefore": "2026-01-02T03:04:05Z",
            "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "-----BEGIN CERTIFICATE-----\n", "IntermediateCerts": null,
            "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
        }],
        "private_key": format!("{SECRET} key"),
    })
}

/// Returns the sample CA after a root rotation.
fn replaced_ca() -> Value {
    let mut ca = ca();
    let mut next = ca["roots"][0].clone();
    (ca["roots"][0]["Active"], next["ID"]) = (false.into(), "ee:ff".into());
    next["IntermediateCerts"] = json!(["-----BEGIN CERTIFICATE-----\n"]);
    ca["roots"].as_array_mut().unwrap().push(next);
    ca["config"] = json!({"LeafCertTTL": "1h", "PrivateKeyBits": 384});
    ca["retired"] = json!({"aa:bb": "2026-01-03T03:04:05Z"});
    ca
}

fn exported_services_entry() -> Value {
    json!({
        "Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "web", "Consumers": [{"Peer": "beta"}]}], "Meta": {"by": "ops"},
    })
}

fn resolver(name: &str) -> Value {
    json!({"Kind": "service-resolver", "Name": name, "ConnectTimeout": "3s"})
}

pub(crate) fn export(name: &str) -> Value {
    json!({
        "Name": name, "Partition": "default", "Namespace": "default", "Services": ["shop"],
        "Consumers": [{"Peer": "beta"}], "Metadata": {"by": "ops"}, "Uid": ID, "Generation": POLICY_ID,
    })
}

fn secret(label: &str) -> String {
    format!("{SECRET} {label}")
}

fn session() -> Value {
    json!({
        "ID": SESSION_ID, "Name": "leader of app", "Node": "node-1", "LockDelay": 5_000_000_000_u64,
        "Behavior": "delete", "TTL": "30s", "NodeChecks": [], "Checks": [],
        "ServiceChecks": [{"ID": "web-1:http", "Namespace": "default"}],
    })
}

fn locked_entry(key: &str) -> Value {
    json!({
        "LockIndex": 0, "Key": key, "Flags": 42, "Value": "aGVsbG8=", "Session": SESSION_ID,
        "Partition": "default", "Namespace": "default", "CreateIndex": 0, "ModifyIndex": 0,
    })
}

fn policy() -> Value {
    json!({
        "ID": POLICY_ID, "Name": "readers", "Description": "who only looks", "Rules": "key_prefix \"\" { policy = \"read\" }",
        "Datacenters": ["dc1"],
    })
}

fn role() -> Value {
    json!({
        "ID": "7c6b5a49-3827-4160-9f5e-4d3c2b1a0f9e", "Name": "operators",
        "Policies": [{"ID": POLICY_ID, "Name": "readers"}], "ServiceIdentities": [{"ServiceName": "web"}],
        "NodeIdentities": [{"NodeName": "node-1", "Datacenter": "dc1"}],
    })
}

fn token(name: &str) -> Value {
    let accessor = if name == "first" { 1 } else { 2 };
    json!({
        "accessor_id": format!("5e4d3c2b-1a0f-4e9d-8c7b-6a594837261{accessor}"), "secret_id": secret(name),
        "description": name, "grants": {"Policies": [{"ID": POLICY_ID, "Name": "readers"}]},
    })
}

fn prepared_query(id: &str) -> Value {
    json!({
        "ID": id, "Name": id.replace("-4", "-x"), "Session": SESSION_ID, "Token": secret("query"),
        "Template": {"Type": "name_prefix_match", "Regexp": "^(.*)$", "RemoveEmptyTags": true},
        "Service": {
            "Service": "${match(1)}", "SamenessGroup": "",
            "Failover": {"NearestN": 0, "Datacenters": null, "Targets": [{"Peer": "beta", "Datacenter": ""}]},
            "OnlyPassing": true, "IgnoreCheckIDs": ["web-1:http"], "Near": "_agent", "Tags": ["v1", "!old"],
            "NodeMeta": {"rack": "7"}, "ServiceMeta": {"version": "1.2.3"}, "Connect": true, "Peer": "",
            "Partition": "default",
        },
        "DNS": {"TTL": "10s"}, "Partition": "default",
    })
}

fn imported_service() -> Value {
    json!({
        "namespace": "default", "name": "web", "instances": [{"Node": node(), "Service": service(), "Checks": [check()]}],
        "from": ["node-1", "web-1"], "until": ["node-9", ""],
    })
}

pub(crate) fn kv(key: &str) -> Value {
    json!({
        "LockIndex": 0, "Key": key, "Flags": 42, "Value": "aGVsbG8=", "Partition": "default",
        "Namespace": "default", "CreateIndex": 0, "ModifyIndex": 0,
    })
}

/// Returns a sample of every form of every command, ordered so that applying them populates nearly
/// every table.
pub(crate) fn commands() -> Vec<Command> {
    let register = json!({
        "scope": {"partition": "default", "peer": ""}, "node": node(), "skip_node_update": false,
        "service": service(), "checks": [check()],
    });
    let bundle = json!({
        "TrustDomain": "x.consul", "PeerName": "beta", "Partition": "default",
        "RootPEMs": ["-----BEGIN CERTIFICATE-----\n"], "ExportedPartition": "default",
    });
    let samples = vec![
        json!({"PartitionPut": {"partition": {"Name": "team-1", "Description": "one", "ModifyIndex": 0}, "create": true}}),
        json!({"NamespacePut": {
            "namespace": {"Name": "blue", "Description": "two", "Meta": {"a": "b"}, "Partition": "team-1", "ModifyIndex": 0},
            "create": true,
        }}),
        json!({"NamespaceDelete": {"tenancy": {"partition": "team-1", "namespace": "blue"}}}),
        json!({"TenancyCleanup": {"partition": "team-1", "namespace": "blue"}}),
        json!({"PartitionDelete": {"name": "team-1"}}),
        json!({"CaInitialise": ca()}),
        json!({"Register": register}),
        json!({"KvPut": {"entry": kv("app/name"), "cas": 0}}),
        json!({"KvPut": {"entry": kv("app/gone"), "cas": null}}),
        json!({"KvDelete": {"tenancy": tenancy(), "key": "app/gone", "cas": null, "recurse": true}}),
        json!({"PeeringGenerate": {"peering": peering(), "establishment": secret("establishment")}}),
        json!({"PeeringExchange": {
            "id": ID, "establishment": secret("establishment"), "pending": secret("pending"),
        }}),
        json!({"PeeringPromote": {
            "id": ID, "pending": secret("pending"), "remote": {"Partition": "default", "Datacenter": "dc2"},
        }}),
        json!({"PeeringEstablish": {"peering": dialer(), "active": secret("active")}}),
        json!({"ConfigPut": {"tenancy": tenancy(), "entry": exported_services_entry(), "cas": 0}}),
        json!({"ConfigDelete": {
            "tenancy": tenancy(), "kind": "service-defaults", "name": "web", "cas": null,
        }}),
        json!({"ImportBegin": {"id": ID, "peer_id": null}}),
        json!({"TrustBundlePut": {"id": ID, "epoch": EPOCH, "bundle": bundle}}),
        json!({"PeeringAddresses": {"id": ID, "epoch": EPOCH, "addresses": ["192.0.2.7:8503"]}}),
        json!({"ReplaceImported": {"id": ID, "epoch": EPOCH, "services": [imported_service()]}}),
        json!({"RetainImported": {"id": ID, "epoch": EPOCH, "services": [{"namespace": "default", "name": "web"}]}}),
        json!({"PeeringDelete": {"partition": "default", "name": "unknown"}}),
        json!({"PeeringTerminate": {"id": "unknown"}}),
        json!({"PeeringCleanup": {"id": "unknown"}}),
        json!({"Deregister": {
            "scope": {"partition": "default", "peer": ""}, "node": "node-1", "namespace": "default",
            "service_id": "gone", "check_id": "",
        }}),
        json!({"ReapGraves": {"index": 3}}),
        json!({"RaiseApplyVersion": {"version": 1}}),
        json!({"CaReplace": {"ca": replaced_ca(), "index": 7}}),
        json!({"SessionCreate": session()}),
        json!({"KvAcquire": {"entry": locked_entry("app/leader")}}),
        json!({"KvAcquire": {"entry": locked_entry("app/once")}}),
        json!({"KvRelease": {"entry": locked_entry("app/once")}}),
        json!({"SessionDestroy": {"tenancy": tenancy(), "id": "unknown"}}),
        json!({"SessionsExpire": {"sessions": [[tenancy(), "unknown"]]}}),
        json!({"Txn": [
            {"Kv": ["cas", kv("app/txn")]}, {"Node": ["get", node()]},
            {"Service": ["set", "node-1", service()]}, {"Check": ["get", check()]},
            {"EndSession": [tenancy(), "unknown"]},
        ]}),
        json!({"Acl": {"PolicyPut": {"policy": policy(), "create": true}}}),
        json!({"Acl": {"RolePut": {"role": role(), "create": true}}}),
        json!({"Acl": {"Bootstrap": {"token": token("first"), "reset": null}}}),
        json!({"Acl": {"TokenPut": {"token": token("second"), "create": true}}}),
        json!({"Acl": {"AuthMethodPut": {
            "Name": "people", "Type": "jwt", "MaxTokenTTL": "1h", "Config": {"BoundIssuer": "https://id.example"},
        }}}),
        json!({"Acl": {"BindingRulePut": {
            "rule": {
                "ID": "3d2c1b0a-9f8e-4d7c-8b6a-5f4e3d2c1b0a", "AuthMethod": "people", "Selector": "value.team==a",
                "BindType": "role", "BindName": "operators",
            },
            "create": true,
        }}}),
        json!({"Acl": "Expire"}),
        json!({"RestorePart": {"restore": ID, "number": 0, "bytes": [31, 139, 8]}}),
        json!({"Restore": {"restore": ID, "parts": 0, "node_grace": 60_000}}),
        json!({"RaiseApplyVersion": {"version": 4}}),
        json!({"ConfigPut": {"tenancy": tenancy(), "entry": resolver("cart"), "cas": null}}),
        json!({"ConfigPut": {"tenancy": tenancy(), "entry": resolver("shop"), "cas": null}}),
        json!({"ConfigDelete": {
            "tenancy": tenancy(), "kind": "service-resolver", "name": "cart", "cas": null,
        }}),
        json!({"VirtualAddressesPut": {
            "tenancy": tenancy(), "service": "shop", "addresses": ["192.0.2.50"],
        }}),
        json!({"ServiceExportPut": {"export": export("shops"), "cas": null}}),
        json!({"ServiceExportPut": {"export": export("gone"), "cas": 0}}),
        json!({"ServiceExportDelete": {"tenancy": tenancy(), "name": "gone", "cas": null}}),
        json!({"PreparedQueryPut": {"query": prepared_query("4f3e2d1c-0b9a-4887-9665-544332211000"), "create": true}}),
        json!({"PreparedQueryPut": {"query": prepared_query("4f3e2d1c-0b9a-4887-9665-544332211001"), "create": true}}),
        json!({"PreparedQueryDelete": {"partition": "default", "id": "4f3e2d1c-0b9a-4887-9665-544332211001"}}),
        json!({"CoordinatesPut": [{
            "Node": "node-1", "Segment": "", "Partition": "default", "Coord": {
                "Vec": [0.25, 0.5, -0.125, 0.0, 0.0, 0.0, 0.0, 0.0], "Error": 1.5, "Adjustment": 0.0625, "Height": 0.5,
            },
        }]}),
        json!({"AutopilotPut": {
            "config": {
                "CleanupDeadServers": false, "LastContactThreshold": "300ms", "MaxTrailingLogs": 500, "MinQuorum": 3,
                "ServerStabilizationTime": "5s", "RedundancyZoneTag": "zone", "DisableUpgradeMigration": true,
                "UpgradeVersionTag": "build",
            },
            "cas": 0,
        }}),
        json!("NodesExpire"),
        json!({"NodeForceLeave": {"partition": "default", "node": "unknown"}}),
        json!({"NodesAwait": {"nodes": [["default", "unknown"]], "grace": 1000}}),
        json!({"PeeringRoute": {"id": "x", "route": {
            "ServerName": "server.dc2.peering.b.consul", "Addresses": ["10.0.0.2:8443"],
        }}}),
    ];
    let later = version_7_samples().into_iter().chain(version_8_samples());
    samples.into_iter().chain(later).map(|sample| command(&sample)).collect()
}

fn version_7_samples() -> Vec<Value> {
    vec![
        json!({"RouteVerdictPut": {
            "tenancy": tenancy(), "kind": "http-route", "name": "web", "cas": 7,
            "verdict": {"Rejected": {"reason": "InvalidDiscoveryChain", "message": "a cycle"}},
        }}),
        json!({"GatewayRegister": {"Register": {
            "scope": {"partition": "default", "peer": ""}, "node": node(),
            "service": {"Kind": "mesh-gateway", "ID": "edge-1", "Service": "edge", "Port": 8443},
        }}}),
        json!({"GatewayVerify": {"tenancy": tenancy(), "service": "edge", "node": "node-1", "id": "edge-2"}}),
        json!({"PeeringDialer": {"id": "x", "dialer": {"id": "1f", "address": "10.0.0.2"}}}),
    ]
}

fn version_8_samples() -> Vec<Value> {
    let patch = json!({
        "namespace": "default", "name": "web",
        "upserts": [{"Node": node(), "Service": service(), "Checks": [check()]}],
        "removed": [["node-2", "web-2"]], "removed_node_checks": [["node-1", "disk"]],
    });
    let limits = json!({"MaxInstances": 10, "MaxBytes": 1_000_000, "MaxBytesPerSecond": 100_000});
    let quota = json!({
        "Default": limits, "Total": {"MaxInstances": 20, "MaxBytes": 2_000_000},
        "Overrides": [{"Partition": "default", "Peer": "beta", "Limits": limits}],
    });
    vec![
        json!({"StageImported": {"id": ID, "epoch": EPOCH, "sequence": 1, "part": 0, "patch": patch}}),
        json!({"PatchImported": {"id": ID, "epoch": EPOCH, "sequence": 2, "staged_parts": 0, "services": [patch]}}),
        json!({"ImportQuotaPut": {"config": quota, "cas": 0}}),
        json!({"PeeringOutages": {"ids": ["x"]}}),
        json!({"Freeze": {"Begin": {
            "id": "r", "consul_version": "1.22", "omits_unsupported": false,
            "servers": [{"name": "s", "node_id": ID, "address": "10.0.0.1:8300", "is_voter": true}],
        }}}),
        json!({"Freeze": "Cancel"}),
        json!({"Freeze": {"Seal": "r"}}),
        json!({"AgentCa": {"Replace": {
            "Generation": 1, "ServerName": "server.dc1.consul", "Certificate": "c",
            "PrivateKey": "k", "CreatedAt": "2026-01-01T00:00:00Z", "Chain": ["c"],
            "NotAfter": "2036-01-01T00:00:00Z", "Previous": "p", "Servers": ["s"],
        }}}),
        json!({"AgentCa": {"AddServer": "s"}}),
        json!({"AgentCa": {"Finish": {"generation": 1, "ready": ["s"]}}}),
        json!({"AgentCa": {"ForgetServer": "s"}}),
        json!({"JoinTokenPut": {"secret_hash": "h", "info": {
            "ID": "j", "Role": "client", "Partition": "default", "Description": "d", "Uses": 2,
            "Services": ["web"], "Gateway": true, "Used": 0, "Revoked": false,
            "CreateTime": "2023-01-01T00:00:00Z", "ExpirationTime": "2036-01-01T00:00:00Z",
        }}}),
        json!({"HostJoin": {
            "partition": "default", "node": "joined",
            "claim": {"token_id": "j", "secret_hash": "h", "attempt_hash": "a", "role": "client"},
            "tokens": [{"purpose": {"Service": "web"}, "policy": null, "token": {
                "accessor_id": "joined", "secret_id": format!("{SECRET}-joined"),
            }}],
        }}),
        json!({"JoinTokenRevoke": {"partition": "default", "id": "j"}}),
        json!({"HostRemove": {"partition": "default", "node": "gone", "is_running": false}}),
        json!({"Removal": {"Remove": {
            "partition": "default", "node": "gone", "kind": "left", "node_id": ID, "raft_ids": [],
        }}}),
        json!({"HostService": {
            "partition": "default", "node": "joined", "change": {"Drop": "db"},
        }}),
        json!({"PeerRemovalsPut": {"id": ID, "epoch": EPOCH, "hosts": [[7, [8], true]]}}),
        json!({"HostTokensRotate": {
            "partition": "default", "node": "joined", "created": "2023-02-01T00:00:00Z", "retired": [],
            "successors": [{"Purpose": {"Service": "web"}, "AccessorID": "next", "SecretID": format!("{SECRET}-next")}],
        }}),
        json!({"GossipKeyring": {
            "Revision": 1, "Keys": [[1, 2], [3, 4]], "KeysRevision": 1, "RetiredRevision": 1,
            "NewKey": [3, 4], "Due": "Hourly", "LastRotation": "2026-01-01T00:00:00Z",
            "Removed": [{"Partition": "default", "Name": "gone", "NodeID": ID, "Stage": "Rotating"}],
        }}),
        json!({"PeeringTermsPut": {"cas": 0, "terms": {
            "Partition": "default", "Name": "partner", "Suspended": true, "Imports": ["api"],
            "EndsAt": "2036-01-01T00:00:00Z", "HideInstances": true, "MaxRate": 1, "MaxConnections": 2,
        }}}),
        json!({"GatewayTunnelsPut": {
            "gateway": {"tenancy": tenancy(), "service": "edge", "node": "node-1", "id": "edge-1"},
            "peerings": [ID],
        }}),
        json!({"PeeringTunnel": {"id": ID, "is_site": true}}),
        json!({"CompareState": {"raises_indexes": false}}),
        json!({"PeerGroupPut": {"partition": "default", "name": "partner", "group": "shops"}}),
        json!({"ConfigHistoryPurge": {"tenancy": tenancy(), "kind": "service-defaults", "name": "web"}}),
    ]
}

pub(crate) fn command(sample: &Value) -> Command {
    serde_json::from_value(sample.clone()).unwrap_or_else(|error| panic!("{error}: {sample}"))
}

/// Wraps a command in the envelope for the log entry at `position`.
pub(crate) fn envelope(position: usize, command: Command) -> Envelope {
    let position = position as u64;
    Envelope {
        format: FORMAT,
        now: 1_700_000_000_000 + position,
        request_id: RequestId(position, 7),
        command,
    }
}

/// Returns a store with all samples applied.
pub(crate) fn store() -> Store {
    store_after(usize::MAX)
}

/// Returns a store with the first `count` samples applied.
pub(crate) fn store_after(count: usize) -> Store {
    let mut store = Store::default();
    for (position, command) in commands().into_iter().take(count).enumerate() {
        let name = command.name();
        let applied = store.apply(position as u64 + 2, &envelope(position, command));
        assert!(!matches!(applied.reply, Reply::Rejected(_)), "{name}: {:?}", applied.reply);
    }
    store
}
