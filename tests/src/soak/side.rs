//! One of the soak test's two clusters: a single server with DNS enabled, a permanent and a
//! short-lived peering, and a set of permanent services.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use super::stop::StopSignal;
use crate::agent::{Agent, AgentSpec};
use crate::poll::{self, WAIT_TIMEOUT};
use crate::scratch::Scratch;
use crate::{http, ports};

/// Size of the permanent catalog, as (services, instances per service).
pub(super) const BASE_CATALOG_SIZE: (u64, u64) = (20, 3);

/// Parameters of a soak run.
#[derive(Debug, Clone)]
pub struct Settings {
    pub binary: PathBuf,
    /// Time for which the workloads run.
    pub duration: Duration,
    /// Random seed for the workloads. The seed determines each worker's operations, but not how the
    /// workers interleave.
    pub seed: u64,
    /// Signal that ends the run early.
    pub stop: StopSignal,
}

/// Client handle for one of the two clusters, holding its ports and peering names.
#[derive(Debug, Clone)]
pub(super) struct Side {
    pub(super) node: &'static str,
    /// Local name of the permanent peering.
    pub(super) peer: &'static str,
    /// Local name of the peering that is repeatedly created and deleted.
    pub(super) second_peer: &'static str,
    pub(super) http: u16,
    pub(super) dns: u16,
    pub(super) grpc_tls: u16,
}

/// For each cluster: the node name, the name of the permanent peering and the name of the
/// short-lived peering.
const SIDE_NAMES: [[&str; 3]; 2] =
    [["left", "right", "right-again"], ["right", "left", "left-again"]];

/// Starts both servers and waits for leadership and CA initialization.
pub(super) fn start(scratch: &Scratch, settings: &Settings) -> Result<[(Agent, Side); 2], String> {
    let mut started = Vec::new();
    for [node, peer, second_peer] in SIDE_NAMES {
        let mut spec = AgentSpec::new(&settings.binary, node, &format!("dc-{node}"));
        let (http, grpc_tls, dns) = (spec.http_port, spec.grpc_tls_port, ports::free_port());
        spec.dns_port = Some(dns);
        let agent = Agent::start(scratch, spec)?;
        agent.wait_for_json(
            "/v1/connect/ca/roots",
            WAIT_TIMEOUT,
            "an active CA root exists",
            |roots| roots["Roots"][0]["Active"] == true,
        )?;
        started.push((agent, Side { node, peer, second_peer, http, dns, grpc_tls }));
    }
    <[(Agent, Side); 2]>::try_from(started).map_err(|_| "expected two clusters".to_owned())
}

impl Side {
    /// Sends a request and returns its JSON body. Any status other than 200 is an error.
    pub(super) fn request_json(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Value, String> {
        let response = http::request(self.http, method, path, body)?;
        match response.status {
            200 => Ok(response.json()),
            status => Err(format!("{method} {path}: {status} {}", response.body.trim())),
        }
    }

    /// Sends a JSON `PUT` that must return 200.
    pub(super) fn put(&self, path: &str, body: &Value) -> Result<(), String> {
        self.request_json("PUT", path, &body.to_string()).map(drop)
    }

    /// Registers and exports the permanent services.
    pub(super) fn register_base_services(&self) -> Result<(), String> {
        let (services, instances) = BASE_CATALOG_SIZE;
        for number in 0..services * instances {
            let (service, instance) = (number % services, number / services);
            let (name, node) = (format!("base-{service}"), format!("base-node-{instance}"));
            let id = format!("{name}-{instance}");
            let body = json!({
                "Node": node, "Address": format!("10.0.0.{instance}"),
                "Service": { "ID": id, "Service": name, "Port": 8000 + service, "Tags": ["base"] },
                "Checks": [{ "CheckID": format!("{id}-alive"), "Name": "alive", "Status": "passing", "ServiceID": id }],
            });
            self.put("/v1/catalog/register", &body)?;
        }
        self.export(&[("*".to_owned(), false)])
    }

    /// Replaces the cluster's exports with `services`. Every service is exported to the permanent
    /// peer. Services paired with `true` are also exported over the short-lived peering.
    pub(super) fn export(&self, services: &[(String, bool)]) -> Result<(), String> {
        let services: Vec<Value> = services
            .iter()
            .map(|(name, to_second_peer)| {
                let peers = [self.peer, self.second_peer]
                    .into_iter()
                    .take(1 + usize::from(*to_second_peer));
                let consumers: Vec<Value> = peers.map(|peer| json!({ "Peer": peer })).collect();
                json!({ "Name": name, "Consumers": consumers })
            })
            .collect();
        let entry = json!({ "Kind": "exported-services", "Name": "default", "Services": services });
        self.put("/v1/config", &entry)
    }

    /// Generates a peering token for `peer`.
    pub(super) fn generate_token(&self, peer: &str) -> Result<String, String> {
        let response = self.request_json(
            "POST",
            "/v1/peering/token",
            &json!({ "PeerName": peer }).to_string(),
        )?;
        response["PeeringToken"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| "the token response contains no PeeringToken".to_owned())
    }

    /// Establishes a peering with a token from the other cluster.
    pub(super) fn establish(&self, peer: &str, token: &str) -> Result<(), String> {
        let body = json!({ "PeerName": peer, "PeeringToken": token });
        self.request_json("POST", "/v1/peering/establish", &body.to_string()).map(drop)
    }

    pub(super) fn wait_for_active(&self, peer: &str) -> Result<(), String> {
        poll::until(WAIT_TIMEOUT, || {
            let row = self.request_json("GET", &format!("/v1/peering/{peer}"), "")?;
            if row["State"] == "ACTIVE" {
                Ok(())
            } else {
                Err(format!("{peer} is {}", row["State"]))
            }
        })
    }

    /// Waits until the peering named `peer` no longer exists.
    pub(super) fn wait_for_deleted(&self, peer: &str) -> Result<(), String> {
        poll::until(WAIT_TIMEOUT, || {
            let response = http::request(self.http, "GET", &format!("/v1/peering/{peer}"), "")?;
            match response.status {
                404 => Ok(()),
                _ => Err(format!("peering {peer} still exists: {}", response.json()["State"])),
            }
        })
    }
}

/// Peers the two clusters. The first cluster generates the token and the second cluster dials.
pub(super) fn connect(sides: &[Side; 2]) -> Result<(), String> {
    let [acceptor, dialer] = sides;
    // The peering service may not be ready yet, so retry with a new token each time.
    poll::until(WAIT_TIMEOUT, || {
        dialer.establish(dialer.peer, &acceptor.generate_token(acceptor.peer)?)
    })?;
    sides.iter().try_for_each(|side| side.wait_for_active(side.peer))
}
