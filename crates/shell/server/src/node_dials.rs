//! Requests that make the agent on a mesh gateway's node test its connections to the proxies behind
//! that gateway.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::join_all;
use model::NodeName;
use raft::rt::{
    self,
    channel::{mpsc, oneshot},
};
use troubleshoot::destination::{DialResult, GatewayDials, Reachability};

const MAX_QUEUED: usize = 16;

/// A request that the agent of `node` open and close a connection to each address.
#[derive(Debug)]
pub struct DialRequest {
    pub node: NodeName,
    pub addresses: Vec<SocketAddr>,
    /// Takes the results in the order of the addresses.
    pub results: oneshot::Sender<Vec<DialResult>>,
}

impl DialRequest {
    /// Timeout of a request. It is short, so that a peer's inquiry that includes the request can
    /// still finish in time.
    pub const TIMEOUT: Duration = Duration::from_secs(3);
}

/// The queue of dial requests from the server to its own agent, which can reach other agents.
/// Clones share the queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeDials(Arc<OnceLock<mpsc::Sender<DialRequest>>>);

impl NodeDials {
    pub(crate) fn subscribe(&self) -> mpsc::Receiver<DialRequest> {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        drop(self.0.set(sender));
        receiver
    }

    pub(crate) async fn run(&self, dials: &GatewayDials) -> Reachability {
        let results = join_all(dials.nodes().iter().map(|node| self.ask(node, dials))).await;
        dials.evaluate(&results.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>())
    }

    async fn ask(&self, node: &NodeName, dials: &GatewayDials) -> Option<Vec<DialResult>> {
        let (results, receiver) = oneshot::channel();
        let request = DialRequest { node: node.clone(), addresses: dials.addresses(), results };
        self.0.get()?.try_send(request).ok()?;
        rt::timeout_at(rt::now() + DialRequest::TIMEOUT, receiver).await.ok()?.ok()
    }
}
