//! Two clusters of one server each, and what one does to make them peers. For tests: what cannot be
//! done panics.

use std::path::Path;

use serde_json::{Value, json};

use crate::agent::{Agent, Plan};
use crate::poll::{self, PATIENCE};
use crate::scratch::Scratch;

/// One cluster and the name that its peer has there.
#[derive(Debug)]
pub struct Cluster {
    /// Its server.
    pub agent: Agent,
    /// What this cluster calls the other one.
    pub peer: &'static str,
}

impl Cluster {
    /// Starts a server that leads and has a certificate authority.
    pub fn start(scratch: &Scratch, binary: &Path, node: &'static str, peer: &'static str) -> Self {
        let agent = Agent::start(scratch, Plan::new(binary, node, &format!("dc-{node}")));
        let cluster = Self { agent: agent.unwrap_or_else(|why| panic!("{why}")), peer };
        // A leader makes its certificate authority right after the election; a token needs it.
        cluster.see("/v1/connect/ca/roots", "there is a root", |roots| {
            roots["Roots"][0]["Active"] == true
        });
        cluster
    }

    /// A request that has to succeed.
    pub fn ask(&self, method: &str, path: &str, body: &str) -> Value {
        self.agent.ask(method, path, body).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Waits until `path` answers what `holds` accepts.
    pub fn see(&self, path: &str, what: &str, holds: impl FnMut(&Value) -> bool) -> Value {
        self.agent.await_json(path, PATIENCE, what, holds).unwrap_or_else(|why| panic!("{why}"))
    }

    /// A fresh token for the other cluster.
    pub fn token(&self) -> String {
        self.try_token().unwrap_or_else(|why| panic!("{why}"))
    }

    fn try_token(&self) -> Result<String, String> {
        let body = json!({ "PeerName": self.peer }).to_string();
        let answer = self.agent.ask("POST", "/v1/peering/token", &body)?;
        answer["PeeringToken"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| format!("no token: {answer}"))
    }

    /// Uses a token of the other cluster.
    pub fn establish(&self, token: &str) {
        let body = json!({ "PeerName": self.peer, "PeeringToken": token }).to_string();
        self.ask("POST", "/v1/peering/establish", &body);
    }

    /// Waits until the peering is in `state`.
    pub fn see_state(&self, state: &str) {
        let path = format!("/v1/peering/{}", self.peer);
        let what = format!("the peering is {state}");
        let seen =
            self.agent.await_json(&path, PATIENCE, &what, |peering| peering["State"] == state);
        seen.unwrap_or_else(|why| panic!("{why}"));
    }

    /// Deletes the peering and waits until it is gone here.
    pub fn delete_peering(&self) {
        self.ask("DELETE", &format!("/v1/peering/{}", self.peer), "");
        self.see("/v1/peerings", "no peering is left", |rows| {
            rows.as_array().is_none_or(Vec::is_empty)
        });
    }

    /// Waits until `consul peering read -wait=synced` says that everything is there.
    pub fn see_synced(&self) {
        let timeout = format!("{}s", PATIENCE.as_secs());
        self.wait_synced(&timeout).unwrap_or_else(|why| panic!("{why}"));
    }

    /// `consul peering read -wait=synced`. An error is what the command said on standard error; its
    /// exit code was 1.
    pub fn wait_synced(&self, timeout: &str) -> Result<(), String> {
        let timeout = format!("-timeout={timeout}");
        let args = ["peering", "read", "-name", self.peer, "-wait=synced", &timeout];
        let output = self.agent.cli(&args).unwrap_or_else(|why| panic!("{why}"));
        match output.status.code() {
            Some(0) => Ok(()),
            Some(1) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
            _ => panic!("{output:?}"),
        }
    }

    /// Registers one instance with a TTL check that passes.
    pub fn register(&self, service: &str, port: u16) {
        let check = json!({ "TTL": "10h", "Status": "passing" });
        let body =
            json!({ "Name": service, "ID": format!("{service}-1"), "Port": port, "Check": check });
        self.ask("PUT", "/v1/agent/service/register", &body.to_string());
    }

    /// Sets the TTL check of a registered service: `pass`, `warn` or `fail`.
    pub fn set_check(&self, service: &str, verb: &str) {
        self.ask("PUT", &format!("/v1/agent/check/{verb}/service:{service}-1"), "");
    }

    /// Exports exactly these services to the other cluster.
    pub fn export(&self, services: &[impl AsRef<str>]) {
        self.ask("PUT", "/v1/config", &exports(services, &[self.peer]));
    }

    /// Waits until the imported service has one instance whose worst check is `status`.
    pub fn see_imported(&self, service: &str, status: &str) {
        let what = format!("{service} of {} is {status}", self.peer);
        self.see(&self.imported(service), &what, |rows| {
            let checks = rows[0]["Checks"].as_array().map(Vec::as_slice).unwrap_or_default();
            let statuses: Vec<&Value> = checks.iter().map(|check| &check["Status"]).collect();
            let worst = ["critical", "warning", "passing"]
                .into_iter()
                .find(|s| statuses.iter().any(|t| *t == s));
            rows.as_array().is_some_and(|rows| rows.len() == 1) && worst == Some(status)
        });
    }

    /// Waits until nothing of the imported service is left.
    pub fn see_gone(&self, service: &str) {
        let what = format!("{service} of {} is gone", self.peer);
        self.see(&self.imported(service), &what, |rows| rows.as_array().is_some_and(Vec::is_empty));
    }

    fn imported(&self, service: &str) -> String {
        format!("/v1/health/service/{service}?peer={}", self.peer)
    }

    /// Kills the server with SIGKILL, starts it again, and waits until it leads.
    pub fn kill_and_restart(self) -> Self {
        let Self { agent, peer } = self;
        let mut agent = agent.kill_and_launch().unwrap_or_else(|why| panic!("{why}"));
        agent.wait_for_leader().unwrap_or_else(|why| panic!("{why}"));
        Self { agent, peer }
    }
}

/// The configuration entry that exports exactly these services, all of them to each of these peers.
pub fn exports(services: &[impl AsRef<str>], peers: &[impl AsRef<str>]) -> String {
    let consumers: Vec<Value> = peers.iter().map(|peer| json!({ "Peer": peer.as_ref() })).collect();
    let export = |name: &str| json!({ "Name": name, "Consumers": consumers });
    let services: Vec<Value> = services.iter().map(|name| export(name.as_ref())).collect();
    json!({ "Kind": "exported-services", "Name": "default", "Services": services }).to_string()
}

/// As `connect`, for a generator whose peering service may not be ready for its first caller. Each
/// attempt takes a fresh token.
pub fn connect_in_the_end(generator: &Cluster, dialer: &Cluster) {
    let attempt = || {
        let token = generator.try_token()?;
        let body = json!({ "PeerName": dialer.peer, "PeeringToken": token }).to_string();
        dialer.agent.ask("POST", "/v1/peering/establish", &body)
    };
    poll::until(PATIENCE, attempt).unwrap_or_else(|why| panic!("{why}"));
    generator.see_state("ACTIVE");
    dialer.see_state("ACTIVE");
}

/// Makes the two clusters peers: the first generates the token, the second dials.
pub fn connect(generator: &Cluster, dialer: &Cluster) {
    dialer.establish(&generator.token());
    generator.see_state("ACTIVE");
    dialer.see_state("ACTIVE");
}
