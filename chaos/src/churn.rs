//! Names that come and go, as pods do. Each is used once, and the live data stays constant, so
//! anything that an agent keeps for a deleted name shows as growth.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use product_tests::dns;
use product_tests::random::Random;
use serde_json::{Value, json};

use crate::load::{Tally, Worker};
use crate::node::Cluster;
use crate::testbed::{Testbed, rows, text};

const PREFIX: &str = "churn-";
const LIVE_NAMES: usize = 40;
const PAUSE_MS: u64 = 300;
const DNS_PORT: u16 = 8600;

/// The kinds of object that a name has.
#[derive(Debug, Clone, Copy)]
enum Object {
    Service,
    /// A node with a service, and with a session that holds a lock.
    Node,
    Token,
    Intention,
}

impl Object {
    const ALL: [Self; 4] = [Self::Service, Self::Node, Self::Token, Self::Intention];

    /// Returns the IDs of all such objects that the churn has created.
    fn list(self, testbed: &Testbed, cluster: Cluster) -> Result<Vec<String>, String> {
        let (path, name, id) = match self {
            Self::Service => ("/v1/agent/services", "Service", "ID"),
            Self::Node => ("/v1/catalog/nodes", "Node", "Node"),
            Self::Token => ("/v1/acl/tokens", "Description", "AccessorID"),
            Self::Intention => ("/v1/config/service-intentions", "Name", "Name"),
        };
        let list = testbed.get(cluster.client(), path)?;
        let by_id = list.as_object().into_iter().flat_map(|object| object.values());
        // The agent deregisters a sidecar together with its service.
        let is_owned =
            |row: &&Value| text(&row[name]).starts_with(PREFIX) && row["Kind"] != "connect-proxy";
        let owned = by_id.chain(rows(&list)).filter(is_owned);
        Ok(owned.map(|row| text(&row[id]).to_owned()).collect())
    }

    fn delete(self, testbed: &Testbed, cluster: Cluster, id: &str) -> Result<(), String> {
        let client = cluster.client();
        let send = |method: &str, path: String| testbed.send(client, method, &path, "");
        let outcome = match self {
            Self::Service => send("PUT", format!("/v1/agent/service/deregister/{id}")),
            Self::Node => testbed.put(client, "/v1/catalog/deregister", &json!({"Node": id})),
            Self::Token => send("DELETE", format!("/v1/acl/token/{id}")),
            Self::Intention => send("DELETE", format!("/v1/config/service-intentions/{id}")),
        };
        outcome.map(drop)
    }
}

/// Returns a name that this run has not used.
pub(crate) fn unique_name() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{PREFIX}{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

pub(crate) fn worker<'a>(
    testbed: &'a Testbed,
    tally: &'a Tally,
    cluster: Cluster,
    seed: u64,
) -> Worker<'a> {
    let mut churn = Churn { testbed, cluster, random: Random::seeded(seed), live: VecDeque::new() };
    let name = format!("rounds of churn: {cluster}");
    tally.worker(name, testbed.settings.pause(PAUSE_MS), move |_| churn.step())
}

/// Deletes all objects of the churn, including those whose creation or deletion was cut off by a
/// fault. Fails if it has found any, so that a repetition confirms that they are gone.
pub(crate) fn clean_up(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    let mut found = Vec::new();
    for object in Object::ALL {
        for id in object.list(testbed, cluster)? {
            object.delete(testbed, cluster, &id)?;
            found.push(format!("{object:?} {id}"));
        }
    }
    found.is_empty().then_some(()).ok_or_else(|| format!("{cluster} still had {found:?}"))
}

struct Churn<'a> {
    testbed: &'a Testbed,
    cluster: Cluster,
    random: Random,
    /// The objects of each live name with their IDs, oldest first.
    live: VecDeque<Vec<(Object, String)>>,
}

impl Churn<'_> {
    fn step(&mut self) -> Result<(), String> {
        let mut objects = Vec::new();
        let mut outcome = self.create(&unique_name(), &mut objects);
        self.live.push_back(objects);
        let changed = self.change_health();
        outcome = outcome.and(changed);
        if self.live.len() > LIVE_NAMES {
            for (object, id) in self.live.pop_front().into_iter().flatten() {
                let deleted = object.delete(self.testbed, self.cluster, &id);
                outcome = outcome.and(deleted);
            }
        }
        outcome
    }

    fn create(&mut self, name: &str, objects: &mut Vec<(Object, String)>) -> Result<(), String> {
        let testbed = self.testbed;
        let client = self.cluster.client();
        let agent = if self.random.below(2) == 0 { client } else { self.cluster.first_server() };

        let id = format!("{name}-external");
        let status = ["passing", "warning", "critical"][self.random.below(3) as usize];
        let node = json!({
            "Node": name,
            "Address": "192.0.2.1",
            "Service": {"ID": id, "Service": name, "Port": 1024 + self.random.below(60_000)},
            "Check": {"Name": id, "ServiceID": id, "Status": status},
        });
        testbed.put(agent, "/v1/catalog/register", &node)?;
        objects.push((Object::Node, name.to_owned()));

        // Deregistering the node ends the session, which deletes the key.
        let session = json!({"Node": name, "NodeChecks": [], "Behavior": "delete"});
        let session = testbed.put(agent, "/v1/session/create", &session)?;
        let lock = format!("/v1/kv/churn/{name}?acquire={}", text(&session["ID"]));
        if testbed.send(agent, "PUT", &lock, name)? != true {
            return Err(format!("{agent} did not acquire the new lock {name}"));
        }

        let check = json!({"TTL": "1h", "Status": "passing"});
        let sidecar = json!({"SidecarService": {"Check": check}});
        let service = json!({"Name": name, "Port": 7000, "Check": check, "Connect": sidecar});
        testbed.put(client, "/v1/agent/service/register", &service)?;
        objects.push((Object::Service, name.to_owned()));

        let sources = json!([{"Name": "http-builtin", "Action": "allow"}]);
        let entry = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
        testbed.put(agent, "/v1/config", &entry)?;
        objects.push((Object::Intention, name.to_owned()));

        let token = json!({"Description": name, "ServiceIdentities": [{"ServiceName": name}]});
        let token = testbed.put(agent, "/v1/acl/token", &token)?;
        objects.push((Object::Token, text(&token["AccessorID"]).to_owned()));

        let read =
            |path: &str| testbed.send_as(client, text(&token["SecretID"]), ("GET", path, ""));
        read(&format!("/v1/health/service/{name}?cached"))?;
        if self.random.below(10) == 0 {
            read(&format!("/v1/agent/connect/ca/leaf/{name}"))?;
        }
        self.look_up_at_peer(name)
    }

    /// Gives the check of a live service a random status.
    fn change_health(&mut self) -> Result<(), String> {
        let objects = &self.live[self.random.below(self.live.len() as u64) as usize];
        // A fault may have prevented its registration.
        let Some((_, name)) = objects.iter().find(|it| matches!(it.0, Object::Service)) else {
            return Ok(());
        };
        let action = ["pass", "warn", "fail"][self.random.below(3) as usize];
        let path = format!("/v1/agent/check/{action}/service:{name}");
        self.testbed.send(self.cluster.client(), "PUT", &path, "").map(drop)
    }

    /// The service may not have arrived yet, so any result will do.
    fn look_up_at_peer(&mut self, name: &str) -> Result<(), String> {
        let cluster = self.cluster;
        let node = cluster.first_peer().client();
        self.testbed.get(node, &format!("/v1/health/service/{name}?peer={cluster}"))?;
        let query = self.dns_query(&format!("{name}.service.{cluster}.peer.consul"));
        let send = if self.random.below(3) == 0 { dns::query_tcp } else { dns::query_udp };
        let response = self.testbed.host(node).inside(|| send(DNS_PORT, &query));
        let response = response.map_err(|error| format!("DNS at {node}: {error}"))?;
        let has_same_id = response.get(..2) == query.get(..2);
        has_same_id.then_some(()).ok_or_else(|| format!("DNS at {node} answered another query"))
    }

    /// Builds an RFC 1035 query of type A, AAAA, SRV or ANY.
    fn dns_query(&mut self, name: &str) -> Vec<u8> {
        let [high, low] = (self.random.next_u64() as u16).to_be_bytes();
        let mut packet = vec![high, low, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            packet.push(label.len() as u8);
            packet.extend_from_slice(label.as_bytes());
        }
        let kind = [1, 28, 33, 255][self.random.below(4) as usize];
        packet.extend_from_slice(&[0, 0, kind, 0, 1]);
        packet
    }
}
