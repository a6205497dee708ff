//! Eight clients write while 10,000 sessions expire, each holding a lock. Reports the maximum write
//! latency.

use futures_util::future::join_all;

use super::kv::{Put, VALUE};
use super::{Numbers, measured};
use crate::bed::{Bed, Maker};
use crate::catalog::{TOGETHER, rows};
use crate::load::{Connection, request};
use crate::server::Server;

const CLIENTS: u64 = 8;
const SESSIONS: usize = 10_000;
const FEW: usize = 100;

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    if *maker == Maker::Limit {
        return Ok(Vec::new());
    }
    let server = bed.start_empty(maker, "session_ttl_min = \"1s\"").await?;
    // All sessions must exist before the first expires, which happens after twice the TTL.
    let (sessions, life) = if bed.is_short() { (FEW, "1s") } else { (SESSIONS, "10s") };
    server.ask_until_done("PUT", "/v1/session/create", r#"{"Name":"first","TTL":"1s"}"#).await?;
    let begin = (0..TOGETHER).map(|client| hold(&server, client, sessions, life));
    join_all(begin).await.into_iter().collect::<Result<(), String>>()?;
    let mut open = open(&server).await?;
    if open < sessions {
        return Err(format!("{} of {sessions} sessions expired too early", sessions - open));
    }
    let mut puts: Vec<Put> = (0..CLIENTS).map(|client| Put::new(client, VALUE)).collect();
    let mut longest: f64 = 0.0;
    while open > 0 {
        let (mut load, again, _) = measured(&server, puts, bed.window).await?;
        puts = again;
        longest = longest.max(load.latency(100));
        open = self::open(&server).await?;
    }
    Ok(vec![("longest", longest)])
}

/// Creates sessions, each holding a lock that is deleted with it.
async fn hold(server: &Server, client: usize, sessions: usize, life: &str) -> Result<(), String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let wanted = format!(r#"{{"Name":"bench","TTL":"{life}","Behavior":"delete"}}"#);
    for number in (client..sessions).step_by(TOGETHER) {
        let reply = connection.ask(&request("PUT", "/v1/session/create", &wanted)).await?;
        reply.succeeded()?;
        let text = String::from_utf8_lossy(reply.body);
        let id = text.split('"').nth(3).ok_or("a session without an ID")?;
        let path = format!("/v1/kv/held/{number}?acquire={id}");
        connection.ask(&request("PUT", &path, "x")).await?.succeeded()?;
    }
    Ok(())
}

async fn open(server: &Server) -> Result<usize, String> {
    Ok(rows(&server.ask("GET", "/v1/session/list", "").await?.json))
}
