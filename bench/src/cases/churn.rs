//! Compares the memory after 100,000 rounds of churn with that after 1,000.
//!
//! Two peered servers have ACLs, and the exporter has a client agent. A round uses a new name for a
//! node with a service, a session with a lock, an intention and a token, reads the service on both
//! sides, and deletes the objects of an earlier round. The live data is therefore constant.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::Measurements;
use super::pair::IMPORTED;
use super::peering::{establish_peering, export_all_services};
use super::tokens::ACL_SETTINGS;
use crate::harness::{Harness, Target};
use crate::load::{Connection, encode_request};
use crate::meter::wait_until;
use crate::server::Server;
use crate::usage::anonymous_bytes;

const FIRST_ROUNDS: usize = 1_000;
const ALL_ROUNDS: usize = 100_000;
/// Number of concurrent clients, each of which has one live name.
const CLIENTS: usize = 40;
/// Pause before a measurement. The rounds are far faster than real churn, so they fill the caches
/// that expire by time. A client agent's entries expire after a minute, its server's a minute
/// later, and the allocator then takes 10 s to release their pages.
const IDLE_TIME: Duration = Duration::from_secs(150);

struct Agents {
    exporter: Server,
    client: Server,
    importer: Server,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let exporter = harness.start_empty(target, ACL_SETTINGS).await?;
    let client = harness.start_client(target, &exporter, ACL_SETTINGS).await?;
    let importer = harness.start_empty(target, ACL_SETTINGS).await?;
    establish_peering(&exporter, &importer).await?;
    export_all_services(&exporter).await?;
    let agents = Agents { exporter, client, importer };
    let [first_exporter, first_importer, first_client] = agents.mib_after(0..FIRST_ROUNDS).await?;
    let [exporter, importer, client] = agents.mib_after(FIRST_ROUNDS..ALL_ROUNDS).await?;
    Ok(vec![
        ("exporter", exporter),
        ("exporter_growth", exporter / first_exporter),
        ("importer", importer),
        ("importer_growth", importer / first_importer),
        ("client", client),
        ("client_growth", client / first_client),
    ])
}

impl Agents {
    /// Runs `rounds`, and returns the anonymous memory of the exporter, the importer and the client
    /// agent.
    async fn mib_after(&self, rounds: Range<usize>) -> Result<[f64; 3], String> {
        let share = |client| rounds.clone().skip(client).step_by(CLIENTS);
        try_join_all((0..CLIENTS).map(|client| self.run_rounds(share(client)))).await?;
        let live: Vec<String> = (rounds.end - CLIENTS..rounds.end).map(name_of).collect();
        wait_until("the peer has exactly the live services", async || self.imports(&live).await)
            .await?;
        tokio::time::sleep(IDLE_TIME).await;
        let mib = |agent: &Server| anonymous_bytes(agent.pid()).map(|it| it as f64 / 1_048_576.0);
        Ok([mib(&self.exporter)?, mib(&self.importer)?, mib(&self.client)?])
    }

    async fn imports(&self, names: &[String]) -> Result<bool, String> {
        let path = format!("/v1/catalog/services?{IMPORTED}");
        let services = self.importer.request_json("GET", &path, "").await?.json;
        let services = services.as_object().ok_or("the imported services are not an object")?;
        Ok(services.len() == names.len() && names.iter().all(|it| services.contains_key(it)))
    }

    async fn run_rounds(&self, rounds: impl Iterator<Item = usize>) -> Result<(), String> {
        let mut exporter = self.exporter.connect().await?;
        let mut client = self.client.connect().await?;
        let mut importer = self.importer.connect().await?;
        for round in rounds {
            let secret = create(&mut exporter, round).await?;
            let path = format!("/v1/health/service/{}", name_of(round));
            let request = format!(
                "GET {path}?cached HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Consul-Token: {secret}\r\n\r\n"
            );
            // Either result may still be empty, which takes an entry in the caches too.
            client.exchange_with_timeout(request.as_bytes()).await?.ensure_success()?;
            send(&mut importer, "GET", &format!("{path}?{IMPORTED}"), None).await?;
            if let Some(earlier) = round.checked_sub(CLIENTS) {
                delete(&mut exporter, earlier).await?;
            }
        }
        Ok(())
    }
}

fn name_of(round: usize) -> String {
    format!("pod-{round}")
}

fn accessor_of(round: usize) -> String {
    format!("acce5500-0000-4000-8000-{round:012}")
}

/// Creates the objects of `round`, and returns the secret of its token.
async fn create(connection: &mut Connection, round: usize) -> Result<String, String> {
    let name = name_of(round);
    let mut put = async |path: &str, body| send(connection, "PUT", path, Some(body)).await;
    let service = json!({"Service": name, "Port": 80});
    let check = json!({"Name": name, "ServiceID": name, "Status": "passing"});
    let node = json!({"Node": name, "Address": "192.0.2.1", "Service": service, "Check": check});
    put("/v1/catalog/register", node).await?;
    // Deregistering the node ends the session, which deletes the key.
    let session = json!({"Node": name, "NodeChecks": [], "Behavior": "delete"});
    let session = put("/v1/session/create", session).await?;
    let session = session["ID"].as_str().ok_or("the session has no ID")?;
    if put(&format!("/v1/kv/{name}?acquire={session}"), json!(round)).await? != true {
        return Err(format!("the lock {name} was not acquired"));
    }
    let sources = json!([{"Name": "web", "Action": "allow"}]);
    let entry = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
    put("/v1/config", entry).await?;
    let identities = json!([{"ServiceName": name}]);
    let token = json!({"AccessorID": accessor_of(round), "ServiceIdentities": identities});
    let token = put("/v1/acl/token", token).await?;
    Ok(token["SecretID"].as_str().ok_or("the token has no secret")?.to_owned())
}

async fn delete(connection: &mut Connection, round: usize) -> Result<(), String> {
    let name = name_of(round);
    send(connection, "DELETE", &format!("/v1/acl/token/{}", accessor_of(round)), None).await?;
    send(connection, "DELETE", &format!("/v1/config/service-intentions/{name}"), None).await?;
    send(connection, "PUT", "/v1/catalog/deregister", Some(json!({"Node": name}))).await.map(drop)
}

async fn send(
    connection: &mut Connection,
    method: &str,
    path: &str,
    body: Option<Value>,
) -> Result<Value, String> {
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let response = connection.exchange_with_timeout(&encode_request(method, path, &body)).await?;
    response.ensure_success().map_err(|error| format!("{method} {path} {error}"))?;
    serde_json::from_slice(response.body).map_err(|error| format!("{method} {path}: {error}"))
}
