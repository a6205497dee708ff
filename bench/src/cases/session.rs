//! 64 clients alternately create and destroy a session. Afterwards exactly the undestroyed sessions
//! must exist.

use super::{Numbers, measured};
use crate::bed::{Bed, Maker};
use crate::catalog::expect_rows;
use crate::load::{Job, Reply, request};

const CLIENTS: usize = 64;
const WANTED: &str = r#"{"Name":"bench","TTL":"60s"}"#;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    if !server.is_limit() {
        // Sessions require the node's health check, so retry until it is registered.
        server.ask_until_done("PUT", "/v1/session/create", WANTED).await?;
    }
    let clients: Vec<Client> = (0..CLIENTS).map(|_| Client::new()).collect();
    let (mut load, clients, cpu) = measured(&server, clients, bed.window).await?;
    if !server.is_limit() {
        let open = clients.iter().filter(|client| client.id.is_some()).count();
        let answer = server.ask("GET", "/v1/session/list", "").await?;
        expect_rows("the list of sessions", &answer.json, open + 1)?;
    }
    Ok(vec![("rate", load.rate()), ("p99", load.latency(99)), ("cpu", cpu)])
}

struct Client {
    request: Vec<u8>,
    /// ID of the currently open session.
    id: Option<String>,
}

impl Client {
    fn new() -> Self {
        Self { request: request("PUT", "/v1/session/create", WANTED), id: None }
    }
}

impl Job for Client {
    fn request(&mut self) -> &[u8] {
        &self.request
    }

    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        reply.succeeded()?;
        if self.id.take().is_some() {
            *self = Self::new();
            return Ok(());
        }
        let text = String::from_utf8_lossy(reply.body);
        // The baseline returns no session ID but serves the same number of requests.
        let id = text.split('"').nth(3).unwrap_or("none").to_owned();
        self.request = request("PUT", &format!("/v1/session/destroy/{id}"), "");
        self.id = Some(id);
        Ok(())
    }
}
