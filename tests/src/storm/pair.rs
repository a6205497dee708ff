//! API operations on the two servers of the peered crash test.

use serde_json::{Value, json};

use crate::agent::Agent;
use crate::mirror;
use crate::peers::exported_services_entry;
use crate::poll::{self, WAIT_TIMEOUT};

/// Names of the two servers, used as both node names and peer names. The first server exports most
/// of the services.
pub(super) const SERVER_NAMES: [&str; 2] = ["alpha", "beta"];

/// Both servers, in the order of [`SERVER_NAMES`].
#[derive(Debug)]
pub(super) struct ServerPair<'a>(pub(super) [&'a Agent; 2]);

impl ServerPair<'_> {
    /// Deletes any existing peering on both servers and establishes it again. The server at index
    /// `acceptor` deletes first and generates the token.
    pub(super) fn recreate_peering(&self, acceptor: usize) -> Result<(), String> {
        let dialer = 1 - acceptor;
        self.delete_peering(acceptor)?;
        self.delete_peering(dialer)?;
        for agent in self.0 {
            agent.wait_for_json(
                "/v1/peerings",
                WAIT_TIMEOUT,
                "the peering is removed",
                |rows| rows.as_array().is_none_or(Vec::is_empty),
            )?;
        }
        // A newly started server may not have initialized its CA yet, so retry with a new token
        // each time.
        poll::until(WAIT_TIMEOUT, || {
            let body = json!({ "PeerName": SERVER_NAMES[dialer] }).to_string();
            let token = self.0[acceptor].request_json("POST", "/v1/peering/token", &body)?;
            let body = json!({ "PeerName": SERVER_NAMES[acceptor], "PeeringToken": token["PeeringToken"] });
            self.0[dialer]
                .request_json("POST", "/v1/peering/establish", &body.to_string())
                .map(drop)
        })
    }

    /// Deletes the peering on the server at index `side`.
    pub(super) fn delete_peering(&self, side: usize) -> Result<(), String> {
        self.0[side].request_json("DELETE", &peering_path(side), "").map(drop)
    }

    /// Replaces the exports of the server at index `side` with `services`.
    pub(super) fn export(&self, side: usize, services: &[String]) -> Result<(), String> {
        let entry = exported_services_entry(services, &[SERVER_NAMES[1 - side]]);
        self.0[side].request_json("PUT", "/v1/config", &entry).map(drop)
    }

    /// Returns the number of services that the server at index `side` has imported. Services
    /// without instances are not counted.
    pub(super) fn count_imported_services(&self, side: usize) -> Result<u64, String> {
        mirror::imported_names(self.0[side], SERVER_NAMES[1 - side]).map(|names| names.len() as u64)
    }

    /// Waits until the second server has no imports from the first.
    pub(super) fn wait_for_no_imports(&self) -> Result<(), String> {
        poll::until(WAIT_TIMEOUT, || match self.count_imported_services(1)? {
            0 => Ok(()),
            count => Err(format!("{count} services are still imported although none is exported")),
        })
    }

    /// Waits until the server at index `side` has received at least one resource from its peer
    /// since the server started.
    pub(super) fn wait_for_first_resource(&self, side: usize) -> Result<(), String> {
        let has_received = |row: &Value| !row["StreamStatus"]["LastReceive"].is_null();
        let path = peering_path(side);
        self.0[side]
            .wait_for_json(&path, WAIT_TIMEOUT, "the first resource from the peer", has_received)
            .map(drop)
    }

    /// Returns `true` if the server at index `side` has verified, since it started, that its
    /// imported data is current.
    pub(super) fn is_verified(&self, side: usize) -> Result<bool, String> {
        let response = self.0[side].request("GET", &peering_path(side), "")?;
        Ok(response.header("X-Consul-Peer-Freshness") == Some("verified"))
    }

    /// Waits until each server has imported the other's services. On timeout, the error contains
    /// the first difference and the peering status.
    pub(super) fn wait_for_convergence(&self) -> Result<(), String> {
        poll::until(WAIT_TIMEOUT, || self.check_converged()).map_err(|error| {
            let describe = |side: usize| match self.0[side].request("GET", &peering_path(side), "")
            {
                Ok(response) => {
                    format!("{}: {:?} {}", SERVER_NAMES[side], response.headers, response.body)
                }
                Err(error) => format!("{}: {error}", SERVER_NAMES[side]),
            };
            format!("{error}\n{}\n{}", describe(0), describe(1))
        })
    }

    /// Checks once, without waiting, that each server has imported exactly the other server's
    /// services.
    pub(super) fn check_converged(&self) -> Result<(), String> {
        let [alpha, beta] = self.0;
        mirror::check_all_services(alpha, beta, SERVER_NAMES[0])?;
        mirror::check_all_services(beta, alpha, SERVER_NAMES[1])
    }
}

/// Returns the API path of the peering on `side`.
fn peering_path(side: usize) -> String {
    format!("/v1/peering/{}", SERVER_NAMES[1 - side])
}
