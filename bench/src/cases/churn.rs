//! Compares the memory after 100,000 rounds of churn with that after 20,000.
//!
//! Two peered servers have ACLs, and the exporter has a client agent. A round uses a new name for a
//! node with a service, a session with a lock, an intention and a token, reads the service on both
//! sides, and deletes the objects of an earlier round. The live data is therefore constant.
//!
//! If `CONSUL_ORACLE` names Consul's binary, a shorter run with Consul's client agent follows. That
//! agent keeps queries open for names that are gone, so its server's memory cannot be level. The
//! run therefore has its own servers, and reports the memory for each such query.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use product_tests::binary::path_from_env;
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

/// Rounds before the baseline, enough to fill the bounded caches.
const FIRST_ROUNDS: usize = 20_000;
const ALL_ROUNDS: usize = 100_000;
/// Rounds with Consul's agent, and before it. They fill the server's record of replies.
const CONSUL_ROUNDS: usize = 2_500;
/// Number of concurrent clients, each of which has one live name.
const CLIENTS: usize = 40;
/// Pause before a measurement. The rounds are far faster than real churn, so they fill the caches
/// that expire by time. A client agent's entries expire after a minute, its server's a minute
/// later, and the allocator then takes 10 s to release their pages.
const IDLE_TIME: Duration = Duration::from_secs(150);
/// The same pause if only the server's entries have to expire.
const SERVER_IDLE_TIME: Duration = Duration::from_secs(80);

struct Agents {
    exporter: Server,
    client: Server,
    importer: Server,
}

/// The reads of a round at the client agent.
#[derive(Clone, Copy)]
enum Reads {
    None,
    /// The service's health, with the round's token.
    WithRoundToken,
    /// The service's health and catalog entry, with a token that stays valid. Consul's agent opens
    /// a subscription for the first, and a blocking query for the second.
    WithDefaultToken,
}

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let has_consul = path_from_env("CONSUL_ORACLE").transpose()?.is_some();
    let mut measurements = Box::pin(measure_growth(harness, target)).await?;
    if has_consul {
        measurements.extend(Box::pin(run_with_consul_agent(harness, target)).await?);
    }
    Ok(measurements)
}

pub(super) async fn run_with_consul_agent(
    harness: &Harness,
    target: &Target,
) -> Result<Measurements, String> {
    let binary = path_from_env("CONSUL_ORACLE").ok_or("set CONSUL_ORACLE to Consul's binary")??;
    let consul = Target::Consul("client".to_owned(), binary);
    let agents = Agents::start(harness, target, &consul).await?;
    let [before, ..] = agents.mib_after(0..CONSUL_ROUNDS, Reads::None).await?;
    let queries_before = agents.blocked_queries().await?;
    let rounds = CONSUL_ROUNDS..2 * CONSUL_ROUNDS;
    let [after, ..] = agents.mib_after(rounds, Reads::WithDefaultToken).await?;
    let queries = agents.blocked_queries().await? - queries_before;
    if queries < CONSUL_ROUNDS as f64 {
        return Err(format!("Consul's agent holds only {queries} queries, too few to measure"));
    }
    Ok(vec![("held", queries), ("each", (after - before) * 1_048.576 / queries)])
}

async fn measure_growth(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let agents = Agents::start(harness, target, target).await?;
    let reads = Reads::WithRoundToken;
    let [first_exporter, first_importer, first_client] =
        agents.mib_after(0..FIRST_ROUNDS, reads).await?;
    let [exporter, importer, client] = agents.mib_after(FIRST_ROUNDS..ALL_ROUNDS, reads).await?;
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
    async fn start(harness: &Harness, servers: &Target, client: &Target) -> Result<Self, String> {
        let exporter = harness.start_empty(servers, ACL_SETTINGS).await?;
        let client = harness.start_client(client, &exporter, ACL_SETTINGS).await?;
        let importer = harness.start_empty(servers, ACL_SETTINGS).await?;
        establish_peering(&exporter, &importer).await?;
        export_all_services(&exporter).await?;
        Ok(Self { exporter, client, importer })
    }

    /// Returns the number of queries and subscriptions that are blocked on the exporter.
    async fn blocked_queries(&self) -> Result<f64, String> {
        let metrics = self.exporter.request_json("GET", "/v1/agent/metrics", "").await?.json;
        let gauge = metrics["Gauges"].as_array().into_iter().flatten().find(|gauge| {
            gauge["Name"].as_str().is_some_and(|name| name.ends_with("rpc.queries_blocking"))
        });
        let count = gauge.and_then(|gauge| gauge["Value"].as_f64());
        count.ok_or_else(|| "the server does not report rpc.queries_blocking".to_owned())
    }

    /// Runs `rounds`, and returns the anonymous memory of the exporter, the importer and the client
    /// agent.
    async fn mib_after(&self, rounds: Range<usize>, reads: Reads) -> Result<[f64; 3], String> {
        let share = |client| rounds.clone().skip(client).step_by(CLIENTS);
        try_join_all((0..CLIENTS).map(|client| self.run_rounds(share(client), reads))).await?;
        let live: Vec<String> = (rounds.end - CLIENTS..rounds.end).map(name_of).collect();
        wait_until("the peer has exactly the live services", async || self.imports(&live).await)
            .await?;
        let idle_time = match reads {
            Reads::WithRoundToken => IDLE_TIME,
            Reads::None | Reads::WithDefaultToken => SERVER_IDLE_TIME,
        };
        tokio::time::sleep(idle_time).await;
        let mib = |agent: &Server| anonymous_bytes(agent.pid()).map(|it| it as f64 / 1_048_576.0);
        Ok([mib(&self.exporter)?, mib(&self.importer)?, mib(&self.client)?])
    }

    async fn imports(&self, names: &[String]) -> Result<bool, String> {
        let path = format!("/v1/catalog/services?{IMPORTED}");
        let services = self.importer.request_json("GET", &path, "").await?.json;
        let services = services.as_object().ok_or("the imported services are not an object")?;
        Ok(services.len() == names.len() && names.iter().all(|it| services.contains_key(it)))
    }

    async fn run_rounds(
        &self,
        rounds: impl Iterator<Item = usize>,
        reads: Reads,
    ) -> Result<(), String> {
        let mut exporter = self.exporter.connect().await?;
        let mut client = self.client.connect().await?;
        let mut importer = self.importer.connect().await?;
        for round in rounds {
            let secret = create(&mut exporter, round).await?;
            let path = format!("/v1/health/service/{}", name_of(round));
            let request = format!(
                "GET {path}?cached HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Consul-Token: {secret}\r\n\r\n"
            );
            // Any result may still be empty, which takes an entry in the caches too.
            match reads {
                Reads::None => {}
                Reads::WithRoundToken => {
                    client.exchange_with_timeout(request.as_bytes()).await?.ensure_success()?;
                }
                Reads::WithDefaultToken => {
                    for api in ["health", "catalog"] {
                        let path = format!("/v1/{api}/service/{}?cached", name_of(round));
                        send(&mut client, "GET", &path, None).await?;
                    }
                }
            }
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
