//! Measures session operations: 64 clients each alternate between creating and destroying a
//! session. Afterwards, exactly the sessions that were not destroyed must exist.

use super::{Measurements, measure_load};
use crate::catalog::expect_rows;
use crate::harness::{Harness, Target};
use crate::load::{HttpResponse, Job, encode_request};

const CLIENTS: usize = 64;
const SESSION_BODY: &str = r#"{"Name":"bench","TTL":"60s"}"#;

pub(super) async fn run(harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let server = harness.start(target).await?;
    if !server.is_baseline() {
        // A session requires the node's `serfHealth` check, so retry until that check is
        // registered.
        server.request_with_retry("PUT", "/v1/session/create", SESSION_BODY).await?;
    }
    let clients: Vec<Client> = (0..CLIENTS).map(|_| Client::new()).collect();
    let (mut load, clients, cpu) = measure_load(&server, clients, harness.window).await?;
    if !server.is_baseline() {
        let open = clients.iter().filter(|client| client.id.is_some()).count();
        let response = server.request_json("GET", "/v1/session/list", "").await?;
        expect_rows("the list of sessions", &response.json, open + 1)?;
    }
    Ok(vec![("rate", load.rate()), ("p99", load.latency_percentile(99)), ("cpu", cpu)])
}

struct Client {
    request: Vec<u8>,
    /// ID of the currently open session.
    id: Option<String>,
}

impl Client {
    fn new() -> Self {
        Self { request: encode_request("PUT", "/v1/session/create", SESSION_BODY), id: None }
    }
}

impl Job for Client {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String> {
        reply.ensure_success()?;
        if self.id.take().is_some() {
            *self = Self::new();
            return Ok(());
        }
        let text = String::from_utf8_lossy(reply.body);
        // The baseline returns no session ID, so use a placeholder and send the same sequence of
        // requests.
        let id = text.split('"').nth(3).unwrap_or("none").to_owned();
        self.request = encode_request("PUT", &format!("/v1/session/destroy/{id}"), "");
        self.id = Some(id);
        Ok(())
    }
}
