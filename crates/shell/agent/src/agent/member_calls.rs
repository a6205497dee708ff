//! Calls from a server to any agent.
//!
//! A client agent listens only on its gossip port, where no caller can prove that it is a server.
//! So the server sends just a random ticket there. The agent redeems it over its own RPC connection
//! to that server, gets the request in return, and responds on the gossip connection. No ACL token
//! leaves the server, which must authorize its caller first.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use model::member::{Member, MemberStatus};
use parking_lot::Mutex;
use rpc::{Lane, Rejection};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Agent;

pub(super) const REDEEM_METHOD: &str = "agent.redeem";
/// The method that asks an agent for its `consul doctor` report. Unlike the others, it starts
/// before its ticket is redeemed, so that an agent without an RPC connection can respond.
pub(super) const REPORT: &str = "report";
const REDEEM_TIMEOUT: Duration = Duration::from_millis(1_500);
const MAX_MESSAGE_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MemberError {
    #[error("{0}")]
    Unreachable(String),
    #[error("the node has no agent of this release")]
    Unsupported,
    #[error("{0}")]
    Failed(String),
}

/// The message that a server sends to an agent's gossip port, and that the agent returns over RPC.
#[derive(Serialize, Deserialize)]
pub(super) struct Ticket {
    id: String,
    pub(super) node: String,
    server: SocketAddr,
    pub(super) method: String,
}

/// The requests of the calls in progress, by ticket ID, node and method.
#[derive(Debug, Default)]
pub(super) struct Tickets(Mutex<BTreeMap<[String; 3], Value>>);

/// Withdraws a ticket when its call ends or is cancelled.
struct Issued<'a>(&'a Tickets, [String; 3]);

impl Drop for Issued<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

impl Tickets {
    fn issue(&self, ticket: &Ticket, request: Value) -> Issued<'_> {
        self.0.lock().insert(ticket.key(), request);
        Issued(self, ticket.key())
    }

    /// Serves [`REDEEM_METHOD`].
    pub(super) fn redeem(&self, ticket: &[u8]) -> Result<Value, Rejection> {
        let request = Ticket::parse(ticket).and_then(|ticket| self.0.lock().remove(&ticket.key()));
        request.ok_or_else(|| Rejection::forbidden("the ticket is unknown, used or expired"))
    }
}

impl Ticket {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(Some(bytes).filter(|it| it.len() <= MAX_MESSAGE_BYTES)?).ok()
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    fn key(&self) -> [String; 3] {
        [self.id.clone(), self.node.clone(), self.method.clone()]
    }

    /// Returns the request, if a server of this agent's cluster has issued the ticket.
    pub(super) async fn redeem(&self, agent: &Agent) -> Result<Value, String> {
        let server = self.server;
        if !agent.pool().members().values().any(|it| it.server_address() == Some(server)) {
            return Err(format!("the agent knows no server at {server}"));
        }
        let rpc = &agent.shared.node.links.rpc;
        let call = Box::pin(rpc.call(server, Lane::Request, REDEEM_METHOD, self.encode().into()));
        let response = tokio::time::timeout(REDEEM_TIMEOUT, call).await;
        let response = response.map_err(|_| format!("the agent gets no response from {server}"))?;
        serde_json::from_slice(&response.map_err(|error| error.to_string())?)
            .map_err(|_| format!("{server} sent a malformed request"))
    }
}

/// Runs `method` on the agent of `node`. `agent` must be a server.
pub(crate) fn call<'a>(
    agent: &'a Agent,
    node: &'a str,
    method: &'a str,
    request: Value,
    timeout: Duration,
) -> BoxFuture<'a, Result<Value, MemberError>> {
    Box::pin(async move {
        let own = agent.pool().local_member().ok_or(MemberError::Unsupported)?;
        if *own.name == *node {
            return dispatch(agent, method, request).await.map_err(MemberError::Failed);
        }
        let is_usable = |it: &Member| it.is_proconsul() && it.status != MemberStatus::Left;
        let member = agent.pool().members().get(node).filter(|it| is_usable(it)).cloned();
        let (member, server) = member.zip(own.server_address()).ok_or(MemberError::Unsupported)?;
        let id = format!("{:032x}", rand::random::<u128>());
        let ticket = Ticket { id, node: node.to_owned(), server, method: method.to_owned() };
        let _issued = agent.shared.node.tickets.issue(&ticket, request);
        let response = agent.pool().serf().request(member.address, &ticket.encode(), timeout).await;
        let response = response.map_err(|error| MemberError::Unreachable(error.to_string()))?;
        let response = response.ok_or(MemberError::Unsupported)?;
        let result = Some(&response).filter(|it| it.len() <= MAX_MESSAGE_BYTES);
        let result = result.and_then(|it| serde_json::from_slice::<Result<Value, String>>(it).ok());
        let result = result.unwrap_or_else(|| Err("its response is malformed or too large".into()));
        result.map_err(|error| MemberError::Failed(troubleshoot::cluster::one_line(&error)))
    })
}

/// Serves a request that is known to come from a server.
pub(super) fn dispatch<'a>(
    agent: &'a Agent,
    method: &'a str,
    request: Value,
) -> BoxFuture<'a, Result<Value, String>> {
    Box::pin(async move {
        match method {
            super::diagnosis::gateway_dials::METHOD => {
                super::diagnosis::gateway_dials::serve(agent, request).await
            }
            _ => Err(format!("the agent lacks the method {method:?}; upgrade it")),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(id: &str, node: &str, method: &str) -> Ticket {
        let server = ([127, 0, 0, 1], 1).into();
        Ticket { id: id.into(), node: node.into(), server, method: method.into() }
    }

    #[test]
    fn ticket_keeps_its_released_format() {
        crate::test_recordings::check_json::<Ticket>(REDEEM_METHOD, "request");
    }

    #[test]
    fn ticket_is_valid_once_for_one_node_and_method_during_its_call() {
        let tickets = Tickets::default();
        let valid = ticket("1", "a", "m");
        drop(tickets.issue(&valid, 7.into()));
        assert!(tickets.redeem(&valid.encode()).is_err());
        let _issued = tickets.issue(&valid, 7.into());
        for other in [ticket("2", "a", "m"), ticket("1", "b", "m"), ticket("1", "a", "n")] {
            assert!(tickets.redeem(&other.encode()).is_err());
        }
        assert_eq!(tickets.redeem(&valid.encode()), Ok(7.into()));
        assert!(tickets.redeem(&valid.encode()).is_err());
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_redeem_nothing(bytes: Vec<u8>) {
            let tickets = Tickets::default();
            let _issued = tickets.issue(&ticket("1", "a", "m"), Value::Null);
            assert!(tickets.redeem(&bytes).is_err());
        }
    }
}
