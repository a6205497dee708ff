//! A and SRV queries over UDP for a service with three instances.

use super::{Numbers, each};
use crate::bed::{Bed, Maker};
use crate::catalog::{port, register};
use crate::load::{Kind, Question, ask, ask_repeatedly};
use crate::server::Server;

const CLIENTS: u16 = 32;
const INSTANCES: usize = 3;
const NAME: &str = "web.service.consul";

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let server = bed.start(maker).await?;
    if !server.is_limit() {
        register(&server, "web", INSTANCES).await?;
    }
    let mut numbers = Vec::new();
    for (kind, rate, cpu) in [(Kind::A, "a_rate", "a_cpu"), (Kind::Srv, "srv_rate", "srv_cpu")] {
        let mut question = Question::new(NAME, kind, INSTANCES as u16);
        if !server.is_limit() {
            check_once(&server, kind, &mut question).await?;
        }
        server.rest().await?;
        let before = server.cpu()?;
        let (port, echo) = (server.ports.dns, server.is_limit());
        let load = ask_repeatedly(port, &question, CLIENTS, bed.window, echo).await;
        let load = load.map_err(|why| server.with_log(&why))?;
        let used = server.cpu()?.saturating_sub(before);
        numbers.extend([(rate, load.rate()), (cpu, each(used, load.answers))]);
    }
    Ok(numbers)
}

/// Verifies that one response contains all addresses or ports.
async fn check_once(server: &Server, kind: Kind, question: &mut Question) -> Result<(), String> {
    let answer = ask(server.ports.dns, question).await?;
    question.with_id(1);
    question.is_answered_by(&answer)?;
    let data: Vec<Vec<u8>> = (0..INSTANCES)
        .map(|number| match kind {
            Kind::A => vec![10, 0, 0, number as u8 + 1],
            Kind::Srv => port(number).to_be_bytes().to_vec(),
        })
        .collect();
    Question::holds(&answer, &data)
}
