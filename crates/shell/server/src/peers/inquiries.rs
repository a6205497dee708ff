//! Carries inquiries between operations and a peering's stream, and replies to those of the peer.
//!
//! The stream authenticates an inquiry: the reply is computed for the peering that owns the stream,
//! whatever the inquiry says. The link limits their rate and number.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use mesh::DefaultPolicy;
use model::{PeerName, Str};
use parking_lot::Mutex;
use peering::{Event, InquiryEffect, InquiryError, Link, MAX_OPEN_INQUIRIES};
use raft::rt::{
    self,
    channel::{mpsc, oneshot},
};
use troubleshoot::destination::{Facts, Host, Inquiry, Unchecked};

use super::SharedView;
use crate::{applications::dial_applications, replica::Replica};

/// Allows for the peer's own dials of applications.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

type ReplySender = oneshot::Sender<Result<Vec<u8>, InquiryError>>;
type Outgoing = (Vec<u8>, ReplySender);

/// The queue of each running stream with its epoch, by peering ID.
#[derive(Debug, Default)]
pub(super) struct InquiryRouter(Mutex<BTreeMap<Str, (u64, mpsc::Sender<Outgoing>)>>);

impl InquiryRouter {
    pub(super) async fn ask(&self, id: &str, inquiry: &Inquiry) -> Result<Facts, Unchecked> {
        let queue = self.0.lock().get(id).map(|(_, queue)| queue.clone());
        let queue = queue.ok_or(Unchecked::NotConnected)?;
        let (sender, reply) = oneshot::channel();
        queue.try_send((inquiry.encode(), sender)).map_err(|_| {
            if queue.is_closed() { Unchecked::NotConnected } else { Unchecked::RateLimited }
        })?;
        match rt::timeout_at(rt::now() + REPLY_TIMEOUT, reply).await {
            Ok(Ok(Ok(body))) => Facts::from_reply(&body).ok_or(Unchecked::Invalid),
            Ok(Ok(Err(InquiryError::Unsupported))) => Err(Unchecked::Unsupported),
            Ok(Ok(Err(InquiryError::RateLimited))) => Err(Unchecked::RateLimited),
            Ok(Ok(Err(InquiryError::TooLarge))) => Err(Unchecked::Invalid),
            Ok(Err(_)) => Err(Unchecked::NotConnected),
            Err(_) => Err(Unchecked::Timeout),
        }
    }
}

/// The peering and epoch of a stream.
#[derive(Clone, Debug)]
pub(super) struct StreamIdentity {
    pub(super) id: Str,
    pub(super) epoch: u64,
    pub(super) partition: Str,
    pub(super) peer_name: PeerName,
}

/// One stream's share of the inquiries. Dropping it fails those that are open.
pub(super) struct InquiryDriver {
    router: Arc<InquiryRouter>,
    replica: Replica,
    leader: Arc<dyn SharedView>,
    stream: StreamIdentity,
    outgoing: mpsc::Receiver<Outgoing>,
    last_number: u64,
    waiting: BTreeMap<u64, ReplySender>,
    replies: FuturesUnordered<BoxFuture<'static, Event>>,
}

impl InquiryDriver {
    pub(super) fn new(
        router: Arc<InquiryRouter>,
        replica: Replica,
        leader: Arc<dyn SharedView>,
        stream: StreamIdentity,
    ) -> Self {
        let (queue, outgoing) = mpsc::channel(MAX_OPEN_INQUIRIES);
        let mut queues = router.0.lock();
        if queues.get(&stream.id).is_none_or(|(epoch, _)| *epoch <= stream.epoch) {
            queues.insert(stream.id.clone(), (stream.epoch, queue));
        }
        drop(queues);
        let (waiting, replies) = Default::default();
        Self { router, replica, leader, stream, outgoing, last_number: 0, waiting, replies }
    }

    /// Waits for the next event for the link. Cancel safe.
    pub(super) async fn next(&mut self) -> Event {
        tokio::select! {
            biased;
            Some(reply) = self.replies.next() => reply,
            Some((body, sender)) = self.outgoing.recv() => {
                self.last_number += 1;
                self.waiting.retain(|_, sender| !sender.is_closed());
                self.waiting.insert(self.last_number, sender);
                Event::Inquire { number: self.last_number, body }
            }
            else => std::future::pending().await,
        }
    }

    /// Returns a limited number of the events that need no waiting.
    pub(super) fn ready(&mut self) -> impl Iterator<Item = Event> {
        std::iter::from_fn(move || self.next().now_or_never()).take(MAX_OPEN_INQUIRIES - 1)
    }

    pub(super) fn drain(&mut self, link: &mut Link) {
        while let Some(effect) = link.poll_inquiry() {
            match effect {
                InquiryEffect::Received { number, body } => {
                    let (replica, leader) = (self.replica.clone(), Arc::clone(&self.leader));
                    let body = build_reply(replica, leader, self.stream.clone(), body);
                    let event = move |body: Option<_>| Event::Reply {
                        number,
                        body: body.unwrap_or_default(),
                    };
                    self.replies.push(body.map(event).boxed());
                }
                InquiryEffect::Finished { number, result } => {
                    if let Some(sender) = self.waiting.remove(&number) {
                        // The operation may have timed out.
                        drop(sender.send(result));
                    }
                }
            }
        }
    }
}

impl Drop for InquiryDriver {
    fn drop(&mut self) {
        let mut queues = self.router.0.lock();
        if queues.get(&self.stream.id).is_some_and(|(epoch, _)| *epoch == self.stream.epoch) {
            queues.remove(&self.stream.id);
        }
    }
}

/// Returns `None` for an invalid inquiry.
async fn build_reply(
    replica: Replica,
    leader: Arc<dyn SharedView>,
    stream: StreamIdentity,
    body: Vec<u8>,
) -> Option<Vec<u8>> {
    let inquiry = Inquiry::decode(&body)?;
    let (store, options) = (replica.store(), replica.options());
    // A later peering may have taken over the name, and with it the exports.
    store.peering_by_id(&stream.id).filter(|row| row.admits_calls())?;
    let datacenter = options.datacenter.clone();
    let default = DefaultPolicy::Explicit(options.links.allows_peers_by_default());
    let peering = (stream.partition, stream.peer_name);
    let is_passive = inquiry.is_passive;
    let reading =
        rt::run_blocking(move || inquiry.read(&store, &*leader, peering, datacenter, default));
    let (mut facts, dials) = reading.await.ok()?;
    let host = Host { node: options.node_name.clone().into(), address: options.advertise };
    if !is_passive {
        let applications = dial_applications(&mut facts, &host, &options.links.peer_dial);
        let ((), reachability) =
            futures_util::future::join(applications, options.links.node_dials.run(&dials)).await;
        facts.record_reachability(reachability);
    }
    if replica.write_failure().is_some() {
        facts.record_write_failure();
    }
    Some(facts.to_reply())
}
